//! The limits of this crate.

/// Fetches that may wait at one partition; more are answered at once with what there is.
pub(crate) const FETCH_WAITERS_MAX: usize = 10_000;

/// Fetch sessions of followers; the least recently used one gives way to a new one.
pub(crate) const FOLLOWER_SESSIONS_MAX: usize = 1_000;

/// How long a follower's fetch still waits for records after the high watermark has moved. Under load the new value then
/// travels with the next records instead of doubling the number of fetches.
pub(crate) const HIGH_WATERMARK_LINGER_MS: i64 = 25;

/// A follower's first back-off after an error. It doubles up to `replica.fetch.backoff.ms`.
pub(crate) const REPLICA_BACKOFF_MS_MIN: i64 = 5;

/// Before a fetcher abandons a long poll for a new partition, it waits 1 ms for so many of its partitions, because it must
/// then send them all again.
pub(crate) const FULL_FETCH_PARTITIONS_PER_MS: usize = 50;

/// The delay before ISR proposals are sent again, and before a throttled replica is fetched again.
pub(crate) const REPLICATION_RETRY_MS: i64 = 100;

/// Partitions in one AlterPartition or AssignReplicasToDirs request.
pub(crate) const PARTITION_CHANGES_MAX: usize = 2_000;

/// How often a waiting DeleteRecords request checks the followers' log start offsets.
pub(crate) const LOW_WATERMARK_CHECK_MS: i64 = 20;

/// The longest time for which the scrub makes up in one run.
pub(crate) const SCRUB_BURST_MS_MAX: i64 = 15_000;

/// Bytes that the scrub verifies under a partition's lock at a time.
pub(crate) const SCRUB_STEP_BYTES: usize = 224 << 10;

/// Bytes that a repair fetches from another replica; a longer corrupt range is not repaired.
pub(crate) const REPAIR_BYTES_MAX: i32 = 4 << 20;

/// How long a repair waits for one replica, and after it has failed with all.
pub(crate) const REPAIR_TIMEOUT_MS: i64 = 5_000;

/// Users and clients whose rates are measured; those who are silent give way to others.
pub(crate) const QUOTA_SENSORS_MAX: usize = 10_000;

/// How long a session must have been idle before a new one may take its place.
pub(crate) const FETCH_SESSION_EVICTION_MS_MIN: i64 = 120_000;

/// What a socket's send buffer is asked to hold where `socket.send.buffer.bytes` is not given. A consumed record costs half of
/// what it does with Kafka's 102,400; with 1 MiB it is dearer again (docs/benchmarks.md).
pub(crate) const SEND_BUFFER_BYTES: usize = 512 << 10;

/// How long a round of syncs waits at most for the producers that the one before answered.
pub(crate) const GROUP_COMMIT_GATHER_MAX: std::time::Duration = std::time::Duration::from_millis(2);

/// A tail that is longer is not written twice: one fdatasync is little beside it.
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

/// Directories of deleted logs that are removed in one round of housekeeping.
pub(crate) const DELETIONS_PER_ROUND_MAX: usize = 16;

/// How often a cleaner is woken whose log is to be deleted.
pub(crate) const RETIREMENT_HURRY: std::time::Duration = std::time::Duration::from_millis(10);

/// Bytes of a cleaner thread's map at least: `log.cleaner.dedupe.buffer.size` may be no less than that for each thread.
pub(crate) const CLEANER_MAP_BYTES_MIN: usize = 1 << 20;

/// And at most, as Apache Kafka has it.
pub(crate) const CLEANER_MAP_BYTES_MAX: usize = i32::MAX as usize;

/// How often the bytes of the cleaners are held against `log.cleaner.io.max.bytes.per.second`.
pub(crate) const THROTTLE_CHECK_MS: i64 = 300;

/// How much of a machine's log is read at a time when it is replayed.
pub(crate) const REPLAY_STEP_BYTES: usize = 1024 * 1024;

/// How long a coordinator's timers pause after the log refused their records.
pub(crate) const TIMER_APPEND_RETRY_MS: i64 = 100;

/// Requests of one kind that transactions have in flight to one broker.
pub(crate) const TRANSACTION_REQUESTS_IN_FLIGHT_MAX: usize = 8;

/// Transactions in one such request.
pub(crate) const TRANSACTIONS_PER_REQUEST_MAX: usize = 1_000;

/// The timeout of such a request. The next attempt may find a new leader.
pub(crate) const TRANSACTION_REQUEST_MS_MAX: i64 = 5_000;

/// Producers whose last retried marker a broker remembers.
pub(crate) const RETRIED_PRODUCERS_MAX: usize = 10_000;

/// How long a response waits for the controller to create a missing topic.
pub(crate) const AUTO_CREATION_WAIT_MS: i64 = 2_000;

/// How long a request for a group without a coordinator on this node waits for current metadata.
pub(crate) const COORDINATOR_WAIT_MS: i64 = 2_000;

/// Groups whose requests may wait like that; those of others get NOT_COORDINATOR at once.
pub(crate) const DEFERRED_GROUPS_MAX: usize = 1_000;

/// The most partitions that one Fetch marks as out of space; a request may have only so many tagged fields.
pub(crate) const DISK_FULL_PARTITIONS_MAX: usize = 5_000;

/// How long after the last new node an internal topic that may have fewer replicas than wanted waits for more brokers.
pub(crate) const MISSING_BROKERS_WAIT_MS: i64 = 15_000;

/// The same on a node that knows of no other.
pub(crate) const MISSING_BROKERS_WAIT_MS_ALONE: i64 = 3_000;

/// The timeout of a request that reads `_schemas` from its leader.
pub(crate) const REGISTRY_READ_MS_MAX: i64 = 2_000;

/// The timeout of a change that is forwarded to that leader.
pub(crate) const REGISTRY_FORWARD_MS_MAX: i64 = 12_000;

/// How old the schemas may be with which a broker without a replica of `_schemas` keeps validating records.
pub(crate) const REGISTRY_REFRESH_MS: i64 = 1_000;

/// After so long without use, `_schemas` is read from its start. Well below the default of `delete.retention.ms`.
pub(crate) const REGISTRY_REREAD_MS: i64 = 3_600_000;

/// Batches that are remembered as refused by a registry that may lag.
pub(crate) const REGISTRY_REFUSALS_MAX: usize = 4_096;

/// A partition that is being compacted is looked at again after so many milliseconds, if it is to move to another directory.
pub(crate) const MOVE_RETRY_MS: i64 = 200;

/// How often a log is tried to be opened that found no space.
pub(crate) const OPEN_RETRY_MS: i64 = 1_000;

/// How long a coordinator waits before it writes markers again that a partition did not take.
pub(crate) const MARKER_RETRY_MS: i64 = 100;

/// The records of a larger controller decision are split into batches, within a metadata transaction. Kafka's limit is 8 MiB.
pub(crate) const METADATA_BATCH_BYTES_MAX: usize = 4 << 20;

/// A stored batch of the metadata log that claims to be larger is corrupt. Apache Kafka writes up to 8 MiB.
pub(crate) const METADATA_BATCH_BYTES_READ_MAX: usize = 64 << 20;

/// The least time between two repairs of the metadata log.
pub(crate) const METADATA_REPAIR_INTERVAL_MS: i64 = 1_000;

/// Requests that may wait for the controller; more are refused as busy.
pub(crate) const CONTROLLER_CALLS_MAX: usize = 10_000;

/// How long the response to an admin request waits for this node's image to have the change.
pub(crate) const OWN_IMAGE_WAIT_MS_MAX: i64 = 5_000;

/// How long a controlled shutdown may take, and how much of that without a quorum leader.
pub(crate) const SHUTDOWN_MS_MAX: i64 = 30_000;
pub(crate) const SHUTDOWN_WITHOUT_LEADER_MS_MAX: i64 = 5_000;

/// How long after a retriable refusal a batch that is out of order gets that refusal too.
pub(crate) const REPEATED_REFUSAL_MS: i64 = 5_000;

/// Denied operations that a node logs in one second, so that a client without rights cannot fill the disk quickly.
pub(crate) const DENIALS_LOGGED_PER_SECOND_MAX: usize = 100;

/// Characters of a user's or resource's name in the log line of a denial.
pub(crate) const LOGGED_NAME_CHARS_MAX: usize = 300;

/// The stored bytes for which a leader keeps one minimum timestamp, and how many of those it keeps for a partition.
pub(crate) const TIME_BLOCK_BYTES: usize = 512 * 1024;
pub(crate) const TIME_BLOCKS_MAX: usize = 100_000;

/// Bytes that one request for a time bound reads and decompresses.
pub(crate) const TIME_BOUND_BYTES_MAX: usize = 16 * 1024 * 1024;
