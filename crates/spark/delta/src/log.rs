//! The directory `_delta_log`, local or on an object store: its files, and loading a table from them.

mod file;
mod remote;
pub(super) mod store;

use std::fmt;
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
use bytes::Bytes;
use deltalake::logstore::{StorageConfig, default_logstore};
use deltalake::{DeltaTable, DeltaTableError, ensure_table_uri};
use futures::{StreamExt, TryStreamExt};
use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use serde_json::Value;

pub(super) use self::file::{DIRECTORY, LogFile, checkpoints, commit_name};
use self::remote::RemoteLog;
use self::store::LogFileStore;
use super::failed;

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
    /// The version that was read and its commit, if the log has that.
    Commit(u64, Option<Bytes>),
}

/// A version of a table, or a table that has none yet.
#[derive(Debug, Clone)]
pub(super) struct Table {
    loaded: DeltaTable,
    pub(super) log: Log,
}

impl Deref for Table {
    type Target = DeltaTable;

    fn deref(&self) -> &DeltaTable {
        &self.loaded
    }
}

impl Table {
    /// Another version of the table.
    pub(super) async fn at_version(&self, version: u64) -> Result<Self, SparkError> {
        if self.version() == Some(version) {
            return Ok(self.clone());
        }
        self.log.load(Some(version)).await?.ok_or_else(|| super::not_a_table(&self.log.root().plain()))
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
        let (files, name) = (self.files(), commit_name(version));
        let Some(content) = files.get(&name).await? else { return Ok(None) };
        blocking(move || {
            let actions: Result<Vec<Value>, _> = serde_json::Deserializer::from_slice(&content).into_iter().collect();
            actions.map(Some).map_err(|error| match files.root().join(&name) {
                Location::Local(path) => io_error("read", &path, &error.into()),
                remote => SparkError::plain(Exception::Spark, format!("cannot read {remote}: {error}")),
            })
        })
        .await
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
            Self::Remote(log) => LogIdentity::Commit(version, log.listed_commit(version).await?),
        })
    }

    pub(super) async fn has_identity(&self, identity: &LogIdentity) -> Result<bool, SparkError> {
        let files = self.files();
        match identity {
            LogIdentity::Directory(opened) => {
                Ok(files.root().local().map_or(Ok(false), |directory| opened.is_at(directory))?)
            }
            LogIdentity::Commit(version, content) => {
                Ok(files.get(&commit_name(*version)).await?.as_deref() == content.as_deref())
            }
        }
    }

    /// The table without a version. Creates a local directory.
    pub(super) fn unloaded(&self) -> Result<Table, SparkError> {
        self.table(None)
    }

    /// Always passes stores to deltalake, whose own stores would take their credentials from the environment.
    fn table(&self, checkpoints_below: Option<u64>) -> Result<Table, SparkError> {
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
        let store = Arc::new(LogFileStore::new(log.clone(), checkpoints_below));
        Ok(Table { loaded: DeltaTable::new(default_logstore(files, store, &url, &config)), log })
    }

    /// The newest version; none if there is no table.
    pub(super) async fn open(&self) -> Result<Option<Table>, SparkError> {
        match self {
            Self::Local(root) if !local::is_directory(root) => Ok(None),
            _ => self.load(None).await,
        }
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
            let mut table = self.table(Some(below))?;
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
    let names = local::names(log).and_then(Iterator::collect);
    let names: Vec<std::ffi::OsString> = match names {
        Ok(names) => names,
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Vec::new(),
        Err(error) => return Err(io_error("list", log, &error)),
    };
    let names = names.into_iter().filter_map(|name| name.into_string().ok()).filter(|name| name.as_str() > after);
    Ok(names.filter_map(|name| LogFile::read(log, name)).collect())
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
