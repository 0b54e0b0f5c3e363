//! A partition while another node leads it. Every change names the position that was sent to the leader, and is dropped if
//! the leader epoch or the log end has changed since.

use std::sync::atomic::Ordering;

use andiron_replication::partition::Event;
use andiron_storage::{AppendError, Log, LogError, TieredState};

use super::{DeferredActions, FetchPosition, Partition, State};
use crate::sync::SyncedLog as _;

/// A follower's part of the partition's metadata.
#[derive(Debug, Clone, Copy)]
pub struct Following {
    pub leader_epoch: i32,
    pub in_sync: bool,
    /// Whether it must sync before it tells the leader that it has caught up, since no other copy may remain.
    pub syncs_first: bool,
}

/// How a follower's log must be cut to match the leader's.
#[derive(Debug)]
pub(crate) enum Truncation {
    /// Remove the records from this offset on.
    To(i64),
    /// Remove the records from this offset on, if the log still lacks the one at this offset.
    AtGap(i64),
    /// Remove all records and continue at this offset.
    RestartAt(i64),
    /// Remove all local records and continue after a tiered segment.
    RestartBehind(TieredState),
}

impl Truncation {
    pub(crate) fn offset(&self) -> i64 {
        let (Self::To(offset)
        | Self::AtGap(offset)
        | Self::RestartAt(offset)
        | Self::RestartBehind(TieredState { offset, .. })) = self;
        *offset
    }
}

impl State {
    /// The log, if a response to a fetch from `position` still applies to it.
    fn log_at(&mut self, position: FetchPosition) -> Option<&mut Log> {
        self.following.filter(|role| role.leader_epoch == position.leader_epoch)?;
        self.log.as_mut().filter(|log| log.log_end_offset() == position.offset)
    }

    fn replicated(&mut self, high_watermark: i64, now: i64, deferred: &mut DeferredActions) {
        let Some(log) = &self.log else { return };
        let (log_end, high_watermark) = (log.log_end_offset(), high_watermark.max(log.local_start_offset()));
        self.step(now, Event::Replicated { log_end, high_watermark }, deferred);
        self.restore_unreplicated();
    }
}

impl Partition {
    /// Becomes a follower, or a replica of a partition without a leader.
    pub fn follow(&self, now: i64, role: Following, replicas: usize, checkpointed: i64) {
        self.replicated.store(replicas > 1, Ordering::Relaxed);
        // Waiting requests fail before the committed offset becomes that of a follower.
        self.update(now, |core, deferred| {
            if core.following.is_none_or(|old| old.leader_epoch != role.leader_epoch) {
                core.resign(now, deferred);
            }
        });
        self.update(now, |core, deferred| {
            core.following = Some(role);
            core.replicated(checkpointed, now, deferred);
        });
    }

    /// Where to fetch from; `None` unless the log is online and follows the leader of `leader_epoch`.
    pub(crate) fn fetch_position(&self, leader_epoch: i32) -> Option<FetchPosition> {
        let core = self.core.lock();
        core.following.filter(|role| role.leader_epoch == leader_epoch)?;
        let log = core.log.as_ref().filter(|log| !log.is_offline())?;
        let last_epoch = log.last_record_epoch().unwrap_or(-1);
        Some(FetchPosition {
            leader_epoch,
            log_start: log.log_start_offset(),
            offset: log.log_end_offset(),
            last_epoch,
            disk_full: false,
        })
    }

    /// Whether this node is an in-sync follower.
    pub fn follows_in_sync(&self) -> bool {
        self.core.lock().following.is_some_and(|role| role.in_sync)
    }

    /// Whether this node has just given up the partition because its disk is full. Until the new leader has more records, a
    /// fetch would bring it back into the ISR.
    pub(crate) fn stepped_down_recently(&self, now: i64) -> bool {
        self.core.lock().log.as_ref().is_some_and(|log| log.refused_recently(self.wall_clock.at(now)))
    }

    /// Whether the log is online and has records that are not durable.
    pub(crate) fn has_unsynced_records(&self) -> bool {
        self.core.lock().unsynced_records() > 0
    }

    /// Whether a fetch from here could end a reassignment that leaves this replica alone with records that are not durable.
    pub(crate) fn must_sync_first(&self) -> bool {
        let core = self.core.lock();
        let has_caught_up = || core.log.as_ref().is_some_and(|log| log.log_end_offset() >= core.leader_high_watermark);
        core.following.is_some_and(|role| role.syncs_first) && core.unsynced_records() > 0 && has_caught_up()
    }

    /// Appends the leader's records and adopts its high watermark and log start offset.
    pub(crate) fn append_fetched(
        &self,
        from: FetchPosition,
        records: &[u8],
        high_watermark: i64,
        log_start: i64,
        now: i64,
    ) -> Result<(), AppendError> {
        self.update(now, |core, deferred| {
            let Some(log) = core.log_at(from) else { return Ok(()) };
            let appended = if records.is_empty() {
                Ok(())
            } else {
                log.append_fetched(records, from.leader_epoch, self.wall_clock.at(now))
            };
            // Also after a failed append: on a full disk, this is what frees space.
            let advanced = log.delete_records(log_start.min(high_watermark));
            core.leader_high_watermark = high_watermark;
            core.needs_close |= !records.is_empty() || log_start > from.log_start;
            core.replicated(high_watermark, now, deferred);
            advanced?;
            appended
        })
    }

    /// The truncation for a leader whose `epoch` ends at `end_offset`.
    pub(crate) fn truncation_for(&self, epoch: i32, end_offset: i64) -> Truncation {
        let core = self.core.lock();
        let Some(log) = &core.log else { return Truncation::To(end_offset) };
        match log.epoch_end(epoch).1.min(end_offset) {
            // The checkpoints must not stay above the end of a log that begins again.
            offset if offset < log.local_start_offset() => Truncation::To(offset.min(log.log_start_offset())),
            offset => Truncation::To(offset),
        }
    }

    /// Whether segments are missing. The leader must not learn the end of such a log, which would bring it into the ISR.
    pub(crate) fn has_gap(&self) -> bool {
        self.core.lock().missing_from().is_some()
    }

    /// The truncation after which a follower copies its missing segments.
    pub(crate) fn truncation_at_gap(&self) -> Option<(FetchPosition, Truncation)> {
        let core = self.core.lock();
        let (leader_epoch, offset) = (core.following?.leader_epoch, core.missing_from()?);
        drop(core);
        Some((self.fetch_position(leader_epoch)?, Truncation::AtGap(offset)))
    }

    /// Whether the log ends in uncommitted records of an earlier epoch that a leader with this log start offset cannot
    /// compare with its own. They may diverge, and would be served again if a crash took the log start offsets back.
    pub(crate) fn has_unverifiable_tail(&self, from: FetchPosition, leader_start: i64) -> bool {
        from.offset == leader_start
            && from.last_epoch < from.leader_epoch
            && self.core.lock().replica.high_watermark() < from.offset
    }

    /// Announces a call of [`Partition::truncate`]. Returns whether the checkpoints may be above the target or list a segment that
    /// goes, in which case the caller must write them first.
    pub(crate) fn prepare_truncation(&self, truncation: &Truncation) -> bool {
        let mut core = self.core.lock();
        core.truncating_to.push(truncation.offset());
        let restarts = matches!(truncation, Truncation::RestartAt(_) | Truncation::RestartBehind(_));
        (restarts && core.log.as_ref().is_some_and(|log| log.segment_count() > 1))
            || truncation.offset() < core.log.as_ref().map_or(0, Log::synced_offset).max(core.replica.committed())
    }

    /// Truncates the log durably. Returns false if it did not; the next fetch then finds the same divergence.
    pub(crate) fn truncate(&self, from: FetchPosition, truncation: &Truncation, now: i64) -> bool {
        // The cleaner reads committed records without the partition's lock.
        let maintenance = self.try_lock_maintenance();
        let allowed = maintenance.is_some()
            || matches!(truncation, Truncation::To(offset) | Truncation::AtGap(offset) if *offset >= self.committed());
        let done =
            allowed && self.without_journal_entries(now, || self.truncate_log(from, truncation, now)) == Some(true);
        let mut core = self.core.lock();
        if let Some(at) = core.truncating_to.iter().position(|offset| *offset == truncation.offset()) {
            core.truncating_to.swap_remove(at);
        }
        done
    }

    fn truncate_log(&self, from: FetchPosition, truncation: &Truncation, now: i64) -> bool {
        self.update(now, |core, deferred| {
            let Some(log) = core.log_at(from) else { return false };
            // After another job's cut, the log may have been copied up to the same end, and be in the ISR.
            if matches!(truncation, Truncation::AtGap(offset) if log.missing_from() != Some(*offset)) {
                return false;
            }
            if let Truncation::To(offset) | Truncation::AtGap(offset) = *truncation {
                let Ok(corrupt) = log.corrupt_offset_at_cut(offset) else { return false };
                if let Some(corrupt) = corrupt {
                    self.start_repair(core, corrupt);
                    return false;
                }
            }
            if log.check_space_for_segment().is_err_and(|error| error.is_no_space()) {
                return false;
            }

            let result = match truncation {
                Truncation::To(offset) | Truncation::AtGap(offset) => log.truncate_to(*offset, self.wall_clock.at(now)),
                Truncation::RestartAt(offset) => log.truncate_fully_and_start_at(*offset, self.wall_clock.at(now)),
                Truncation::RestartBehind(state) => match log.restart_behind_tier(state, self.wall_clock.at(now)) {
                    Err(LogError::NoSpace(_)) => return false,
                    restarted => restarted,
                },
            };
            let result = result.and_then(|()| log.forget_truncated_gap());
            let (topic, partition, from, to) = (&*self.topic, self.index, from.offset, log.log_end_offset());
            match &result {
                Err(error) => {
                    tracing::error!(topic, partition, %error, "cannot truncate the log");
                    log.set_offline();
                }
                Ok(()) if to < core.replica.high_watermark() => {
                    tracing::warn!(topic, partition, from, to, "log truncated below the high watermark");
                }
                Ok(()) => tracing::info!(topic, partition, from, to, "log truncated to match the leader"),
            }
            core.needs_close = true;
            core.replicated(0, now, deferred);
            result.is_ok()
        })
    }

    /// Calls [`crate::journal::DirJournal::without_entries_of`], and takes the log offline if that fails.
    pub(crate) fn without_journal_entries<T>(&self, now: i64, remove_records: impl FnOnce() -> T) -> Option<T> {
        let journal = self.core.lock().journal.clone();
        let Some(journal) = journal else { return Some(remove_records()) };
        let result = journal.without_entries_of(self, |log| _ = log.sync(&|| now), remove_records);
        if let Err(error) = &result {
            tracing::error!(topic = &*self.topic, partition = self.index, %error, "cannot clear the journal");
            self.set_offline(now);
        }
        result.ok()
    }
}
