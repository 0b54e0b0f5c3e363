//! Periodic tasks (retention, checkpoints, removal of deleted files) and the clean shutdown.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

use andiron_broker_context::Component as _;
use andiron_broker_context::config::BrokerConfig;
use andiron_metadata::image::Broker;
use andiron_storage::{DeletedFiles, LogDir, LogDirError, TopicPartition};

use super::ReplicaManager;
use super::logs::Checkpoints;
use super::strays::FoundLog;
use crate::holds::Holds;
use crate::limits::{DELETIONS_PER_ROUND_MAX, HOLDS_POLL_MS, MOVE_RETRY_MS, OPEN_RETRY_MS};
use crate::partition::Partition;
use crate::sync::SyncedLog as _;

/// The entries of a checkpoint file.
type Offsets = BTreeMap<TopicPartition, i64>;

/// Picks a checkpoint's entry from [`Partition::checkpoint`].
type Select = fn((i64, i64, i64)) -> Option<i64>;

/// The state of the log directories and of the periodic tasks.
#[derive(Default)]
pub(super) struct Maintenance {
    pub(super) checkpoints: Checkpoints,
    /// The index of each partition's log directory.
    pub(super) homes: HashMap<TopicPartition, usize>,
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
    pub(super) deleted_dirs: Vec<(i64, PathBuf)>,
    pub(super) deleted_files: Vec<DeletedFiles>,
    pub(super) next_retention: i64,
    pub(super) next_high_watermarks: i64,
    pub(super) next_recovery_points: i64,
    pub(super) next_log_starts: i64,
    /// The log directories that are offline.
    pub(super) failed_dirs: BTreeSet<usize>,
    /// Directory assignments are being sent to the controller.
    pub(super) reporting_directories: bool,
    /// Held from collecting a checkpoint's offsets until it is written, so that older offsets never replace newer ones.
    checkpointing: Arc<Mutex<()>>,
    written_high_watermarks: Vec<BTreeMap<TopicPartition, i64>>,
}

impl Maintenance {
    /// Schedules the first run of each task one interval after startup.
    pub(super) fn schedule(&mut self, config: &BrokerConfig, now: i64) {
        self.next_retention = now + config.settings.long("log.initial.task.delay.ms");
        self.next_high_watermarks = now + config.high_watermark_checkpoint_interval_ms;
        self.next_recovery_points = now + config.flush_checkpoint_interval_ms;
        self.next_log_starts = now + config.log_start_checkpoint_interval_ms;
    }
}

impl ReplicaManager {
    /// Applies retention and writes the checkpoints, as far as they are due. Returns whether the high watermarks were due.
    pub fn run_periodic_tasks(&self, now: i64) -> bool {
        let (retention, high_watermarks, recovery_points, log_starts) = {
            let mut maintenance = self.maintenance.lock();
            let due = |next: &mut i64, interval: i64| {
                let due = *next <= now;
                if due {
                    *next = now + interval.max(1);
                }
                due
            };
            (
                due(&mut maintenance.next_retention, self.config().retention_check_interval_ms),
                due(&mut maintenance.next_high_watermarks, self.config().high_watermark_checkpoint_interval_ms),
                due(&mut maintenance.next_recovery_points, self.config().flush_checkpoint_interval_ms),
                due(&mut maintenance.next_log_starts, self.config().log_start_checkpoint_interval_ms),
            )
        };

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
        let mut next = maintenance.next_retention.min(checkpoints);
        if !maintenance.moves.is_empty() {
            next = next.min(now + MOVE_RETRY_MS);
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
        for files in files {
            if let Err(error) = andiron_storage::log::remove_deleted(&*self.disk, &files) {
                tracing::warn!(%error, "cannot remove a deleted segment");
            }
        }
    }

    /// For each log directory, the offset that `of` selects for each of its partitions.
    fn by_dir(&self, of: Select) -> Vec<Offsets> {
        let mut all = vec![BTreeMap::new(); self.dirs.len()];
        for partition in self.snapshot().partitions() {
            let name = TopicPartition { topic: Arc::clone(&partition.topic), partition: partition.index };
            let Some(offset) = partition.checkpoint().and_then(of) else { continue };
            // A crash can leave a moving log in either directory.
            let target = self.maintenance.lock().moves.get(&name).copied();
            for at in [self.home_of(&name).unwrap_or(0)].into_iter().chain(target) {
                if let Some(offsets) = all.get_mut(at) {
                    offsets.insert(name.clone(), offset);
                }
            }
        }
        all
    }

    /// The log directories that have not failed, with their indexes.
    fn online_dirs(&self) -> impl Iterator<Item = (usize, &Arc<LogDir>)> {
        let failed = self.maintenance.lock().failed_dirs.clone();
        self.dirs.iter().enumerate().filter(move |(at, _)| !failed.contains(at))
    }

    /// Removes the checkpoint entries of partitions that were deleted or renamed as stray, so that a new topic of the
    /// same name does not inherit them.
    pub(super) fn prune_checkpoints(&self) {
        let checkpointing = Arc::clone(&self.maintenance.lock().checkpointing);
        let _one_at_a_time = checkpointing.lock();
        let mut maintenance = self.maintenance.lock();
        let Maintenance { checkpoints, homes, moves, .. } = &mut *maintenance;
        checkpoints.list_deleted = false;
        for (at, dir) in self.dirs.iter().enumerate() {
            let here = |name: &TopicPartition| homes.get(name) == Some(&at) || moves.get(name) == Some(&at);
            let whole = forget(dir.recovery_points(), here, |left| dir.write_recovery_points(left))
                & forget(dir.log_start_offsets(), here, |left| dir.write_log_start_offsets(left))
                & forget(dir.high_watermarks(), here, |left| dir.write_high_watermarks(left));
            checkpoints.list_deleted |= !whole && !warn(dir.remove_checkpoints(), "the checkpoints");
            self.forget_cleaned(at, here);
        }
        for offsets in [&mut checkpoints.recovery_points, &mut checkpoints.log_starts, &mut checkpoints.high_watermarks]
        {
            offsets.retain(|name, _| homes.contains_key(name));
        }
    }

    /// Rewrites the checkpoints without deleted partitions, so that after a crash a new topic of the same name inherits
    /// neither a recovery point nor a log start offset. If they cannot be written, they are removed.
    pub(crate) fn renew_checkpoints(&self) {
        if self.write_recovery_points() & self.write_log_starts() & self.write_high_watermarks() {
            return;
        }
        self.maintenance.lock().written_high_watermarks.clear();
        for (_, dir) in self.online_dirs() {
            let is_removed = warn(dir.remove_checkpoints(), "the checkpoints");
            self.maintenance.lock().checkpoints.list_deleted |= !is_removed;
        }
    }

    /// Writes a checkpoint file in every log directory. Returns the offsets if all were written.
    fn write_checkpoint(
        &self,
        file: &str,
        of: Select,
        write: fn(&LogDir, &Offsets) -> Result<(), LogDirError>,
    ) -> Option<Vec<Offsets>> {
        // Before the first image no log is open, and the files of the previous run are still needed.
        if self.snapshot().image.offset() < 0 {
            return Some(Vec::new());
        }
        let checkpointing = Arc::clone(&self.maintenance.lock().checkpointing);
        let _one_at_a_time = checkpointing.lock();
        let all = self.by_dir(of);
        let failures = self.online_dirs().filter(|(at, dir)| !warn(write(dir, &all[*at]), file)).count();
        (failures == 0).then_some(all)
    }

    pub(super) fn write_recovery_points(&self) -> bool {
        let of: Select = |(recovery_point, _, _)| Some(recovery_point);
        self.write_checkpoint("recovery-point-offset-checkpoint", of, LogDir::write_recovery_points).is_some()
    }

    pub(crate) fn write_log_starts(&self) -> bool {
        let of: Select = |(_, _, start)| (start > 0).then_some(start);
        self.write_checkpoint("log-start-offset-checkpoint", of, LogDir::write_log_start_offsets).is_some()
    }

    fn write_high_watermarks(&self) -> bool {
        let of: Select = |(_, high_watermark, _)| Some(high_watermark);
        let all = self.by_dir(of);
        if self.maintenance.lock().written_high_watermarks == all {
            return true;
        }
        let written = self.write_checkpoint("replication-offset-checkpoint", of, LogDir::write_high_watermarks);
        written.map(|all| self.maintenance.lock().written_high_watermarks = all).is_some()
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
            warn(dir.mark_clean(self.context.broker_epoch().max(dir.clean_shutdown_epoch())), ".kafka_cleanshutdown");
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

/// Rewrites a checkpoint without the partitions that are not `here`, if it has any.
fn forget(
    offsets: Result<BTreeMap<TopicPartition, i64>, LogDirError>,
    here: impl Fn(&TopicPartition) -> bool,
    write: impl Fn(&BTreeMap<TopicPartition, i64>) -> Result<(), LogDirError>,
) -> bool {
    let left = offsets.and_then(|mut offsets| {
        let before = offsets.len();
        offsets.retain(|name, _| here(name));
        if offsets.len() < before { write(&offsets) } else { Ok(()) }
    });
    warn(left, "a checkpoint")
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
