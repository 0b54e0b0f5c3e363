//! Limits of statements on Delta tables.

use std::time::Duration;

/// How often an UPDATE, DELETE or MERGE runs again after a conflict with another writer.
pub(crate) const RERUNS_MAX: u32 = 31;

/// The commits that a stream keeps in memory between its search for rewinds and the planning of a batch.
pub(crate) const STREAM_LOOKAHEAD_COMMITS_MAX: usize = 16;

/// The earlier commits whose file times a stream compares with a commit's, to make the times increase. Delta has the same number,
/// `POTENTIALLY_UNMONOTONIZED_TIMESTAMPS`.
pub(crate) const FILE_TIMES_LOOKBACK: u64 = 100;

/// Up to this many commit files of a local log are looked up one by one, which costs less than reading the directory.
pub(crate) const LOCAL_COMMIT_LOOKUPS_MAX: u64 = 256;

/// How often one commit writes its manifests while other writers commit.
pub(crate) const MANIFEST_WRITES_MAX: u32 = 5;

/// Deletion vectors of one file are fetched together if no more is between them.
pub(crate) const VECTOR_GAP_BYTES_MAX: u64 = 4 << 10;

/// A file takes no further deletion vector once it has this size.
pub(crate) const VECTOR_FILE_BYTES_MAX: usize = 2 << 20;

/// The tables whose newest loaded version the process keeps, their memory in all, and for how long an unused one counts.
pub(crate) const RECENT_VERSIONS_MAX: usize = 64;
pub(crate) const RECENT_BYTES_MAX: usize = 32 << 20;
pub(crate) const RECENT_AGE_MAX: Duration = Duration::from_secs(600);

/// The commits by which such a version is advanced. The kernel parses larger ones faster and in less memory.
pub(crate) const RECENT_NEW_COMMIT_BYTES_MAX: u64 = 2 << 20;

/// The matches of a MERGE whose positions are collected. A larger one reads whole files.
pub(crate) const MERGE_POSITIONS_MAX: u64 = 250_000;
