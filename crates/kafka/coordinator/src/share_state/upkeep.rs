//! Keeps a coordinator's log short: removes the state of deleted topics, rewrites old snapshots, and finds the offset before
//! which no record is needed. The timers run only while there is such work.

use andiron_metadata::image::Image;
use andiron_replication::machine::{Decision, Ticket};

use super::machine::Stored;
use super::{Answer, Change, Reply, ShareCoordinator, ShareKey, ShareRecord, StateBatch};
use crate::limits::UPKEEP_BYTES_PER_CALL_MAX;
use crate::record::share_state::ShareSnapshotValue;

/// A generous size of a record without its group and batches.
const RECORD_OVERHEAD_BYTES: usize = 100;

#[derive(Default)]
pub(super) struct Upkeep {
    rewrite_at: Option<i64>,
    trim_at: Option<i64>,
    /// The first offset that was needed at the last trim.
    trim_to: i64,
}

impl Upkeep {
    pub(super) fn next_deadline(&self) -> Option<i64> {
        self.rewrite_at.into_iter().chain(self.trim_at).min()
    }
}

impl ShareCoordinator {
    /// Ends the replay of the log.
    pub fn loaded(&mut self, image: Image, now: i64) {
        self.image = image;
        if self.end > 0 {
            self.start_timers(now);
        }
    }

    /// Takes newer metadata.
    pub fn set_image(&mut self, image: Image, any_topic_deleted: bool, now: i64) {
        self.image = image;
        if any_topic_deleted && self.partitions.keys().any(|key| self.is_deleted(key)) {
            self.upkeep.rewrite_at = Some(now);
        }
    }

    pub(super) fn start_timers(&mut self, now: i64) {
        self.upkeep.rewrite_at.get_or_insert(now + self.config.cold_snapshot_interval_ms);
        self.upkeep.trim_at.get_or_insert(now + self.config.prune_interval_ms);
    }

    pub(super) fn do_upkeep(&mut self, now: i64) -> Option<Decision<ShareRecord, Reply>> {
        if self.upkeep.trim_at.take_if(|at| *at <= now).is_some() {
            return Some(self.trim(now));
        }
        self.upkeep.rewrite_at.take_if(|at| *at <= now).map(|_| self.rewrite(now))
    }

    fn is_deleted(&self, key: &ShareKey) -> bool {
        self.image.topic_by_id(key.topic_id).is_none()
    }

    fn needed_from(&self) -> i64 {
        self.partitions.values().map(|stored| stored.needed_from).min().unwrap_or(self.end)
    }

    /// Trims to the offset of the round before. The snapshots that replace the deleted records are then not only
    /// committed, but have had an interval to reach the disks.
    fn trim(&mut self, now: i64) -> Decision<ShareRecord, Reply> {
        let needed_from = self.needed_from();
        let offset = std::mem::replace(&mut self.upkeep.trim_to, needed_from);
        if offset < needed_from {
            self.upkeep.trim_at = Some(now + self.config.prune_interval_ms);
        }
        Decision::change(Ticket::UNSOLICITED, Vec::new(), Ok(Answer::Trim(offset)))
    }

    /// Writes tombstones for deleted topics, and new snapshots in the place of those that hold back the trimming.
    fn rewrite(&mut self, now: i64) -> Decision<ShareRecord, Reply> {
        let timestamp = now + self.wall_clock_offset_ms;
        let has_garbage = self.end - self.needed_from() > self.partitions.len() as i64;
        let is_cold = |stored: &Stored| {
            stored.state.write_timestamp.abs_diff(timestamp) >= self.config.cold_snapshot_interval_ms.unsigned_abs()
        };
        let mut due: Vec<_> = self.partitions.iter().collect();
        due.retain(|(key, stored)| self.is_deleted(key) || (has_garbage && is_cold(stored)));
        due.sort_by_key(|(_, stored)| stored.needed_from);

        let (mut records, mut bytes) = (Vec::new(), 0);
        for &(key, Stored { state, .. }) in &due {
            bytes += RECORD_OVERHEAD_BYTES + key.group.len() + state.state_batches.len() * size_of::<StateBatch>();
            if bytes > UPKEEP_BYTES_PER_CALL_MAX && !records.is_empty() {
                break;
            }
            let snapshot_epoch = state.snapshot_epoch.wrapping_add(1);
            let snapshot = || ShareSnapshotValue { snapshot_epoch, write_timestamp: timestamp, ..state.clone() };
            let change = if self.is_deleted(key) { Change::Tombstone } else { Change::Snapshot(snapshot()) };
            records.push(ShareRecord { key: key.clone(), change });
        }

        self.upkeep.rewrite_at = (records.len() < due.len()).then_some(now);
        if has_garbage || !records.is_empty() {
            self.start_timers(now);
        }
        Decision { records, ..Decision::default() }
    }
}
