//! The limits of this crate.

use andiron_backoff::Backoff;

/// How long a coordinator's timers pause after the log refused their records.
pub(crate) const TIMER_APPEND_RETRY_MS: i64 = 100;

/// Partitions in one share session.
pub(crate) const SHARE_SESSION_PARTITIONS_MAX: usize = 10_000;

/// Reads of the log for one partition of a ShareFetch. Aborted records may need more, which then follow the next write.
pub(crate) const SHARE_SCANS_PER_FETCH_MAX: usize = 256;

/// The pause after a failed write of share state.
pub(crate) const SHARE_WRITE_RETRY_MS: i64 = 500;

/// The pause between two checks whether the state of a share partition that is being fetched was reset.
pub(crate) const SHARE_RESET_CHECK_MS: i64 = 1_000;

/// Writes of a share partition that may begin within each other's completion; the timer thread begins the next.
pub(crate) const SHARE_WRITE_NESTING_MAX: u32 = 8;

/// Requests of one kind that transactions have in flight to one broker.
pub(crate) const TRANSACTION_REQUESTS_IN_FLIGHT_MAX: usize = 8;

/// Transactions in one such request.
pub(crate) const TRANSACTIONS_PER_REQUEST_MAX: usize = 1_000;

/// The timeout of such a request. The next attempt may find a new leader.
pub(crate) const TRANSACTION_REQUEST_MS_MAX: i64 = 5_000;

/// How long a call to a share coordinator is retried: longer than a failover, shorter than a client's request timeout.
pub(crate) const SHARE_CALL_MS_MAX: i64 = 20_000;

/// The pauses between its attempts.
pub(crate) const SHARE_RETRY: Backoff = Backoff::new(10, 500);

/// Requests to share coordinators that are in flight to one broker.
pub(crate) const SHARE_REQUESTS_IN_FLIGHT_MAX: usize = 8;

/// Share partitions in one such request.
pub(crate) const SHARE_CALLS_PER_REQUEST_MAX: usize = 500;

/// The timeout of such a request, and of one with dead letters.
pub(crate) const SHARE_REQUEST_MS_MAX: i64 = 8_000;

/// Attempts to read the record of a dead letter, and then to write a batch of them, which with these pauses last for half a minute.
pub(crate) const DEAD_LETTER_ATTEMPTS_MAX: u32 = 20;
pub(crate) const DEAD_LETTER_RETRY: Backoff = Backoff::new(50, 2_000);

/// The size of such a batch, unless its first letter is larger.
pub(crate) const DEAD_LETTER_BATCH_BYTES: usize = 1 << 20;

/// Ranges of offsets in such a batch.
pub(crate) const DEAD_LETTER_RANGES_PER_BATCH_MAX: usize = 2_000;

/// Producers whose last retried marker a broker remembers.
pub(crate) const RETRIED_PRODUCERS_MAX: usize = 10_000;

/// How long a response waits for the controller to create a missing topic.
pub(crate) const AUTO_CREATION_WAIT_MS: i64 = 2_000;

/// How long a request for a group without a coordinator on this node waits for current metadata.
pub(crate) const COORDINATOR_WAIT_MS: i64 = 2_000;

/// Groups whose requests may wait like that; those of others get NOT_COORDINATOR at once.
pub(crate) const DEFERRED_GROUPS_MAX: usize = 1_000;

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

/// How long a coordinator waits before it writes markers again that a partition did not take.
pub(crate) const MARKER_RETRY_MS: i64 = 100;

/// The segments and batches of the topic of jobs. A new leader reads the active segment, which heartbeats fill.
pub(crate) const JOBS_SEGMENT_BYTES: i32 = 8 << 20;

/// How long the lag of a share group waits for the end offsets of another broker.
pub(crate) const END_OFFSETS_WAIT_MS: i64 = 5_000;

/// The timeout of a request that creates internal topics of a streams group.
pub(crate) const STREAMS_TOPIC_CREATION_MS: i32 = 30_000;

/// Such topics that are being created or have just failed. Others wait for a later heartbeat.
pub(crate) const STREAMS_TOPIC_ATTEMPTS_MAX: usize = 20_000;
