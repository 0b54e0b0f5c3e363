//! A partition's producer state: each producer's last batches, to detect duplicates and gaps, and the ongoing
//! transactions, which determine the last stable offset.

use std::collections::{BTreeMap, HashMap};

use andiron_protocol::batch::{BatchHeader, NO_PRODUCER_EPOCH, NO_SEQUENCE};

use crate::limits::{PRODUCER_BATCHES_RETAINED, VERIFYING_PRODUCERS_MAX};
use crate::txn_index::AbortedTransaction;
use crate::types::{AppendError, AppendOrigin, TopicPartition, TransactionProof, VerificationGuard};

pub(crate) mod snapshot;
#[cfg(test)]
mod tests;

/// One batch of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerBatch {
    /// Sequence number of its last record.
    pub last_sequence: i32,
    /// Offset of its last record.
    pub last_offset: i64,
    /// The last offset minus the first offset.
    pub offset_delta: i32,
    /// Its max timestamp.
    pub timestamp: i64,
}

impl ProducerBatch {
    fn of(header: &BatchHeader) -> ProducerBatch {
        ProducerBatch {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp: header.max_timestamp,
        }
    }

    /// Sequence number of the first record.
    pub fn first_sequence(&self) -> i32 {
        let first = i64::from(self.last_sequence) - i64::from(self.offset_delta);
        if first < 0 { (first + (1 << 31)) as i32 } else { first as i32 }
    }

    /// Offset of the first record.
    pub fn first_offset(&self) -> i64 {
        self.last_offset.saturating_sub(i64::from(self.offset_delta))
    }
}

/// The state of one producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerEntry {
    /// Its epoch.
    pub epoch: i16,
    /// Its last batches, oldest first.
    pub batches: Vec<ProducerBatch>,
    /// The timestamp of its last write.
    pub last_timestamp: i64,
    /// The coordinator epoch of its last transaction marker, or -1.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction.
    pub current_txn_first_offset: Option<i64>,
}

impl ProducerEntry {
    fn new() -> Self {
        ProducerEntry {
            epoch: NO_PRODUCER_EPOCH,
            batches: Vec::new(),
            last_timestamp: -1,
            coordinator_epoch: -1,
            current_txn_first_offset: None,
        }
    }

    /// A producer of which only the first offset of its open transaction is known.
    pub(crate) fn in_transaction(first_offset: i64) -> Self {
        ProducerEntry { current_txn_first_offset: Some(first_offset), ..ProducerEntry::new() }
    }

    /// Sequence number of the last record, or -1.
    pub fn last_sequence(&self) -> i32 {
        self.batches.last().map_or(NO_SEQUENCE, |b| b.last_sequence)
    }

    fn add(&mut self, batch: ProducerBatch) {
        if self.batches.len() == PRODUCER_BATCHES_RETAINED {
            self.batches.remove(0);
        }
        self.batches.push(batch);
    }

    fn set_epoch(&mut self, epoch: i16) {
        if self.epoch != epoch {
            self.batches.clear();
            self.epoch = epoch;
        }
    }
}

/// A pending check with the coordinator that this partition is part of a producer's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Verification {
    guard: VerificationGuard,
    epoch: i16,
    /// The lowest sequence number seen since verification started. Higher ones are rejected until it is appended.
    lowest_sequence: i32,
    /// Whether each transaction bumps the producer epoch (`transaction.version` 2), in which case sequences start at 0.
    epoch_bump: bool,
    since: i64,
}

/// A transaction that ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompletedTxn {
    pub producer_id: i64,
    pub first_offset: i64,
    pub last_offset: i64,
    pub aborted: bool,
}

/// The result of checking a batch's sequence numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SequenceCheck {
    /// New: append it.
    New,
    /// A duplicate of this earlier batch.
    Duplicate(ProducerBatch),
}

/// The producers of a partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProducerState {
    producers: HashMap<i64, ProducerEntry>,
    /// First offset -> producer, of open transactions.
    ongoing: BTreeMap<i64, i64>,
    /// First offset -> offset of the marker, of ended transactions whose marker is not below the high watermark yet.
    unreplicated: BTreeMap<i64, i64>,
    /// Not persisted: producers retry after a restart.
    verifying: HashMap<i64, Verification>,
    next_guard: u64,
    /// The state holds everything below this offset.
    pub map_end_offset: i64,
}

impl ProducerState {
    pub fn producers(&self) -> &HashMap<i64, ProducerEntry> {
        &self.producers
    }

    pub fn clear(&mut self) {
        *self = ProducerState { map_end_offset: self.map_end_offset, ..ProducerState::default() };
    }

    /// Starts verifying that this partition belongs to a producer's transaction; `None` if the transaction is already
    /// ongoing here. Repeated calls before the next append return the same guard.
    pub fn start_verification(
        &mut self,
        producer_id: i64,
        epoch: i16,
        sequence: i32,
        epoch_bump: bool,
        now: i64,
    ) -> Option<VerificationGuard> {
        if self.has_ongoing(producer_id, epoch) {
            return None;
        }
        if let Some(under_way) = self.verifying.get_mut(&producer_id) {
            if epoch > under_way.epoch {
                (under_way.epoch, under_way.lowest_sequence) = (epoch, sequence);
            } else if epoch == under_way.epoch {
                under_way.lowest_sequence = under_way.lowest_sequence.min(sequence);
            }
            under_way.epoch_bump = epoch_bump;
            return Some(under_way.guard);
        }
        if self.verifying.len() >= VERIFYING_PRODUCERS_MAX {
            let oldest = self.verifying.iter().min_by_key(|(_, entry)| entry.since).map(|(id, _)| *id);
            oldest.and_then(|id| self.verifying.remove(&id));
        }
        self.next_guard += 1;
        let guard = VerificationGuard(self.next_guard);
        let entry = Verification { guard, epoch, lowest_sequence: sequence, epoch_bump, since: now };
        self.verifying.insert(producer_id, entry);
        Some(guard)
    }

    fn has_ongoing(&self, producer_id: i64, epoch: i16) -> bool {
        let entry = self.producers.get(&producer_id);
        entry.is_some_and(|entry| entry.current_txn_first_offset.is_some() && entry.epoch == epoch)
    }

    /// Validates a data batch from a client or coordinator. With `verify`, a transaction's first write requires verification.
    pub fn validate_batch(
        &self,
        partition: &TopicPartition,
        header: &BatchHeader,
        offset: i64,
        origin: AppendOrigin,
        proof: TransactionProof,
        verify: bool,
    ) -> Result<SequenceCheck, AppendError> {
        let (id, epoch) = (header.producer_id, header.producer_epoch);
        let entry = self.producers.get(&id);
        let numbered = origin == AppendOrigin::Client && header.base_sequence != NO_SEQUENCE;
        let (first, last) = (header.base_sequence, header.last_sequence());
        if let Some(entry) = entry.filter(|entry| numbered && entry.epoch == epoch)
            && let Some(seen) = entry.batches.iter().find(|b| b.first_sequence() == first && b.last_sequence == last)
        {
            return Ok(SequenceCheck::Duplicate(*seen));
        }
        let verification = self.verifying.get(&id);
        if header.attributes.is_transactional() && verify && !self.has_ongoing(id, epoch) {
            let is_verified =
                matches!(proof, TransactionProof::Verified(guard) if verification.is_some_and(|v| v.guard == guard));
            if !is_verified {
                return Err(AppendError::InvalidTxnState("Record was not part of an ongoing transaction".to_owned()));
            }
        }
        if let Some(entry) = entry {
            if epoch < entry.epoch {
                return Err(stale_epoch(partition, header, offset, entry.epoch));
            }
            if entry.current_txn_first_offset.is_some() && !header.attributes.is_transactional() {
                return Err(AppendError::InvalidTxnState(format!(
                    "Expected transactional write from producer {id} at offset {offset} in partition {partition}"
                )));
            }
        }
        if !numbered {
            return Ok(SequenceCheck::New);
        }
        let unordered = |why: String| {
            Err(AppendError::OutOfOrderSequence(format!(
                "Out of order sequence number for producer {id} at offset {offset} in partition {partition}: {first} (incoming seq. number), {why}"
            )))
        };
        if let Some(verification) = verification {
            if verification.epoch_bump && first != 0 && entry.is_none_or(|entry| entry.batches.is_empty()) {
                return unordered("0 (expected of a producer without state here)".to_owned());
            }
            // The log's own sequence is the better check: the lowest one may be of a late copy of a batch that is there.
            let has_sequence = entry.is_some_and(|entry| entry.epoch == epoch && !entry.batches.is_empty());
            if !has_sequence && first > verification.lowest_sequence {
                return unordered(format!("{} (earliest seen sequence)", verification.lowest_sequence));
            }
        }
        // Accept any sequence number from an unknown producer (new, expired, or with all its records deleted).
        let Some(entry) = entry.filter(|entry| entry.epoch != NO_PRODUCER_EPOCH) else { return Ok(SequenceCheck::New) };
        if epoch != entry.epoch {
            if first != 0 {
                return Err(AppendError::OutOfOrderSequence(format!(
                    "Invalid sequence number for new epoch of producer {id} at offset {offset} in partition {partition}: {epoch} (request epoch), {first} (seq. number), {} (current producer epoch)",
                    entry.epoch
                )));
            }
            return Ok(SequenceCheck::New);
        }
        let current = entry.last_sequence();
        let in_order = i64::from(first) == i64::from(current) + 1 || (first == 0 && current == i32::MAX);
        if !in_order {
            return unordered(format!("{current} (current end sequence number)"));
        }
        Ok(SequenceCheck::New)
    }

    /// Rejects markers from a fenced coordinator or for a fenced producer. Since `transaction.version` 2, a marker's epoch must
    /// exceed that of the transaction's records. An equal epoch is accepted only if no transaction is open, as a coordinator
    /// retry.
    pub fn validate_marker(
        &self,
        partition: &TopicPartition,
        header: &BatchHeader,
        coordinator_epoch: i32,
        offset: i64,
        transaction_version: i16,
    ) -> Result<(), AppendError> {
        let Some(entry) = self.producers.get(&header.producer_id) else {
            return Ok(());
        };
        let same_is_late = transaction_version >= 2 && entry.current_txn_first_offset.is_some();
        if header.producer_epoch < entry.epoch || (header.producer_epoch == entry.epoch && same_is_late) {
            return Err(stale_epoch(partition, header, offset, entry.epoch));
        }
        if entry.coordinator_epoch > coordinator_epoch {
            return Err(AppendError::TransactionCoordinatorFenced(format!(
                "Invalid coordinator epoch for producerId {} at offset {offset} in partition {partition}: {coordinator_epoch} (zombie), {} (current)",
                header.producer_id, entry.coordinator_epoch
            )));
        }
        Ok(())
    }

    /// Applies an appended data batch. The header must contain the assigned offsets.
    pub fn update(&mut self, header: &BatchHeader) {
        let entry = self.producers.entry(header.producer_id).or_insert_with(ProducerEntry::new);
        entry.set_epoch(header.producer_epoch);
        entry.last_timestamp = header.max_timestamp;
        if header.base_sequence != NO_SEQUENCE {
            entry.add(ProducerBatch::of(header));
        }
        if header.attributes.is_transactional() {
            if entry.current_txn_first_offset.is_none() {
                entry.current_txn_first_offset = Some(header.base_offset);
                self.ongoing.insert(header.base_offset, header.producer_id);
            }
            self.verifying.remove(&header.producer_id);
        }
    }

    /// Whether any producer has written at or after `time`.
    pub fn any_since(&self, time: i64) -> bool {
        self.producers.values().any(|entry| !entry.batches.is_empty() && entry.last_timestamp >= time)
    }

    /// Restores the metadata of a batch that precedes the loaded snapshot. Must be called in offset order.
    pub fn recall(&mut self, header: &BatchHeader) {
        if !header.has_producer_id() || header.attributes.is_control() || header.base_sequence == NO_SEQUENCE {
            return;
        }
        let Some(entry) = self.producers.get_mut(&header.producer_id) else { return };
        let Some(last) = entry.batches.pop_if(|_| entry.epoch == header.producer_epoch) else { return };
        if header.last_offset() < last.last_offset {
            entry.add(ProducerBatch::of(header));
        }
        entry.add(last);
    }

    /// Applies an appended transaction marker. Returns the completed transaction, if one was open.
    pub fn end_transaction(
        &mut self,
        header: &BatchHeader,
        coordinator_epoch: i32,
        aborted: bool,
    ) -> Option<CompletedTxn> {
        let entry = self.producers.entry(header.producer_id).or_insert_with(ProducerEntry::new);
        entry.set_epoch(header.producer_epoch);
        entry.coordinator_epoch = coordinator_epoch;
        entry.last_timestamp = header.max_timestamp;
        // A verification is valid only for the transaction that ends here.
        self.verifying.remove(&header.producer_id);
        let first_offset = entry.current_txn_first_offset.take()?;
        self.ongoing.remove(&first_offset);
        let last_offset = header.last_offset();
        self.unreplicated.insert(first_offset, last_offset);
        Some(CompletedTxn { producer_id: header.producer_id, first_offset, last_offset, aborted })
    }

    /// The transaction index entry that this abort marker will produce, if a transaction is open.
    pub fn to_be_aborted(&self, header: &BatchHeader) -> Option<AbortedTransaction> {
        let first_offset = self.producers.get(&header.producer_id)?.current_txn_first_offset?;
        let (producer_id, last_offset) = (header.producer_id, header.last_offset());
        Some(self.indexed(&CompletedTxn { producer_id, first_offset, last_offset, aborted: true }))
    }

    /// The entry of an aborted transaction in the index.
    pub fn indexed(&self, completed: &CompletedTxn) -> AbortedTransaction {
        AbortedTransaction {
            producer_id: completed.producer_id,
            first_offset: completed.first_offset,
            last_offset: completed.last_offset,
            last_stable_offset: self.last_stable_offset_after(completed),
        }
    }

    /// The last stable offset once `completed` counts as ended: what goes into the aborted-transaction index.
    fn last_stable_offset_after(&self, completed: &CompletedTxn) -> i64 {
        let next = self.ongoing.keys().find(|first| **first != completed.first_offset);
        next.copied().unwrap_or(completed.last_offset.saturating_add(1))
    }

    /// The first offset of the earliest transaction that is open or whose marker is not below the high watermark.
    /// `read_committed` consumers stop there.
    pub fn first_unstable_offset(&self, high_watermark: i64) -> Option<i64> {
        let open = self.ongoing.keys().next().copied();
        let ended = self.unreplicated.iter().find(|(_, last)| **last >= high_watermark).map(|(first, _)| *first);
        match (open, ended) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (a, b) => a.or(b),
        }
    }

    /// Adds the ended transactions that `other` remembers.
    pub fn merge_unreplicated(&mut self, other: ProducerState) {
        self.unreplicated.extend(other.unreplicated);
    }

    /// Invalidates all verification guards.
    pub fn cancel_verifications(&mut self) {
        self.verifying.clear();
    }

    /// Forgets ended transactions whose markers are below the high watermark.
    pub fn on_high_watermark(&mut self, high_watermark: i64) {
        if !self.unreplicated.is_empty() {
            self.unreplicated.retain(|_, last| *last >= high_watermark);
        }
    }

    /// Drops completed transactions whose markers are below the new log start offset.
    pub fn on_log_start(&mut self, start: i64) {
        self.unreplicated.retain(|_, last| *last >= start);
        self.map_end_offset = self.map_end_offset.max(start);
    }

    /// Expires producers that have no open transaction and have been idle for `expiration_ms`.
    pub fn expire(&mut self, now: i64, expiration_ms: i64) {
        self.producers.retain(|_, e| !expired(e, now, expiration_ms));
        self.verifying.retain(|_, entry| now.saturating_sub(entry.since) < expiration_ms);
    }

    /// Loads the unexpired entries of a snapshot.
    pub fn load(&mut self, entries: Vec<(i64, ProducerEntry)>, now: i64, expiration_ms: i64) {
        for (id, entry) in entries.into_iter().filter(|(_, e)| !expired(e, now, expiration_ms)) {
            if let Some(first) = entry.current_txn_first_offset {
                self.ongoing.insert(first, id);
            }
            self.producers.insert(id, entry);
        }
    }
}

fn stale_epoch(partition: &TopicPartition, header: &BatchHeader, offset: i64, seen: i16) -> AppendError {
    let (id, epoch) = (header.producer_id, header.producer_epoch);
    let than = if epoch == seen { "not above" } else { "smaller than" };
    AppendError::InvalidProducerEpoch(format!(
        "Epoch of producer {id} at offset {offset} in {partition} is {epoch}, which is {than} the last seen epoch {seen}"
    ))
}

fn expired(entry: &ProducerEntry, now: i64, expiration_ms: i64) -> bool {
    entry.current_txn_first_offset.is_none() && now.saturating_sub(entry.last_timestamp) >= expiration_ms
}
