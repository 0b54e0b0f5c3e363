//! The folder `rewind` of a checkpoint, which Spark ignores. Its files are JSON, so fields may be added but not renamed.

use std::collections::{BTreeMap, BTreeSet};

use andiron_connector_api::checkpoint::{CheckpointStore, unreadable};
use andiron_connector_api::connector::rewind::TableRewind;
use andiron_jobs::job::Position;
use andiron_store::{Location, Store, catalog};
use andiron_streaming::checkpoint::{CheckpointError, CommitMetadata, OffsetSeq};
use andiron_streaming::machine::OffsetText;
use andiron_values::SparkError;
use andiron_values::conf::{Conf, Settings};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::sources::Source;
use super::static_tables::StaticTable;

const FOLDER: &str = "rewind";
const DESCRIPTION: &str = "rewind/query.json";
const FIRST_BATCH: &str = "rewind/first.json";
const POINTS: &str = "rewind/points";
/// These follow the id of a rewind.
const BEGUN: &str = ".begun";
const DONE: &str = ".done";

/// The query as its last run had it.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Description {
    pub id: String,
    /// Earlier batches ran outside a job.
    pub tracked_from: i64,
    /// Earlier batches had another id, since the checkpoint has lost its file `metadata`.
    #[serde(default)]
    pub id_from: i64,
    pub sources: Vec<Source>,
    /// Whether the sink keeps only the last record of each key.
    pub upserts: bool,
    /// The table format of its sink, if it has one.
    #[serde(default)]
    pub sink_format: Option<String>,
    #[serde(default)]
    pub static_tables: BTreeSet<StaticTable>,
    #[serde(default)]
    pub endpoint_settings: Option<Settings>,
    /// The environment variables of its node that can lead to an endpoint.
    #[serde(default)]
    pub node_variables: Option<Settings>,
}

/// The first batch since the query's start, or since the last rewind to it.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct FirstBatch {
    pub batch: i64,
    pub time_ms: i64,
    /// The end of each source, once the batch is committed.
    #[serde(default)]
    pub ends: Vec<OffsetText>,
}

/// The end of a batch, to which a query can go back.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Point {
    pub batch: i64,
    /// The number of its entries and its state: that of the batch, or that under which a rewind has copied them.
    pub stored_batch: i64,
    pub time_ms: i64,
    /// The texts of its entries in both logs.
    pub offsets: String,
    pub commit: String,
}

impl Point {
    pub fn offsets(&self) -> Result<OffsetSeq, SparkError> {
        OffsetSeq::decode(&self.offsets).map_err(malformed)
    }

    pub fn commit(&self) -> Result<CommitMetadata, SparkError> {
        CommitMetadata::decode(&self.commit).map_err(malformed)
    }
}

/// All that a rewind does. Each of its checkpoints has a copy before anything changes.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Decision {
    pub queries: Vec<QueryDecision>,
    pub tables: Vec<TableDecision>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct QueryDecision {
    pub checkpoint: String,
    /// None for the start.
    pub target: Option<Point>,
    pub sources: usize,
    /// The folder of a sink of files.
    pub file_sink: Option<String>,
    pub positions: Vec<Position>,
    /// Where sources begin from now on, by their indexes.
    #[serde(default)]
    pub restart_offsets: BTreeMap<usize, String>,
    /// The topics whose replayed letters each source must not read twice.
    #[serde(default)]
    pub dead_letter_topics: BTreeMap<usize, Vec<String>>,
    #[serde(default)]
    pub is_full_refresh: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct TableDecision {
    pub table: TableRewind,
    /// The indexes of each query and source that streams from it.
    pub readers: Vec<(usize, usize)>,
}

/// A complete rewind. The batches after `batch` up to `closing_batch` no longer count.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Rewound {
    /// None for the start.
    pub batch: Option<i64>,
    /// It has the offsets, watermark and state of `batch`.
    pub closing_batch: i64,
    #[serde(default)]
    pub is_full_refresh: bool,
}

impl Rewound {
    fn undoes(&self, batch: i64) -> bool {
        self.batch.is_none_or(|kept| kept < batch) && batch <= self.closing_batch
    }
}

/// The batch with which the query has begun, or will.
pub(super) fn first_batch(rewinds: &[Rewound]) -> i64 {
    rewinds.iter().filter(|it| it.batch.is_none()).map(|it| it.closing_batch + 1).max().unwrap_or(0)
}

/// The batch whose end an entry of the logs stands for. None for the start, and for a batch that was undone.
pub(super) fn batch_of_entry(entry: i64, rewinds: &[Rewound]) -> Option<i64> {
    let batch = rewinds.iter().find(|it| it.closing_batch == entry).map_or(Some(entry), |it| it.batch)?;
    if rewinds.iter().any(|it| it.undoes(batch)) { None } else { Some(batch) }
}

fn malformed(error: CheckpointError) -> SparkError {
    unreadable(&error)
}

pub(super) struct Folder {
    pub store: Store,
    pub checkpoint: CheckpointStore,
}

impl Folder {
    pub fn new(checkpoint: Location) -> Self {
        Self { store: Store::new(checkpoint.clone()), checkpoint: CheckpointStore::new(checkpoint) }
    }

    pub fn at(checkpoint: &str, conf: &Conf) -> Result<Self, SparkError> {
        Location::parse_streaming(checkpoint, conf).map(Self::new)
    }

    pub fn root(&self) -> &Location {
        self.store.root()
    }

    /// Makes durable what a process that was killed has written.
    pub async fn sync(&self) -> Result<(), SparkError> {
        self.store.sync_directories(&[FOLDER, "offsets", "commits", "state"].map(str::to_owned)).await
    }

    pub async fn description(&self) -> Result<Option<Description>, SparkError> {
        self.read(DESCRIPTION).await
    }

    pub async fn write_description(&self, description: &Description) -> Result<(), SparkError> {
        self.replace(DESCRIPTION, encode(description)?).await
    }

    pub async fn first_batch(&self) -> Result<Option<FirstBatch>, SparkError> {
        self.read(FIRST_BATCH).await
    }

    pub async fn write_first_batch(&self, first: &FirstBatch) -> Result<(), SparkError> {
        self.replace(FIRST_BATCH, encode(first)?).await
    }

    pub async fn offsets(&self, batch: i64) -> Result<Option<OffsetSeq>, SparkError> {
        self.entry("offsets", batch).await?.map(|text| OffsetSeq::decode(&text).map_err(malformed)).transpose()
    }

    /// None unless both logs have the batch.
    pub async fn logged_point(&self, batch: i64) -> Result<Option<Point>, SparkError> {
        let entries = futures::try_join!(self.entry("offsets", batch), self.entry("commits", batch))?;
        let (Some(offsets), Some(commit)) = entries else { return Ok(None) };
        let metadata = OffsetSeq::decode(&offsets).map_err(malformed)?.metadata;
        let time_ms = metadata.map_or(0, |metadata| metadata.batch_timestamp_ms);
        Ok(Some(Point { batch, stored_batch: batch, time_ms, offsets, commit }))
    }

    /// The batches and times of the hourly points, ascending.
    pub async fn hourly_points(&self) -> Result<Vec<(i64, i64)>, SparkError> {
        let parse = |name: &String| {
            let (batch, time_ms) = name.strip_suffix(".json")?.split_once('-')?;
            Some((batch.parse().ok()?, time_ms.parse().ok()?))
        };
        let mut points = Vec::from_iter(self.store.list(POINTS).await?.iter().filter_map(parse));
        points.sort_unstable();
        Ok(points)
    }

    pub async fn hourly_point(&self, name: (i64, i64)) -> Result<Option<Point>, SparkError> {
        self.read(&point_key(name)).await
    }

    pub async fn write_hourly_point(&self, point: &Point) -> Result<(), SparkError> {
        self.store.put_if_absent(&point_key((point.batch, point.time_ms)), encode(point)?, &[]).await.map(drop)
    }

    pub async fn discard_hourly_points(&self, names: &[(i64, i64)]) {
        self.store.discard_many(&Vec::from_iter(names.iter().copied().map(point_key))).await;
    }

    pub async fn decision(&self, id: &str) -> Result<Option<Decision>, SparkError> {
        self.read(&format!("{FOLDER}/{id}{BEGUN}")).await
    }

    /// Returns the decision that counts, which is that of another attempt if that was faster.
    pub async fn begin(&self, id: &str, decision: Decision) -> Result<Decision, SparkError> {
        if self.store.put_if_absent(&format!("{FOLDER}/{id}{BEGUN}"), encode(&decision)?, &[]).await? {
            return Ok(decision);
        }
        Ok(self.decision(id).await?.unwrap_or(decision))
    }

    pub async fn rewound(&self, id: &str) -> Result<Option<Rewound>, SparkError> {
        self.read(&format!("{FOLDER}/{id}{DONE}")).await
    }

    pub async fn finish(&self, id: &str, rewound: Rewound) -> Result<(), SparkError> {
        self.store.put_if_absent(&format!("{FOLDER}/{id}{DONE}"), encode(&rewound)?, &[]).await.map(drop)
    }

    /// The id of a rewind that has begun and is not done. A run outside a job first discards the description, so that
    /// the job's next run knows of untracked batches.
    pub async fn incomplete(&self, is_outside_job: bool) -> Result<Option<String>, SparkError> {
        let names = self.store.list(FOLDER).await?;
        if is_outside_job && names.iter().any(|name| DESCRIPTION.rsplit('/').next() == Some(name)) {
            self.store.discard(DESCRIPTION).await;
        }
        let mut begun = names.iter().filter_map(|name| name.strip_suffix(BEGUN));
        Ok(begun.find(|id| !names.contains(&format!("{id}{DONE}"))).map(str::to_owned))
    }

    /// In no order.
    pub async fn rewinds(&self) -> Result<Vec<Rewound>, SparkError> {
        let mut rewinds = Vec::new();
        for id in self.store.list(FOLDER).await?.iter().filter_map(|name| name.strip_suffix(DONE)) {
            rewinds.extend(self.rewound(id).await?);
        }
        Ok(rewinds)
    }

    async fn entry(&self, log: &str, batch: i64) -> Result<Option<String>, SparkError> {
        let content = self.store.get(&format!("{log}/{batch}")).await?;
        content.map(|content| String::from_utf8(content).map_err(|error| unreadable(&error))).transpose()
    }

    async fn read<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, SparkError> {
        let malformed = |error| unreadable(&format!("{} is malformed: {error}", self.root().join(key).plain()));
        self.store.get(key).await?.map(|content| serde_json::from_slice(&content).map_err(malformed)).transpose()
    }

    async fn replace(&self, key: &str, content: Vec<u8>) -> Result<(), SparkError> {
        if self.store.get(key).await?.as_ref() == Some(&content)
            || self.store.put_if_absent(key, content.clone(), &[]).await?
        {
            return Ok(());
        }
        catalog::replace(&self.root().join(key), content).await
    }
}

fn point_key((batch, time_ms): (i64, i64)) -> String {
    format!("{POINTS}/{batch}-{time_ms}.json")
}

fn encode(value: &impl Serialize) -> Result<Vec<u8>, SparkError> {
    serde_json::to_vec(value).map_err(SparkError::internal)
}
