//! Committed offsets never go back: OffsetFetch returns at least what was acknowledged before it was sent. As in Apache
//! Kafka, a coordinator that has a successor and does not know it yet still answers from its own state.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

#[derive(Default)]
pub(super) struct CommittedOffsets {
    /// The times and offsets of the acknowledged commits, by group and partition.
    commits: BTreeMap<(String, i32), Vec<(i64, i64)>>,
    /// When each broker last acted as a coordinator that had a successor.
    deposed_at: BTreeMap<i32, i64>,
}

impl CommittedOffsets {
    pub(super) fn note_commit(&mut self, group: &str, partition: i32, offset: i64, now: i64) {
        self.commits.entry((group.to_owned(), partition)).or_default().push((now, offset));
    }

    pub(super) fn note_deposed(&mut self, broker: i32, now: i64) {
        self.deposed_at.insert(broker, now);
    }

    pub(super) fn check_fetch(
        &self,
        group: &str,
        partition: i32,
        offset: i64,
        broker: i32,
        sent_at: i64,
    ) -> Result<()> {
        let commits = self.commits.get(&(group.to_owned(), partition)).into_iter().flatten();
        let committed = commits.filter(|(at, _)| *at <= sent_at).map(|(_, offset)| *offset).max().unwrap_or(-1);
        ensure!(
            offset >= committed || self.deposed_at.get(&broker).is_some_and(|at| *at >= sent_at),
            "node{broker} returns offset {offset} for partition {partition} of {group}, which had committed {committed}"
        );
        Ok(())
    }
}
