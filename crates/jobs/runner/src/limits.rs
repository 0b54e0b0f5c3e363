//! The times and sizes of the runner.

use std::time::Duration;

/// The pause after a heartbeat without a response, and the shortest between two others.
pub(crate) const HEARTBEAT_RETRY: Duration = Duration::from_millis(100);
pub(crate) const HEARTBEAT_GAP_MIN: Duration = Duration::from_millis(20);

/// How long runs may take to stop at a shutdown, and then the last heartbeat. The server waits for both.
pub(crate) const LEAVE_MAX: Duration = Duration::from_millis(700);

/// How often the queries of a run are looked at while it starts, and later.
pub(crate) const STARTING_CHECK: Duration = Duration::from_millis(50);
pub(crate) const RUNNING_CHECK_MS: i64 = 5_000;

/// A run that has not failed by then has started, even within its first batch or without a query.
pub(crate) const START_MS_MAX: i64 = 30_000;

/// A script that does not wait for its queries has started them all if no further one comes for so long.
pub(crate) const LAST_QUERY_MS: i64 = 5_000;

/// A longer wait for memory counts as a stall.
pub(crate) const MEMORY_WAIT_SHOWN: Duration = Duration::from_secs(10);

/// The local paths that are stored with a query.
pub(crate) const LOCAL_PATHS_MAX: usize = 20;

/// The time between SIGTERM and SIGKILL for a script, and that for the rest of its output.
pub(crate) const SCRIPT_STOP_MAX: Duration = Duration::from_millis(500);

/// How long the check of a script's syntax may take.
pub(crate) const SYNTAX_CHECK_MAX: Duration = Duration::from_secs(30);

/// The end of a script's output that is part of its error.
pub(crate) const ERROR_OUTPUT_BYTES_MAX: usize = 6 << 10;

/// The output of a script that is read between two pauses of `OUTPUT_PAUSE`, so that it cannot occupy the engine.
pub(crate) const OUTPUT_LINES_MAX: usize = 1_000;
pub(crate) const OUTPUT_PAUSE: Duration = Duration::from_millis(10);

/// Shorter secrets are not hidden in logs, where they would match other text.
pub(crate) const SECRET_BYTES_MIN: usize = 4;

/// The same for the beginning of a secret that was cut short, and for a secret in Base64.
pub(crate) const SECRET_PART_BYTES_MIN: usize = 8;

/// Any part of this size is hidden of a random key, if that has at most the second size.
pub(crate) const FRAGMENT_BYTES: usize = 12;
pub(crate) const FRAGMENTED_BYTES_MAX: usize = 256;

/// A secret up to this size is also found where it is wrapped at a space.
pub(crate) const PASSPHRASE_BYTES_MAX: usize = 128;

/// How many layers of escaping are undone in the search for secrets, and how many readings of one text are searched.
pub(crate) const ESCAPE_LAYERS_MAX: usize = 4;
pub(crate) const READINGS_MAX: usize = 256;

/// The end of an unfinished line that is held back, since it may be the beginning of a secret.
pub(crate) const HELD_BYTES: usize = 32 << 10;

/// How long a job's archives and requirements may take to unpack and install.
pub(crate) const PACKAGES_MAX: Duration = Duration::from_secs(30 * 60);

/// The lowest limit of a job's memory.
pub(crate) const MEMORY_BYTES_MIN: usize = 16 << 20;

/// How often the memory of a job's Python processes is measured, if it has a limit.
pub(crate) const MEMORY_CHECK: Duration = Duration::from_millis(500);

/// How often a materialized view without an interval is computed again, if the versions of its tables do not decide its rows.
pub(crate) const UNVERSIONED_REFRESH_MS: i64 = 60_000;

/// How often the pipeline of a client is looked at for a flow that has failed.
pub(crate) const FAILED_FLOW_CHECK: Duration = Duration::from_secs(1);
