//! Which log directory has which partition.

use std::collections::{BTreeMap, HashMap};

use andiron_storage::TopicPartition;

use crate::limits::PREFERRED_DIRS_MAX;

/// The index of each partition's log directory, and the number of partitions in each.
#[derive(Default)]
pub(super) struct Homes {
    by_partition: HashMap<TopicPartition, usize>,
    counts: BTreeMap<usize, usize>,
    /// The directories that an operator has chosen for replicas which this broker does not have yet.
    preferred: BTreeMap<TopicPartition, usize>,
}

impl Homes {
    pub(super) fn get(&self, partition: &TopicPartition) -> Option<&usize> {
        self.by_partition.get(partition)
    }

    pub(super) fn contains_key(&self, partition: &TopicPartition) -> bool {
        self.by_partition.contains_key(partition)
    }

    pub(super) fn count(&self, dir: usize) -> usize {
        self.counts.get(&dir).copied().unwrap_or(0)
    }

    pub(super) fn prefer(&mut self, partition: TopicPartition, dir: usize) {
        if self.preferred.len() >= PREFERRED_DIRS_MAX {
            self.preferred.pop_first();
        }
        self.preferred.insert(partition, dir);
    }

    pub(super) fn take_preferred(&mut self, partition: &TopicPartition) -> Option<usize> {
        self.preferred.remove(partition)
    }

    pub(super) fn insert(&mut self, partition: TopicPartition, dir: usize) {
        self.remove(&partition);
        self.by_partition.insert(partition, dir);
        *self.counts.entry(dir).or_default() += 1;
    }

    pub(super) fn remove(&mut self, partition: &TopicPartition) {
        if let Some(count) = self.by_partition.remove(partition).and_then(|dir| self.counts.get_mut(&dir)) {
            *count -= 1;
        }
    }
}
