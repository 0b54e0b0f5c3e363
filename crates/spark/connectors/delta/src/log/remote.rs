//! The log of a table on an object store.
//!
//! The kernel reads a file of the log several times while it loads a table, and most statements load their table.
//! So a file is fetched once, and kept for as long as each listing reports it unchanged.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use andiron_store::{Remote, remote_error};
use andiron_values::SparkError;
use andiron_values::limits::DELTA_LOG_CACHE_BYTES_MAX;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{Attributes, Error, GetOptions, GetResult, GetResultPayload, ObjectMeta, ObjectStoreExt, Result};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::file::{DIRECTORY, LogFile, commit_name};

/// The overhead of a cache entry, in addition to its content.
const ENTRY_BYTES: u64 = 512;
const RECENT_TABLES_MAX: usize = 4;

type Cache = HashMap<Path, Arc<CachedFile>>;

/// The caches of the most recently listed tables, newest first. They keep a statement, such as the MERGE of a
/// `foreachBatch`, from fetching the same files as the previous one.
static RECENT: Mutex<VecDeque<(Remote, Cache)>> = Mutex::new(VecDeque::new());

pub(crate) struct RemoteLog {
    pub(crate) root: Remote,
    pub(crate) directory: Remote,
    /// The newest files of the last listing.
    cache: Mutex<Cache>,
    /// The last request that failed. The kernel reports such a failure like a damaged log.
    failure: Mutex<Option<SparkError>>,
}

struct CachedFile {
    listed: ObjectMeta,
    content: OnceCell<Bytes>,
}

impl RemoteLog {
    pub(super) fn new(root: Remote) -> Self {
        Self { directory: root.join(DIRECTORY), root, cache: Mutex::default(), failure: Mutex::default() }
    }

    fn key(&self, name: &str) -> Path {
        self.directory.join(name).key().clone()
    }

    fn file(&self, object: &ObjectMeta) -> Option<LogFile> {
        let name = object.location.as_ref().strip_prefix(self.directory.key().as_ref())?.strip_prefix('/')?;
        let file = LogFile::new(name.to_owned(), object.size, object.last_modified.timestamp_millis());
        file.filter(|_| !name.contains('/'))
    }

    pub(super) fn take_failure(&self) -> Option<SparkError> {
        self.failure.lock().take()
    }

    fn record_failure(&self, error: Error) -> SparkError {
        self.failure.lock().insert(remote_error(error)).clone()
    }

    /// The files whose names sort after `after`.
    pub(super) async fn list(&self, after: &str) -> Result<Vec<LogFile>, SparkError> {
        let (client, prefix) = (self.root.client(), Some(self.directory.key()));
        let objects = match after {
            "" => client.list(prefix),
            _ => client.list_with_offset(prefix, &self.key(after)),
        };
        let mut objects: Vec<ObjectMeta> = objects.try_collect().await.map_err(|error| self.record_failure(error))?;
        objects.retain(|object| self.file(object).is_some());
        objects.sort_unstable_by(|a, b| a.location.cmp(&b.location));

        self.replace_cache(&objects);
        Ok(objects.iter().filter_map(|object| self.file(object)).collect())
    }

    fn replace_cache(&self, listed: &[ObjectMeta]) {
        let mut cache = self.cache.lock();
        let mut recent = RECENT.lock();
        // Sessions with other credentials have another client.
        let is_same = |root: &Remote| *root == self.root && Arc::ptr_eq(&root.client(), &self.root.client());
        let position = recent.iter().position(|(root, _)| is_same(root));
        let mut old = position.and_then(|at| recent.remove(at)).map(|(_, files)| files).unwrap_or_default();
        old.extend(cache.drain());

        let mut free_bytes = DELTA_LOG_CACHE_BYTES_MAX;
        for object in listed.iter().rev() {
            let Some(rest) = free_bytes.checked_sub(object.size.saturating_add(ENTRY_BYTES)) else { continue };
            free_bytes = rest;

            let unchanged = old.remove(&object.location).filter(|file| file.listed == *object);
            let new = || Arc::new(CachedFile { listed: object.clone(), content: OnceCell::new() });
            cache.insert(object.location.clone(), unchanged.unwrap_or_else(new));
        }

        recent.push_front((self.root.clone(), cache.clone()));
        recent.truncate(RECENT_TABLES_MAX);
    }

    /// Drops the cached content of a file that is about to be written.
    pub(super) fn invalidate(&self, key: &Path) {
        self.cache.lock().remove(key);
    }

    /// Reads any object of the bucket for the kernel.
    pub(super) async fn get(&self, key: &Path, options: GetOptions) -> Result<GetResult> {
        // In the paths of `_last_checkpoint` and of deletion vectors, the kernel encodes the table's key twice.
        let encoded_root = Path::from(self.root.url().path());
        let key = &match key.prefix_match(&encoded_root) {
            Some(rest) => self.root.key().parts().chain(rest).collect(),
            None => key.clone(),
        };
        match self.get_cached(key, options).await {
            Err(error) if !matches!(error, Error::NotFound { .. }) => Err(generic(self.record_failure(error))),
            result => result,
        }
    }

    async fn get_cached(&self, key: &Path, options: GetOptions) -> Result<GetResult> {
        let client = self.root.client();
        let Some(file) = self.cache.lock().get(key).cloned() else { return client.get_opts(key, options).await };
        let content = file.content.get_or_try_init(|| async { client.get(key).await?.bytes().await }).await?;

        let size = content.len() as u64;
        let range = options.range.map_or(Ok(0..size), |range| range.as_range(size)).map_err(generic)?;
        let offset = |at: u64| usize::try_from(at).unwrap_or(content.len());
        let part = content.slice(offset(range.start)..offset(range.end));
        Ok(GetResult {
            payload: GetResultPayload::Stream(futures::stream::iter([Ok(part)]).boxed()),
            meta: ObjectMeta { size, ..file.listed.clone() },
            range,
            attributes: Attributes::new(),
        })
    }

    /// The content of a commit, as of the last listing if that had it.
    pub(super) async fn listed_commit(&self, version: u64) -> Result<Option<Bytes>, SparkError> {
        let key = self.key(&commit_name(version));
        match async { self.get_cached(&key, GetOptions::default()).await?.bytes().await }.await {
            Err(Error::NotFound { .. }) => Ok(None),
            content => content.map(Some).map_err(remote_error),
        }
    }

    pub(super) async fn commit_file(&self, version: u64) -> Result<Option<LogFile>, SparkError> {
        match self.root.client().head(&self.key(&commit_name(version))).await {
            Ok(object) => Ok(self.file(&object)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.record_failure(error)),
        }
    }

    /// Whether a checkpoint makes files from before a time unnecessary. Lists only as far as the first newer version.
    pub(super) async fn has_expired_files(&self, cutoff_ms: i64) -> Result<bool, SparkError> {
        let mut objects = self.root.client().list(Some(self.directory.key()));
        let (mut oldest, mut first_retained) = (None, None);
        while let Some(object) = objects.try_next().await.map_err(remote_error)? {
            let Some(file) = self.file(&object) else { continue };
            if first_retained.is_some_and(|version| file.version > version) {
                break;
            }
            if file.version > *oldest.get_or_insert(file.version) && file.is_checkpoint() {
                return Ok(true);
            }
            if file.modified_ms >= cutoff_ms {
                first_retained = Some(file.version);
            }
        }
        Ok(false)
    }
}

fn generic(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::Generic { store: "object store", source: Box::new(error) }
}
