//! The limits of this crate.

/// The bytes of a local segment that a copy reads and verifies at a time.
pub(crate) const COPY_PIECE_BYTES: usize = 1 << 20;

/// The distance between the entries of a copy's indexes; the default of `index.interval.bytes`.
pub(crate) const INDEX_INTERVAL_BYTES: usize = 4_096;

/// The bytes of a segment for which one minimum timestamp is stored.
pub(crate) const TIME_BLOCK_BYTES: usize = 512 << 10;

/// An offset index of more bytes is read in blocks of this size.
pub(crate) const INDEX_BLOCK_BYTES: u64 = 16 << 10;

/// The blocks of such an index that are chosen by interpolation, before the search bisects.
pub(crate) const INDEX_GUESSES: usize = 2;

/// The segments into which one read reads ahead, with its own.
pub(crate) const READ_AHEAD_SEGMENTS: usize = 3;

/// The most segments in one deletion step.
pub(crate) const DELETIONS_MAX: usize = 100;

/// The grace period of an obsolete, unfinished copy, in units of `remote.log.manager.task.interval.ms`. It keeps the
/// puts of the copying broker from arriving after the deletion.
pub(crate) const GRACE_INTERVALS: i64 = 40;

/// How long an expired segment that the tier lacks waits for its copy, before it is deleted without one.
pub(crate) const UNCOPIED_MS: i64 = 3_000;
