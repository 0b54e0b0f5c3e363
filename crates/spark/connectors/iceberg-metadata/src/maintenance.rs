//! Expiry of snapshots, removal of orphan files, and rollback.

use std::collections::BTreeSet;

use andiron_values::SparkError;

use crate::catalog::{Pending, Table};

/// Which snapshots expire. What is not given comes from the table's properties.
#[derive(Debug, Clone, Default)]
pub struct Expiry {
    pub older_than_ms: Option<i64>,
    pub retain_last: Option<usize>,
    pub snapshot_ids: BTreeSet<i64>,
}

/// How many files an expiry has deleted.
#[derive(Debug, Clone, Default)]
pub struct Expired {
    /// By [`crate::manifest::Content`].
    pub content_files: [usize; 3],
    pub manifests: usize,
    pub manifest_lists: usize,
    pub statistics_files: usize,
}

/// OWNER: lead. Removes snapshots, and then the files that only they had. Returns the latest version.
pub fn expire<'a>(table: &'a Table, expiry: &'a Expiry) -> Pending<'a, (Table, Expired)> {
    Box::pin(async { Err(SparkError::unsupported("expire")) })
}

/// OWNER: lead. The paths of the files below `folder` that are older than a time and that the latest version does not
/// refer to. `FileIo::discard` deletes them.
pub fn orphans<'a>(table: &'a Table, folder: &'a str, older_than_ms: i64) -> Pending<'a, Vec<String>> {
    Box::pin(async { Err(SparkError::unsupported("orphans")) })
}

/// OWNER: lead. The paths of all files that a version refers to, for DROP TABLE PURGE.
pub fn reachable_files(table: &Table) -> Pending<'_, Vec<String>> {
    Box::pin(async { Err(SparkError::unsupported("reachable_files")) })
}
