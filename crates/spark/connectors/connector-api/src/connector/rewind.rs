//! What the rewind of a job asks of table formats and of sources. A job with any other table or source cannot go back.

use std::ops::RangeInclusive;

use andiron_values::conf::Settings;
use andiron_values::{Exception, Options, SparkError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::query_writes::first_format;
use super::{ConnectorSession, Endpoint, Pending, TopicPosition};
use crate::checkpoint::{CheckpointStore, unreadable};

/// A table format whose commits name their batch, as [`super::QueryWrites`] describes.
pub trait RewindableFormat: Send + Sync {
    /// None if there is no table.
    fn find<'a>(&'a self, session: &'a dyn ConnectorSession, path: &'a str) -> Pending<'a, Option<FoundTable>>;

    /// Changes nothing. Fails if the rewind is not possible.
    fn plan<'a>(&'a self, session: &'a dyn ConnectorSession, rewind: &'a TableRewind) -> Pending<'a, TableChange>;

    /// Makes one commit, even if no row changes, unless the table has that of this `id`. Returns its version and the undone ones.
    fn execute<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        rewind: &'a TableRewind,
        id: &'a str,
    ) -> Pending<'a, Versions>;
}

/// A connector whose streams can read their data again. The job's program does not run during a rewind.
pub trait RewindableSource: Send + Sync {
    /// What [`RewindableSource::plan`] needs to find the data. It is stored in the checkpoint, so it must have no secret.
    fn describe(&self, session: &dyn ConnectorSession, source: &StartedSource<'_>) -> Value;

    /// Changes nothing. Fails if the source cannot read its data again.
    fn plan<'a>(&'a self, session: &'a dyn ConnectorSession, rewind: &'a SourceRewind<'a>)
    -> Pending<'a, SourceChange>;

    /// Whether a stream at this offset has read anything of this version of a table, or of a later one.
    fn has_read(&self, offset: &str, table_id: &str, version: u64) -> Result<bool, SparkError>;
}

pub type Versions = Vec<RangeInclusive<u64>>;

/// Which commits of a query stay. It is stored as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Cut {
    pub query_id: String,
    /// The last batch that stays.
    pub batch: Option<i64>,
    /// No earlier version is of a later batch. None if the query has no later batch.
    pub first_version: Option<u64>,
}

/// The part of a rewind that concerns one table. It is stored as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TableRewind {
    /// The name of its connector.
    #[serde(default = "first_format")]
    pub format: String,
    pub path: String,
    /// The newest version when the rewind was decided; none if the table's first commit was still under way.
    pub version: Option<u64>,
    /// What that first commit sets.
    pub definition: Option<Value>,
    pub cuts: Vec<Cut>,
}

/// Identifies a table however its path is spelled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundTable {
    /// It ends with a slash.
    pub url: String,
    pub id: String,
    pub version: u64,
}

/// What the rewind of a table would do.
#[derive(Debug, Default)]
pub struct TableChange {
    /// The commits that it undoes, ascending.
    pub undone: Vec<u64>,
    /// The later commits whose rows stay.
    pub kept_commits: usize,
    pub removed_files: usize,
    pub restored_files: usize,
    pub changes_columns: bool,
}

/// A source of a job's query that starts.
pub struct StartedSource<'a> {
    pub endpoint: &'a Endpoint,
    pub options: &'a Options,
    /// The server's options for the tables of a [`super::Namespace`].
    pub defaults: &'a Options,
    /// A rewind runs with these too, so a secret among them can be stored as its key.
    pub job_settings: &'a Settings,
}

/// The part of a rewind that concerns one source.
pub struct SourceRewind<'a> {
    /// The result of [`RewindableSource::describe`].
    pub description: &'a Value,
    pub endpoint: &'a Endpoint,
    /// The server's options for the tables of a [`super::Namespace`].
    pub defaults: &'a Options,
    pub checkpoint: &'a CheckpointStore,
    /// Its position in the query.
    pub index: usize,
    /// The offset to which it goes back, and the one that it has reached. None stands for the initial offset.
    pub from: Option<&'a str>,
    pub until: Option<&'a str>,
    /// The versions of its table that the same rewind undoes, ascending. It will pass over them.
    pub undone: &'a [u64],
    /// Whether the last record of each key gives the query the same result as all records.
    pub allows_compaction: bool,
}

impl SourceRewind<'_> {
    pub fn described<T: DeserializeOwned>(&self) -> Result<T, SparkError> {
        let malformed = |error| unreadable(&format!("the description of source {} is malformed: {error}", self.index));
        T::deserialize(self.description).map_err(malformed)
    }
}

/// What the rewind of a source would do.
#[derive(Default)]
pub struct SourceChange {
    /// The sentences of the dry run.
    pub changes: Vec<String>,
    pub positions: Vec<TopicPosition>,
}

/// The reason why a rewind is not possible.
pub fn obstacle(message: String) -> SparkError {
    SparkError::plain(Exception::Spark, message)
}

/// A number with its noun, for the sentences of the dry run.
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// In the folder of a source, followed by the batch with which a rewind has closed the logs.
const SKIPPED: &str = "skipped.";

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

/// The versions that rewinds have made a source pass over.
pub async fn skipped_versions(checkpoint: &CheckpointStore, source: usize) -> Result<Versions, SparkError> {
    let (store, folder) = checkpoint.source_folder(source);
    let mut versions = Versions::new();
    for name in store.list(&folder).await?.iter().filter(|name| name.starts_with(SKIPPED)) {
        let content = store.get(&format!("{folder}/{name}")).await?.unwrap_or_default();
        let ranges: Vec<[u64; 2]> = serde_json::from_slice(&content)
            .map_err(|error| unreadable(&format!("{folder}/{name} is malformed: {error}")))?;
        versions.extend(ranges.into_iter().map(|[first, last]| first..=last));
    }
    Ok(versions)
}
