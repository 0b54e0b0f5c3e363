//! `cleaner-offset-checkpoint`: the first dirty offset of each compacted log.

use std::collections::BTreeMap;

use andiron_storage::TopicPartition;

use super::ReplicaManager;
use super::maintenance::warn;
use crate::partition::Partition;

impl ReplicaManager {
    /// The partition's cleaner checkpoint, if it has one.
    pub(crate) fn cleaned_to(&self, partition: &Partition) -> Option<i64> {
        self.cleaner_checkpoint(&TopicPartition::new(&partition.topic, partition.index))
    }

    /// As [`ReplicaManager::cleaned_to`], for a log that need not be open.
    pub(crate) fn cleaner_checkpoint(&self, name: &TopicPartition) -> Option<i64> {
        let dir = self.home_of(name)?;
        self.cleaner_offsets.lock().get(dir)?.get(name).copied()
    }

    /// Drops a log directory's checkpoint entries for which `here` returns false.
    pub(crate) fn forget_cleaned(&self, dir: usize, here: impl Fn(&TopicPartition) -> bool) {
        let mut all = self.cleaner_offsets.lock();
        let Some(offsets) = all.get_mut(dir) else { return };
        let before = offsets.len();
        offsets.retain(|name, _| here(name));
        if offsets.len() < before {
            self.write_cleaner_offsets(dir, offsets);
        }
    }

    /// Moves a partition's checkpoint entry to log directory `to`.
    pub(crate) fn move_cleaned(&self, name: &TopicPartition, to: usize) {
        let mut all = self.cleaner_offsets.lock();
        for at in 0..all.len() {
            let moved = all.get_mut(at).filter(|_| at != to).and_then(|offsets| offsets.remove(name));
            let Some(end) = moved else { continue };
            if let Some(offsets) = all.get_mut(to) {
                offsets.insert(name.clone(), end);
            }
            for at in [to, at] {
                if let Some(offsets) = all.get(at) {
                    self.write_cleaner_offsets(at, offsets);
                }
            }
        }
    }

    /// Sets a partition's checkpoint entry, or removes it if `end` is `None`.
    pub(crate) fn note_cleaned(&self, partition: &Partition, end: Option<i64>) {
        let name = TopicPartition::new(&partition.topic, partition.index);
        let Some(at) = self.home_of(&name) else { return };
        let mut all = self.cleaner_offsets.lock();
        let Some(offsets) = all.get_mut(at) else { return };
        let changed = match end {
            Some(end) => offsets.insert(name, end) != Some(end),
            None => offsets.remove(&name).is_some(),
        };
        if changed {
            self.write_cleaner_offsets(at, offsets);
        }
    }

    /// Lowers an entry that is beyond the end of its log. The cleaner would take the next records for compacted.
    pub(super) fn limit_cleaned(&self, dir: usize, name: &TopicPartition, log_end: i64) {
        let mut all = self.cleaner_offsets.lock();
        let Some(offsets) = all.get_mut(dir) else { return };
        if offsets.get(name).is_some_and(|cleaned| *cleaned > log_end) {
            offsets.insert(name.clone(), log_end);
            self.write_cleaner_offsets(dir, offsets);
        }
    }

    /// Writes `cleaner-offset-checkpoint` of a log directory.
    fn write_cleaner_offsets(&self, dir: usize, offsets: &BTreeMap<TopicPartition, i64>) {
        if let Some(dir) = self.dirs.get(dir) {
            warn(dir.write_cleaner_offsets(offsets), "cleaner-offset-checkpoint");
        }
    }
}
