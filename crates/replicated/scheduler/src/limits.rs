//! The limits and intervals of jobs.

use std::ops::RangeInclusive;

use andiron_backoff::Backoff;

/// The names of the tables of a full refresh, as JSON. They are part of the job's record.
pub(crate) const REFRESHED_TABLES_BYTES_MAX: usize = 16 << 10;

/// The jobs of a cluster.
pub const JOBS_MAX: usize = 1_000;

/// The characters of a job's name, and of the id of a request.
pub const NAME_CHARS_MAX: usize = 100;

/// A definition as it is stored, with all its files.
pub const DEFINITION_BYTES_MAX: usize = 4 << 20;

/// All definitions together. The coordinator has them in the broker's memory.
pub(crate) const DEFINITIONS_BYTES_MAX: usize = 256 << 20;

/// The stored queries of a job.
pub(crate) const QUERIES_BYTES_MAX: usize = 1 << 20;

/// The writes that are named when a version is rejected, and the text of each.
pub(crate) const TRIAL_WRITES_MAX: usize = 100;
pub(crate) const TRIAL_WRITE_BYTES_MAX: usize = 1 << 10;

/// The records of several jobs in one batch. These, and those of any one job, fit into the 8 MiB that the topic allows.
pub(crate) const DECISION_BYTES_MAX: usize = 6 << 20;

/// The response to a heartbeat takes no further definition at this size, since it must arrive well within the lease.
pub(crate) const ASSIGNED_BYTES_MAX: usize = 1 << 20;

/// The log lines in one heartbeat, of one run and of all.
pub(crate) const RUN_REPORT_BYTES_MAX: usize = 64 << 10;
pub(crate) const REPORT_BYTES_MAX: usize = 512 << 10;

/// The pauses before a failed job starts again.
pub(crate) const RESTART: Backoff = Backoff::new(1_000, 60_000);

/// After a run of this length the next pause is the shortest again.
pub(crate) const STABLE_RUN_MS: i64 = 60_000;

/// How long a job that has failed must run before it is moved to even out the nodes.
pub(crate) const SPREAD_AFTER_FAILURE_MS: i64 = 3_600_000;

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

/// The past submissions and rewinds that the coordinator recognises if their request comes again.
pub(crate) const RETIRED_IDS_MAX: usize = 1_000;

/// How long the coordinator remembers an engine process that is silent or has ended.
pub(crate) const SESSION_MEMORY_MS: i64 = 10 * 60_000;

/// When a node's engine has ended this often within this time, the coordinator looks for the job that ends it.
pub(crate) const ENGINE_EXITS_MAX: usize = 3;
pub(crate) const ENGINE_EXITS_WINDOW_MS: i64 = 30 * 60_000;

/// How often the engine must then end with one job under test before that job is set aside.
pub(crate) const SOLE_SUSPECT_EXITS_MAX: u32 = 2;

/// The pause of a rewind that ends the engine. It cannot be set aside, since it may be half done.
pub(crate) const CULPRIT_REWIND_PAUSE_MS: i64 = 10 * 60_000;

/// Jobs under test must run for twice the time after which the engine ended, and this much longer.
pub(crate) const PROBATION_MARGIN_MS: i64 = 5_000;

/// The interval of a schedule.
pub(crate) const SCHEDULE_INTERVAL_MS: RangeInclusive<i64> = 1_000..=366 * 86_400_000;

/// How far the next day of a cron schedule is sought. The 29th of February can take 40 years to fall on a weekday again.
pub(crate) const CRON_SEARCH_DAYS_MAX: usize = 41 * 366;

/// The longest time that the clocks of a zone have skipped.
pub(crate) const CLOCK_GAP_MINUTES_MAX: i64 = 24 * 60;

/// A run that delays the next one of its schedule for so long counts as stalled.
pub(crate) const SCHEDULE_DELAY_MS_MAX: i64 = 3_600_000;

/// The names of the topics that a job holds before its queries have started.
pub(crate) const AWAITED_TOPICS_BYTES_MAX: usize = 32 << 10;
