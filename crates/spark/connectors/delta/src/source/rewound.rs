//! A stream that the rewind of a job moves back: what it must read again, and the commits that it must pass over.

use andiron_connector_api::checkpoint::{CheckpointStore, unreadable};
use andiron_connector_api::connector::{ConnectorSession, Pending};
use andiron_values::{Options, SparkError};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::changes::Changes;
use super::offset::Offset;
use super::options::StreamOptions;
use crate::history::History;
use crate::log::{self, Table};
use crate::not_a_table;
use crate::rewind::{Versions, missing_file, obstacle};

/// In the folder of a source, followed by the batch with which a rewind has closed the logs.
const SKIPPED: &str = "skipped.";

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

/// Makes a source pass over some versions of its table.
pub fn skip_versions<'a>(
    checkpoint: &'a CheckpointStore,
    source: usize,
    batch: i64,
    versions: &'a Versions,
) -> Pending<'a, ()> {
    Box::pin(async move {
        let (store, folder) = checkpoint.source_folder(source);
        let content = json!(Vec::from_iter(versions.iter().map(|range| [range.start(), range.end()]))).to_string();
        store.put_if_absent(&format!("{folder}/{SKIPPED}{batch}"), content.into_bytes(), &[]).await.map(drop)
    })
}

pub(super) async fn skipped_versions(checkpoint: &CheckpointStore, source: usize) -> Result<Versions, SparkError> {
    let ((store, folder), mut versions) = (checkpoint.source_folder(source), Versions::new());
    for name in store.list(&folder).await?.iter().filter(|name| name.starts_with(SKIPPED)) {
        let content = store.get(&format!("{folder}/{name}")).await?.unwrap_or_default();
        let ranges: Vec<[u64; 2]> = serde_json::from_slice(&content)
            .map_err(|error| unreadable(&format!("{folder}/{name} is malformed: {error}")))?;
        versions.extend(ranges.into_iter().map(|[first, last]| first..=last));
    }
    Ok(versions)
}

/// How a source reads its table. It is stored as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StreamRead {
    pub path: String,
    options: Vec<(String, String)>,
}

impl StreamRead {
    pub fn new(path: &str, options: &Options) -> Self {
        let given = OPTIONS.iter().filter_map(|name| Some(((*name).to_owned(), options.get(name)?.to_owned())));
        Self { path: path.to_owned(), options: given.collect() }
    }

    /// The version in which a stream at this offset goes on.
    pub fn version(offset: &str) -> Result<u64, SparkError> {
        let stored: Value = serde_json::from_str(offset).unwrap_or_default();
        Ok(Offset::parse(offset, stored["reservoirId"].as_str().unwrap_or_default())?.version)
    }

    /// The first version of which a stream at this offset has read nothing.
    pub fn first_unread(offset: &str, table_id: &str) -> Result<u64, SparkError> {
        let Offset { version, is_snapshot, index } = Offset::parse(offset, table_id)?;
        Ok(version + u64::from(is_snapshot || index >= 0))
    }

    /// Fails unless the commits and files between two offsets exist. Without `from` the stream is at its start.
    pub fn check<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        (checkpoint, source): (&'a CheckpointStore, usize),
        [from, until]: [Option<&'a str>; 2],
        undone: &'a [u64],
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let Some(until) = until.filter(|_| from != until) else { return Ok(()) };
            let table = log::open(&self.path, session.conf()).await?.ok_or_else(|| not_a_table(&self.path))?;
            let (options, id) = (Options::new(self.options.iter().cloned()), table.state()?.id());
            let initial = checkpoint.initial_offset(source).await?;
            let mut at = match from.or(initial.as_deref()) {
                Some(text) => Offset::parse(text, id)?,
                None => match self.start(session, &table, &options).await? {
                    // It reads the table as it is when the query starts.
                    Offset { is_snapshot: true, .. } => return Ok(()),
                    start => start,
                },
            };

            let (options, end) = (StreamOptions::parse(&options)?, Self::first_unread(until, id)?);
            let skipped = skipped_versions(checkpoint, source).await?;
            while at.version < end {
                let is_skipped = skipped.iter().any(|range| range.contains(&at.version));
                if at.is_snapshot || !is_skipped && undone.binary_search(&at.version).is_err() {
                    self.check_version(session, &table, at, &options).await?;
                }
                at = Offset::before(at.version + 1, false);
            }
            Ok(())
        })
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
