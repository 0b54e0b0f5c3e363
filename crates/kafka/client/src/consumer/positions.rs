//! The consumer's position in each assigned partition, what it has fetched ahead, and what it must look up before it
//! can fetch. Pure: the caller queries the brokers and passes in the results.
//!
//! Every seek and every new assignment gives a partition a new number. Offsets and records that were requested under an
//! older number are discarded.

use std::collections::BTreeMap;

use andiron_backoff::Backoff;
use tokio::time::Instant;

use crate::cluster::TopicPartition;
use crate::config::{Isolation, OffsetReset};
use crate::fetcher::Route;

/// An offset with its leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) offset: i64,
    /// The leader epoch of the record before it, by which truncation is detected.
    pub(crate) offset_epoch: Option<i32>,
}

/// What a partition waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Its committed offset.
    Committed,
    /// An offset reset; with `OffsetReset::None`, a seek.
    Reset(OffsetReset),
    /// The validation that the leader's log was not truncated below the position (KIP-320).
    Validation,
    /// Nothing: it is fetched.
    Fetching,
}

/// One assigned partition.
#[derive(Debug, Clone)]
pub(crate) struct PartitionState {
    pub(crate) number: u64,
    pub(crate) stage: Stage,
    pub(crate) position: Option<Position>,
    /// The position of the next fetch.
    pub(crate) fetch_from: Position,
    /// The leader's epoch that the position was last checked against.
    pub(crate) leader_epoch: i32,
    pub(crate) paused: bool,
    /// Bytes that are fetched and not yet returned by `poll`.
    pub(crate) buffered_bytes: usize,
    pub(crate) high_watermark: Option<i64>,
    pub(crate) last_stable_offset: Option<i64>,
    pub(crate) log_start_offset: Option<i64>,
    pub(crate) route: Route,
    /// The end of the backoff after a retriable error.
    pub(crate) not_before: Option<Instant>,
    pub(crate) failures: u32,
    /// False until the listener has been told of the assignment.
    pub(crate) announced: bool,
}

/// The assigned partitions.
#[derive(Debug, Default)]
pub(crate) struct Positions {
    partitions: BTreeMap<TopicPartition, PartitionState>,
    numbers: u64,
}

impl Positions {
    fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    /// Replaces the assignment. Partitions that stay keep their state.
    pub(crate) fn assign(&mut self, partitions: &[TopicPartition], announced: bool) {
        let before = std::mem::take(&mut self.partitions);
        for partition in partitions {
            let assigned = match before.get(partition) {
                Some(assigned) => assigned.clone(),
                None => PartitionState {
                    number: self.next_number(),
                    stage: Stage::Committed,
                    position: None,
                    fetch_from: Position { offset: 0, offset_epoch: None },
                    leader_epoch: -1,
                    paused: false,
                    buffered_bytes: 0,
                    high_watermark: None,
                    last_stable_offset: None,
                    log_start_offset: None,
                    route: Route::default(),
                    not_before: None,
                    failures: 0,
                    announced,
                },
            };
            self.partitions.insert(partition.clone(), assigned);
        }
    }

    pub(crate) fn remove(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.partitions.remove(partition);
        }
    }

    /// Allows fetches, after the listener has been told of the assignment.
    pub(crate) fn announce(&mut self) {
        self.partitions.values_mut().for_each(|assigned| assigned.announced = true);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&TopicPartition, &PartitionState)> {
        self.partitions.iter()
    }

    pub(crate) fn all(&self) -> Vec<TopicPartition> {
        self.partitions.keys().cloned().collect()
    }

    pub(crate) fn get(&self, partition: &TopicPartition) -> Option<&PartitionState> {
        self.partitions.get(partition)
    }

    pub(crate) fn get_mut(&mut self, partition: &TopicPartition) -> Option<&mut PartitionState> {
        self.partitions.get_mut(partition)
    }

    /// The partition's state, unless a seek or reassignment has changed its number.
    pub(crate) fn numbered(&mut self, partition: &TopicPartition, number: u64) -> Option<&mut PartitionState> {
        self.partitions.get_mut(partition).filter(|assigned| assigned.number == number)
    }

    /// The selected partitions that are not backing off, with their numbers, and when the next backoff ends.
    pub(crate) fn waiting(
        &self,
        now: Instant,
        is_selected: impl Fn(&PartitionState) -> bool,
    ) -> (Vec<(TopicPartition, u64)>, Option<Instant>) {
        let mut ready = Vec::new();
        let mut next_retry: Option<Instant> = None;
        for (partition, assigned) in self.partitions.iter().filter(|(_, assigned)| is_selected(assigned)) {
            match assigned.not_before.filter(|at| *at > now) {
                Some(at) => next_retry = Some(next_retry.map_or(at, |next_retry| next_retry.min(at))),
                None => ready.push((partition.clone(), assigned.number)),
            }
        }
        (ready, next_retry)
    }

    /// Sets the position; false if the partition is not assigned.
    pub(crate) fn seek(&mut self, partition: &TopicPartition, position: Position) -> bool {
        let number = self.next_number();
        let Some(assigned) = self.partitions.get_mut(partition) else { return false };
        assigned.number = number;
        assigned.begin(position);
        true
    }

    /// Requests an offset reset; false if the partition is not assigned.
    pub(crate) fn reset(&mut self, partition: &TopicPartition, to: OffsetReset) -> bool {
        let number = self.next_number();
        let Some(assigned) = self.partitions.get_mut(partition) else { return false };
        assigned.number = number;
        assigned.reset_to(to);
        true
    }

    /// Every position that can be committed.
    pub(crate) fn consumed(&self) -> BTreeMap<TopicPartition, Position> {
        let known =
            |(partition, assigned): (&TopicPartition, &PartitionState)| Some((partition.clone(), assigned.position?));
        self.partitions.iter().filter_map(known).collect()
    }

    /// Requires the validation of the position if the leader epoch has grown. A position without an epoch cannot be
    /// validated.
    pub(crate) fn update_leader_epoch(&mut self, partition: &TopicPartition, epoch: i32) {
        let number = self.numbers + 1;
        let Some(assigned) = self.partitions.get_mut(partition) else { return };
        if assigned.stage != Stage::Fetching || epoch <= assigned.leader_epoch {
            return;
        }
        let had_leader_epoch = assigned.leader_epoch >= 0;
        assigned.leader_epoch = epoch;
        if let Some(position) = assigned.position
            && position.offset_epoch.is_some_and(|last_epoch| had_leader_epoch || last_epoch >= 0 && last_epoch < epoch)
        {
            assigned.number = number;
            assigned.begin(position);
            assigned.stage = Stage::Validation;
            self.numbers = number;
        }
    }
}

impl PartitionState {
    /// Sets the position, and discards what was fetched.
    pub(crate) fn begin(&mut self, position: Position) {
        self.position = Some(position);
        self.fetch_from = position;
        self.stage = Stage::Fetching;
        self.buffered_bytes = 0;
        self.failures = 0;
        self.not_before = None;
        self.route = Route::default();
    }

    /// Discards the position and schedules an offset reset.
    pub(crate) fn reset_to(&mut self, to: OffsetReset) {
        self.stage = Stage::Reset(to);
        self.position = None;
        self.buffered_bytes = 0;
        self.route = Route::default();
    }

    /// Backs off after a failed attempt.
    pub(crate) fn back_off(&mut self, now: Instant, backoff: Backoff) {
        self.failures = self.failures.saturating_add(1);
        self.not_before = Some(now + backoff.jittered(self.failures));
    }

    /// The lag of the position under an isolation level.
    pub(crate) fn lag(&self, isolation: Isolation) -> Option<i64> {
        let end = match isolation {
            Isolation::ReadCommitted => self.last_stable_offset,
            Isolation::ReadUncommitted => self.high_watermark,
        };
        Some((end? - self.position?.offset).max(0))
    }
}

#[cfg(test)]
mod tests;
