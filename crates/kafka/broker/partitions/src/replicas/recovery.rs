//! Logs the progress of loading and recovering the partitions' logs at startup, and makes the recovered logs durable.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::ReplicaManager;
use crate::limits::LOGS_SYNCED_TOGETHER_MIN;
use crate::partition::Partition;

/// The log target of these lines, by which they are filtered.
const TARGET: &str = "andiron_broker::node::recovery";

/// The minimum time between two progress lines.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

impl ReplicaManager {
    /// Each recovered log needs several syncs before it commits records and before the old journal is removed. For many logs,
    /// one sync of the file system replaces them all. If that fails, they remain due.
    pub(super) fn sync_recovered<'a>(&self, partitions: impl Iterator<Item = &'a Arc<Partition>>) {
        let due: Vec<_> = partitions.filter_map(|partition| Some((partition, partition.begin_sync()?))).collect();
        if due.len() < LOGS_SYNCED_TOGETHER_MIN {
            return;
        }
        let dirs: BTreeSet<PathBuf> =
            due.iter().flat_map(|(_, (ticket, dir))| ticket.dirs().iter().chain([dir])).cloned().collect();
        match self.disk.sync_file_systems(&Vec::from_iter(dirs)) {
            Ok(()) => due.iter().for_each(|(partition, (ticket, _))| partition.end_sync(ticket)),
            Err(error) if error.kind() == ErrorKind::Unsupported => {}
            Err(error) => tracing::warn!(target: TARGET, %error, "cannot sync the file system; syncing each log"),
        }
    }
}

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
