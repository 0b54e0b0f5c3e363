//! A checkpoint directory on the local disk, in Spark's layout. A file appears whole or not at all, is durable before
//! the query goes on, and is never replaced: of two runs that write the same file, one fails.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use andiron_store::blocking;
use andiron_store::durable::{self, io_error};
use andiron_streaming::checkpoint::{CommitMetadata, Metadata, OffsetSeq};
use andiron_streaming::recovery::CheckpointState;

use crate::{Exception, SparkError};

/// A query's checkpoint directory.
#[derive(Debug, Clone)]
pub struct CheckpointStore {
    root: PathBuf,
}

/// A file of a checkpoint whose text is not what it should be.
pub(crate) fn checkpoint_unreadable(error: &andiron_streaming::checkpoint::CheckpointError) -> SparkError {
    SparkError::plain(Exception::Spark, format!("java.lang.IllegalStateException: {error}"))
}

/// Creates a file; false if it exists.
async fn create(path: &Path, content: Vec<u8>) -> Result<bool, SparkError> {
    let created = durable::create(path, content, BTreeSet::new()).await?;
    if let Some(name) = path.file_name().filter(|_| created) {
        // The checksum that Spark may have left for an earlier file of this name would no longer match.
        let _ = std::fs::remove_file(path.with_file_name(format!(".{}.crc", name.to_string_lossy())));
    }
    Ok(created)
}

fn read_optional(path: &Path) -> Result<Option<Vec<u8>>, SparkError> {
    match std::fs::read(path) {
        Ok(content) => Ok(Some(content)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io_error("read", path, &error)),
    }
}

/// The batches of a log, ascending; other files (checksums, temporary ones) do not count.
fn batches(folder: &Path) -> Result<Vec<i64>, SparkError> {
    let entries = match std::fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(io_error("list", folder, &error)),
    };
    let mut found: Vec<i64> = entries
        .filter_map(Result::ok)
        .filter_map(|e| e.file_name().to_str().and_then(|name| name.parse().ok()))
        .filter(|n| *n >= 0)
        .collect();
    found.sort_unstable();
    Ok(found)
}

fn utf8(path: &Path, content: Vec<u8>) -> Result<String, SparkError> {
    String::from_utf8(content).map_err(|_| {
        SparkError::plain(Exception::Spark, format!("java.lang.IllegalStateException: {} is not text", path.display()))
    })
}

impl CheckpointStore {
    /// The checkpoint in this folder, which need not exist yet.
    pub fn new(root: PathBuf) -> Self {
        Self { root }
    }

    /// Where it is.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The query's identity, made up and written down if this is its first run.
    pub async fn metadata(&self) -> Result<Metadata, SparkError> {
        let path = self.root.join("metadata");
        if !self.exists().await {
            // If another run was faster, its id is read below.
            create(&path, Metadata { id: uuid::Uuid::new_v4().to_string() }.encode().into_bytes()).await?;
        }
        let content = tokio::fs::read(&path).await.map_err(|error| io_error("read", &path, &error))?;
        Metadata::decode(&utf8(&path, content)?).map_err(|e| checkpoint_unreadable(&e))
    }

    /// Makes durable what an earlier run wrote: it may have ended before it synced a name that this run relies on.
    async fn sync_directories(&self) -> Result<(), SparkError> {
        let root = self.root.clone();
        let directories = blocking(move || {
            let sources = std::fs::read_dir(root.join("sources")).into_iter().flatten().flatten();
            let below =
                sources.map(|entry| entry.path()).chain(["sources", "offsets", "commits"].map(|name| root.join(name)));
            Ok(below.chain(root.ancestors().map(Path::to_owned)).filter(|path| path.is_dir()).collect())
        });
        durable::sync_all(directories.await?).await
    }

    /// Whether a query has ever run here.
    pub async fn exists(&self) -> bool {
        let path = self.root.join("metadata");
        blocking(move || Ok(path.exists())).await.unwrap_or(false)
    }

    /// What recovery must know.
    pub async fn facts(&self, sources: usize) -> Result<CheckpointState, SparkError> {
        self.sync_directories().await?;
        let root = self.root.clone();
        blocking(move || {
            let seq = |batch: i64| -> Result<Option<OffsetSeq>, SparkError> {
                let path = root.join("offsets").join(batch.to_string());
                let Some(content) = read_optional(&path)? else { return Ok(None) };
                OffsetSeq::decode(&utf8(&path, content)?).map(Some).map_err(|e| checkpoint_unreadable(&e))
            };
            let mut facts = CheckpointState { sources, ..CheckpointState::default() };
            if let Some(latest) = batches(&root.join("offsets"))?.last().copied() {
                facts.latest_offsets = seq(latest)?.map(|s| (latest, s));
                facts.previous_offsets = seq(latest - 1)?;
            }
            if let Some(latest) = batches(&root.join("commits"))?.last().copied() {
                let path = root.join("commits").join(latest.to_string());
                if let Some(content) = read_optional(&path)? {
                    let commit =
                        CommitMetadata::decode(&utf8(&path, content)?).map_err(|e| checkpoint_unreadable(&e))?;
                    facts.latest_commit = Some((latest, commit));
                }
            }
            Ok(facts)
        })
        .await
    }

    /// Writes `offsets/batch`, which must not be there, then forgets batches below `prune_below`.
    pub async fn write_offsets(&self, batch: i64, seq: &OffsetSeq, prune_below: Option<i64>) -> Result<(), SparkError> {
        self.write(&self.root.join("offsets").join(batch.to_string()), seq.encode().as_bytes()).await?;
        let (root, Some(below)) = (self.root.clone(), prune_below) else { return Ok(()) };
        blocking(move || {
            for log in ["offsets", "commits"] {
                prune(&root.join(log), below);
            }
            Ok(())
        })
        .await
    }

    /// Writes `commits/batch`, which must not be there.
    pub async fn write_commit(&self, batch: i64, commit: &CommitMetadata) -> Result<(), SparkError> {
        self.write(&self.root.join("commits").join(batch.to_string()), commit.encode().as_bytes()).await
    }

    /// A file of the checkpoint, if it is there.
    pub async fn read_optional(&self, path: &Path) -> Result<Option<Vec<u8>>, SparkError> {
        let path = path.to_owned();
        blocking(move || read_optional(&path)).await
    }

    /// Writes a file of the checkpoint, whose name is a batch. Fails if another run has written it.
    pub async fn write(&self, path: &Path, content: &[u8]) -> Result<(), SparkError> {
        if create(path, content.to_owned()).await? {
            return Ok(());
        }
        Err(concurrent(&path.file_name().unwrap_or_default().to_string_lossy()))
    }
}

/// Normally one file goes; the folder is listed only when that one is not where it should be.
fn prune(folder: &Path, below: i64) {
    let remove = |batch: i64| {
        let _ = std::fs::remove_file(folder.join(format!(".{batch}.crc")));
        std::fs::remove_file(folder.join(batch.to_string()))
    };
    let first = below - 1;
    if remove(first).is_ok() && !folder.join((first - 1).to_string()).exists() {
        return;
    }
    for batch in batches(folder).unwrap_or_default().into_iter().take_while(|n| *n < below) {
        // What cannot be removed now will be tried again with the next batch.
        let _ = remove(batch);
    }
}

fn concurrent(batch: &str) -> SparkError {
    SparkError::new(
        Exception::Spark,
        "CONCURRENT_STREAM_LOG_UPDATE",
        "40000",
        format!(
            "Concurrent update to the log. Multiple streaming jobs detected for {batch}.\nPlease make sure only one streaming job runs on a specific checkpoint location at a time."
        ),
    )
}
