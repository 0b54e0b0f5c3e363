//! The limits of this crate.

/// Spark's `spark.sql.streaming.minBatchesToRetain`: how many batches stay readable in the checkpoint's logs.
pub const MIN_BATCHES_TO_RETAIN: i64 = 100;

/// Spark's `spark.sql.streaming.pollingDelay`: the delay between polls when no source has new data.
pub const POLLING_DELAY_MS: i64 = 10;

/// The least time from one batch to the next, if that runs only for timers in processing time.
pub const TIMER_PAUSE_MS: i64 = 100;

/// Spark's `spark.sql.streaming.noDataProgressEventInterval`: the interval between idle events.
pub const NO_DATA_EVENT_INTERVAL_MS: i64 = 10_000;

/// The highest version of the offset log, commit log and initial-offset file that is read and written.
pub const LOG_VERSION: u32 = 1;
