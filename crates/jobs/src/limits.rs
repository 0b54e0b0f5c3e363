//! The limits and intervals of jobs.

use andiron_backoff::Backoff;

/// The jobs of a cluster.
pub const JOBS_MAX: usize = 1_000;

/// The characters of a job's name.
pub const NAME_CHARS_MAX: usize = 100;

/// A definition as it is stored, with all its files.
pub const DEFINITION_BYTES_MAX: usize = 4 << 20;

/// The definitions in the response to one heartbeat; further runs start after the next one.
pub(crate) const ASSIGNED_BYTES_MAX: usize = 2 * DEFINITION_BYTES_MAX;

/// The log lines in one heartbeat, of one run and of all.
pub(crate) const RUN_REPORT_BYTES_MAX: usize = 64 << 10;
pub(crate) const REPORT_BYTES_MAX: usize = 512 << 10;

/// The pauses before a failed job starts again.
pub(crate) const RESTART: Backoff = Backoff::new(1_000, 60_000);

/// After a run of this length the next pause is the shortest again.
pub(crate) const STABLE_RUN_MS: i64 = 60_000;

/// The failures in a row after which a job that can move tries another node.
pub(crate) const FAILURES_ON_NODE_MAX: u32 = 3;

/// How often the positions of a run's queries are stored.
pub(crate) const POSITIONS_INTERVAL_MS: i64 = 10_000;

/// The log that is kept of each job, and the lines that a node holds until they are stored.
pub(crate) const LOG_BYTES_MAX: usize = 256 << 10;

/// New lines are added to the last record of a log while that is smaller.
pub(crate) const LOG_RECORD_BYTES_MIN: usize = 1 << 10;

/// A longer line or error is cut.
pub const LINE_BYTES_MAX: usize = 8 << 10;

/// The failed submissions and rewinds whose reasons the coordinator remembers.
pub(crate) const REFUSALS_MAX: usize = 64;

/// When a node's engine has ended this often within this time, the coordinator looks for the job that ends it.
pub(crate) const ENGINE_EXITS_MAX: usize = 3;
pub(crate) const ENGINE_EXITS_WINDOW_MS: i64 = 30 * 60_000;

/// How often the engine must then end with one job under test before that job is set aside.
pub(crate) const SOLE_SUSPECT_EXITS_MAX: u32 = 2;

/// Jobs under test must run for twice the time after which the engine ended, and this much longer.
pub(crate) const PROBATION_MARGIN_MS: i64 = 5_000;
