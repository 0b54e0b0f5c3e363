//! The bounds of the console; docs/reference/console-api.md lists those that users meet.

use std::time::Duration;

const MIB: usize = 1024 * 1024;

pub(crate) const BODY_BYTES_MAX: usize = 2 * MIB;
/// For a client that has yet to log in.
pub(crate) const LOGIN_BODY_BYTES_MAX: usize = 16 * 1024;
pub(crate) const REQUEST_TIME_MAX: Duration = Duration::from_secs(60);

/// One more ends the oldest.
pub(crate) const SESSIONS_MAX: usize = 1_000;
pub(crate) const SESSION_TIME_MAX: Duration = Duration::from_secs(12 * 3600);

/// Samples of a counter that are closer or further apart give no new rate.
pub(crate) const RATE_INTERVAL_MIN: Duration = Duration::from_secs(1);
pub(crate) const RATE_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// Further requests for records wait.
pub(crate) const SCANS_MAX: usize = 4;
/// The partitions that a scan merges by timestamp. Each costs a fetch before the first record is known.
pub(crate) const SCAN_PARTITIONS_MAX: usize = 256;
/// Records that a scan has fetched ahead, beyond one for each partition.
pub(crate) const SCAN_BYTES_MAX: usize = 16 * MIB;
/// Offsets of a partition that are fetched in one step.
pub(crate) const SCAN_WINDOW_MAX: i64 = 16_384;

/// A longer cursor would not fit into the URL that a proxy accepts, and stays on the server.
pub(crate) const CURSOR_BYTES_MAX: usize = 2_000;
pub(crate) const STORED_CURSORS_MAX: usize = 256;

/// Of a key, value or header in a list of records.
pub(crate) const SHOWN_BYTES_MAX: usize = 64 * 1024;
/// Of a topic of dead letters.
pub(crate) const REASONS_MAX: usize = 1_000;
/// A longer reason and origin were not written by a query.
pub(crate) const REASON_BYTES_MAX: usize = 1_000;

/// The longest string of Kafka's protocol.
pub(crate) const SETTING_BYTES_MAX: usize = i16::MAX as usize;

/// What one request may read.
pub(crate) struct Budget {
    pub(crate) records_default: usize,
    pub(crate) records_max: usize,
    pub(crate) bytes_max: usize,
    pub(crate) time_max: Duration,
}

pub(crate) const PAGE: Budget =
    Budget { records_default: 50, records_max: 1_000, bytes_max: 4 * MIB, time_max: Duration::from_secs(1) };
pub(crate) const EXPORT: Budget =
    Budget { records_default: 10_000, records_max: 100_000, bytes_max: 32 * MIB, time_max: Duration::from_secs(30) };

/// How long a request tries to reach the coordinator of jobs. Pages repeat their reads, and a change outlasts a failover.
pub(crate) const JOBS_READ_TIME_MAX: Duration = Duration::from_secs(4);
pub(crate) const JOBS_CHANGE_TIME_MAX: Duration = Duration::from_secs(20);

/// The share of `andiron.retention.jobs.bytes` from which pages warn.
pub(crate) const RETENTION_WARNING_PERCENT: i128 = 80;

/// How long a replay reads dead letters, and how much. The rest of a request's time is for its last transaction.
pub(crate) const REPLAY_TIME_MAX: Duration = Duration::from_secs(30);
pub(crate) const REPLAY_BYTES_MAX: usize = 256 * MIB;
/// The first transaction of a cluster waits for the coordinator's topic.
pub(crate) const REPLAY_BLOCK_MS_MAX: i64 = 20_000;

pub(crate) const SQL_ROWS_DEFAULT: usize = 1_000;
pub(crate) const SQL_ROWS_MAX: usize = 100_000;
/// Of the cells of a result.
pub const SQL_BYTES_MAX: usize = 32 * MIB;

/// A person waits for the response, so the Kafka client gives up early.
pub const CLIENT_PROPERTIES: [(&str, &str); 12] = [
    ("client.id", "andiron-console"),
    ("allow.auto.create.topics", "false"),
    ("default.api.timeout.ms", "5000"),
    ("request.timeout.ms", "10000"),
    ("socket.connection.setup.timeout.ms", "2000"),
    ("retry.backoff.ms", "20"),
    ("max.partition.fetch.bytes", "262144"),
    ("enable.idempotence", "false"),
    ("retries", "0"),
    ("linger.ms", "0"),
    ("max.block.ms", "5000"),
    ("delivery.timeout.ms", "10000"),
];
