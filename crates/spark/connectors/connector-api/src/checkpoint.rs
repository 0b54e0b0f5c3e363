//! The checkpoint of a streaming query, in Spark's layout. A file appears atomically, is durable before the
//! query continues, and is never replaced: of two runs that write the same file, one fails.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use andiron_store::durable::{StagedFile, io_error};
use andiron_store::{Location, Store, blocking, local};
use andiron_streaming::checkpoint::{CheckpointError, CommitMetadata, Metadata, OffsetSeq, decode_initial_offset};
use andiron_streaming::recovery::CheckpointState;
use andiron_values::{Exception, SparkError};
use serde::{Deserialize, Serialize};
use serde_json::json;

const ENOENT: i32 = 2;

const METADATA: &str = "metadata";
const OFFSETS: &str = "offsets";
const COMMITS: &str = "commits";
const SOURCES: &str = "sources";
/// Spark has no such log, and ignores it.
const SINK: &str = "sink";
/// A log of [`Output`]s, of which the last applies. Spark ignores it.
const OUTPUTS: &str = "outputs";
/// An empty file, which says that the columns without an alias have Spark's names. Spark ignores it.
const SPARK_NAMES: &str = "spark-names";
/// In the folder of a source. Spark ignores it.
const IDENTIFIED: &str = "identified";

/// On an object store, old batches are deleted once in this many, so that the others take two requests: their two puts.
const REMOTE_PRUNE_INTERVAL: i64 = 50;

/// A query's checkpoint directory.
#[derive(Debug, Clone)]
pub struct CheckpointStore {
    store: Store,
}

/// An entry of the commit log that is durable under a hidden name.
pub struct StagedCommit {
    batch: i64,
    file: StagedFile,
    target: PathBuf,
}

/// The output that has the batches of a query. It is stored as JSON.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Output {
    /// Tells the output from an earlier or later one of the same name. Empty if it has no id.
    pub id: String,
    /// The id under which the query began to write it. A checkpoint that loses its `metadata` gets another.
    pub query_id: String,
}

impl CheckpointStore {
    /// The directory need not exist yet.
    pub fn new(root: Location) -> Self {
        Self { store: Store::new(root) }
    }

    pub fn root(&self) -> &Location {
        self.store.root()
    }

    /// The advice for a checkpoint that has outlived the data of its query.
    pub fn start_over_hint(&self) -> String {
        let path = self.root().plain();
        format!(
            "The checkpoint {path} outlasts `andiron run --fresh` and a deleted data folder. To start over, delete it and the \
             query's output."
        )
    }

    /// The query's id, which its first run generates and stores.
    pub async fn metadata(&self) -> Result<Metadata, SparkError> {
        // For a local path that cannot be a directory, the attempt to create it has the better error.
        let may_exist = self.root().remote().is_some() || self.store.try_exists(METADATA).await?;
        if may_exist && let Some(stored) = self.read(METADATA, Metadata::decode).await? {
            return Ok(stored);
        }
        let new = Metadata { id: uuid::Uuid::new_v4().to_string() };
        if self.create(METADATA, new.encode().into_bytes()).await? {
            return Ok(new);
        }

        // Another run was faster.
        let removed =
            || io_error("read", self.root().join(METADATA).plain().as_ref(), &io::Error::from_raw_os_error(ENOENT));
        self.read(METADATA, Metadata::decode).await?.ok_or_else(removed)
    }

    /// The offset log, if a batch was ever planned here.
    pub async fn offset_log(&self) -> Result<Option<Location>, SparkError> {
        Ok(self.store.try_exists(OFFSETS).await?.then(|| self.root().join(OFFSETS)))
    }

    /// The batches in the commit log, ascending.
    pub async fn committed_batches(&self) -> Result<Vec<i64>, SparkError> {
        self.batches(COMMITS).await
    }

    /// The batch with which a run begins, and whether it has offsets already.
    pub async fn next_batch(&self) -> Result<(i64, bool), SparkError> {
        let (planned, committed) = (self.batches(OFFSETS).await?.pop(), self.batches(COMMITS).await?.pop());
        Ok(match planned.filter(|_| planned > committed) {
            Some(batch) => (batch, true),
            None => (committed.map_or(0, |batch| batch.saturating_add(1)), false),
        })
    }

    /// Whether the next batch reads all sources from their start, because the query is new or was rewound to its start.
    pub async fn is_at_start(&self) -> Result<bool, SparkError> {
        let (next, _) = self.next_batch().await?;
        if next == 0 {
            return Ok(true);
        }
        let previous = self.read(&entry(OFFSETS, next - 1), OffsetSeq::decode).await?;
        Ok(previous.is_some_and(|seq| seq.sources.iter().all(Option::is_none)))
    }

    /// Whether a run has called [`Self::note_spark_names`].
    pub async fn has_spark_names(&self) -> Result<bool, SparkError> {
        Ok(self.store.get(SPARK_NAMES).await?.is_some())
    }

    /// Notes that the query's columns without an alias have Spark's names in all its batches.
    pub async fn note_spark_names(&self) -> Result<(), SparkError> {
        self.create(SPARK_NAMES, Vec::new()).await.map(drop)
    }

    /// The last output that a run has stored.
    pub async fn output(&self) -> Result<Option<Output>, SparkError> {
        let (_, content) = self.last_entry(OUTPUTS).await?;
        let output = content.map(|content| serde_json::from_slice(&content)).transpose();
        let folder = self.root().join(OUTPUTS).plain();
        output.map_err(|error| unreadable(&format!("the last file in {folder} is malformed: {error}")))
    }

    /// Makes this the query's [`Self::output`].
    pub async fn write_output(&self, output: &Output) -> Result<(), SparkError> {
        let (number, _) = self.last_entry(OUTPUTS).await?;
        self.append(OUTPUTS, number, json!(output).to_string().into_bytes()).await
    }

    /// The number that the next entry of the sink's own log gets, and the content of the last.
    pub async fn last_sink_entry(&self) -> Result<(i64, Option<Vec<u8>>), SparkError> {
        self.last_entry(SINK).await
    }

    async fn last_entry(&self, log: &str) -> Result<(i64, Option<Vec<u8>>), SparkError> {
        let Some(last) = self.batches(log).await?.pop() else { return Ok((0, None)) };
        Ok((last.saturating_add(1), self.store.get(&entry(log, last)).await?))
    }

    /// Fails if another run has written this entry.
    pub async fn write_sink_entry(&self, number: i64, content: Vec<u8>) -> Result<(), SparkError> {
        self.append(SINK, number, content).await
    }

    /// Reads the ends of both logs, for recovery.
    pub async fn state(&self, sources: usize) -> Result<CheckpointState, SparkError> {
        if self.root().local().is_some() {
            self.sync_names().await?;
        }

        // The commits are listed later, so they are no older than the offsets while another run still writes.
        let planned = self.batches(OFFSETS).await?.pop();
        let offsets = |batch: Option<i64>| async move {
            let Some(batch) = batch else { return Ok(None) };
            self.read(&entry(OFFSETS, batch), OffsetSeq::decode).await
        };
        let (latest, previous_offsets, latest_commit) =
            futures::try_join!(offsets(planned), offsets(planned.map(|batch| batch - 1)), self.latest_commit())?;
        Ok(CheckpointState { latest_offsets: planned.zip(latest), previous_offsets, latest_commit, sources })
    }

    /// An earlier run may have ended before it synced a name that this run relies on.
    async fn sync_names(&self) -> Result<(), SparkError> {
        let of_sources = self.store.list(SOURCES).await.unwrap_or_default().into_iter();
        let mut directories: Vec<String> = of_sources.map(|name| format!("{SOURCES}/{name}")).collect();
        directories.extend([SOURCES, SINK, OUTPUTS, OFFSETS, COMMITS].map(str::to_owned));
        self.store.sync_directories(&directories).await
    }

    async fn latest_commit(&self) -> Result<Option<(i64, CommitMetadata)>, SparkError> {
        let Some(batch) = self.batches(COMMITS).await?.pop() else { return Ok(None) };
        Ok(self.read(&entry(COMMITS, batch), CommitMetadata::decode).await?.map(|commit| (batch, commit)))
    }

    /// Writes `offsets/batch`, which must not exist, and meanwhile deletes the batches below `prune_below`.
    pub async fn write_offsets(&self, batch: i64, seq: &OffsetSeq, prune_below: Option<i64>) -> Result<(), SparkError> {
        futures::join!(self.append(OFFSETS, batch, seq.encode().into_bytes()), self.prune_logs(prune_below)).0
    }

    /// A file that cannot be deleted now is tried again later.
    async fn prune_logs(&self, below: Option<i64>) {
        let Some(below) = below else { return };
        let is_done = match self.root().local().map(Path::to_owned) {
            Some(root) => blocking(move || Ok(remove_oldest(&root, below - 1))).await.unwrap_or(false),
            None => below % REMOTE_PRUNE_INTERVAL != 0,
        };
        if is_done {
            return;
        }

        let (mut keys, commits) = futures::join!(self.keys_below(OFFSETS, below), self.keys_below(COMMITS, below));
        keys.extend(commits);
        keys.iter().for_each(|key| self.discard_checksum(key));
        self.store.discard_many(&keys).await;
    }

    /// Writes `commits/batch`, which must not exist.
    pub async fn write_commit(&self, batch: i64, commit: &CommitMetadata) -> Result<(), SparkError> {
        self.append(COMMITS, batch, commit.encode().into_bytes()).await
    }

    /// The first half of [`Self::write_commit`], which may overlap with the batch. An object store has no such step.
    pub async fn stage_commit(&self, batch: i64, commit: &CommitMetadata) -> Result<Option<StagedCommit>, SparkError> {
        let Some(target) = self.root().local().map(|root| root.join(entry(COMMITS, batch))) else { return Ok(None) };
        let file = StagedFile::new(&target, commit.encode().into_bytes(), BTreeSet::new()).await?;
        Ok(Some(StagedCommit { batch, file, target }))
    }

    pub async fn publish_commit(&self, StagedCommit { batch, file, target }: StagedCommit) -> Result<(), SparkError> {
        if !file.publish_durably(&target).await? {
            return Err(concurrent(batch));
        }
        self.discard_checksum(&entry(COMMITS, batch));
        Ok(())
    }

    /// The offset at which the source with this index began, if it is stored.
    pub async fn initial_offset(&self, source: usize) -> Result<Option<String>, SparkError> {
        let content = self.store.get(&entry(&source_log(source), 0)).await?;
        content.map(|content| decode_initial_offset(&content).map_err(|error| unreadable(&error))).transpose()
    }

    /// Stores the encoded offset at which a source begins. Fails if another run has stored one.
    pub async fn write_initial_offset(&self, source: usize, content: Vec<u8>) -> Result<(), SparkError> {
        self.append(&source_log(source), 0, content).await
    }

    /// An offset that the logs have without its identity, with the identity that the source has found for it.
    pub async fn identified_offset(&self, source: usize) -> Result<Option<String>, SparkError> {
        self.read(&format!("{}/{IDENTIFIED}", source_log(source)), |text| Ok(text.to_owned())).await
    }

    /// Replaces the [`Self::identified_offset`]. After a crash there may be none.
    pub async fn write_identified_offset(&self, source: usize, offset: String) -> Result<(), SparkError> {
        let key = format!("{}/{IDENTIFIED}", source_log(source));
        self.store.discard(&key).await;
        self.create(&key, offset.into_bytes()).await.map(drop)
    }

    /// The checkpoint's files, and the folder in it of a source that keeps a log of its own.
    pub fn source_folder(&self, source: usize) -> (Store, String) {
        (self.store.clone(), source_log(source))
    }

    /// Deletes a temporary checkpoint, as far as that is possible.
    pub async fn discard(&self) {
        self.store.discard_all().await;
    }

    async fn read<T>(
        &self,
        key: &str,
        decode: fn(&str) -> Result<T, CheckpointError>,
    ) -> Result<Option<T>, SparkError> {
        let Some(content) = self.store.get(key).await? else { return Ok(None) };
        let text = String::from_utf8(content)
            .map_err(|_| unreadable(&format!("{} is not text", self.root().join(key).plain())))?;
        decode(&text).map(Some).map_err(|error| unreadable(&error))
    }

    /// Creates a file; false if it exists.
    async fn create(&self, key: &str, content: Vec<u8>) -> Result<bool, SparkError> {
        let created = self.store.put_if_absent(key, content, &[]).await?;
        if created {
            // The checksum that Spark may have left for an earlier file of this name would no longer match.
            self.discard_checksum(key);
        }
        Ok(created)
    }

    async fn append(&self, log: &str, batch: i64, content: Vec<u8>) -> Result<(), SparkError> {
        if self.create(&entry(log, batch), content).await? { Ok(()) } else { Err(concurrent(batch)) }
    }

    /// The batches of a log, ascending. Checksums and temporary files do not count.
    async fn batches(&self, log: &str) -> Result<Vec<i64>, SparkError> {
        let names = self.store.list(log).await?;
        let mut batches: Vec<i64> = names.iter().filter_map(|name| name.parse().ok()).filter(|n| *n >= 0).collect();
        batches.sort_unstable();
        Ok(batches)
    }

    /// Empty if the log cannot be listed now.
    async fn keys_below(&self, log: &str, below: i64) -> Vec<String> {
        let batches = self.batches(log).await.unwrap_or_default().into_iter();
        batches.filter(|batch| *batch < below).map(|batch| entry(log, batch)).collect()
    }

    /// There is rarely one, so the attempt costs less than passing it to another thread.
    fn discard_checksum(&self, key: &str) {
        if let Some(root) = self.root().local() {
            let _ = local::remove_file(&root.join(checksum(key)));
        }
    }
}

/// Deletes a batch from both logs without listing them. False if it was missing or was not the oldest. Blocks.
fn remove_oldest(root: &Path, batch: i64) -> bool {
    [OFFSETS, COMMITS].into_iter().all(|log| {
        let key = entry(log, batch);
        let _ = local::remove_file(&root.join(checksum(&key)));
        local::remove_file(&root.join(key)).is_ok() && !local::exists(&root.join(entry(log, batch - 1)))
    })
}

fn entry(log: &str, batch: i64) -> String {
    format!("{log}/{batch}")
}

fn source_log(source: usize) -> String {
    format!("{SOURCES}/{source}")
}

/// The key of the checksum that Hadoop's local file system writes beside a file.
pub fn checksum(key: &str) -> String {
    let (directory, name) = key.split_at(key.rfind('/').map_or(0, |slash| slash + 1));
    format!("{directory}.{name}.crc")
}

/// The error for a file or an offset that cannot be decoded.
pub fn unreadable(reason: &dyn std::fmt::Display) -> SparkError {
    SparkError::plain(Exception::Spark, format!("java.lang.IllegalStateException: {reason}"))
}

pub fn concurrent(batch: i64) -> SparkError {
    SparkError::new(
        Exception::Spark,
        "CONCURRENT_STREAM_LOG_UPDATE",
        "40000",
        format!(
            "Concurrent update to the log. Multiple streaming jobs detected for {batch}.\nPlease make sure only one streaming job runs on a specific checkpoint location at a time."
        ),
    )
}

#[cfg(test)]
mod tests {

    use std::sync::Arc;

    use andiron_store::Remote;
    use object_store::memory::InMemory;

    use super::{COMMITS, CheckpointStore, CommitMetadata, OFFSETS, OffsetSeq};

    #[tokio::test]
    async fn a_checkpoint_on_an_object_store_is_recovered_fenced_and_pruned() {
        let bucket = Remote::new("s3a://bucket".parse().unwrap(), Arc::new(InMemory::new()));
        let run = || CheckpointStore::new(bucket.join("checkpoint").into());
        let (first, second) = (run(), run());
        let id = first.metadata().await.unwrap().id;
        assert_eq!(first.offset_log().await.unwrap(), None);

        for batch in 0..60 {
            first.write_offsets(batch, &OffsetSeq::default(), (batch > 2).then_some(batch - 2)).await.unwrap();
            first.write_commit(batch, &CommitMetadata::default()).await.unwrap();
        }

        assert_eq!(second.metadata().await.unwrap().id, id);
        let state = second.state(0).await.unwrap();
        assert_eq!((state.latest_offsets.unwrap().0, state.latest_commit.unwrap().0), (59, 59));
        let refused = second.write_offsets(59, &OffsetSeq::default(), None).await.unwrap_err();
        assert_eq!(refused.class(), Some("CONCURRENT_STREAM_LOG_UPDATE"));
        for log in [OFFSETS, COMMITS] {
            assert_eq!(second.batches(log).await.unwrap(), Vec::from_iter(50..60));
        }
    }
}
