//! The limits of this crate.

/// The size of a mirror's files. It is below Iceberg's default, because a compaction delays the next batch.
pub(crate) const MIRROR_FILE_BYTES: i64 = 128 << 20;

/// How many small files of one size a mirror merges, and the fewest batches between two rounds of upkeep.
pub(crate) const MIRROR_MERGED_FILES_MIN: usize = 10;

/// A table with more files gets its rounds less often, so that they read at most so many entries for each batch.
pub(crate) const MIRROR_FILES_PER_BATCH_MAX: i64 = 1000;

/// A round begins no further group of files beyond this size.
pub(crate) const MIRROR_COMPACTION_BYTES_MAX: i64 = 1 << 30;

/// The defaults of the properties `andiron.mirror.*`. The snapshots are about an hour's at the default interval.
pub(crate) const MIRROR_SNAPSHOTS_MAX: usize = 360;
pub(crate) const MIRROR_EXPIRED_FILE_AGE_MS: i64 = 3_600_000;
pub(crate) const MIRROR_ORPHAN_AGE_MS: i64 = 3 * 86_400_000;
