//! Limits of statements on Delta tables.

/// How often an UPDATE, DELETE or MERGE runs again after a conflict with another writer.
pub(crate) const RERUNS_MAX: u32 = 31;
