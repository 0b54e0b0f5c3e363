//! Writes the checkpoints of recovery points, log start offsets and high watermarks. Each lists all logs of its directory, so
//! a log that is created or deleted only amends them. A new log must not inherit the entries of a deleted one: they are removed
//! before its name is used again, and at startup.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use andiron_storage::log_dir::{Amendment, SegmentList};
use andiron_storage::{LogDir, LogDirError, TopicPartition};

use super::ReplicaManager;
use super::maintenance::{Maintenance, warn};

/// The entries of a checkpoint file.
type Offsets = BTreeMap<TopicPartition, i64>;

#[derive(Clone, Copy, PartialEq)]
enum Checkpoint {
    RecoveryPoints,
    LogStarts,
    HighWatermarks,
}

impl Checkpoint {
    /// Picks its entry from [`crate::partition::Partition::checkpoint`].
    fn select(self, (recovery_point, high_watermark, start): (i64, i64, i64)) -> Option<i64> {
        match self {
            Self::RecoveryPoints => Some(recovery_point),
            Self::LogStarts => (start > 0).then_some(start),
            Self::HighWatermarks => Some(high_watermark),
        }
    }

    /// Returns whether it was written.
    fn write(self, dir: &LogDir, offsets: &Offsets) -> bool {
        match self {
            Self::RecoveryPoints => warn(dir.write_recovery_points(offsets), "recovery-point-offset-checkpoint"),
            Self::LogStarts => warn(dir.write_log_start_offsets(offsets), "log-start-offset-checkpoint"),
            Self::HighWatermarks => warn(dir.write_high_watermarks(offsets), "replication-offset-checkpoint"),
        }
    }
}

/// What is known of the files.
#[derive(Default)]
pub(super) struct Checkpointing {
    /// For each [`Checkpoint`], the logs that were deleted since it was written.
    deleted: [BTreeSet<TopicPartition>; 3],
    /// By log directory; empty if unknown.
    high_watermarks: Vec<Offsets>,
    /// The lists of segments with their broker epochs, by log directory.
    pub(super) segments: BTreeMap<usize, (i64, SegmentList)>,
}

impl ReplicaManager {
    /// For each log directory, the entries of a checkpoint.
    fn by_dir(&self, checkpoint: Checkpoint) -> Vec<Offsets> {
        let mut all = vec![Vec::new(); self.dirs.len()];
        for partition in self.snapshot().partitions() {
            let name = TopicPartition { topic: Arc::clone(&partition.topic), partition: partition.index };
            let Some(offset) = partition.checkpoint().and_then(|offsets| checkpoint.select(offsets)) else { continue };
            // A crash can leave a moving log in either directory.
            let target = self.maintenance.lock().moves.get(&name).copied();
            for at in [self.home_of(&name).unwrap_or(0)].into_iter().chain(target) {
                if let Some(offsets) = all.get_mut(at) {
                    offsets.push((name.clone(), offset));
                }
            }
        }
        // The partitions come sorted, so this takes no search for each.
        all.into_iter().map(Offsets::from_iter).collect()
    }

    /// The log directories that have not failed, with their indexes.
    pub(super) fn online_dirs(&self) -> impl Iterator<Item = (usize, &Arc<LogDir>)> {
        let failed = self.maintenance.lock().failed_dirs.clone();
        self.dirs.iter().enumerate().filter(move |(at, _)| !failed.contains(at))
    }

    /// Adds logs to the recovery points, so that the next start notices if one is missing.
    pub(super) fn list_new_logs(&self, names: &[TopicPartition]) {
        let checkpointing = self.checkpointing.lock();
        let is_amended = self.online_dirs().all(|(at, dir)| {
            let here: Vec<_> = names.iter().filter(|name| self.home_of(name) == Some(at)).cloned().collect();
            here.is_empty() || dir.amend_recovery_points(&here, Amendment::Created).unwrap_or(false)
        });
        drop(checkpointing);
        if !is_amended {
            self.write_recovery_points();
        }
    }

    /// Removes logs from the recovery points, so that the next start does not take them for lost.
    pub(super) fn unlist_deleted_logs(&self, names: &[TopicPartition]) {
        let mut checkpointing = self.checkpointing.lock();
        checkpointing.deleted.iter_mut().for_each(|deleted| deleted.extend(names.iter().cloned()));
        let is_amended =
            self.online_dirs().all(|(_, dir)| dir.amend_recovery_points(names, Amendment::Deleted).unwrap_or(false));
        drop(checkpointing);
        if !is_amended {
            self.renew_checkpoints();
        }
    }

    /// Whether a checkpoint may still have the entry of a deleted log with one of these names.
    pub(super) fn checkpoints_list_deleted<'a>(&self, mut names: impl Iterator<Item = &'a TopicPartition>) -> bool {
        names.any(|name| self.checkpointing.lock().deleted.iter().any(|deleted| deleted.contains(name)))
    }

    /// Removes the checkpoint entries of partitions that were deleted or renamed as stray, so that a new topic of the
    /// same name does not inherit them.
    pub(super) fn prune_checkpoints(&self) {
        let _one_at_a_time = self.checkpointing.lock();
        let mut maintenance = self.maintenance.lock();
        let Maintenance { checkpoints, homes, moves, .. } = &mut *maintenance;
        checkpoints.list_deleted = false;
        for (at, dir) in self.dirs.iter().enumerate() {
            let here = |name: &TopicPartition| homes.get(name) == Some(&at) || moves.get(name) == Some(&at);
            // The amendments hide entries that the file still has.
            let whole =
                forget(dir.recovery_points(), dir.has_amendments(), here, |left| dir.write_recovery_points(left))
                    & forget(dir.log_start_offsets(), false, here, |left| dir.write_log_start_offsets(left))
                    & forget(dir.high_watermarks(), false, here, |left| dir.write_high_watermarks(left));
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
        self.checkpointing.lock().high_watermarks.clear();
        for (_, dir) in self.online_dirs() {
            let is_removed = warn(dir.remove_checkpoints(), "the checkpoints");
            self.maintenance.lock().checkpoints.list_deleted |= !is_removed;
        }
    }

    /// Writes a checkpoint file in every log directory. Returns whether all were written.
    fn write_checkpoint(&self, checkpoint: Checkpoint) -> bool {
        // Before the first image no log is open, and the files of the previous run are still needed.
        if self.snapshot().image.offset() < 0 {
            return true;
        }
        let mut known = self.checkpointing.lock();
        let all = self.by_dir(checkpoint);
        let is_unchanged = checkpoint == Checkpoint::HighWatermarks && known.high_watermarks == all;
        let is_written =
            is_unchanged || self.online_dirs().filter(|(at, dir)| !checkpoint.write(dir, &all[*at])).count() == 0;
        if is_written {
            known.deleted[checkpoint as usize].clear();
        }
        if checkpoint == Checkpoint::HighWatermarks {
            known.high_watermarks = if is_written { all } else { Vec::new() };
        }
        is_written
    }

    pub(super) fn write_recovery_points(&self) -> bool {
        self.list_segments();
        self.write_checkpoint(Checkpoint::RecoveryPoints)
    }

    pub(crate) fn write_log_starts(&self) -> bool {
        self.write_checkpoint(Checkpoint::LogStarts)
    }

    pub(super) fn write_high_watermarks(&self) -> bool {
        self.write_checkpoint(Checkpoint::HighWatermarks)
    }
}

/// Rewrites a checkpoint without the partitions that are not `here`, if it has any or `is_outdated`.
fn forget(
    offsets: Result<Offsets, LogDirError>,
    is_outdated: bool,
    here: impl Fn(&TopicPartition) -> bool,
    write: impl Fn(&Offsets) -> Result<(), LogDirError>,
) -> bool {
    let left = offsets.and_then(|mut offsets| {
        let before = offsets.len();
        offsets.retain(|name, _| here(name));
        if is_outdated || offsets.len() < before { write(&offsets) } else { Ok(()) }
    });
    warn(left, "a checkpoint")
}
