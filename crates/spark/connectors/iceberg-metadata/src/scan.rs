//! Finds the data files of a snapshot that may have rows for a predicate, and the delete files that apply to them.

use andiron_values::SparkError;

use crate::catalog::{Pending, Table};
use crate::manifest::Entry;
use crate::predicate::Predicate;
use crate::snapshot::Snapshot;

/// A data file, and the delete files that a reader must apply to it.
#[derive(Debug, Clone)]
pub struct ScanFile {
    pub data: Entry,
    pub deletes: Vec<Entry>,
}

/// OWNER: scan. A table without a snapshot has no files.
pub fn plan<'a>(table: &'a Table, snapshot: Option<&'a Snapshot>, filter: &'a Predicate) -> Pending<'a, Vec<ScanFile>> {
    Box::pin(async { Err(SparkError::unsupported("plan")) })
}

/// OWNER: scan. Whether a delete file may have rows of a data file, by their sequence numbers, partitions and paths.
pub fn applies(table: &Table, delete: &Entry, data: &Entry) -> bool {
    true
}
