//! The limits of this crate.

use std::time::Duration;

use andiron_backoff::Backoff;

/// Fetches that may wait at one partition; further ones complete at once.
pub(crate) const FETCH_WAITERS_MAX: usize = 10_000;

/// Fetch sessions of followers; the least recently used one gives way to a new one.
pub(crate) const FOLLOWER_SESSIONS_MAX: usize = 1_000;

/// How long a follower's fetch still waits for records after the high watermark has moved. Under load the new value then
/// travels with the next records instead of doubling the number of fetches.
pub(crate) const HIGH_WATERMARK_LINGER_MS: i64 = 25;

/// A follower's fetch that may wait this long ends at a multiple of it. A leader then answers all idle followers at once, instead
/// of waking its threads for each.
pub(crate) const FOLLOWER_DEADLINE_STEP_MS: i64 = 500;

/// A follower's first back-off after an error. It doubles up to `replica.fetch.backoff.ms`.
pub(crate) const REPLICA_BACKOFF_MS_MIN: i64 = 5;

/// How long a leader keeps a follower's fetches short while it expects a new partition in them.
pub(crate) const NEW_PARTITION_WAIT_MS: i64 = 500;

/// Before a fetcher abandons a long poll for a new partition, it waits 1 ms for so many of its partitions, because it must
/// then send them all again.
pub(crate) const FULL_FETCH_PARTITIONS_PER_MS: usize = 2;

/// The longest such wait.
pub(crate) const FULL_FETCH_DELAY_MS_MAX: usize = 100;

/// The delay before ISR proposals are sent again, and before a throttled replica is fetched again.
pub const REPLICATION_RETRY_MS: i64 = 100;

/// Partitions in one AlterPartition or AssignReplicasToDirs request.
pub const PARTITION_CHANGES_MAX: usize = 2_000;

/// The longest time for which the scrub makes up in one run.
pub(crate) const SCRUB_BURST_MS_MAX: i64 = 15_000;

/// Bytes that the scrub verifies under a partition's lock at a time.
pub(crate) const SCRUB_STEP_BYTES: usize = 224 << 10;

/// Bytes that a repair fetches from another replica; a longer corrupt range is not repaired.
pub(crate) const REPAIR_BYTES_MAX: i32 = 4 << 20;

/// How long a repair waits for one replica, and after it has failed with all.
pub(crate) const REPAIR_TIMEOUT_MS: i64 = 5_000;

/// How long a session must have been idle before a new one may take its place.
pub(crate) const FETCH_SESSION_EVICTION_MS_MIN: i64 = 120_000;

/// How long a round of syncs waits at most for the producers that the previous round acknowledged.
pub(crate) const GROUP_COMMIT_GATHER_MAX: std::time::Duration = std::time::Duration::from_millis(2);

/// A longer log tail is synced in its own file: writing it to the journal too would cost more than the fdatasync saves.
pub(crate) const JOURNAL_TAIL_BYTES_MAX: usize = 128 << 10;

/// A log is synced in the background after so many journaled bytes. A larger flush would stall the journal's own fdatasync.
pub(crate) const JOURNALED_BYTES_MAX: usize = 1 << 20;

/// A replicated log is synced in the background after so many bytes. Appends wait while ext4 allocates the blocks of a large
/// writeback.
pub(crate) const WRITEBACK_BYTES: u32 = 8 << 20;

/// Threads that open or close logs at the same time.
const LOG_THREADS_MAX: usize = 8;

/// Fewer logs than this are not worth a thread.
const LOGS_PER_THREAD_MIN: usize = 4;

/// Threads for so many logs.
pub(crate) fn log_threads(logs: usize) -> usize {
    (logs / LOGS_PER_THREAD_MIN).clamp(1, LOG_THREADS_MAX)
}

/// From so many recovered logs on, their file system is synced as a whole. Fewer do not wait for other programs' writes.
pub(crate) const LOGS_SYNCED_TOGETHER_MIN: usize = 256;

/// Directories of deleted logs that are removed in one round of maintenance.
pub(crate) const DELETIONS_PER_ROUND_MAX: usize = 16;

/// How often a cleaner is woken whose log is to be deleted.
pub(crate) const RETIREMENT_WAKE_INTERVAL: std::time::Duration = std::time::Duration::from_millis(10);

/// The least size of a cleaner thread's offset map.
pub(crate) const CLEANER_MAP_BYTES_MIN: usize = 1 << 20;

/// Its greatest size, as in Apache Kafka.
pub(crate) const CLEANER_MAP_BYTES_MAX: usize = i32::MAX as usize;

/// How often the cleaner's I/O is compared with `log.cleaner.io.max.bytes.per.second`.
pub(crate) const THROTTLE_CHECK_MS: i64 = 300;

/// The most partitions that one Fetch marks as out of space; a request may have only so many tagged fields.
pub(crate) const DISK_FULL_PARTITIONS_MAX: usize = 5_000;

/// The delay before a move to another directory is retried, while the partition is being compacted.
pub(crate) const MOVE_RETRY_MS: i64 = 200;

/// The bytes that the maintenance thread copies to other log directories before it does its other work.
pub(crate) const MOVE_STEP_BYTES_MAX: u64 = 16 << 20;

/// The delay before a log that found no space is opened again.
pub const OPEN_RETRY_MS: i64 = 1_000;

/// How long after a retriable refusal a batch that is out of order gets that refusal too.
pub(crate) const REPEATED_REFUSAL_MS: i64 = 5_000;

/// The stored bytes for which a leader keeps one minimum timestamp, and how many of those it keeps for a partition.
pub(crate) const TIME_BLOCK_BYTES: usize = 512 * 1024;
pub(crate) const TIME_BLOCKS_MAX: usize = 100_000;

/// Bytes that one request for a time bound reads and decompresses.
pub(crate) const TIME_BOUND_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The committed offsets that one node reports.
pub const GROUP_OFFSETS_MAX: usize = 50_000;

/// How long a scrape waits for the leaders of the partitions that its groups read.
pub(crate) const LEADER_WAIT_MAX: Duration = Duration::from_secs(2);

/// How long a leader reads timestamps for one scrape.
pub(crate) const TIMESTAMP_READ_TIME_MAX: Duration = Duration::from_secs(1);

/// The bytes of records that a leader reads and decompresses for one scrape.
pub(crate) const TIMESTAMP_READ_BYTES_MAX: usize = 32 << 20;

/// The transaction markers and emptied batches that are skipped in the search for a record.
pub(crate) const TIMESTAMP_BATCHES_MAX: usize = 64;

/// The timestamps that a partition keeps for the next scrape.
pub(crate) const TIMESTAMPS_CACHED_MAX: usize = 32;

/// How long retention and compaction wait for the holds of jobs, and how often they look for the answer meanwhile.
pub const HOLDS_TIMEOUT_MS: i64 = 5_000;
pub(crate) const HOLDS_POLL_MS: i64 = 20;

/// The size of one read when batches are listed by their headers.
pub(crate) const HEADER_SCAN_BYTES: usize = 4_096;

/// How long a request may take in which a broker is a client of another, and how long that one may wait for its replicas.
pub(crate) const OWN_REQUEST_MS_MAX: i64 = 8_000;
pub(crate) const OWN_COMMIT_MS_MAX: i32 = 7_000;

/// The pauses after failed reads of the metadata of tiered segments.
pub(crate) const TIER_METADATA_RETRY: Backoff = Backoff::new(50, 2_000);

/// How long a failed request for an object is not repeated, and how long the parts of a damaged segment stay cached.
pub(crate) const TIER_FAILURE_MS: i64 = 1_000;

/// How long a loaded part is safe from eviction until it is read, how long after that if its reader does not go on, and how
/// long it stays without any use.
pub(crate) const TIER_UNREAD_MS: i64 = 5_000;
pub(crate) const TIER_READ_MS: i64 = 500;
pub(crate) const TIER_IDLE_MS: i64 = 60_000;

/// How long a reader that has stopped keeps its cursor and its share of the cache, and how often that is checked.
pub(crate) const TIER_READER_MS: i64 = 30_000;
pub(crate) const TIER_READER_CHECK_MS: i64 = 1_000;

/// The most that `rsm.config.chunk.size` counts as. A new reader reads one chunk ahead.
pub(crate) const TIER_CHUNK_BYTES_MAX: u64 = 1 << 20;

/// The most chunks in one request. A store's cost for a request is about that of a megabyte.
pub(crate) const TIER_REQUEST_CHUNKS: u64 = 4;

/// The requests into which a reader's read-ahead is divided.
pub(crate) const TIER_READ_AHEAD_REQUESTS: u64 = 3;

/// What a search requests at a time, and a reader for which there is no room to read ahead.
pub(crate) const TIER_SEARCH_BYTES: u64 = 64 << 10;
pub(crate) const TIER_SMALL_BYTES: u64 = 16 << 10;

/// The least that a part counts in the cache.
pub(crate) const TIER_ENTRY_BYTES_MIN: u64 = 4_096;

/// The partitions for which the cache had no room, or the quota no bytes, try again at this interval, so many at a time.
pub(crate) const TIER_BUSY_MS: i64 = 50;
pub(crate) const TIER_BUSY_WAKES_MAX: usize = 32;

/// The least number of records of a metadata partition between two of its snapshots.
pub(crate) const TIER_SNAPSHOT_RECORDS_MIN: usize = 64;

/// How often the same failure of a partition is logged, and how long a failed read is reported.
pub(crate) const TIER_REPORT_MS: i64 = 60_000;

/// How many directories of future replicas a broker remembers from AlterReplicaLogDirs.
pub(crate) const PREFERRED_DIRS_MAX: usize = 100_000;
