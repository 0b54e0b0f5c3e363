//! The directory `_delta_log`: its files, and loading a table from them.

pub(super) mod store;

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use andiron_store::durable::io_error;
use andiron_store::{Location, blocking};
use andiron_values::SparkError;
use andiron_values::limits::DELTA_DAMAGED_CHECKPOINTS_MAX;
use deltalake::logstore::{StorageConfig, default_logstore};
use deltalake::{DeltaTable, DeltaTableError, ensure_table_uri};
use object_store::local::LocalFileSystem;
use serde_json::Value;

use self::store::LogFileStore;
use super::failed;

const VERSION_DIGITS: usize = 20;

/// A file of the log whose name begins with a version.
#[derive(Debug, Clone)]
pub(super) struct LogFile {
    pub(super) name: String,
    pub(super) version: u64,
    pub(super) size: u64,
    pub(super) modified_ms: i64,
}

impl LogFile {
    pub(super) fn read(log: &Path, name: String) -> Option<Self> {
        let version = name.get(..VERSION_DIGITS)?.parse().ok()?;
        let metadata = std::fs::metadata(log.join(&name)).ok()?;
        let modified_ms = metadata.mtime().saturating_mul(1000).saturating_add(metadata.mtime_nsec() / 1_000_000);
        Some(Self { name, version, size: metadata.len(), modified_ms })
    }

    fn suffix(&self) -> &str {
        &self.name[VERSION_DIGITS..]
    }

    pub(super) fn is_commit(&self) -> bool {
        self.suffix() == ".json"
    }

    pub(super) fn is_checkpoint(&self) -> bool {
        self.suffix().starts_with(".checkpoint.") && (self.name.ends_with(".parquet") || self.name.ends_with(".json"))
    }

    /// The number of files of a checkpoint: `N.checkpoint.PART.PARTS.parquet`.
    fn checkpoint_parts(&self) -> usize {
        self.name.split('.').nth(3).and_then(|parts| parts.parse().ok()).unwrap_or(1)
    }
}

/// The directory of a table.
pub(super) fn root(table: &DeltaTable) -> PathBuf {
    // Tables are opened by local paths only.
    table.table_url().to_file_path().unwrap_or_default()
}

/// The directory of a table's log.
pub(super) fn directory(table: &DeltaTable) -> PathBuf {
    root(table).join("_delta_log")
}

pub(super) fn commit_name(version: u64) -> String {
    format!("{version:020}.json")
}

/// The files whose names sort after `after`, in order. Blocks.
pub(super) fn list(log: &Path, after: &str) -> Result<Vec<LogFile>, SparkError> {
    let names = std::fs::read_dir(log).and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect());
    let names: Vec<std::ffi::OsString> = match names {
        Ok(names) => names,
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Vec::new(),
        Err(error) => return Err(io_error("list", log, &error)),
    };
    let names = names.into_iter().filter_map(|name| name.into_string().ok()).filter(|name| name.as_str() > after);
    let mut files: Vec<LogFile> = names.filter_map(|name| LogFile::read(log, name)).collect();

    // A listing is not atomic: of two commits made meanwhile it may have only the later one.
    let mut commits: Vec<u64> = files.iter().filter(|file| file.is_commit()).map(|file| file.version).collect();
    commits.sort_unstable();
    for pair in commits.windows(2) {
        files.extend((pair[0] + 1..pair[1]).map_while(|version| LogFile::read(log, commit_name(version))));
    }
    files.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    Ok(files)
}

/// The versions that have all files of a checkpoint, ascending.
pub(super) fn checkpoints(files: &[LogFile]) -> Vec<u64> {
    let parts: Vec<&LogFile> = files.iter().filter(|file| file.is_checkpoint() && file.size > 0).collect();
    let is_complete = |parts: &&[&LogFile]| {
        let count = |of: usize| parts.iter().filter(|part| part.checkpoint_parts() == of).count();
        parts.iter().any(|part| count(part.checkpoint_parts()) >= part.checkpoint_parts())
    };
    parts.chunk_by(|a, b| a.version == b.version).filter(is_complete).map(|parts| parts[0].version).collect()
}

/// The actions of a commit; none if the log does not have it.
pub(super) async fn read_commit(log: &Path, version: u64) -> Result<Option<Vec<Value>>, SparkError> {
    let path = log.join(commit_name(version));
    blocking(move || {
        let content = match std::fs::read(&path) {
            Ok(content) => content,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(io_error("read", &path, &error)),
        };
        let actions: Result<Vec<Value>, _> = serde_json::Deserializer::from_slice(&content).into_iter().collect();
        actions.map(Some).map_err(|error| io_error("read", &path, &error.into()))
    })
    .await
}

/// The table at a path, without a version. Creates the directory.
pub(super) fn unloaded(path: &str) -> Result<DeltaTable, SparkError> {
    with_store(path, LogFileStore::new(None))
}

fn with_store(path: &str, store: LogFileStore) -> Result<DeltaTable, SparkError> {
    let absolute = std::path::absolute(Location::parse(path, &Default::default())?.require_local("Delta tables")?)?;
    let url = ensure_table_uri(absolute.to_string_lossy()).map_err(failed)?;
    let config = StorageConfig::default();
    let files = config.decorate_store(Arc::new(LocalFileSystem::new()), &url).map_err(failed)?;
    Ok(DeltaTable::new(default_logstore(Arc::from(files), Arc::new(store), &url, &config)))
}

/// The newest version of the table at a path; none if there is no table.
pub(super) async fn open(path: &str) -> Result<Option<DeltaTable>, SparkError> {
    if Location::parse(path, &Default::default())?.require_local("Delta tables")?.is_dir() {
        load(path, None).await
    } else {
        Ok(None)
    }
}

/// A version of a table.
pub(super) async fn at_version(table: &DeltaTable, version: u64) -> Result<DeltaTable, SparkError> {
    if table.version() == Some(version) {
        return Ok(table.clone());
    }
    let path = root(table).to_string_lossy().into_owned();
    load(&path, Some(version)).await?.ok_or_else(|| super::not_a_table(&path))
}

/// Loads a table. If the checkpoint that `_last_checkpoint` names is missing or damaged, an earlier one or the whole
/// log is replayed, as in Delta's `SnapshotManagement`.
async fn load(path: &str, version: Option<u64>) -> Result<Option<DeltaTable>, SparkError> {
    let mut table = unloaded(path)?;
    let error = match table.update_incremental(version).await {
        Ok(()) => return Ok(Some(table)),
        Err(DeltaTableError::NotATable(_)) => return Ok(None),
        Err(error) => failed(error),
    };

    let log = directory(&table);
    let files = blocking(move || list(&log, "")).await?;
    let usable = checkpoints(&files).into_iter().rev().filter(|&found| version.is_none_or(|version| found <= version));
    // Without a checkpoint, a log that has lost its first commits would be taken for the whole history.
    let from_start = files.iter().any(|file| file.is_commit() && file.version == 0).then_some(0);
    for below in usable.map(|found| found + 1).chain(from_start).take(DELTA_DAMAGED_CHECKPOINTS_MAX + 1) {
        let mut table = with_store(path, LogFileStore::new(Some(below)))?;
        if table.update_incremental(version).await.is_ok() {
            tracing::warn!(table = path, %error, "last checkpoint unusable; table loaded without it");
            return Ok(Some(table));
        }
    }
    Err(error)
}
