//! The directory `_delta_log`, local or on an object store: its files, and loading a table from them.

mod file;
mod remote;
mod store;

use std::fmt;
use std::hash::{DefaultHasher, Hasher};
use std::io::{BufRead, BufReader, ErrorKind};
use std::ops::{Deref, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use andiron_store::durable::{self, io_error};
use andiron_store::local::{self, DirectoryIdentity};
use andiron_store::{Location, Remote, Store, blocking};
use andiron_values::conf::Conf;
use andiron_values::limits::{DELTA_DAMAGED_CHECKPOINTS_MAX, DELTA_REQUESTS_CONCURRENT_MAX};
use andiron_values::{Exception, Options, SparkError};
use deltalake::logstore::{StorageConfig, default_logstore};
use deltalake::{DeltaTable, DeltaTableError, ensure_table_uri};
use futures::{StreamExt, TryStreamExt};
use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use serde::Deserialize;
use serde_json::Value;

pub(super) use self::file::{DIRECTORY, LogFile, checkpoints, commit_name};
use self::remote::RemoteLog;
use self::store::{LogFileStore, LogView};
use super::failed;

const INLINE_READ_BYTES_MAX: u64 = 64 * 1024;

/// The log of a table, which need not exist.
#[derive(Clone)]
pub(super) enum Log {
    /// Holds the table's directory.
    Local(PathBuf),
    Remote(Arc<RemoteLog>),
}

/// Distinguishes a log from that of a table that was later created at the same path.
pub(super) enum LogIdentity {
    Directory(DirectoryIdentity),
    Commit(CommitDigest),
}

/// A version and the hash of its commit file, if the log has that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CommitDigest {
    pub(super) version: u64,
    hash: Option<u64>,
}

impl CommitDigest {
    pub(super) fn new(version: u64, content: Option<&[u8]>) -> Self {
        let hash = content.map(|content| {
            let mut hasher = DefaultHasher::new();
            hasher.write(content);
            hasher.finish()
        });
        Self { version, hash }
    }
}

/// The file `_last_checkpoint`.
#[derive(Deserialize)]
pub(super) struct LastCheckpoint {
    pub(super) version: u64,
    /// The number of its actions.
    pub(super) size: u64,
}

/// A version of a table, or a table that has none yet.
#[derive(Debug, Clone)]
pub(super) struct Table {
    loaded: DeltaTable,
    /// The version of a table that was not loaded from its log.
    cached_version: Option<u64>,
    pub(super) log: Log,
}

impl Deref for Table {
    type Target = DeltaTable;

    fn deref(&self) -> &DeltaTable {
        &self.loaded
    }
}

impl Table {
    pub(super) fn version(&self) -> Option<u64> {
        self.cached_version.or(self.loaded.version())
    }

    pub(super) fn is_cached(&self) -> bool {
        self.cached_version.is_some()
    }

    /// Another version of the table.
    pub(super) async fn at_version(&self, version: u64) -> Result<Self, SparkError> {
        if self.version() == Some(version) {
            return Ok(self.clone());
        }
        self.log.open_at(version).await
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Log({})", self.root())
    }
}

impl Log {
    /// The log of the table at a path or URL.
    pub(super) fn at(path: &str, conf: &Conf) -> Result<Self, SparkError> {
        Ok(Self::new(Location::parse(path, conf)?))
    }

    /// [`Log::at`] for a reader or writer.
    pub(super) fn with_options(path: &str, conf: &Conf, options: &Options) -> Result<Self, SparkError> {
        Location::check_options(path, options, "a Delta table")?;
        Self::at(path, conf)
    }

    fn new(root: Location) -> Self {
        match root {
            Location::Local(root) => Self::Local(root),
            Location::Remote(root) => Self::Remote(Arc::new(RemoteLog::new(root))),
        }
    }

    /// The table's directory.
    pub(super) fn root(&self) -> Location {
        match self {
            Self::Local(root) => Location::Local(root.clone()),
            Self::Remote(log) => Location::Remote(log.root.clone()),
        }
    }

    /// The table's directory if it is on an object store.
    pub(super) fn remote(&self) -> Option<&Remote> {
        match self {
            Self::Local(_) => None,
            Self::Remote(log) => Some(&log.root),
        }
    }

    /// The files of the log, without the cache.
    pub(super) fn files(&self) -> Store {
        Store::new(self.root().join(DIRECTORY))
    }

    /// The files whose names sort after `after`, in order.
    pub(super) async fn list(&self, after: &str) -> Result<Vec<LogFile>, SparkError> {
        let mut files = match self {
            Self::Local(root) => {
                let (directory, after) = (root.join(DIRECTORY), after.to_owned());
                blocking(move || list_directory(&directory, &after)).await?
            }
            Self::Remote(log) => log.list(after).await?,
        };

        // A listing is not atomic: of two commits made meanwhile it may have only the later one.
        for gap in gaps(&files) {
            for version in gap {
                let Some(file) = self.commit_file(version).await? else { break };
                files.push(file);
            }
        }
        files.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(files)
    }

    pub(super) async fn commit_file(&self, version: u64) -> Result<Option<LogFile>, SparkError> {
        match self {
            Self::Local(root) => Ok(LogFile::read(&root.join(DIRECTORY), commit_name(version))),
            Self::Remote(log) => log.commit_file(version).await,
        }
    }

    /// The actions of a commit; none if the log does not have it.
    pub(super) async fn read_commit(&self, version: u64) -> Result<Option<Vec<Value>>, SparkError> {
        Ok(self.read_with_digest(version).await?.map(|(_, actions)| actions))
    }

    pub(super) async fn read_with_digest(
        &self,
        version: u64,
    ) -> Result<Option<(CommitDigest, Vec<Value>)>, SparkError> {
        let (files, name) = (self.files(), commit_name(version));
        let Some(content) = self.get(&name).await? else { return Ok(None) };
        blocking(move || {
            let actions: Result<Vec<Value>, _> = serde_json::Deserializer::from_slice(&content).into_iter().collect();
            let digest = CommitDigest::new(version, Some(&content));
            actions.map(|actions| Some((digest, actions))).map_err(|error| match files.root().join(&name) {
                Location::Local(path) => io_error("read", &path, &error.into()),
                remote => SparkError::plain(Exception::Spark, format!("cannot read {remote}: {error}")),
            })
        })
        .await
    }

    /// Reads a file. A small or missing local one costs less on this thread than a switch to another.
    async fn get(&self, name: &str) -> Result<Option<Vec<u8>>, SparkError> {
        if let Self::Local(root) = self {
            let path = root.join(DIRECTORY).join(name);
            let is_small = local::metadata(&path).map(|file| file.len() <= INLINE_READ_BYTES_MAX);
            match is_small.and_then(|is_small| is_small.then(|| local::read(&path)).transpose()) {
                Ok(None) => {}
                Ok(content) => return Ok(content),
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                    return Ok(None);
                }
                Err(error) => return Err(io_error("read", &path, &error)),
            }
        }
        self.files().get(name).await
    }

    /// Whether the commit file of a version is still the same.
    pub(super) async fn has_commit(&self, commit: CommitDigest) -> Result<bool, SparkError> {
        Ok(CommitDigest::new(commit.version, self.get(&commit_name(commit.version)).await?.as_deref()) == commit)
    }

    /// None also if the file is damaged.
    pub(super) async fn last_checkpoint(&self) -> Result<Option<LastCheckpoint>, SparkError> {
        Ok(self.get(file::LAST_CHECKPOINT).await?.and_then(|content| serde_json::from_slice(&content).ok()))
    }

    /// Whether a checkpoint makes files from before a time unnecessary.
    pub(super) async fn has_expired_files(&self, cutoff_ms: i64) -> Result<bool, SparkError> {
        let directory = match self {
            Self::Local(root) => root.join(DIRECTORY),
            Self::Remote(log) => return log.has_expired_files(cutoff_ms).await,
        };
        let Some(version) = blocking(move || Ok(first_covering_checkpoint(&directory)?)).await? else {
            return Ok(false);
        };
        Ok(self.commit_file(version - 1).await?.is_none_or(|file| file.modified_ms < cutoff_ms))
    }

    /// The first action of each of these commits; null if it is not JSON.
    pub(super) async fn first_actions(&self, versions: Vec<u64>) -> Result<Vec<Value>, SparkError> {
        let log = match self {
            Self::Local(root) => {
                let directory = root.join(DIRECTORY);
                let read = move |version| first_action(&directory.join(commit_name(version)));
                return blocking(move || versions.into_iter().map(read).collect()).await;
            }
            Self::Remote(log) => log,
        };
        let read = |version| async move {
            let content = log.listed_commit(version).await?.unwrap_or_default();
            let line = content.split(|&byte| byte == b'\n').next().unwrap_or_default();
            Ok(serde_json::from_slice(line).unwrap_or_default())
        };
        futures::stream::iter(versions).map(read).buffered(DELTA_REQUESTS_CONCURRENT_MAX).try_collect().await
    }

    /// Makes the commits durable. On an object store they already are.
    pub(super) async fn sync(&self) -> Result<(), SparkError> {
        match self {
            Self::Local(root) => durable::sync_all([root.join(DIRECTORY)].into()).await,
            Self::Remote(_) => Ok(()),
        }
    }

    /// The identity of the log from which a version was just loaded.
    pub(super) async fn identity(&self, version: u64) -> Result<LogIdentity, SparkError> {
        Ok(match self {
            Self::Local(root) => LogIdentity::Directory(DirectoryIdentity::of(&root.join(DIRECTORY))?),
            Self::Remote(log) => {
                LogIdentity::Commit(CommitDigest::new(version, log.listed_commit(version).await?.as_deref()))
            }
        })
    }

    pub(super) async fn has_identity(&self, identity: &LogIdentity) -> Result<bool, SparkError> {
        let files = self.files();
        match identity {
            LogIdentity::Directory(opened) => {
                Ok(files.root().local().map_or(Ok(false), |directory| opened.is_at(directory))?)
            }
            LogIdentity::Commit(commit) => self.has_commit(*commit).await,
        }
    }

    /// The table without a version. Creates a local directory.
    pub(super) fn unloaded(&self) -> Result<Table, SparkError> {
        self.table(LogView::All)
    }

    /// A version to append to. Asking it for its metadata or files is an error.
    pub(super) fn unloaded_at(&self, version: u64) -> Result<Table, SparkError> {
        Ok(Table { cached_version: Some(version), ..self.unloaded()? })
    }

    /// A version with only the definition and the files that these actions give it. The log is not read.
    pub(super) async fn assemble(&self, version: u64, actions: String) -> Result<Table, SparkError> {
        let mut assembled = self.table(LogView::OneCommit(actions.into()))?.loaded;
        assembled.load().await.map_err(failed)?;

        let mut table = self.unloaded_at(version)?;
        table.loaded.state = assembled.state;
        Ok(table)
    }

    /// Always passes stores to deltalake, whose own stores would take their credentials from the environment.
    fn table(&self, view: LogView) -> Result<Table, SparkError> {
        let config = StorageConfig::default();
        let (log, url, files): (_, _, Arc<dyn ObjectStore>) = match self {
            Self::Local(root) => {
                let url = ensure_table_uri(std::path::absolute(root)?.to_string_lossy()).map_err(failed)?;
                let files = config.decorate_store(Arc::new(LocalFileSystem::new()), &url).map_err(failed)?;
                (Self::Local(url.to_file_path().unwrap_or_default()), url, Arc::from(files))
            }
            Self::Remote(log) => {
                (self.clone(), log.root.url(), Arc::new(PrefixStore::new(log.root.client(), log.root.key().clone())))
            }
        };
        let store = Arc::new(LogFileStore::new(log.clone(), view));
        Ok(Table { loaded: DeltaTable::new(default_logstore(files, store, &url, &config)), cached_version: None, log })
    }

    /// The newest version; none if there is no table.
    pub(super) async fn open(&self) -> Result<Option<Table>, SparkError> {
        match self {
            Self::Local(root) if !local::is_directory(root) => Ok(None),
            _ => self.load(None).await,
        }
    }

    pub(super) async fn open_at(&self, version: u64) -> Result<Table, SparkError> {
        self.load(Some(version)).await?.ok_or_else(|| super::not_a_table(&self.root().plain()))
    }

    /// Loads the table. If the checkpoint that `_last_checkpoint` names is missing or damaged, an earlier one or the
    /// whole log is replayed, as in Delta's `SnapshotManagement`.
    async fn load(&self, version: Option<u64>) -> Result<Option<Table>, SparkError> {
        self.take_failure();
        let mut table = self.unloaded()?;
        let error = match table.loaded.update_incremental(version).await {
            Ok(()) => return Ok(Some(table)),
            Err(error) => match (self.take_failure(), error) {
                (Some(failure), _) => return Err(failure),
                (None, DeltaTableError::NotATable(_)) => return Ok(None),
                (None, error) => failed(error),
            },
        };

        let files = table.log.list("").await?;
        let usable =
            checkpoints(&files).into_iter().rev().filter(|&found| version.is_none_or(|version| found <= version));
        // Without a checkpoint, a log that has lost its first commits would be mistaken for the whole history.
        let from_start = files.iter().any(|file| file.is_commit() && file.version == 0).then_some(0);
        for below in usable.map(|found| found + 1).chain(from_start).take(DELTA_DAMAGED_CHECKPOINTS_MAX + 1) {
            let mut table = self.table(LogView::CheckpointsBelow(below))?;
            if table.loaded.update_incremental(version).await.is_ok() {
                let path = self.root().plain();
                tracing::warn!(table = path, %error, "last checkpoint unusable; table loaded without it");
                return Ok(Some(table));
            }
        }
        Err(error)
    }

    /// The request to an object store that failed since the last call, if one did.
    fn take_failure(&self) -> Option<SparkError> {
        match self {
            Self::Local(_) => None,
            Self::Remote(log) => log.take_failure(),
        }
    }
}

/// The newest version of the table at a path; none if there is no table.
pub(super) async fn open(path: &str, conf: &Conf) -> Result<Option<Table>, SparkError> {
    Log::at(path, conf)?.open().await
}

fn list_directory(log: &Path, after: &str) -> Result<Vec<LogFile>, SparkError> {
    let names = local::names(log)
        .and_then(|names| names.filter(|name| !name.as_ref().is_ok_and(|name| *name <= *after)).collect());
    let names: Vec<std::ffi::OsString> = match names {
        Ok(names) => names,
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Vec::new(),
        Err(error) => return Err(io_error("list", log, &error)),
    };
    let names = names.into_iter().filter_map(|name| name.into_string().ok());
    Ok(names.filter_map(|name| LogFile::read(log, name)).collect())
}

/// The oldest checkpoint that has an earlier file in the log.
fn first_covering_checkpoint(log: &Path) -> std::io::Result<Option<u64>> {
    let (mut oldest, mut checkpoints) = (u64::MAX, Vec::new());
    for name in local::names(log)? {
        let Some(file) = name?.into_string().ok().and_then(|name| LogFile::new(name, 0, 0)) else { continue };
        oldest = oldest.min(file.version);
        checkpoints.extend(file.is_checkpoint().then_some(file.version));
    }
    Ok(checkpoints.into_iter().filter(|&version| version > oldest).min())
}

/// The versions that are missing between the commits.
fn gaps(files: &[LogFile]) -> Vec<Range<u64>> {
    let mut commits: Vec<u64> = files.iter().filter(|file| file.is_commit()).map(|file| file.version).collect();
    commits.sort_unstable();
    commits.windows(2).map(|pair| pair[0] + 1..pair[1]).filter(|gap| !gap.is_empty()).collect()
}

fn first_action(path: &Path) -> Result<Value, SparkError> {
    let mut line = String::new();
    local::open(path)
        .and_then(|file| BufReader::new(file).read_line(&mut line))
        .map_err(|error| io_error("read", path, &error))?;
    Ok(serde_json::from_str(&line).unwrap_or_default())
}
