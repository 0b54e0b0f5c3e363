//! Decides from the snapshots of a table which of them is the last to stay.

use andiron_connector_api::connector::rewind::{Cut, TableRewind, obstacle};
use andiron_iceberg_metadata::commit::{Epoch, last_epoch};
use andiron_iceberg_metadata::metadata::TableMetadata;
use andiron_iceberg_metadata::snapshot::{Operation, Snapshot};
use andiron_values::SparkError;

/// The key of a summary with the id of the rewind that has made the snapshot.
pub(super) const REWIND_ID: &str = "andiron.rewind.id";

/// The key that the summary of such a snapshot has after a full refresh.
pub(super) const FULL_REFRESH: &str = "andiron.rewind.full-refresh";

pub(super) struct Undo {
    /// The last snapshot that stays; none if the table becomes empty.
    pub parent: Option<i64>,
    /// The snapshots after it, oldest first.
    pub dropped: Vec<i64>,
}

impl Undo {
    /// Fails if a snapshot that must stay follows one that must not, or if the history does not reach back far enough.
    pub fn of(metadata: &TableMetadata, rewind: &TableRewind) -> Result<Self, SparkError> {
        let mut history = Vec::from_iter(metadata.ancestors(metadata.current_snapshot_id));
        history.reverse();
        if rewind.empties {
            return Ok(Self { parent: None, dropped: history.iter().map(|snapshot| snapshot.snapshot_id).collect() });
        }
        if !has_whole_history(metadata) && !rewind.cuts.iter().all(|cut| has_later_batches(metadata, &history, cut)) {
            return Err(refusal(rewind, "its snapshots of that time have expired, or it was replaced"));
        }

        let is_undone = |snapshot: &Snapshot| rewind.cuts.iter().any(|cut| undoes(cut, snapshot) == Some(true));
        let Some(first) = history.iter().position(|snapshot| is_undone(snapshot)) else {
            return Ok(Self { parent: metadata.current_snapshot_id, dropped: Vec::new() });
        };
        let dropped = &history[first..];
        if let Some(other) = dropped.iter().find(|snapshot| changes_rows(snapshot) && !is_undone(snapshot)) {
            let id = other.snapshot_id;
            return Err(refusal(rewind, &format!("snapshot {id} is not to be undone, and follows one that is")));
        }
        let parent = dropped[0].parent_snapshot_id;
        if let Some(id) = parent.filter(|id| metadata.snapshot(*id).is_none()) {
            return Err(refusal(rewind, &format!("snapshot {id} has expired")));
        }
        Ok(Self { parent, dropped: dropped.iter().map(|snapshot| snapshot.snapshot_id).collect() })
    }
}

/// Fails if a mirror's deleted keys have a snapshot that may be of an undone batch and names none, as those of earlier builds.
pub(super) fn check_keys(keys: &TableMetadata, table: &TableMetadata, rewind: &TableRewind) -> Result<(), SparkError> {
    let is_unnamed = |snapshot: &&Snapshot| changes_rows(snapshot) && Epoch::of(snapshot).is_none();
    let Some(unnamed) = keys.ancestors(keys.current_snapshot_id).find(is_unnamed) else { return Ok(()) };
    // A batch stores its keys before its rows.
    let has_kept_batch_since = |cut: &Cut| {
        let mut history = table.ancestors(table.current_snapshot_id);
        history.any(|snapshot| undoes(cut, snapshot) == Some(false) && snapshot.timestamp_ms >= unnamed.timestamp_ms)
    };
    if rewind.empties || rewind.cuts.iter().all(|cut| cut.first_version.is_none() || has_kept_batch_since(cut)) {
        return Ok(());
    }
    Err(refusal(rewind, "its deleted keys of that time were stored without their batch"))
}

/// Whether the ancestors of the current snapshot reach back to an empty table, and not just to an expiry or a REPLACE.
pub(crate) fn has_whole_history(metadata: &TableMetadata) -> bool {
    let Some(oldest) = metadata.ancestors(metadata.current_snapshot_id).last() else { return true };
    let is_first =
        oldest.sequence_number <= 1 && metadata.snapshots.iter().all(|it| it.timestamp_ms >= oldest.timestamp_ms);
    oldest.parent_snapshot_id.is_none() && (is_first || oldest.summary.contains_key(REWIND_ID))
}

/// Whether a full refresh has emptied the table since this snapshot, whose rows may then never be computed again.
pub(crate) fn is_refreshed_since(metadata: &TableMetadata, snapshot_id: i64) -> bool {
    let refresh_before = |id| {
        let refresh = metadata.ancestors(id).find(|snapshot| snapshot.summary.contains_key(FULL_REFRESH));
        refresh.map(|snapshot| snapshot.snapshot_id)
    };
    refresh_before(metadata.current_snapshot_id) != refresh_before(Some(snapshot_id))
}

/// Whether the snapshots show that they have all batches after the cut.
fn has_later_batches(metadata: &TableMetadata, history: &[&Snapshot], cut: &Cut) -> bool {
    let first_undone = cut.batch.map_or(0, |batch| batch + 1);
    let mut batches = history.iter().filter_map(|snapshot| batch_of(cut, snapshot));
    cut.first_version.is_none()
        || last_epoch(metadata, &cut.query_id).is_some_and(|last| last < first_undone)
        || batches.any(|batch| batch <= first_undone)
}

/// None unless the snapshot is of the cut's query.
fn batch_of(cut: &Cut, snapshot: &Snapshot) -> Option<i64> {
    Epoch::of(snapshot).filter(|epoch| epoch.query_id == cut.query_id).map(|epoch| epoch.batch_id)
}

/// None unless the snapshot is of the cut's query.
fn undoes(cut: &Cut, snapshot: &Snapshot) -> Option<bool> {
    batch_of(cut, snapshot).map(|batch| cut.batch.is_none_or(|kept| kept < batch))
}

/// A compaction has the rows of its parent, and so has the snapshot of a rewind.
fn changes_rows(snapshot: &Snapshot) -> bool {
    snapshot.operation() != Some(Operation::Replace) && !snapshot.summary.contains_key(REWIND_ID)
}

fn refusal(rewind: &TableRewind, reason: &str) -> SparkError {
    obstacle(format!("the table {} cannot go back: {reason}", rewind.path))
}
