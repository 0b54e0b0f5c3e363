//! The append path: validates a batch in one pass, assigns offsets in its header and writes the record bytes unchanged.

use std::io::IoSlice;
use std::path::PathBuf;

use andiron_protocol::batch::{
    Batch, BatchHeader, ControlType, EndTxnMarker, HEADER_BYTES, NO_TIMESTAMP, TimestampType,
};

use super::Log;
use crate::disk::is_no_space;
use crate::limits::REFUSED_RETRY_MS;
use crate::producer_state::SequenceCheck;
use crate::segment::Segment;
use crate::txn_index::{self, AbortedTransaction};
use crate::types::{AppendError, AppendInfo, AppendOrigin, LogError, TransactionProof, VerificationGuard};
use crate::validate::{self, AppendData, ValidatedBatch};

impl Log {
    /// Begins to verify that the partition belongs to a producer's transaction, before its first batch with this
    /// sequence number is appended. Returns `None` if the transaction is already ongoing here and needs no
    /// verification. `epoch_bump`: whether the producer's epoch is bumped with every transaction.
    pub fn start_verification(
        &mut self,
        producer_id: i64,
        epoch: i16,
        sequence: i32,
        epoch_bump: bool,
        now: i64,
    ) -> Option<VerificationGuard> {
        self.producers.start_verification(producer_id, epoch, sequence, epoch_bump, now)
    }

    /// Invalidates the verifications in progress, when this replica stops leading.
    pub fn cancel_verifications(&mut self) {
        self.producers.cancel_verifications();
    }

    /// Calls [`Log::append_in_transaction`] without transaction verification or a marker version.
    pub fn append_as_leader(
        &mut self,
        batches: &[u8],
        leader_epoch: i32,
        origin: AppendOrigin,
        now: i64,
    ) -> Result<AppendInfo, AppendError> {
        self.append_in_transaction(batches, leader_epoch, origin, TransactionProof::None, now)
    }

    /// Appends as the leader: validates the batches, assigns offsets and writes them. For a duplicate batch from an idempotent
    /// producer, returns the original offsets.
    pub fn append_in_transaction<'a>(
        &mut self,
        batches: impl Into<AppendData<'a>>,
        leader_epoch: i32,
        origin: AppendOrigin,
        proof: TransactionProof,
        now: i64,
    ) -> Result<AppendInfo, AppendError> {
        let appended = self.append_whole(batches.into(), leader_epoch, origin, proof, now);
        match &appended {
            Ok(appended) if origin == AppendOrigin::Client && !appended.duplicate => {
                self.space.iter().for_each(|space| space.found());
            }
            Err(error) if origin == AppendOrigin::Client && error.is_no_space() => {
                self.refused_at = Some(now);
            }
            _ => {}
        }
        appended
    }

    fn append_whole(
        &mut self,
        batches: AppendData<'_>,
        leader_epoch: i32,
        origin: AppendOrigin,
        proof: TransactionProof,
        now: i64,
    ) -> Result<AppendInfo, AppendError> {
        self.online()?;
        let mut checked = validate::check(batches, &self.partition, &self.config, origin, self.end, now)?;
        let bytes: usize = checked.iter().map(|c| HEADER_BYTES + c.body().len()).sum();
        if bytes > self.config.segment_bytes as usize {
            let (partition, max) = (self.partition.clone(), self.config.segment_bytes);
            return Err(AppendError::LargerThanSegment { partition, size: bytes, max });
        }
        let verify = self.config.transaction_verification;
        let mut marker = None;
        if let [one] = checked.as_slice()
            && one.header.has_producer_id()
        {
            if one.header.attributes.is_control() {
                marker = control(&one.header, one.body());
                if let Some((_, ended)) = marker {
                    let version = if let TransactionProof::Marker(version) = proof { version } else { 0 };
                    let coordinator = ended.coordinator_epoch;
                    self.producers.validate_marker(&self.partition, &one.header, coordinator, self.end, version)?;
                }
            } else if let SequenceCheck::Duplicate(seen) =
                self.producers.validate_batch(&self.partition, &one.header, self.end, origin, proof, verify)?
            {
                return Ok(AppendInfo {
                    base_offset: seen.first_offset(),
                    last_offset: seen.last_offset,
                    log_append_time: self.append_time(seen.timestamp),
                    log_start_offset: self.start,
                    duplicate: true,
                    records: 0,
                    bytes: 0,
                });
            }
        }
        if origin == AppendOrigin::Client
            && (self.space.as_ref().is_some_and(|space| !space.admits(bytes, now))
                || self.overtakes(&checked[0].header, now))
        {
            return Err(LogError::NoSpace(self.partition.clone()).into());
        }
        let base_offset = self.end;
        let mut next = base_offset;
        let mut max_timestamp = NO_TIMESTAMP;
        let mut records = 0u32;
        for one in &mut checked {
            one.header.base_offset = next;
            one.header.partition_leader_epoch = leader_epoch;
            next = one.header.next_offset();
            max_timestamp = max_timestamp.max(one.header.max_timestamp);
            records += one.header.record_count.max(0) as u32;
        }
        // After any error other than a full disk, the batch may have been written.
        self.roll_for(bytes, max_timestamp, next - 1, now)?;
        self.write(&checked, marker)?;
        Ok(AppendInfo {
            base_offset,
            last_offset: next - 1,
            log_append_time: self.append_time(now),
            log_start_offset: self.start,
            duplicate: false,
            records,
            bytes: bytes as u64,
        })
    }

    /// Whether this batch may follow a new producer's first batch that was rejected on a full disk. Accepting it would make the
    /// retry of the first batch out of order.
    fn overtakes(&self, header: &BatchHeader, now: i64) -> bool {
        self.refused_recently(now)
            && header.base_sequence > 0
            && !self.producers.producers().contains_key(&header.producer_id)
    }

    /// Whether a client's batch was rejected on a full disk so recently that its retry may still come.
    pub fn refused_recently(&self, now: i64) -> bool {
        self.refused_at.is_some_and(|at| now.saturating_sub(at).saturating_abs() < REFUSED_RETRY_MS)
    }

    fn append_time(&self, time: i64) -> i64 {
        match self.config.message_timestamp_type {
            TimestampType::LogAppendTime => time,
            TimestampType::CreateTime => -1,
        }
    }

    pub(super) fn active_mut(&mut self) -> &mut Segment {
        let last = self.segments.len() - 1;
        &mut self.segments[last]
    }

    pub(super) fn roll_for(
        &mut self,
        bytes: usize,
        max_timestamp: i64,
        last_offset: i64,
        now: i64,
    ) -> Result<(), LogError> {
        let config = &self.config;
        let active = &self.segments[self.segments.len() - 1];
        let must = active.must_roll(bytes.min(u32::MAX as usize) as u32, max_timestamp, last_offset, config, now);
        if self.fail("rolling", must)? || self.rolling {
            self.roll(now)?;
        }
        Ok(())
    }

    /// Writes batches and updates the log state. The epoch checkpoint and transaction index are written first, so that on a
    /// full disk the append fails atomically.
    fn write(
        &mut self,
        checked: &[ValidatedBatch<'_>],
        marker: Option<(ControlType, EndTxnMarker)>,
    ) -> Result<(), LogError> {
        for one in checked {
            self.begin_epoch(one.header.partition_leader_epoch, one.header.base_offset)?;
        }
        // An append with a producer id, including a marker, always consists of a single batch.
        match checked {
            [one] => {
                let aborted = self.aborted_by(&one.header, marker);
                self.write_indexed(&[IoSlice::new(&one.header.to_bytes()), IoSlice::new(one.body())], aborted)?;
            }
            many => {
                let headers: Vec<[u8; HEADER_BYTES]> = many.iter().map(|c| c.header.to_bytes()).collect();
                let parts: Vec<IoSlice<'_>> =
                    headers.iter().zip(many).flat_map(|(h, c)| [IoSlice::new(h), IoSlice::new(c.body())]).collect();
                self.write_whole(&parts)?;
            }
        }
        for one in checked {
            self.note(&one.header, marker)?;
        }
        let active = &self.segments[self.segments.len() - 1];
        self.mark(self.end, active.base, active.size);
        Ok(())
    }

    /// The transaction that a batch is about to abort.
    pub(super) fn aborted_by(
        &self,
        header: &BatchHeader,
        marker: Option<(ControlType, EndTxnMarker)>,
    ) -> Option<AbortedTransaction> {
        marker.filter(|(kind, _)| *kind == ControlType::Abort).and_then(|_| self.producers.to_be_aborted(header))
    }

    /// Writes batches and the index entry of the transaction that they abort. On a full disk it writes neither.
    pub(super) fn write_indexed(
        &mut self,
        parts: &[IoSlice<'_>],
        aborted: Option<AbortedTransaction>,
    ) -> Result<(), LogError> {
        let indexed = aborted.map(|aborted| txn_index::append(&*self.disk, &self.active_txn_index(), &aborted));
        let indexed = self.unless_full("indexing", indexed.transpose())?;
        let written = self.write_whole(parts);
        if let Err(error) = written {
            if indexed.is_some() && error.is_no_space() {
                let undone = txn_index::truncate(&*self.disk, &self.active_txn_index(), self.end);
                self.fail("taking back an append", undone)?;
            }
            return Err(error);
        }
        if let Some(file) = indexed {
            self.pending.changed_file(self.active_txn_index(), file);
            self.pending.dir(&self.dir.clone());
        }
        Ok(())
    }

    /// Writes all parts, rolling back a partial write if the disk is full.
    fn write_whole(&mut self, parts: &[IoSlice<'_>]) -> Result<(), LogError> {
        let active = &self.segments[self.segments.len() - 1];
        let written = active.write(parts);
        if written.as_ref().is_err_and(is_no_space) {
            let undone = active.cut_failed_write();
            self.fail("taking back an append", undone)?;
        }
        self.unless_full("appending", written)
    }

    fn active_txn_index(&self) -> PathBuf {
        self.segments[self.segments.len() - 1].path("txnindex")
    }

    /// Updates indexes and producer state for a written batch.
    pub(super) fn note(
        &mut self,
        header: &BatchHeader,
        marker: Option<(ControlType, EndTxnMarker)>,
    ) -> Result<(), LogError> {
        let last = self.segments.len() - 1;
        let noted = self.segments[last].note(header, &self.config);
        self.fail("indexing", noted)?;
        self.end = header.next_offset();
        apply_batch(&mut self.producers, header, marker);
        self.producers.map_end_offset = self.end;
        Ok(())
    }
}

/// Applies a batch to the producer state. Returns the transaction index entry if it aborted a transaction.
pub(super) fn apply_batch(
    producers: &mut crate::producer_state::ProducerState,
    header: &BatchHeader,
    marker: Option<(ControlType, EndTxnMarker)>,
) -> Option<AbortedTransaction> {
    if !header.has_producer_id() {
        return None;
    }
    if !header.attributes.is_control() {
        producers.update(header);
        return None;
    }
    let (kind, marker) = marker?;
    let completed = producers.end_transaction(header, marker.coordinator_epoch, kind == ControlType::Abort)?;
    completed.aborted.then(|| producers.indexed(&completed))
}

/// Parses a batch as a transaction marker; `None` for other batches.
pub(super) fn control(header: &BatchHeader, body: &[u8]) -> Option<(ControlType, EndTxnMarker)> {
    if !header.attributes.is_control() || !header.has_producer_id() {
        return None;
    }
    let record = andiron_protocol::batch::Records::new(header, body).next()?.ok()?;
    let kind = ControlType::from_key(record.key?)?;
    if !matches!(kind, ControlType::Abort | ControlType::Commit) {
        return None;
    }
    Some((kind, EndTxnMarker::read(record.value?)?))
}

/// Calls [`control`] with a batch's header and body.
pub(super) fn control_of(batch: &Batch<'_>) -> Option<(ControlType, EndTxnMarker)> {
    control(&batch.header, batch.body())
}
