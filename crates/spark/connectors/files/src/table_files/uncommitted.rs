//! The data files of a table that are not committed yet.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once};

use andiron_connector_api::connector::spec::shared;
use andiron_connector_api::connector::{DataWriter, Pending, WriteTask};
use andiron_operators::codec::Encoder;
use andiron_planner::resolved::BatchStream;
use andiron_store::durable::{self, io_error};
use andiron_store::{Location, Store, blocking, local};
use andiron_values::SparkError;
use datafusion::common::Result as DataFusionResult;
use parking_lot::Mutex;
use uuid::Uuid;

use crate::upload;

/// The UUIDs in the names of one transaction's files have so many first characters in common: its tag.
const TAG_CHARS: usize = 18;

/// A tag occurs twice while this process is both the driver and a worker of a write.
static UNCOMMITTED: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// The tags of the running transactions of this process that may have files, also from workers.
pub fn uncommitted() -> Vec<String> {
    UNCOMMITTED.lock().clone()
}

/// The data files of a transaction that has not committed yet.
pub struct NewFiles {
    root: Location,
    /// Relative to the root. None once the transaction has ended.
    names: Mutex<Option<BTreeSet<String>>>,
    tag: String,
    /// Whether the tag is in [`uncommitted`].
    has_begun: Once,
    /// A commit was sent to an object store and is not known to have failed.
    is_in_doubt: AtomicBool,
    /// If false, the files of a failed transaction stay as orphans.
    deletes: bool,
}

impl Drop for NewFiles {
    fn drop(&mut self) {
        let mut all = UNCOMMITTED.lock();
        if let Some(index) = all.iter().position(|tag| *tag == self.tag).filter(|_| self.has_begun.is_completed()) {
            all.swap_remove(index);
        }
    }
}

impl NewFiles {
    pub fn new(root: Location) -> Self {
        Self::with_tag(root, Uuid::new_v4().to_string()[..TAG_CHARS].to_owned())
    }

    /// The files that a worker writes for the transaction with this tag.
    pub fn with_tag(root: Location, tag: String) -> Self {
        let names = Mutex::new(Some(BTreeSet::new()));
        Self { root, names, tag, has_begun: Once::new(), is_in_doubt: AtomicBool::new(false), deletes: true }
    }

    /// For a table whose catalog may forbid deletions.
    pub fn with_deletion(mut self, is_enabled: bool) -> Self {
        self.deletes = is_enabled;
        self
    }

    /// The root and the tag, for a worker that is about to write files.
    pub fn for_worker(&self, encoder: &Encoder<'_>) -> DataFusionResult<(Location, String)> {
        self.begin();
        Ok((shared(&self.root, encoder)?, self.tag.clone()))
    }

    fn begin(&self) {
        self.has_begun.call_once(|| UNCOMMITTED.lock().push(self.tag.clone()));
    }

    /// The UUID for the name of a new file.
    pub fn next_id(&self) -> String {
        self.tag.clone() + &Uuid::new_v4().to_string()[TAG_CHARS..]
    }

    /// The number of files that a task writes concurrently.
    pub(super) fn concurrency(&self) -> usize {
        self.root.requests_in_flight()
    }

    /// Writes a file below the root.
    pub async fn write(self: &Arc<Self>, name: String, content: Vec<u8>) -> Result<(), SparkError> {
        self.begin();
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
                task.await.map_err(SparkError::unexpected)?
            }
        }
    }

    /// Adds a file that this process or a worker has written.
    pub fn record(&self, name: String) {
        match &mut *self.names.lock() {
            Some(names) => _ = names.insert(name),
            // The transaction failed or was cancelled while the file was written.
            None => self.remove(vec![name]),
        }
    }

    /// The files and directories to sync before a commit may name the files.
    pub fn unsynced(&self) -> BTreeSet<PathBuf> {
        let Some(root) = self.root.local() else { return BTreeSet::new() };
        let paths: Vec<PathBuf> = self.names.lock().iter().flatten().map(|name| root.join(name)).collect();
        durable::with_directories(&paths, root)
    }

    /// Leaves some files of a worker to the driver, which cannot sync what another machine has written.
    async fn hand_over(&self, files: &[String]) -> Result<(), SparkError> {
        if let Some(root) = self.root.local() {
            let paths: Vec<PathBuf> = files.iter().map(|name| root.join(name)).collect();
            durable::sync_all(durable::with_directories(&paths, root)).await?;
        }
        if let Some(names) = &mut *self.names.lock() {
            files.iter().for_each(|name| _ = names.remove(name));
        }
        Ok(())
    }

    pub fn set_in_doubt(&self, is_in_doubt: bool) {
        self.is_in_doubt.store(is_in_doubt, Ordering::SeqCst);
    }

    /// Leaves the files in place: the table may name them.
    pub fn keep(&self) {
        *self.names.lock() = None;
    }

    /// Removes the files unless they were kept or their commit is in doubt.
    pub fn discard(&self) {
        let names = self.names.lock().take();
        if let Some(names) = names.filter(|names| !names.is_empty() && !self.is_in_doubt.load(Ordering::SeqCst)) {
            self.remove(Vec::from_iter(names));
        }
    }

    /// Objects are removed in the background. Failures are ignored: a file that stays is in no version of the table.
    fn remove(&self, names: Vec<String>) {
        if self.deletes {
            Store::new(self.root.clone()).discard_detached(names);
        }
    }
}

/// A writer of [`NewFiles`].
pub trait TableWriter: DataWriter {
    fn files(&self) -> &NewFiles;

    /// The files of a partition, relative to the root.
    fn names(message: &Self::Message) -> Vec<String>;
}

/// Removes the files of the partitions that it does not complete. The others may be committed without its knowledge.
pub struct WorkerWriter<W: TableWriter>(pub W);

impl<W: TableWriter> DataWriter for WorkerWriter<W> {
    type Message = W::Message;

    fn write(&self, task: WriteTask, rows: BatchStream) -> Pending<'_, W::Message> {
        Box::pin(async move {
            let written = self.0.write(task, rows).await?;
            let names = W::names(&written);
            self.0.files().hand_over(&names).await?;
            Ok(written)
        })
    }
}

impl<W: TableWriter> Drop for WorkerWriter<W> {
    fn drop(&mut self) {
        self.0.files().discard();
    }
}
