//! Where a write puts its data files, and which of them no commit names yet.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use andiron_store::durable::{self, io_error};
use andiron_values::SparkError;
use arrow::datatypes::SchemaRef;
use parking_lot::Mutex;
use parquet::basic::Compression;

use super::rules::Rules;

/// Where files go and what they hold.
pub(super) struct Target {
    /// All columns of the table, partition columns among them, as users know them.
    pub(super) schema: SchemaRef,
    /// The same columns as files, statistics and the log know them.
    pub(super) stored: SchemaRef,
    /// Places of the partition columns.
    pub(super) partition_by: Vec<usize>,
    pub(super) rules: Rules,
    pub(super) compression: (Compression, &'static str),
    /// A folder below the table's, with a slash; empty for the table's own files.
    pub(super) folder: &'static str,
    pub(super) files: Arc<NewFiles>,
}

/// The data files of a transaction that has not committed yet.
pub(super) struct NewFiles {
    root: PathBuf,
    /// None once the transaction has ended.
    paths: Mutex<Option<Vec<PathBuf>>>,
}

impl NewFiles {
    pub(super) fn new(root: PathBuf) -> Self {
        Self { root, paths: Mutex::new(Some(Vec::new())) }
    }

    /// Writes a file below the table's directory. Blocks.
    pub(super) fn write(&self, name: &str, content: &[u8]) -> Result<(), SparkError> {
        let path = self.root.join(name);
        let directory = path.parent().unwrap_or(&self.root);
        let written = std::fs::create_dir_all(directory).and_then(|()| std::fs::write(&path, content));
        let written = written.map_err(|error| io_error("write", &path, &error));
        match &mut *self.paths.lock() {
            Some(paths) => paths.push(path),
            // The transaction failed or was cancelled while the file was written.
            None => drop(std::fs::remove_file(path)),
        }
        written
    }

    /// The files and directories to sync before a commit may name the files.
    pub(super) fn unsynced(&self) -> BTreeSet<PathBuf> {
        durable::with_directories(self.paths.lock().as_deref().unwrap_or_default(), &self.root)
    }

    /// Leaves the files in place: the log may name them.
    pub(super) fn keep(&self) {
        *self.paths.lock() = None;
    }

    /// Removes the files unless they were kept.
    pub(super) fn discard(&self) {
        let paths = self.paths.lock().take();
        for path in paths.into_iter().flatten() {
            // A file that stays is in no version of the table.
            let _ = std::fs::remove_file(path);
        }
    }
}
