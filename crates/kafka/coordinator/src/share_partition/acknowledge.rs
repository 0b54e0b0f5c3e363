//! The ends of a lock: an acknowledgement, the end of the member's session, or its expiry.

use andiron_protocol::ErrorCode;

use super::{Entry, SharePartition, State};
use crate::share_state::StateError;

/// What a member says of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record.
    Gap,
    Accept,
    Release,
    Reject,
    /// The member needs more time (KIP-1222).
    Renew,
}

impl AcknowledgeType {
    pub fn from_id(id: i8) -> Option<AcknowledgeType> {
        use AcknowledgeType::{Accept, Gap, Reject, Release, Renew};
        [Gap, Accept, Release, Reject, Renew].get(usize::try_from(id).ok()?).copied()
    }
}

/// The acknowledgement of a range of offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acknowledgement {
    first: i64,
    last: i64,
    types: Vec<AcknowledgeType>,
}

impl Acknowledgement {
    /// `None` unless there is one type for all offsets or one for each.
    pub fn new(first: i64, last: i64, types: Vec<AcknowledgeType>) -> Option<Acknowledgement> {
        let is_valid =
            first <= last && (types.len() == 1 || last.abs_diff(first).checked_add(1)? == types.len() as u64);
        is_valid.then_some(Acknowledgement { first, last, types })
    }

    fn type_of(&self, offset: i64) -> AcknowledgeType {
        self.types[if self.types.len() == 1 { 0 } else { (offset - self.first) as usize }]
    }
}

fn refusal(code: ErrorCode, message: &str) -> StateError {
    StateError { code, message: message.to_owned() }
}

impl SharePartition {
    /// Applies all of these ascending acknowledgements, or none. Returns the number of the write whose commit the response
    /// has to wait for. Offsets below the start offset are passed over, as are those that were archived undelivered.
    pub fn acknowledge(&mut self, member: &str, all: &[Acknowledgement], now: i64) -> Result<u64, StateError> {
        let mut previous = i64::MIN;
        for acknowledgement in all.iter().filter(|acknowledgement| acknowledgement.last >= self.start) {
            self.validate(member, acknowledgement, previous)?;
            previous = acknowledgement.last;
        }

        // Another leader may still have the records that the start offset has jumped over.
        let mut write = if all.iter().any(|one| one.first < self.start) { self.jump_write } else { 0 };
        for acknowledgement in all {
            for index in self.index(acknowledgement.first)..self.index(acknowledgement.last + 1) {
                if matches!(self.window[index].state, State::Acquired { .. }) {
                    self.apply(index, acknowledgement.type_of(self.start + index as i64), now);
                    write = write.max(self.window[index].write);
                }
            }
        }
        Ok(write)
    }

    fn validate(&self, member: &str, acknowledgement: &Acknowledgement, previous: i64) -> Result<(), StateError> {
        let Acknowledgement { first, last, .. } = *acknowledgement;
        if self.window.is_empty() {
            let message = "Batch record not found. The request batch offsets are not found in the cache.";
            return Err(refusal(ErrorCode::InvalidRecordState, message));
        }
        if last >= self.end_offset() {
            let which = if first >= self.end_offset() { "first" } else { "last" };
            let message = format!("Batch record not found. The {which} offset in request is past acquired records.");
            return Err(refusal(ErrorCode::InvalidRequest, &message));
        }
        for (offset, entry) in self.entries_from(first).take_while(|(offset, _)| *offset <= last) {
            let message = match &entry.state {
                State::Archived if entry.delivery_count == 0 => continue,
                _ if offset <= previous => "The offset cannot be acknowledged. The offset is not acquired.",
                State::Acquired { member: holder, .. } if **holder == *member => {
                    if self.settings.allows_renewal || acknowledgement.type_of(offset) != AcknowledgeType::Renew {
                        continue;
                    }
                    "Renewing acquisition locks is not enabled for the group."
                }
                _ => self.describe_not_held(entry),
            };
            return Err(refusal(ErrorCode::InvalidRecordState, message));
        }
        Ok(())
    }

    /// Kafka speaks of a batch as long as all of its records are in one state.
    fn describe_not_held(&self, entry: &Entry) -> &'static str {
        let mut of_unit = self.window.iter().filter(|other| other.unit == entry.unit);
        let is_whole = entry.unit >= Some(self.start) && of_unit.all(|other| other.state == entry.state);
        match (is_whole, matches!(entry.state, State::Acquired { .. })) {
            (true, true) => "Member is not the owner of batch record",
            (true, false) => "The batch cannot be acknowledged. The batch is not in the acquired state.",
            (false, true) => "Member is not the owner of offset",
            (false, false) => "The offset cannot be acknowledged. The offset is not acquired.",
        }
    }

    fn apply(&mut self, index: usize, kind: AcknowledgeType, now: i64) {
        match kind {
            AcknowledgeType::Gap => self.change(index, State::Archived),
            AcknowledgeType::Accept => {
                self.counters.accepted += 1;
                self.change(index, State::Acknowledged);
            }
            AcknowledgeType::Release => {
                self.counters.released += 1;
                self.unlock(index);
            }
            AcknowledgeType::Reject => {
                self.counters.rejected += 1;
                self.give_up(index, true);
            }
            AcknowledgeType::Renew => {
                self.counters.renewed += 1;
                if let State::Acquired { until, .. } = &mut self.window[index].state {
                    *until = now + self.settings.lock_duration_ms;
                    self.next_expiry = self.next_expiry.min(*until);
                }
            }
        }
    }

    /// Releases all records that a member holds.
    pub fn release_all(&mut self, member: &str) {
        for index in 0..self.window.len() {
            if matches!(&self.window[index].state, State::Acquired { member: holder, .. } if **holder == *member) {
                self.counters.released += 1;
                self.unlock(index);
            }
        }
    }

    /// When [`SharePartition::expire`] is to be called next.
    pub fn next_expiry(&self) -> i64 {
        self.next_expiry
    }

    /// Ends the locks whose time is over.
    pub fn expire(&mut self, now: i64) {
        self.next_expiry = i64::MAX;
        for index in 0..self.window.len() {
            match self.window[index].state {
                State::Acquired { until, .. } if until <= now => {
                    self.counters.expired += 1;
                    self.unlock(index);
                }
                State::Acquired { until, .. } => self.next_expiry = self.next_expiry.min(until),
                _ => {}
            }
        }
    }

    fn unlock(&mut self, index: usize) {
        if self.window[index].delivery_count < self.settings.delivery_count_limit {
            return self.change(index, State::Available);
        }
        self.counters.archived += 1;
        self.give_up(index, false);
    }

    fn give_up(&mut self, index: usize, was_rejected: bool) {
        let archiving = State::Archiving { was_rejected, is_letter_taken: false };
        self.change(index, if self.settings.has_dead_letters { archiving } else { State::Archived });
    }
}
