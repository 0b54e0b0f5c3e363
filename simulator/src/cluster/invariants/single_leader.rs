//! In each epoch at most one node acts as the leader of the quorum or of a partition (Raft's election safety).

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

use super::PartitionId;

/// The leaders of each partition by epoch.
#[derive(Default)]
pub(super) struct SingleLeader(BTreeMap<PartitionId, BTreeMap<i32, i32>>);

impl SingleLeader {
    pub(super) fn check(&mut self, partition: PartitionId, epoch: i32, id: i32) -> Result<()> {
        let first = *self.0.entry(partition).or_default().entry(epoch).or_insert(id);
        ensure!(first == id, "node{first} and node{id} both lead in epoch {epoch}");
        Ok(())
    }

    /// The highest epoch in which a node has led, and that node.
    pub(super) fn newest(&self, partition: PartitionId) -> Option<(i32, i32)> {
        self.0.get(&partition)?.last_key_value().map(|(epoch, id)| (*epoch, *id))
    }

    pub(super) fn is_deposed(&self, partition: PartitionId, epoch: i32) -> bool {
        self.newest(partition).is_some_and(|(newest, _)| epoch < newest)
    }

    /// The number of epochs that had a leader, over all partitions.
    pub(super) fn epochs(&self) -> usize {
        self.0.values().map(BTreeMap::len).sum()
    }
}
