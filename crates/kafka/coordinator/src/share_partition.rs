//! The delivery of one partition's records to one share group (KIP-932), at the partition's leader. The invariants:
//!
//! 1. The window has one entry for each offset from the start offset to the last one that was handed out. Ranges exist
//!    only in requests, responses and stored state.
//! 2. Acquisitions are not stored. Every other change joins the next write to the share coordinator, and one write is in
//!    flight at a time.
//! 3. Until a record's change is committed, it is not handed out, gets no dead letter, and the start offset passes it only
//!    if the log no longer has it.
//! 4. No change is rolled back, because a write that failed may still be applied. It is repeated with the next one. The
//!    coordinator keeps the higher delivery count and then the higher state of an offset, so repetition and order do not
//!    matter.

mod acknowledge;
mod acquire;
mod gauges;

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::limits::SHARE_WINDOW_MAX;
use crate::share_state::StateBatch;

pub use acknowledge::{AcknowledgeType, Acknowledgement};
pub use acquire::{AcquireLimits, AcquiredRange, Acquisition, LogBatch};
pub use gauges::{DeliveryCounters, WindowGauges};

/// Kafka's numbers of the stored states.
const AVAILABLE: i8 = 0;
const ACKNOWLEDGED: i8 = 2;
const ARCHIVING: i8 = 3;
const ARCHIVED: i8 = 4;

/// The settings of a group that govern delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeliverySettings {
    pub lock_duration_ms: i64,
    pub delivery_count_limit: i16,
    /// No further batch is handed out while the window has this many offsets.
    pub record_locks_max: usize,
    pub allows_renewal: bool,
    /// Records that are rejected or reach the delivery limit get a dead letter before they are archived (KIP-1191).
    pub has_dead_letters: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum State {
    Available,
    Acquired { member: Arc<str>, until: i64 },
    Acknowledged,
    Archiving { was_rejected: bool, is_letter_taken: bool },
    Archived,
}

impl State {
    fn is_complete(&self) -> bool {
        matches!(self, State::Acknowledged | State::Archived)
    }

    fn stored(&self) -> i8 {
        match self {
            State::Available | State::Acquired { .. } => AVAILABLE,
            State::Acknowledged => ACKNOWLEDGED,
            State::Archiving { .. } => ARCHIVING,
            State::Archived => ARCHIVED,
        }
    }
}

#[derive(Debug, Clone)]
struct Entry {
    state: State,
    delivery_count: i16,
    /// The first offset of the records with which this one was first handed out: Kafka's in-flight batch. They are
    /// delivered together again.
    unit: Option<i64>,
    /// The number of the write that stores the latest change.
    write: u64,
}

/// What a write to the share coordinator carries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Changes {
    pub start_offset: i64,
    /// The records of the window that are acknowledged or archived (KIP-1226).
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
}

impl Changes {
    /// The write that stores this state as a whole.
    pub fn of_stored(start_offset: i64, batches: Vec<StateBatch>) -> Changes {
        let complete = batches.iter().filter(|batch| matches!(batch.delivery_state, ACKNOWLEDGED | ARCHIVED));
        let count: i64 = complete.map(|batch| batch.last_offset - batch.first_offset + 1).sum();
        Changes { start_offset, delivery_complete_count: count.try_into().unwrap_or(i32::MAX), batches }
    }
}

/// Records whose dead letters are due.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadRange {
    pub offsets: RangeInclusive<i64>,
    pub delivery_count: i16,
    /// Otherwise they have reached the delivery limit.
    pub was_rejected: bool,
}

/// The state of delivery of one group and partition.
#[derive(Debug)]
pub struct SharePartition {
    /// May change at any time. Locks keep the duration with which they were taken.
    pub settings: DeliverySettings,
    start: i64,
    window: VecDeque<Entry>,
    /// The stored state of offsets beyond the window, which Apache Kafka may have let grow further.
    ahead: VecDeque<StateBatch>,
    /// Writes are numbered from 1, and one is in flight at a time.
    next_write: u64,
    is_writing: bool,
    committed_write: u64,
    /// The writes that store the latest change, and the latest jump of the start offset.
    change_write: u64,
    jump_write: u64,
    /// No lock expires before this time.
    next_expiry: i64,
    /// Whether a dead letter may have become due.
    has_letters: bool,
    counters: DeliveryCounters,
}

impl SharePartition {
    /// Continues from stored state, whose `batches` are sorted and disjoint.
    pub fn new(settings: DeliverySettings, start_offset: i64, batches: Vec<StateBatch>) -> SharePartition {
        let stored_end = batches.last().map_or(0, |batch| batch.last_offset.saturating_add(1));
        let mut partition = SharePartition {
            settings,
            start: start_offset,
            window: VecDeque::new(),
            ahead: batches.into(),
            next_write: 1,
            is_writing: false,
            committed_write: 0,
            change_write: 0,
            jump_write: 0,
            next_expiry: i64::MAX,
            has_letters: false,
            counters: DeliveryCounters::default(),
        };
        partition.advance();
        while partition.end_offset() < stored_end && partition.grow() {}
        partition
    }

    /// The first offset whose delivery is not complete.
    pub fn start_offset(&self) -> i64 {
        self.start
    }

    /// The offset after the window.
    pub fn end_offset(&self) -> i64 {
        self.start + self.window.len() as i64
    }

    /// Gives up the records below `offset`, which the log no longer has.
    pub fn skip_below(&mut self, offset: i64) {
        if offset > self.start {
            self.window.drain(..self.index(offset));
            self.start = offset;
            self.change_write = self.next_write;
            self.jump_write = self.next_write;
            self.advance();
        }
    }

    /// Whether [`SharePartition::begin_write`] or [`SharePartition::take_dead_letters`] may return something.
    pub fn has_work(&self) -> bool {
        self.has_letters || (!self.is_writing && !self.is_committed(self.change_write))
    }

    /// Whether every change is committed and no dead letter is outstanding, so that nothing is lost with this value.
    pub fn is_settled(&self) -> bool {
        self.is_committed(self.change_write)
            && !self.window.iter().any(|entry| matches!(entry.state, State::Archiving { .. }))
    }

    /// Whether the write of this number, or a later one, is committed.
    pub fn is_committed(&self, write: u64) -> bool {
        write <= self.committed_write
    }

    /// Returns all changes that are not committed, unless a write is in flight.
    pub fn begin_write(&mut self) -> Option<Changes> {
        if self.is_writing || self.is_committed(self.change_write) {
            return None;
        }
        let mut batches: Vec<StateBatch> = Vec::new();
        for (offset, entry) in self.entries_from(self.start).filter(|(_, entry)| !self.is_committed(entry.write)) {
            let delivery_state = entry.state.stored();
            let delivery_count = entry.delivery_count;
            match batches.last_mut() {
                Some(last)
                    if (last.last_offset + 1, last.delivery_state, last.delivery_count)
                        == (offset, delivery_state, delivery_count) =>
                {
                    last.last_offset = offset;
                }
                _ => batches.push(StateBatch {
                    first_offset: offset,
                    last_offset: offset,
                    delivery_state,
                    delivery_count,
                }),
            }
        }
        self.is_writing = true;
        self.next_write += 1;
        Some(Changes { start_offset: self.start, delivery_complete_count: self.complete_count(), batches })
    }

    /// Takes the outcome of the write in flight. The changes of one that is not known to be committed join the next.
    pub fn end_write(&mut self, is_committed: bool) {
        if std::mem::take(&mut self.is_writing) && is_committed {
            self.committed_write = self.next_write - 1;
            self.has_letters |= self.window.iter().any(|entry| matches!(entry.state, State::Archiving { .. }));
            self.advance();
        }
    }

    /// The records of the window that are acknowledged or archived.
    fn complete_count(&self) -> i32 {
        self.window.iter().filter(|entry| entry.state.is_complete()).count() as i32
    }

    /// Returns, once, the records that are stored as waiting for a dead letter.
    pub fn take_dead_letters(&mut self) -> Vec<DeadRange> {
        let mut ranges: Vec<DeadRange> = Vec::new();
        if !std::mem::take(&mut self.has_letters) {
            return ranges;
        }
        for (offset, Entry { state, delivery_count, write, .. }) in (self.start..).zip(&mut self.window) {
            let State::Archiving { was_rejected, is_letter_taken } = state else { continue };
            if *write > self.committed_write || std::mem::replace(is_letter_taken, true) {
                continue;
            }
            let delivery_count = *delivery_count;
            let was_rejected = *was_rejected;
            match ranges.last_mut() {
                Some(last)
                    if (last.offsets.end() + 1, last.delivery_count, last.was_rejected)
                        == (offset, delivery_count, was_rejected) =>
                {
                    last.offsets = *last.offsets.start()..=offset;
                }
                _ => ranges.push(DeadRange { offsets: offset..=offset, delivery_count, was_rejected }),
            }
        }
        ranges
    }

    /// Archives records whose dead letters are written or given up.
    pub fn archive(&mut self, offsets: RangeInclusive<i64>) {
        for index in self.index(*offsets.start())..self.index(offsets.end().saturating_add(1)) {
            if matches!(self.window[index].state, State::Archiving { .. }) {
                self.change(index, State::Archived);
            }
        }
    }

    /// The place of an offset in the window, or the nearer end of the window.
    fn index(&self, offset: i64) -> usize {
        (offset.clamp(self.start, self.end_offset()) - self.start) as usize
    }

    fn entries_from(&self, offset: i64) -> impl Iterator<Item = (i64, &Entry)> + Clone {
        (offset.max(self.start)..).zip(self.window.range(self.index(offset)..))
    }

    fn change(&mut self, index: usize, state: State) {
        let entry = &mut self.window[index];
        entry.state = state;
        entry.write = self.next_write;
        self.change_write = self.next_write;
    }

    /// Adds the next offset to the window, unless that has its greatest size.
    fn grow(&mut self) -> bool {
        let offset = self.end_offset();
        if self.window.len() >= SHARE_WINDOW_MAX {
            return false;
        }
        while self.ahead.front().is_some_and(|batch| batch.last_offset < offset) {
            self.ahead.pop_front();
        }
        let mut entry = Entry { state: State::Available, delivery_count: 0, unit: None, write: 0 };
        if let Some(stored) = self.ahead.front().filter(|batch| batch.first_offset <= offset) {
            entry.delivery_count = stored.delivery_count.max(0);
            entry.unit = Some(stored.first_offset);
            entry.state = match stored.delivery_state {
                ACKNOWLEDGED => State::Acknowledged,
                ARCHIVED => State::Archived,
                ARCHIVING => {
                    self.has_letters = true;
                    // The cause is not stored.
                    let was_rejected = stored.delivery_count < self.settings.delivery_count_limit;
                    State::Archiving { was_rejected, is_letter_taken: false }
                }
                _ => State::Available,
            };
        }
        self.window.push_back(entry);
        true
    }

    /// Moves the start offset over the records that are stored as complete.
    fn advance(&mut self) {
        let is_done = |entry: &&Entry| entry.state.is_complete() && self.is_committed(entry.write);
        let done = self.window.iter().take_while(is_done).count();
        self.window.drain(..done);
        self.start += done as i64;
        if !self.window.is_empty() {
            return;
        }
        self.window.shrink_to_fit();
        while let Some(stored) = self.ahead.front().filter(|batch| batch.first_offset <= self.start) {
            if stored.last_offset >= self.start && !matches!(stored.delivery_state, ACKNOWLEDGED | ARCHIVED) {
                return;
            }
            self.start = self.start.max(stored.last_offset.saturating_add(1));
            self.ahead.pop_front();
        }
    }
}
