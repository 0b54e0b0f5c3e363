//! A stream that the rewind of a job moves back, and whether its table still has what it must read again.

use andiron_connector_api::connector::rewind::{
    RewindableSource, SourceChange, SourceRewind, StartedSource, obstacle, skipped_versions,
};
use andiron_connector_api::connector::{ConnectorSession, Pending};
use andiron_values::{Options, SparkError};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::changes::Changes;
use super::offset::Offset;
use super::options::StreamOptions;
use crate::history::History;
use crate::log::{self, Table};
use crate::rewind::missing_file;
use crate::{Delta, NAME, not_a_table};

/// The options that decide which files a stream reads.
const OPTIONS: [&str; 8] = [
    "startingVersion",
    "startingTimestamp",
    "readChangeFeed",
    "readChangeData",
    "skipChangeCommits",
    "ignoreChanges",
    "ignoreFileDeletion",
    "ignoreDeletes",
];

/// How a source reads its table. It is stored as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct StreamRead {
    path: String,
    options: Vec<(String, String)>,
}

impl RewindableSource for Delta {
    fn describe(&self, _session: &dyn ConnectorSession, source: &StartedSource<'_>) -> Value {
        let path = source.endpoint.table_location(NAME).unwrap_or_default().to_owned();
        let options = source.options;
        let given = OPTIONS.iter().filter_map(|name| Some(((*name).to_owned(), options.get(name)?.to_owned())));
        json!(StreamRead { path, options: given.collect() })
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
            let read: StreamRead = rewind.described()?;
            read.check(session, rewind).await?;
            let place = match rewind.from {
                Some(offset) => format!("version {}", version_at(offset)?),
                None => "its start".to_owned(),
            };
            let change = format!("The table {} is read again from {place}", read.path);
            Ok(SourceChange { changes: vec![change], positions: Vec::new() })
        })
    }

    fn has_read(&self, offset: &str, table_id: &str, version: u64) -> Result<bool, SparkError> {
        Ok(first_unread(offset, table_id)? > version)
    }
}

/// The version in which a stream at this offset goes on.
fn version_at(offset: &str) -> Result<u64, SparkError> {
    let stored: Value = serde_json::from_str(offset).unwrap_or_default();
    Ok(Offset::parse(offset, stored["reservoirId"].as_str().unwrap_or_default())?.version)
}

/// The first version of which a stream at this offset has read nothing.
fn first_unread(offset: &str, table_id: &str) -> Result<u64, SparkError> {
    let Offset { version, is_snapshot, index } = Offset::parse(offset, table_id)?;
    Ok(version + u64::from(is_snapshot || index >= 0))
}

impl StreamRead {
    /// Fails unless the commits and files between the two offsets exist.
    async fn check(&self, session: &dyn ConnectorSession, rewind: &SourceRewind<'_>) -> Result<(), SparkError> {
        let Some(until) = rewind.until else { return Ok(()) };
        let table = log::open(&self.path, session.conf()).await?.ok_or_else(|| not_a_table(&self.path))?;
        let options = Options::new(self.options.iter().cloned());
        let id = table.state()?.id();
        let initial = rewind.checkpoint.initial_offset(rewind.index).await?;
        let mut at = match rewind.from.or(initial.as_deref()) {
            Some(text) => Offset::parse(text, id)?,
            None => match self.start(session, &table, &options).await? {
                // It reads the table as it is when the query starts.
                Offset { is_snapshot: true, .. } => return Ok(()),
                start => start,
            },
        };

        let options = StreamOptions::parse(&options)?;
        let end = first_unread(until, id)?;
        let skipped = skipped_versions(rewind.checkpoint, rewind.index).await?;
        while at.version < end {
            let is_undone = rewind.undone.binary_search(&at.version).is_ok();
            let is_skipped = is_undone || skipped.iter().any(|range| range.contains(&at.version));
            if at.is_snapshot || !is_skipped {
                self.check_version(session, &table, at, &options).await?;
            }
            at = Offset::before(at.version + 1, false);
        }
        Ok(())
    }

    async fn start(
        &self,
        session: &dyn ConnectorSession,
        table: &Table,
        options: &Options,
    ) -> Result<Offset, SparkError> {
        let start = super::start(session, table, options).await.map_err(|error| self.refusal(error.message()))?;
        let oldest = History::read(session, table, false).await?.commits.first().map(|commit| commit.version);
        if options.get("startingTimestamp").is_some() && start.version > 0 && oldest == Some(start.version) {
            return Err(self.refusal("its log no longer reaches back to startingTimestamp"));
        }
        Ok(start)
    }

    async fn check_version(
        &self,
        session: &dyn ConnectorSession,
        table: &Table,
        at: Offset,
        options: &StreamOptions,
    ) -> Result<(), SparkError> {
        let gone = || self.refusal(&format!("version {} has expired from its log", at.version));
        let changes = if at.is_snapshot {
            Changes::of_snapshot(&table.at_version(at.version).await.map_err(|_| gone())?)?
        } else {
            let actions = table.log.read_commit(at.version).await?.ok_or_else(gone)?;
            Changes::of_commit(&actions, at.version, &self.path, options)?
        };
        let files = Vec::from_iter(changes.files.into_iter().skip(at.files_read()).map(|(_, file)| file));
        let missing = missing_file(session, table, &files).await?;
        missing.map_or(Ok(()), |path| Err(self.refusal(&format!("its file {path} is gone, as after VACUUM"))))
    }

    fn refusal(&self, reason: &str) -> SparkError {
        obstacle(format!("the table {} cannot be read again: {reason}", self.path))
    }
}
