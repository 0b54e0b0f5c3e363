//! The destination of a write's data files, and the files that are not committed yet.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once};

use andiron_connectors::connector::spec::shared;
use andiron_files::upload;
use andiron_operators::codec::{Blob, Decoder, Encoder};
use andiron_store::durable::{self, io_error};
use andiron_store::{Location, Store, blocking, local};
use andiron_values::SparkError;
use andiron_values::limits::DELTA_REQUESTS_CONCURRENT_MAX;
use arrow::datatypes::SchemaRef;
use datafusion::common::Result as DataFusionResult;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::rules::{Rules, RulesSpec};

/// The location, schema and rules of the files to write.
pub(super) struct Target {
    /// All columns of the table, including partition columns, under their logical names.
    pub(super) schema: SchemaRef,
    /// The same columns under their physical names, as in files, statistics and the log.
    pub(super) stored: SchemaRef,
    /// The indexes of the partition columns.
    pub(super) partition_by: Vec<usize>,
    pub(super) rules: Rules,
    /// Spark's name of the codec.
    pub(super) compression: Option<String>,
    /// A subdirectory of the table with a trailing slash; empty for data files.
    pub(super) folder: String,
    pub(super) files: Arc<NewFiles>,
}

/// A [`Target`] for a worker.
#[derive(Serialize, Deserialize)]
pub(super) struct TargetSpec {
    root: Location,
    tag: String,
    schema: Blob,
    stored: Blob,
    partition_by: Vec<usize>,
    rules: RulesSpec,
    compression: Option<String>,
    folder: String,
}

impl TargetSpec {
    pub(super) fn of(target: &Target, encoder: &Encoder<'_>) -> DataFusionResult<Self> {
        target.files.begin();
        Ok(Self {
            root: shared(&target.files.root, encoder)?,
            tag: target.files.tag.clone(),
            schema: encoder.schema(&target.schema)?,
            stored: encoder.schema(&target.stored)?,
            partition_by: target.partition_by.clone(),
            rules: RulesSpec::of(&target.rules, encoder)?,
            compression: target.compression.clone(),
            folder: target.folder.clone(),
        })
    }

    pub(super) fn decode(self, decoder: &Decoder<'_>) -> Result<Target, SparkError> {
        let Self { root, tag, schema, stored, partition_by, rules, compression, folder } = self;
        let (schema, stored, rules) = (decoder.schema(schema)?, decoder.schema(stored)?, rules.decode(decoder)?);
        let files = Arc::new(NewFiles::with_tag(root, tag));
        Ok(Target { schema, stored, partition_by, rules, compression, folder, files })
    }
}

/// The UUIDs in the names of one transaction's files have so many first characters in common: its tag.
const TAG_CHARS: usize = 18;

/// A tag occurs twice while this process is both the driver and a worker of a write.
static UNCOMMITTED: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// The tags of the running transactions of this process that may have files, also from workers.
pub(super) fn uncommitted() -> Vec<String> {
    UNCOMMITTED.lock().clone()
}

/// The data files of a transaction that has not committed yet.
pub(super) struct NewFiles {
    root: Location,
    /// Relative to the root. None once the transaction has ended.
    names: Mutex<Option<BTreeSet<String>>>,
    tag: String,
    /// Whether the tag is in [`uncommitted`].
    has_begun: Once,
    /// A commit was sent to an object store and is not known to have failed.
    is_in_doubt: AtomicBool,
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
    pub(super) fn new(root: Location) -> Self {
        Self::with_tag(root, Uuid::new_v4().to_string()[..TAG_CHARS].to_owned())
    }

    fn with_tag(root: Location, tag: String) -> Self {
        let names = Mutex::new(Some(BTreeSet::new()));
        Self { root, names, tag, has_begun: Once::new(), is_in_doubt: AtomicBool::new(false) }
    }

    fn begin(&self) {
        self.has_begun.call_once(|| UNCOMMITTED.lock().push(self.tag.clone()));
    }

    /// The UUID for the name of a new file.
    pub(super) fn next_id(&self) -> String {
        self.tag.clone() + &Uuid::new_v4().to_string()[TAG_CHARS..]
    }

    /// The number of files that a task writes concurrently.
    pub(super) fn concurrency(&self) -> usize {
        if self.root.remote().is_some() { DELTA_REQUESTS_CONCURRENT_MAX } else { 1 }
    }

    /// Writes a file below the table's directory.
    pub(super) async fn write(self: &Arc<Self>, name: String, content: Vec<u8>) -> Result<(), SparkError> {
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
    pub(super) fn record(&self, name: String) {
        match &mut *self.names.lock() {
            Some(names) => _ = names.insert(name),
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

    /// Leaves some files of a worker to the driver, which cannot sync what another machine has written.
    pub(super) async fn hand_over(&self, files: &[String]) -> Result<(), SparkError> {
        if let Some(root) = self.root.local() {
            let paths: Vec<PathBuf> = files.iter().map(|name| root.join(name)).collect();
            durable::sync_all(durable::with_directories(&paths, root)).await?;
        }
        if let Some(names) = &mut *self.names.lock() {
            files.iter().for_each(|name| _ = names.remove(name));
        }
        Ok(())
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
            self.remove(Vec::from_iter(names));
        }
    }

    /// Objects are removed in the background. Failures are ignored: a file that stays is in no version of the table.
    fn remove(&self, names: Vec<String>) {
        Store::new(self.root.clone()).discard_detached(names);
    }
}
