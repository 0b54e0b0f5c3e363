//! Logs the progress of loading and recovering the partitions' logs at startup.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The log target of these lines, by which they are filtered.
const TARGET: &str = "andiron_broker::node::recovery";

/// The minimum time between two progress lines.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// Shared by the threads that open logs.
pub(super) struct RecoveryProgress {
    total: usize,
    started: Instant,
    /// The number of logs done, and the time of the last line.
    state: Mutex<(usize, Instant)>,
}

impl RecoveryProgress {
    pub(super) fn start(partitions: usize, clean_shutdown: bool) -> Self {
        if clean_shutdown {
            tracing::info!(target: TARGET, partitions, "loading logs");
        } else {
            tracing::info!(target: TARGET, partitions, "recovering logs after an unclean shutdown");
        }
        let started = Instant::now();
        Self { total: partitions, started, state: Mutex::new((0, started)) }
    }

    /// Counts one log as done, whether or not it could be opened.
    pub(super) fn advance(&self) {
        let (done, reported) = &mut *self.state.lock();
        *done += 1;
        let partitions = self.total;
        if *done == partitions {
            tracing::info!(target: TARGET, partitions, elapsed_ms = self.started.elapsed().as_millis() as u64, "logs loaded");
        } else if reported.elapsed() >= REPORT_INTERVAL {
            *reported = Instant::now();
            tracing::info!(target: TARGET, done = *done, partitions, percent = *done * 100 / partitions, "still loading logs");
        }
    }
}
