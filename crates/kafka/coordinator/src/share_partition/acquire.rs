//! Hands records to a member. The caller asks which offsets are wanted, reads the headers of their batches, offers these in
//! the order of the log, and repeats that until nothing more is wanted.

use std::ops::Range;
use std::sync::Arc;

use super::{Entry, SharePartition, State};

/// How much one fetch may take from a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AcquireLimits {
    pub records_max: usize,
    /// `record_limit` (KIP-1206). Otherwise the last batch is handed out whole.
    pub is_exact: bool,
    /// New records form ranges of at least this many offsets, which end where a batch ends.
    pub batch_size: i64,
    pub bytes_max: usize,
    /// The first batch is handed out even if it is larger.
    pub at_least_one: bool,
}

/// A batch of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogBatch {
    pub first_offset: i64,
    pub last_offset: i64,
    pub bytes: usize,
    /// False for a marker, and for aborted records if the group reads committed ones only.
    pub is_deliverable: bool,
}

/// Offsets that a member has acquired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AcquiredRange {
    pub first_offset: i64,
    pub last_offset: i64,
    pub delivery_count: i16,
}

/// The records that are being handed out together.
#[derive(Debug, Clone, Copy, Default)]
struct Unit {
    first: i64,
    end: i64,
    /// They are handed out for the first time.
    is_new: bool,
    /// One of them has failed often, so they are handed out alone, and fewer at a time.
    is_throttled: bool,
    /// How many at a time, from the first such record on.
    records_max: Option<i64>,
}

/// One fetch's progress in a partition.
#[derive(Debug)]
pub struct Acquisition {
    pub ranges: Vec<AcquiredRange>,
    pub records: usize,
    /// The size of the batches that have acquired records.
    pub bytes: usize,
    member: Arc<str>,
    until: i64,
    limits: AcquireLimits,
    /// Whether the window had room at the beginning.
    may_grow: bool,
    /// The next offset to look at.
    cursor: i64,
    unit: Unit,
    is_done: bool,
}

impl Acquisition {
    fn is_full(&self) -> bool {
        self.records >= self.limits.records_max
    }
}

impl SharePartition {
    /// The first offset that may be handed out; `None` if the window is full and has no available record.
    pub fn next_offset(&self) -> Option<i64> {
        let has_room = self.window.len() < self.settings.record_locks_max;
        self.next_available(self.start).or(has_room.then(|| self.end_offset()))
    }

    pub fn begin_acquisition(&self, member: Arc<str>, mut limits: AcquireLimits, now: i64) -> Acquisition {
        let room = self.settings.record_locks_max.saturating_sub(self.window.len());
        if room > 0 {
            limits.records_max = limits.records_max.min(room);
        }
        Acquisition {
            ranges: Vec::new(),
            records: 0,
            bytes: 0,
            member,
            until: now + self.settings.lock_duration_ms,
            limits,
            may_grow: room > 0,
            cursor: self.start,
            unit: Unit::default(),
            is_done: false,
        }
    }

    /// The offsets whose batches are to be offered next, without leaving one out.
    pub fn wanted(&self, acquisition: &mut Acquisition) -> Option<Range<i64>> {
        let Acquisition { limits, cursor, may_grow, unit, .. } = *acquisition;
        let first = self.next_available(cursor).or(may_grow.then(|| self.end_offset()))?;
        if acquisition.is_done || (acquisition.is_full() && (limits.is_exact || first >= unit.end)) {
            return None;
        }
        acquisition.cursor = first;
        let end = first.saturating_add(limits.records_max.saturating_sub(acquisition.records) as i64);
        Some(first..if limits.is_exact { end } else { end.max(self.unit_at(first).end) })
    }

    /// Acquires what the limits allow of the next batch of the log. Returns whether that is any record.
    pub fn acquire(&mut self, acquisition: &mut Acquisition, batch: LogBatch) -> bool {
        self.pass_over(acquisition, if batch.is_deliverable { batch.first_offset } else { batch.last_offset + 1 });
        let Acquisition { records: before, bytes, limits, .. } = *acquisition;
        acquisition.is_done |= bytes + batch.bytes > limits.bytes_max && !(bytes == 0 && limits.at_least_one);
        acquisition.cursor = acquisition.cursor.max(self.start);
        while !acquisition.is_done && acquisition.cursor <= batch.last_offset {
            acquisition.is_done = !self.offer(acquisition, batch.last_offset + 1);
            acquisition.cursor += 1;
        }
        let acquired = acquisition.records - before;
        if acquired > 0 {
            acquisition.bytes += batch.bytes;
            self.counters.delivered += acquired as u64;
            self.next_expiry = self.next_expiry.min(acquisition.until);
        } else {
            // The window may have grown by records that are stored as complete.
            self.advance();
        }
        acquired > 0
    }

    /// Archives the offsets from those last offered up to `end`, which have nothing to deliver.
    pub fn pass_over(&mut self, acquisition: &mut Acquisition, end: i64) {
        while !acquisition.is_done && acquisition.cursor.max(self.start) < end {
            let index = self.index(acquisition.cursor);
            if self.window.is_empty() {
                return self.skip_below(end);
            }
            if index == self.window.len() && !(acquisition.may_grow && self.grow()) {
                acquisition.is_done = true;
                return;
            }
            if self.window[index].state == State::Available {
                self.change(index, State::Archived);
            }
            acquisition.cursor = self.start + index as i64 + 1;
        }
    }

    fn is_available(&self, entry: &Entry) -> bool {
        entry.state == State::Available && self.is_committed(entry.write)
    }

    fn next_available(&self, from: i64) -> Option<i64> {
        self.entries_from(from).find(|(_, entry)| self.is_available(entry)).map(|(offset, _)| offset)
    }

    /// Acquires the record at the cursor if it is available. Returns whether the acquisition goes on.
    fn offer(&mut self, acquisition: &mut Acquisition, batch_end: i64) -> bool {
        let Acquisition { cursor: offset, limits, unit: current, .. } = *acquisition;
        let (index, is_full) = (self.index(offset), acquisition.is_full());
        let is_over = offset >= current.end && (is_full || current.is_throttled);
        if is_over || (index == self.window.len() && !(acquisition.may_grow && self.grow())) {
            return false;
        }
        if !self.is_available(&self.window[index]) {
            return true;
        }

        if self.window[index].unit.is_none() {
            if offset >= current.end || !current.is_new {
                let joins = current.is_new && (limits.is_exact || offset - current.first < limits.batch_size);
                let first = if joins { current.first } else { offset };
                acquisition.unit = Unit { first, end: batch_end, is_new: true, ..Unit::default() };
            }
            self.window[index].unit = Some(acquisition.unit.first);
        } else if offset >= current.end || current.is_new {
            acquisition.unit = self.unit_at(offset);
            if is_full || (acquisition.unit.is_throttled && acquisition.records > 0) {
                return false;
            }
        }

        if is_full && limits.is_exact {
            // The rest of a new batch joins the window, and stays available.
            return acquisition.unit.is_new;
        }
        if acquisition.unit.is_throttled {
            return self.take_throttled(acquisition, index);
        }
        self.take(acquisition, index);
        true
    }

    /// The delivery count from which fewer records are handed out at once.
    fn throttled_from(&self) -> i16 {
        (self.settings.delivery_count_limit - self.settings.delivery_count_limit / 2).max(2)
    }

    /// The rest of the unit that `offset` belongs to.
    fn unit_at(&self, offset: i64) -> Unit {
        let Some(first) = self.window.get(self.index(offset)).and_then(|entry| entry.unit) else {
            return Unit::default();
        };
        let mut unit = Unit { first, end: offset + 1, ..Unit::default() };
        // A unit may enclose markers, which belong to none.
        let is_within = |entry: &Entry| entry.unit.map_or(entry.state == State::Archived, |other: i64| other == first);
        for (offset, entry) in self.entries_from(offset).take_while(|(_, entry)| is_within(entry)) {
            unit.end = if entry.unit.is_some() { offset + 1 } else { unit.end };
            unit.is_throttled |= self.is_available(entry) && entry.delivery_count >= self.throttled_from();
        }
        unit
    }

    /// Each further delivery halves the share of a unit that is handed out, and a record's last delivery is made alone, so
    /// that one bad record does not take the others with it.
    fn take_throttled(&mut self, acquisition: &mut Acquisition, index: usize) -> bool {
        let (count, limit) = (self.window[index].delivery_count, self.settings.delivery_count_limit);
        let is_last = limit > 2 && count >= limit - 1;
        if is_last && acquisition.records > 0 {
            return false;
        }
        self.take(acquisition, index);
        let unit = &mut acquisition.unit;
        if let Ok(further) = u32::try_from(count - self.throttled_from()) {
            unit.records_max.get_or_insert((unit.end - unit.first).checked_shr(further + 1).unwrap_or(0));
        }
        !is_last && unit.records_max.is_none_or(|max| (acquisition.records as i64) < max)
    }

    fn take(&mut self, acquisition: &mut Acquisition, index: usize) {
        let (offset, entry) = (acquisition.cursor, &mut self.window[index]);
        entry.state = State::Acquired { member: Arc::clone(&acquisition.member), until: acquisition.until };
        entry.delivery_count = entry.delivery_count.saturating_add(1);
        acquisition.records += 1;
        let delivery_count = entry.delivery_count;
        match acquisition.ranges.last_mut() {
            Some(last)
                if (last.last_offset + 1, last.delivery_count) == (offset, delivery_count)
                    && last.first_offset >= acquisition.unit.first =>
            {
                last.last_offset = offset;
            }
            _ => acquisition.ranges.push(AcquiredRange { first_offset: offset, last_offset: offset, delivery_count }),
        }
    }
}
