//! The directory `_delta_log`, local or on an object store: its files, and loading a table from them.

mod cache;
mod checkpoint_file;
mod checkpoint_reader;
mod cleanup;
mod engine;
mod file;
mod reader;
mod recent;
mod replay;
mod snapshot;
mod spellings;
mod store;
mod table;
#[cfg(test)]
pub(crate) mod tests;

use std::fmt;
use std::hash::{DefaultHasher, Hasher};
use std::io::{BufRead, BufReader, ErrorKind};
use std::ops::{Range, RangeInclusive};
use std::path::Path;
use std::sync::Arc;

use andiron_store::durable::{self, io_error};
use andiron_store::local::{self, DirectoryIdentity};
use andiron_store::{Listing, Location, Store, blocking};
use andiron_tables::mirror::ExpectedTable;
use andiron_values::conf::Conf;
use andiron_values::{Exception, Options, SparkError};
use bytes::Bytes;
use futures::TryStreamExt;
use serde::Deserialize;
use serde_json::Value;

use self::cache::LogCache;
pub use self::file::{DIRECTORY, LogFile, checkpoints, commit_name};
pub use self::reader::CommitReader;
pub use self::snapshot::{check_loadable, with_metadata};
pub use self::table::Table;
use crate::commit::TableState;
use crate::limits::LOCAL_COMMIT_LOOKUPS_MAX;

const INLINE_READ_BYTES_MAX: u64 = 64 * 1024;

/// The log of a table, which need not exist.
#[derive(Clone)]
pub struct Log {
    /// The table's directory.
    root: Location,
    /// None for a local log.
    cache: Option<Arc<LogCache>>,
    /// Set for the log of a mirror that has written to its table.
    expected: Option<Arc<ExpectedTable>>,
}

/// Distinguishes a log from that of a table that was later created at the same path.
pub enum LogIdentity {
    Directory(DirectoryIdentity),
    Commit(CommitDigest),
}

/// A version and the hash of its commit file, if the log has that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommitDigest {
    pub version: u64,
    hash: Option<u64>,
}

impl CommitDigest {
    pub fn new(version: u64, content: Option<&[u8]>) -> Self {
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
pub struct LastCheckpoint {
    pub version: u64,
    /// The number of its actions.
    pub size: u64,
}

impl fmt::Debug for Log {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "Log({})", self.root())
    }
}

impl Log {
    /// The log of the table at a path or URL.
    pub fn at(path: &str, conf: &Conf) -> Result<Self, SparkError> {
        Ok(Self::new(Location::parse(path, conf)?))
    }

    /// [`Log::at`] for a reader or writer.
    pub fn with_options(path: &str, conf: &Conf, options: &Options) -> Result<Self, SparkError> {
        Location::check_options(path, options, "a Delta table")?;
        Self::at(path, conf)
    }

    fn new(root: Location) -> Self {
        let cache = root.remote().map(|root| Arc::new(LogCache::new(root.join(DIRECTORY))));
        Self { root, cache, expected: None }
    }

    /// Makes [`Self::open`] and [`Self::cached_table`] fail if the table is missing or is another one.
    pub fn require(&mut self, expected: ExpectedTable) {
        self.expected = Some(Arc::new(expected));
    }

    /// Checks the table that was found against the one that is required, if there is one.
    pub fn check_expected(&self, found: Option<&TableState>) -> Result<(), SparkError> {
        self.expected.as_ref().map_or(Ok(()), |expected| expected.check(found.map(TableState::id)))
    }

    /// The table's directory.
    pub fn root(&self) -> Location {
        self.root.clone()
    }

    /// The table's directory if it is local.
    pub fn local(&self) -> Option<&Path> {
        self.root.local()
    }

    /// The files of the log, without the cache.
    pub fn files(&self) -> Store {
        Store::new(self.root.join(DIRECTORY))
    }

    /// The files whose names sort after `after`, in order.
    pub async fn list(&self, after: &str) -> Result<Vec<LogFile>, SparkError> {
        let accepts = |name: &str| name.starts_with(|first: char| first.is_ascii_digit());
        let listed = self.files().files(Listing { is_recursive: false, after, accepts }).await?;
        self.cache.iter().for_each(|cache| cache.replace(&listed));
        let mut files: Vec<_> = listed.iter().filter_map(LogFile::of).collect();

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

    /// The files of some commits that the table has reached, in order. Earlier files are not listed, and the cache stays as it is.
    pub async fn commit_files(&self, versions: RangeInclusive<u64>) -> Result<Vec<LogFile>, SparkError> {
        let are_few = versions.end().saturating_sub(*versions.start()) < LOCAL_COMMIT_LOOKUPS_MAX;
        if self.local().is_some() && are_few {
            let mut files = Vec::new();
            for version in versions {
                files.extend(self.commit_file(version).await?);
            }
            return Ok(files);
        }

        // An object store is always listed, because the response to HEAD has a time in whole seconds.
        let after = format!("{:020}", versions.start());
        let listing = Listing { is_recursive: false, after: &after, accepts: |name| name.ends_with(".json") };
        let listed = self.files().files(listing).await?;
        let files = listed.iter().filter_map(LogFile::of);
        Ok(files.filter(|file| file.is_commit() && versions.contains(&file.version)).collect())
    }

    pub async fn commit_file(&self, version: u64) -> Result<Option<LogFile>, SparkError> {
        Ok(self.files().file(&commit_name(version)).await?.as_ref().and_then(LogFile::of))
    }

    /// The actions of a commit; none if the log does not have it.
    pub async fn read_commit(&self, version: u64) -> Result<Option<Vec<Value>>, SparkError> {
        Ok(self.read_with_digest(version).await?.map(|(_, actions)| actions))
    }

    pub async fn read_with_digest(&self, version: u64) -> Result<Option<(CommitDigest, Vec<Value>)>, SparkError> {
        self.parse_commit(version, self.get(&commit_name(version)).await?.map(Bytes::from)).await
    }

    /// [`Self::read_commit`] as of the last listing, for a table that was just loaded.
    pub async fn read_listed(&self, version: u64) -> Result<Option<Vec<Value>>, SparkError> {
        Ok(self.parse_commit(version, self.listed_commit(version).await?).await?.map(|(_, actions)| actions))
    }

    /// The digest of a commit as of the last listing; none if the log does not have it.
    pub async fn listed_digest(&self, version: u64) -> Result<Option<CommitDigest>, SparkError> {
        Ok(self.listed_commit(version).await?.map(|content| CommitDigest::new(version, Some(&content))))
    }

    async fn parse_commit(
        &self,
        version: u64,
        content: Option<Bytes>,
    ) -> Result<Option<(CommitDigest, Vec<Value>)>, SparkError> {
        let Some(content) = content else { return Ok(None) };
        let files = self.files();
        blocking(move || {
            let actions: Result<Vec<Value>, _> = serde_json::Deserializer::from_slice(&content).into_iter().collect();
            let digest = CommitDigest::new(version, Some(&content));
            actions.map(|actions| Some((digest, actions))).map_err(|error| {
                match files.root().join(commit_name(version)) {
                    Location::Local(path) => io_error("read", &path, &error.into()),
                    remote => SparkError::plain(Exception::Spark, format!("cannot read {remote}: {error}")),
                }
            })
        })
        .await
    }

    /// Reads a file. A small or missing local one costs less on this thread than a switch to another.
    async fn get(&self, name: &str) -> Result<Option<Vec<u8>>, SparkError> {
        if let Some(root) = self.local() {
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
    pub async fn has_commit(&self, commit: CommitDigest) -> Result<bool, SparkError> {
        Ok(CommitDigest::new(commit.version, self.get(&commit_name(commit.version)).await?.as_deref()) == commit)
    }

    /// None also if the file is damaged.
    pub async fn last_checkpoint(&self) -> Result<Option<LastCheckpoint>, SparkError> {
        Ok(self.get(file::LAST_CHECKPOINT).await?.and_then(|content| serde_json::from_slice(&content).ok()))
    }

    /// The first action of each of these commits; null if it is not JSON.
    pub async fn first_actions(&self, versions: Vec<u64>) -> Result<Vec<Value>, SparkError> {
        if let Some(root) = self.local() {
            let directory = root.join(DIRECTORY);
            let read = move |version| first_action(&directory.join(commit_name(version)));
            return blocking(move || versions.into_iter().map(read).collect()).await;
        }
        let read = |version| async move {
            let content = self.listed_commit(version).await?.unwrap_or_default();
            let line = content.split(|&byte| byte == b'\n').next().unwrap_or_default();
            Ok(serde_json::from_slice(line).unwrap_or_default())
        };
        self.root.overlapped(versions.into_iter().map(read)).try_collect().await
    }

    /// Makes the commits durable. On an object store they already are.
    pub async fn sync(&self) -> Result<(), SparkError> {
        let Some(root) = self.local() else { return Ok(()) };
        durable::sync_all([root.join(DIRECTORY)].into()).await
    }

    /// The identity of the log from which a version was just loaded.
    pub async fn identity(&self, version: u64) -> Result<LogIdentity, SparkError> {
        if let Some(root) = self.local() {
            return Ok(LogIdentity::Directory(DirectoryIdentity::of(&root.join(DIRECTORY))?));
        }
        Ok(LogIdentity::Commit(CommitDigest::new(version, self.listed_commit(version).await?.as_deref())))
    }

    /// The content of a commit, as of the last listing if the cache has it.
    async fn listed_commit(&self, version: u64) -> Result<Option<Bytes>, SparkError> {
        match &self.cache {
            Some(cache) => cache.commit(version).await,
            None => Ok(self.get(&commit_name(version)).await?.map(Bytes::from)),
        }
    }

    pub async fn has_identity(&self, identity: &LogIdentity) -> Result<bool, SparkError> {
        let files = self.files();
        match identity {
            LogIdentity::Directory(opened) => {
                Ok(files.root().local().map_or(Ok(false), |directory| opened.is_at(directory))?)
            }
            LogIdentity::Commit(commit) => self.has_commit(*commit).await,
        }
    }
}

/// The newest version of the table at a path; none if there is no table.
pub async fn open(path: &str, conf: &Conf) -> Result<Option<Table>, SparkError> {
    Log::at(path, conf)?.open().await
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
