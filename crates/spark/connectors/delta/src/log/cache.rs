//! The cache of a log on an object store.
//!
//! The kernel reads a file of the log several times while it loads a table, and most statements load their table.
//! So a file is fetched once, and kept for as long as each listing reports it unchanged.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use andiron_store::{Remote, StoredFile, remote_error};
use andiron_values::SparkError;
use andiron_values::limits::DELTA_LOG_CACHE_BYTES_MAX;
use bytes::Bytes;
use futures::StreamExt;
use object_store::path::Path;
use object_store::{Attributes, Error, GetOptions, GetResult, GetResultPayload, ObjectMeta, ObjectStoreExt, Result};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::file::commit_name;

/// The overhead of a cache entry, in addition to its content.
const ENTRY_BYTES: u64 = 512;
const RECENT_TABLES_MAX: usize = 4;

type Files = HashMap<Path, Arc<CachedFile>>;

/// The caches of the most recently listed tables, newest first. They keep a statement, such as the MERGE of a
/// `foreachBatch`, from fetching the same files as the previous one.
static RECENT: Mutex<VecDeque<(Remote, Files)>> = Mutex::new(VecDeque::new());

pub(super) struct LogCache {
    directory: Remote,
    /// The newest files of the last listing.
    files: Mutex<Files>,
}

struct CachedFile {
    listed: StoredFile,
    content: OnceCell<Bytes>,
}

impl LogCache {
    pub(super) fn new(directory: Remote) -> Self {
        Self { directory, files: Mutex::default() }
    }

    fn key(&self, name: &str) -> Path {
        self.directory.join(name).key().clone()
    }

    /// Keeps the files that this listing has unchanged, and makes room for its others.
    pub(super) fn replace(&self, listed: &[StoredFile]) {
        let mut files = self.files.lock();
        let mut recent = RECENT.lock();
        // Sessions with other credentials have another client.
        let is_same = |log: &Remote| *log == self.directory && Arc::ptr_eq(&log.client(), &self.directory.client());
        let position = recent.iter().position(|(log, _)| is_same(log));
        let mut old = position.and_then(|at| recent.remove(at)).map(|(_, files)| files).unwrap_or_default();
        old.extend(files.drain());

        let mut free_bytes = DELTA_LOG_CACHE_BYTES_MAX;
        for listed in listed.iter().rev() {
            let Some(rest) = free_bytes.checked_sub(listed.size.saturating_add(ENTRY_BYTES)) else { continue };
            free_bytes = rest;

            let key = self.key(&listed.key);
            let unchanged = old.remove(&key).filter(|file| file.listed == *listed);
            let new = || Arc::new(CachedFile { listed: listed.clone(), content: OnceCell::new() });
            files.insert(key, unchanged.unwrap_or_else(new));
        }

        recent.push_front((self.directory.clone(), files.clone()));
        recent.truncate(RECENT_TABLES_MAX);
    }

    /// Drops the cached content of a file that is about to be written.
    pub(super) fn invalidate(&self, key: &Path) {
        self.files.lock().remove(key);
    }

    /// Reads any object of the bucket.
    pub(super) async fn get(&self, key: &Path, options: GetOptions) -> Result<GetResult> {
        let client = self.directory.client();
        let Some(file) = self.files.lock().get(key).cloned() else { return client.get_opts(key, options).await };
        let content = file.content.get_or_try_init(|| async { client.get(key).await?.bytes().await }).await?;

        let size = content.len() as u64;
        let range = options.range.map_or(Ok(0..size), |range| range.as_range(size)).map_err(generic)?;
        let offset = |at: u64| usize::try_from(at).unwrap_or(content.len());
        let part = content.slice(offset(range.start)..offset(range.end));
        Ok(file_result(key, size, range, GetResultPayload::Stream(futures::stream::iter([Ok(part)]).boxed())))
    }

    /// The content of a commit, as of the last listing if that had it.
    pub(super) async fn commit(&self, version: u64) -> Result<Option<Bytes>, SparkError> {
        let key = self.key(&commit_name(version));
        match async { self.get(&key, GetOptions::default()).await?.bytes().await }.await {
            Err(Error::NotFound { .. }) => Ok(None),
            content => content.map(Some).map_err(remote_error),
        }
    }
}

/// The answer to a request for a range of a file, of which the kernel uses only the size and the content.
pub(super) fn file_result(key: &Path, size: u64, range: Range<u64>, payload: GetResultPayload) -> GetResult {
    let meta =
        ObjectMeta { location: key.clone(), last_modified: Default::default(), size, e_tag: None, version: None };
    GetResult { payload, meta, range, attributes: Attributes::new() }
}

pub(super) fn generic(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::Generic { store: "object store", source: Box::new(error) }
}
