//! Limits of the storage crate.

/// The descriptors that the pool of a [`crate::RealDisk`] can always use, if its share of the limit has so many.
pub const OPEN_FILES_RESERVED: usize = 4_000;
/// The largest size of the pool, with the descriptors that it borrows. Each costs kernel memory.
pub const OPEN_FILES_MAX: usize = 250_000;
/// The pool reserves at most the process's limit of open files divided by this value. Connections need the rest.
pub const OPEN_FILES_SHARE: usize = 4;
/// The pause between attempts to open a file while no descriptor can be freed.
pub const OPEN_RETRY_MS: u64 = 10;
/// The least time between two log lines about the same shortage.
pub const SHORTAGE_LOG_INTERVAL_MS: u64 = 10_000;
/// Index entries kept in memory before they are written to the index file of the active segment.
pub const INDEX_TAIL_ENTRIES_MAX: usize = 256;
/// The read buffer size for batch scans (recovery, timestamp lookups, rebuilding producer state).
pub const SCAN_BUFFER_BYTES: usize = 256 << 10;
/// A batch on disk that claims more than this is corrupt: nothing appended can be larger than a segment.
pub const BATCH_BYTES_MAX: usize = i32::MAX as usize;
/// The number of batches per idempotent producer retained for duplicate detection.
pub const PRODUCER_BATCHES_RETAINED: usize = 5;
/// How many offsets before a producer snapshot are scanned to restore recent batch metadata.
pub const PRODUCER_RECALL_OFFSETS: i64 = 10_000;
/// The scan before a producer snapshot is skipped if all producers have been idle this long. Producers stop retrying after
/// `delivery.timeout.ms`, two minutes by default.
pub const PRODUCER_RECALL_MS: i64 = 600_000;
/// The number of cached (offset, position) pairs from recent appends. A fetch that starts or ends at one of them saves an index lookup.
pub const MARKS_MAX: usize = 32;
/// A verified read up to this size returns a copy, which costs less to send than a file range.
pub const COPIED_READ_BYTES_MAX: usize = 32 << 10;
/// Bytes that are copied at once when a log moves to another directory.
pub const COPY_STEP_BYTES: usize = 1 << 20;
/// The amendments of a checkpoint of recovery points; further ones cause it to be written again.
pub const AMENDMENTS_MAX: usize = 1_000;
/// The maximum size of a checkpoint or metadata text file.
pub const TEXT_FILE_BYTES_MAX: u64 = 64 << 20;
/// The maximum number of pending transaction verifications per partition. Beyond it the oldest is evicted and its records are
/// rejected.
pub const VERIFYING_PRODUCERS_MAX: usize = 10_000;
/// For this long after a disk-full rejection, a new producer must start at sequence 0. This gives it time to retry its first
/// batch.
pub const REFUSED_RETRY_MS: i64 = 10_000;
/// Bytes between the cleaner's progress callbacks, at which it can be throttled or cancelled.
pub const CLEANER_PROGRESS_BYTES: u64 = 64 << 10;
/// Client appends are rejected when a log directory has less free space than this.
pub const FREE_SPACE_BYTES_MIN: u64 = 32 << 20;
/// On a small file system, the free space threshold is its capacity divided by this value.
pub const FREE_SPACE_SHARE: u64 = 16;
/// The interval between free space checks.
pub const FREE_SPACE_CHECK_MS: i64 = 100;
/// The number of appended bytes that forces an early free space check. The journal can use the same amount again.
pub const FREE_SPACE_CHECK_BYTES: usize = 256 << 10;
/// The maximum number of per-record errors reported for a rejected batch.
pub const RECORD_ERRORS_MAX: usize = 10_000;

/// How far after a corrupt header the next intact batch is searched for.
pub const BATCH_SEARCH_BYTES_MAX: usize = 16 << 20;

/// The number of full segments that fit into `andiron.retention.jobs.bytes`.
pub const HELD_SEGMENTS_MIN: u64 = 10;
/// That setting makes no segment smaller than this, which is the lowest `segment.bytes`.
pub const HELD_SEGMENT_BYTES_MIN: u32 = 1 << 20;
