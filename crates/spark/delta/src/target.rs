//! The destination of a write's data files, and the files that are not committed yet.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use andiron_connectors::formats::files::upload;
use andiron_store::durable::{self, io_error};
use andiron_store::{Location, Store, blocking, local};
use andiron_values::SparkError;
use andiron_values::limits::DELTA_REQUESTS_CONCURRENT_MAX;
use arrow::datatypes::SchemaRef;
use parking_lot::Mutex;
use parquet::basic::Compression;

use super::rules::Rules;

/// The location, schema and rules of the files to write.
pub(super) struct Target {
    /// All columns of the table, including partition columns, under their logical names.
    pub(super) schema: SchemaRef,
    /// The same columns under their physical names, as in files, statistics and the log.
    pub(super) stored: SchemaRef,
    /// The indexes of the partition columns.
    pub(super) partition_by: Vec<usize>,
    pub(super) rules: Rules,
    pub(super) compression: (Compression, &'static str),
    /// A subdirectory of the table with a trailing slash; empty for data files.
    pub(super) folder: &'static str,
    pub(super) files: Arc<NewFiles>,
}

static UNCOMMITTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// The files of all running transactions of this process. Their names are unique among all tables.
pub(super) fn uncommitted() -> BTreeSet<String> {
    UNCOMMITTED.lock().clone()
}

/// The data files of a transaction that has not committed yet.
pub(super) struct NewFiles {
    root: Location,
    /// Relative to the root. None once the transaction has ended.
    names: Mutex<Option<Vec<String>>>,
    /// Its part of [`uncommitted`], which also has the files that are still being written.
    begun: Mutex<Vec<String>>,
    /// A commit was sent to an object store and is not known to have failed.
    is_in_doubt: AtomicBool,
}

impl Drop for NewFiles {
    fn drop(&mut self) {
        let mut all = UNCOMMITTED.lock();
        self.begun.get_mut().iter().for_each(|name| _ = all.remove(name));
    }
}

impl NewFiles {
    pub(super) fn new(root: Location) -> Self {
        Self { root, names: Mutex::new(Some(Vec::new())), begun: Mutex::default(), is_in_doubt: AtomicBool::new(false) }
    }

    /// The number of files that a task writes concurrently.
    pub(super) fn concurrency(&self) -> usize {
        if self.root.remote().is_some() { DELTA_REQUESTS_CONCURRENT_MAX } else { 1 }
    }

    /// Writes a file below the table's directory.
    pub(super) async fn write(self: &Arc<Self>, name: String, content: Vec<u8>) -> Result<(), SparkError> {
        self.begun.lock().push(name.clone());
        UNCOMMITTED.lock().insert(name.clone());
        let files = Arc::clone(self);
        match self.root.join(&name) {
            Location::Local(path) => {
                blocking(move || {
                    let written = local::write(&path, &content).map_err(|error| io_error("write", &path, &error));
                    files.record(name);
                    written
                })
                .await
            }
            Location::Remote(object) => {
                // Upload in a separate task, so that the file is still recorded and removed if its writer is cancelled.
                let task = tokio::spawn(async move {
                    let written = upload::put(&object, content).await;
                    files.record(name);
                    written
                });
                task.await.map_err(|error| SparkError::internal(format!("the upload of a file ended: {error}")))?
            }
        }
    }

    fn record(&self, name: String) {
        match &mut *self.names.lock() {
            Some(names) => names.push(name),
            // The transaction failed or was cancelled while the file was written.
            None => self.remove(vec![name]),
        }
    }

    /// The files and directories to sync before a commit may name the files.
    pub(super) fn unsynced(&self) -> BTreeSet<PathBuf> {
        let Some(root) = self.root.local() else { return BTreeSet::new() };
        let paths: Vec<PathBuf> = self.names.lock().iter().flatten().map(|name| root.join(name)).collect();
        durable::with_directories(&paths, root)
    }

    pub(super) fn set_in_doubt(&self, is_in_doubt: bool) {
        self.is_in_doubt.store(is_in_doubt, Ordering::SeqCst);
    }

    /// Leaves the files in place: the log may name them.
    pub(super) fn keep(&self) {
        *self.names.lock() = None;
    }

    /// Removes the files unless they were kept or their commit is in doubt.
    pub(super) fn discard(&self) {
        let names = self.names.lock().take();
        if let Some(names) = names.filter(|names| !names.is_empty() && !self.is_in_doubt.load(Ordering::SeqCst)) {
            self.remove(names);
        }
    }

    /// Objects are removed in the background. Failures are ignored: a file that stays is in no version of the table.
    fn remove(&self, names: Vec<String>) {
        Store::new(self.root.clone()).discard_detached(names);
    }
}
