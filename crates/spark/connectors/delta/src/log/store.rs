//! The object store that Delta's kernel is given: the local file system with durable writes, or the cached client of a
//! bucket. Both accept any directory name.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use andiron_store::{Remote, blocking, durable, local, remote_error};
use andiron_values::SparkError;
use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, GetResultPayload, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    ObjectStoreExt, PutMode, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use parking_lot::Mutex;

use super::Log;
use super::cache::{file_result, generic};
use super::file::{DIRECTORY, LAST_CHECKPOINT, LogFile};

/// The log as the kernel sees it.
#[derive(Debug, Clone, Copy)]
pub(super) enum LogView {
    All,
    /// Without `_last_checkpoint` and the checkpoints from this version on.
    CheckpointsBelow(u64),
}

#[derive(Debug)]
pub(super) struct LogFileStore {
    log: Log,
    files: Arc<dyn ObjectStore>,
    view: LogView,
    /// The last request that failed. The kernel reports such a failure like a damaged log.
    failure: Arc<Mutex<Option<SparkError>>>,
    /// The last listing that the kernel has got.
    listing: Arc<Mutex<Option<Vec<LogFile>>>>,
    /// Whether an object store has answered that `_last_checkpoint` does not exist.
    lacks_last_checkpoint: AtomicBool,
}

impl LogFileStore {
    pub(super) fn new(log: Log, view: LogView) -> Self {
        let files = log.root.remote().map_or_else(|| Arc::new(LocalFileSystem::new()) as _, Remote::client);
        Self { log, files, view, failure: Arc::default(), listing: Arc::default(), lacks_last_checkpoint: false.into() }
    }

    pub(super) fn take_listing(&self) -> Option<Vec<LogFile>> {
        self.listing.lock().take()
    }

    /// Whether the kernel, in search of the newest version, has seen that the log has no files.
    pub(super) fn was_empty(&self) -> bool {
        self.lacks_last_checkpoint.load(Ordering::Relaxed) && self.listing.lock().as_ref().is_some_and(Vec::is_empty)
    }

    pub(super) fn take_failure(&self) -> Option<SparkError> {
        self.failure.lock().take()
    }
}

impl fmt::Display for LogFileStore {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.files, formatter)
    }
}

fn store_error(error: SparkError) -> Error {
    Error::Generic { store: "LocalFileSystem", source: Box::new(error) }
}

fn local_path(location: &Path) -> Result<PathBuf> {
    LocalFileSystem::new().path_to_filesystem(location)
}

async fn put(path: PathBuf, content: Vec<u8>, mode: PutMode) -> Result<PutResult> {
    if mode == PutMode::Overwrite {
        blocking(move || durable::replace(&path, &content)).await.map_err(store_error)?;
    } else if !durable::create(&path, content, BTreeSet::new()).await.map_err(store_error)? {
        return Err(Error::AlreadyExists { path: path.display().to_string(), source: "the file exists".into() });
    }
    Ok(PutResult { e_tag: None, version: None })
}

fn listed(log: &Path, file: &LogFile) -> Result<ObjectMeta> {
    let location = Path::parse(format!("{log}/{}", file.name))?;
    let last_modified = chrono::DateTime::from_timestamp_millis(file.modified_ms).unwrap_or_default();
    Ok(ObjectMeta { location, last_modified, size: file.size, e_tag: None, version: None })
}

/// Opens a local commit on this thread, where the kernel reads it too. While a request is pending the kernel starts up
/// to a thousand more, each with a thread, a file descriptor and megabytes of buffers.
fn open_commit(location: &Path) -> Option<GetResult> {
    let path = local_path(location).ok()?;
    let file = local::open(&path).ok()?;
    let size = file.metadata().ok()?.len();
    Some(file_result(location, size, 0..size, GetResultPayload::File(file, path)))
}

#[async_trait]
impl ObjectStore for LogFileStore {
    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        if let Some(cache) = &self.log.cache {
            cache.invalidate(location);
            return self.files.put_opts(location, payload, options).await;
        }
        put(local_path(location)?, Bytes::from(payload).into(), options.mode).await
    }

    async fn put_multipart_opts(&self, _: &Path, _: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        Err(Error::NotSupported { source: "the kernel writes only small files".into() })
    }

    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        if !matches!(self.view, LogView::All) && location.filename() == Some(LAST_CHECKPOINT) {
            return Err(Error::NotFound { path: location.to_string(), source: "the file is ignored".into() });
        }
        if let Some(cache) = &self.log.cache {
            return cache.get(location, options).await.map_err(|error| match error {
                Error::NotFound { .. } => {
                    self.lacks_last_checkpoint
                        .fetch_or(location.filename() == Some(LAST_CHECKPOINT), Ordering::Relaxed);
                    error
                }
                error => generic(self.failure.lock().insert(remote_error(error)).clone()),
            });
        }

        let is_commit = location.extension() == Some("json") && !options.head && options.range.is_none();
        match is_commit.then(|| open_commit(location)).flatten() {
            Some(opened) => Ok(opened),
            None => self.files.get_opts(location, options).await,
        }
    }

    async fn get_ranges(&self, location: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        if self.log.cache.is_some() && location.parts().any(|part| part.as_ref() == DIRECTORY) {
            let get = |range| self.get_range(location, range);
            return object_store::coalesce_ranges(ranges, get, object_store::OBJECT_STORE_COALESCE_DEFAULT).await;
        }
        self.files.get_ranges(location, ranges).await
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.files.delete_stream(locations)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.files.list(prefix)
    }

    fn list_with_offset(&self, prefix: Option<&Path>, offset: &Path) -> BoxStream<'static, Result<ObjectMeta>> {
        let Some(prefix) = prefix.filter(|prefix| prefix.filename() == Some(DIRECTORY)).cloned() else {
            return self.files.list_with_offset(prefix, offset);
        };
        let (log, failure) = (self.log.clone(), Arc::clone(&self.failure));
        let listing = Arc::clone(&self.listing);
        let after = offset.filename().filter(|_| *offset != prefix).unwrap_or_default().to_owned();
        let below = match self.view {
            LogView::All => u64::MAX,
            LogView::CheckpointsBelow(version) => version,
        };
        let files = async move {
            let mut files = log.list(&after).await.map_err(|error| generic(failure.lock().insert(error).clone()))?;
            *listing.lock() = Some(files.clone());
            files.retain(|file| !file.is_checkpoint() || file.version < below);
            Ok::<_, Error>(futures::stream::iter(files).map(move |file| listed(&prefix, &file)))
        };
        futures::stream::once(files).try_flatten().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.files.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.files.copy_opts(from, to, options).await
    }
}
