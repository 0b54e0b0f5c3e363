//! A stream that the rewind of a job moves back, and whether its table still has what it must read again.

use andiron_connector_api::connector::rewind::{
    REFRESH_ADVICE, RewindableSource, SourceChange, SourceRewind, StartedSource, obstacle,
};
use andiron_connector_api::connector::{ConnectorSession, Pending};
use andiron_iceberg_metadata::metadata::TableMetadata;
use andiron_values::SparkError;
use serde_json::{Value, json};

use super::offset::Offset;
use super::stored_initial;
use crate::Iceberg;
use crate::rewind::{has_whole_history, is_refreshed_since, locate};

impl RewindableSource for Iceberg {
    /// The endpoint and the checkpoint have all that is needed.
    fn describe(&self, _session: &dyn ConnectorSession, _source: &StartedSource<'_>) -> Value {
        json!({})
    }

    fn plan<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        rewind: &'a SourceRewind<'a>,
    ) -> Pending<'a, SourceChange> {
        Box::pin(async move {
            if rewind.from == rewind.until {
                return Ok(SourceChange::default());
            }
            let (name, table) = locate(session.conf(), rewind.endpoint).await?;
            let from = match rewind.from {
                Some(text) => Offset::parse(text)?,
                None => stored_initial(rewind.checkpoint, rewind.index).await?.unwrap_or(Offset::START),
            };
            let until = rewind.until.map(Offset::parse).transpose()?;
            let is_lost = !can_read(&table.metadata, from, rewind)
                || until.is_some_and(|until| !is_continued(&table.metadata, until));
            if is_lost && !rewind.is_full_refresh {
                return Err(obstacle(format!(
                    "the table {name} cannot be read again: its snapshots of that time have expired or were rolled back; {REFRESH_ADVICE}"
                )));
            }

            let place =
                if rewind.from.is_some() { format!("snapshot {}", from.snapshot_id) } else { "its start".to_owned() };
            let change = format!("The table {name} is read again from {place}");
            Ok(SourceChange { changes: vec![change], ..SourceChange::default() })
        })
    }

    /// The version of a snapshot is its id.
    fn has_read(&self, offset: &str, _table_id: &str, version: u64) -> Result<bool, SparkError> {
        Ok(Offset::parse(offset)?.snapshot_id == version.cast_signed())
    }

    /// The snapshots that stay have no undone ancestor, so only that of the offset matters.
    fn first_revoked<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        rewind: &'a SourceRewind<'a>,
    ) -> Pending<'a, Option<u64>> {
        Box::pin(async move {
            let Some(from) = rewind.from.map(Offset::parse).transpose()? else { return Ok(None) };
            let (_, table) = locate(session.conf(), rewind.endpoint).await?;
            let is_revoked =
                table.metadata.snapshot(from.snapshot_id).is_some() && !stays(&table.metadata, from, rewind);
            Ok(is_revoked.then_some(from.snapshot_id.cast_unsigned()))
        })
    }
}

/// Whether the snapshot of an offset is an ancestor of the current one once the rewind is done.
fn stays(metadata: &TableMetadata, offset: Offset, rewind: &SourceRewind<'_>) -> bool {
    let version = offset.snapshot_id.cast_unsigned();
    let is_undone = rewind.undone.contains(&version) || rewind.undone_by_others.contains(&version);
    !is_undone && metadata.ancestors(metadata.current_snapshot_id).any(|it| it.snapshot_id == offset.snapshot_id)
}

/// Whether the table is still the one that a stream has read up to an offset, and was neither created again nor refreshed.
fn is_continued(metadata: &TableMetadata, offset: Offset) -> bool {
    offset == Offset::START
        || metadata.snapshot(offset.snapshot_id).is_some() && !is_refreshed_since(metadata, offset.snapshot_id)
}

/// Whether the table has all appends from an offset on, once the rewind is done. A snapshot keeps its files until it expires.
fn can_read(metadata: &TableMetadata, from: Offset, rewind: &SourceRewind<'_>) -> bool {
    if stays(metadata, from, rewind) {
        return true;
    }
    // A stream that has read nothing looks for its first snapshot again.
    let is_at_start = rewind.from.is_none() || from == Offset::START;
    is_at_start && !from.scan_all_files && has_whole_history(metadata)
}
