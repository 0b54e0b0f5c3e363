//! Periodic tasks (retention, checkpoints, removal of deleted files) and the clean shutdown.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use andiron_broker_context::Component as _;
use andiron_broker_context::config::BrokerConfig;
use andiron_metadata::balance::Peaks;
use andiron_metadata::image::Broker;
use andiron_storage::{DeletedFiles, LogCopy, LogDirError, TopicPartition};

use super::ReplicaManager;
use super::homes::Homes;
use super::logs::Checkpoints;
use super::strays::FoundLog;
use crate::holds::Holds;
use crate::limits::{DELETIONS_PER_ROUND_MAX, HOLDS_POLL_MS, OPEN_RETRY_MS};
use crate::partition::Partition;
use crate::sync::SyncedLog as _;

const PRODUCER_EXPIRY_INTERVAL: &str = "producer.id.expiration.check.interval.ms";

/// The state of the log directories and of the periodic tasks.
#[derive(Default)]
pub(super) struct Maintenance {
    pub(super) checkpoints: Checkpoints,
    pub(super) homes: Homes,
    /// The logs on disk at startup, until the first image.
    pub(super) found: BTreeMap<TopicPartition, Vec<FoundLog>>,
    /// Replicas that may be in a directory that could not be opened, and so are not created in another.
    pub(super) missing: BTreeSet<TopicPartition>,
    /// Replicas that have lost records, until the controller knows.
    pub(super) lost: BTreeSet<TopicPartition>,
    /// The registration that this process's has replaced, until the first image.
    pub(super) previous_registration: Option<Arc<Broker>>,
    /// The target directory of each partition that is to be moved.
    pub(super) moves: BTreeMap<TopicPartition, usize>,
    /// The copies that these moves have begun, by partition and target.
    pub(super) copies: BTreeMap<(TopicPartition, usize), LogCopy>,
    pub(super) next_move_step: i64,
    pub(super) last_disk_round: Option<i64>,
    pub(super) peaks: Peaks,
    pub(super) deleted_dirs: Vec<(i64, PathBuf)>,
    pub(super) deleted_files: Vec<DeletedFiles>,
    pub(super) next_retention: i64,
    next_producer_expiry: i64,
    pub(super) next_high_watermarks: i64,
    pub(super) next_recovery_points: i64,
    pub(super) next_log_starts: i64,
    /// The log directories that are offline.
    pub(super) failed_dirs: BTreeSet<usize>,
    /// Directory assignments are being sent to the controller.
    pub(super) reporting_directories: bool,
    /// The topics for whose replicas the metadata may have a wrong directory.
    pub(super) unverified_topics: BTreeSet<Arc<str>>,
}

impl Maintenance {
    /// Schedules the first run of each task one interval after startup.
    pub(super) fn schedule(&mut self, config: &BrokerConfig, now: i64) {
        self.next_retention = now + config.settings.long("log.initial.task.delay.ms");
        self.next_producer_expiry = now + config.settings.long(PRODUCER_EXPIRY_INTERVAL);
        self.next_high_watermarks = now + config.high_watermark_checkpoint_interval_ms;
        self.next_recovery_points = now + config.flush_checkpoint_interval_ms;
        self.next_log_starts = now + config.log_start_checkpoint_interval_ms;
    }
}

impl ReplicaManager {
    /// Applies retention and writes the checkpoints, as far as they are due. Returns whether the high watermarks were due.
    pub fn run_periodic_tasks(&self, now: i64) -> bool {
        let config = self.config();
        let is_due = |next: &mut i64, interval: i64| {
            let is_due = *next <= now;
            if is_due {
                *next = now + interval.max(1);
            }
            is_due
        };
        let mut maintenance = self.maintenance.lock();
        let producers = is_due(&mut maintenance.next_producer_expiry, config.settings.long(PRODUCER_EXPIRY_INTERVAL));
        let retention = is_due(&mut maintenance.next_retention, config.retention_check_interval_ms);
        let high_watermarks =
            is_due(&mut maintenance.next_high_watermarks, config.high_watermark_checkpoint_interval_ms);
        let recovery_points = is_due(&mut maintenance.next_recovery_points, config.flush_checkpoint_interval_ms);
        let log_starts = is_due(&mut maintenance.next_log_starts, config.log_start_checkpoint_interval_ms);
        drop(maintenance);

        if producers {
            self.snapshot().partitions().for_each(|partition| partition.expire_producers(now));
        }
        if retention {
            self.apply_retention(now);
        }
        if let Some(holds) = self.holds_request.take_answer(now) {
            self.apply_retention_to(self.snapshot().partitions().filter(|it| it.waits_for_jobs()), &holds, now);
        }
        if recovery_points {
            for partition in self.snapshot().partitions().take_while(|_| self.scheduler().is_running()) {
                if partition.needs_background_sync() {
                    partition.sync(&|| now);
                }
            }
            self.write_recovery_points();
        }
        if log_starts {
            self.write_log_starts();
        }
        if high_watermarks {
            self.write_high_watermarks();
        }
        high_watermarks
    }

    /// When a periodic task, a move or a removal is due next.
    pub fn next_maintenance(&self, now: i64) -> i64 {
        let maintenance = self.maintenance.lock();
        let checkpoints =
            maintenance.next_high_watermarks.min(maintenance.next_recovery_points).min(maintenance.next_log_starts);
        let mut next = maintenance.next_retention.min(checkpoints).min(maintenance.next_producer_expiry);
        if !maintenance.moves.is_empty() {
            next = next.min(maintenance.next_move_step.max(now));
        }
        if self.holds_request.is_pending() {
            next = next.min(now + HOLDS_POLL_MS);
        }
        if self.unopened.lock().is_some() {
            next = next.min(now + OPEN_RETRY_MS);
        }
        next = maintenance.deleted_dirs.iter().map(|(at, _)| *at).min().map_or(next, |at| next.min(at));
        maintenance.deleted_files.iter().map(|files| files.remove_at).min().map_or(next, |at| next.min(at))
    }

    /// Topics that wait for jobs follow when the holds have arrived.
    fn apply_retention(&self, now: i64) {
        let (snapshot, has_cleaner) = (self.snapshot(), self.config().cleaner_threads() > 0);
        // The cleaner applies retention to compacted logs, between compactions.
        let is_due = |it: &&Arc<Partition>| !(it.waits_for_jobs() || (has_cleaner && it.is_compacted()));
        self.apply_retention_to(snapshot.partitions().filter(is_due), &Holds::Unknown, now);
        if snapshot.partitions().any(|partition| partition.waits_for_jobs()) {
            self.request_holds(&self.holds_request, now);
        }
    }

    pub(crate) fn apply_retention_to<'a>(
        &self,
        partitions: impl Iterator<Item = &'a Arc<Partition>>,
        holds: &Holds,
        now: i64,
    ) {
        if partitions.filter(|partition| self.delete_expired(partition, holds, now)).count() > 0 {
            // The new log start offsets must be durable before the files are removed.
            self.write_log_starts();
        }
    }

    /// Applies retention to one log. Returns whether it deleted segments.
    fn delete_expired(&self, partition: &Partition, holds: &Holds, now: i64) -> bool {
        match partition.apply_retention(&partition.readers(holds), now) {
            Ok(None) => false,
            Ok(Some(files)) => {
                self.remove_files_later(files);
                true
            }
            Err(error) if error.is_no_space() => false,
            Err(error) => {
                tracing::error!(topic = %partition.topic, partition = partition.index, %error, "retention failed");
                false
            }
        }
    }

    /// The files are removed when their delay is over.
    pub(crate) fn remove_files_later(&self, mut files: DeletedFiles) {
        // Logs work in wall-clock time.
        files.remove_at = files.remove_at.saturating_sub(self.context.wall_clock.offset());
        self.maintenance.lock().deleted_files.push(files);
    }

    /// The index of a partition's log directory.
    pub(crate) fn home_of(&self, partition: &TopicPartition) -> Option<usize> {
        self.maintenance.lock().homes.get(partition).copied()
    }

    /// Removes the deleted logs and segments whose delay is over.
    pub fn remove_deleted(&self, now: i64) {
        let (dirs, files) = {
            let mut maintenance = self.maintenance.lock();
            let (mut due, mut later): (Vec<_>, Vec<_>) =
                std::mem::take(&mut maintenance.deleted_dirs).into_iter().partition(|(at, _)| *at <= now);
            // A few at a time, so that a shutdown does not wait for all.
            later.extend(due.split_off(due.len().min(DELETIONS_PER_ROUND_MAX)));
            maintenance.deleted_dirs = later;
            let (files, later) =
                std::mem::take(&mut maintenance.deleted_files).into_iter().partition(|files| files.remove_at <= now);
            maintenance.deleted_files = later;
            let files: Vec<DeletedFiles> = files;
            (due, files)
        };
        for (_, dir) in dirs {
            if let Err(error) = self.disk.remove_dir_all(&dir) {
                tracing::warn!(dir = %dir.display(), %error, "cannot remove a deleted log");
            }
        }
        if !files.is_empty() {
            self.list_segments();
        }
        for files in files {
            if let Err(error) = andiron_storage::log::remove_deleted(&*self.disk, &files) {
                tracing::warn!(%error, "cannot remove a deleted segment");
            }
        }
    }

    /// The clean shutdown: syncs and closes all logs, writes the checkpoints, and last the clean-shutdown marker. To be
    /// called when no other thread works for the node any more.
    pub fn close(&self, now: i64, metadata_closed: bool) {
        let snapshot = self.snapshot();
        let partitions: Vec<&Arc<Partition>> = snapshot.partitions().collect();
        let closed = self.map_logs(&partitions, |partition| close(partition, now));
        self.write_recovery_points();
        self.write_log_starts();
        self.write_high_watermarks();
        let (records, syncs) = self.syncs.totals();
        tracing::info!("fdatasync: {records} records in {syncs} syncs");
        if !metadata_closed || closed.len() < partitions.len() || closed.contains(&false) {
            return;
        }
        self.journals.remove();
        // Logs that were never opened have not been recovered.
        let recovered = snapshot.image.offset() >= 0 && self.unopened.lock().is_none();
        for (_, dir) in self.online_dirs().filter(|(_, dir)| recovered || dir.was_clean()) {
            self.mark_clean(dir);
        }
    }
}

fn close(partition: &Arc<Partition>, now: i64) -> bool {
    partition.sync(&|| now);
    match partition.close() {
        Ok(()) => true,
        // The next start recovers the log.
        Err(error) if error.is_no_space() => false,
        Err(error) => {
            tracing::error!(topic = %partition.topic, partition = partition.index, %error, "cannot close the log");
            false
        }
    }
}

/// Logs a failed write. Returns whether it succeeded.
pub(super) fn warn(result: Result<(), LogDirError>, what: &str) -> bool {
    // A full disk has its own log line.
    if let Err(error) = &result
        && !error.is_no_space()
    {
        tracing::error!(%error, "cannot write {what}");
    }
    result.is_ok()
}
