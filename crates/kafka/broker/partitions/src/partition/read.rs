//! Reads of a partition. Those of a replicated partition are verified before they are sent.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use andiron_broker_context::response::FramePart;
use andiron_protocol::batch::Batches;
use andiron_storage::{FileRange, ReadError, TimestampAndOffset, VerifiedRead};
use andiron_tier::read::ReadRequest;

use super::{Isolation, LogRead, Partition, ReadListener, State};
use crate::errors::PartitionReadError;
use crate::limits::FETCH_WAITERS_MAX;

/// How much to read.
#[derive(Debug, Clone, Copy)]
pub struct ReadLimits {
    pub bytes_max: usize,
    /// Return the first batch even if it is larger.
    pub at_least_one: bool,
    /// The caller only counts the bytes, so they need no verification.
    pub size_only: bool,
}

pub(super) fn file_part(FileRange { file, position, len }: FileRange) -> FramePart {
    FramePart::File { file, position, len }
}

/// The bytes that were verified, if the read has kept them. The file may change until a response is sent.
pub(super) fn verified_part(read: VerifiedRead) -> Option<FramePart> {
    if read.copy.is_empty() { read.range.map(file_part) } else { Some(FramePart::Bytes(read.copy.into())) }
}

impl Partition {
    /// Reads from `offset` on for a consumer. With `any_replica`, an in-sync follower serves the offsets that it has.
    pub fn read(
        &self,
        offset: i64,
        limits: ReadLimits,
        isolation: Isolation,
        reader_epoch: Option<i32>,
        any_replica: bool,
    ) -> Result<LogRead, PartitionReadError> {
        let mut core = self.core.lock();
        core.online()?;
        core.check_client_epoch(reader_epoch).map_err(PartitionReadError::Epoch)?;
        let bounds = if any_replica && core.is_readable_follower() {
            // Only the leader can tell that an offset is out of range.
            core.local_bounds().filter(|bounds| (bounds.log_start..=bounds.log_end).contains(&offset))
        } else {
            core.bounds()
        };
        let bounds = bounds.ok_or(PartitionReadError::NotLeader)?;

        if bounds.is_tiered(offset) {
            drop(core);
            let read_again = |offset| self.read(offset, limits, isolation, reader_epoch, any_replica);
            return self.fetch_from_tier(offset, limits, isolation, bounds, read_again);
        }
        let (parts, end) = self.read_records(&mut core, offset, bounds.readable_end(isolation), limits)?;

        let aborted = match (isolation, &core.log) {
            (Isolation::Uncommitted, _) => None,
            (Isolation::Committed, Some(log)) if !parts.is_empty() => {
                let found = log.aborted_transactions(offset, end.min(bounds.last_stable))?;
                Some(found.into_iter().map(|t| (t.producer_id, t.first_offset)).collect())
            }
            (Isolation::Committed, _) => Some(Vec::new()),
        };
        Ok(LogRead { bounds, parts, aborted, is_loading: false })
    }

    /// Also returns an offset above those of the records.
    pub(super) fn read_records(
        &self,
        core: &mut State,
        offset: i64,
        below: i64,
        limits: ReadLimits,
    ) -> Result<(Vec<FramePart>, i64), PartitionReadError> {
        let log = core.log.as_ref().ok_or(PartitionReadError::NotLeader)?;
        if !self.is_replicated() || limits.size_only {
            let outcome = match log.read(offset, limits.bytes_max, below, limits.at_least_one) {
                Ok(outcome) => outcome,
                Err(ReadError::Corrupt { offset, .. }) if !self.is_replicated() => {
                    self.start_repair(core, offset);
                    return Err(PartitionReadError::Corrupt);
                }
                Err(error) => return Err(self.refuse(core, error)),
            };
            let end = log.offset_after(&outcome)?.unwrap_or(below);
            return Ok((outcome.ranges.into_iter().map(file_part).collect(), end));
        }
        log.check_in_range(offset).map_err(PartitionReadError::Log)?;
        let read = self.read_verified(core, offset, limits.bytes_max, below, limits.at_least_one)?;
        let end = read.next_offset;
        Ok((verified_part(read).into_iter().collect(), end))
    }

    /// Starts the repair of a corrupt batch at which a read has failed.
    pub(super) fn refuse(&self, core: &mut State, error: ReadError) -> PartitionReadError {
        if let ReadError::Corrupt { offset, .. } = error {
            self.start_repair(core, offset);
        }
        PartitionReadError::Log(error)
    }

    /// Returns the batches before the first corrupt one, and starts the repair of that. Fails if there are none.
    pub(super) fn read_verified(
        &self,
        core: &mut State,
        offset: i64,
        bytes_max: usize,
        below: i64,
        at_least_one: bool,
    ) -> Result<VerifiedRead, PartitionReadError> {
        let log = core.log.as_ref().ok_or(PartitionReadError::NotLeader)?;
        let read = log.read_verified(offset, bytes_max, below, at_least_one)?;
        let Some(corrupt) = read.corrupt_offset() else { return Ok(read) };
        let error = log.corrupt(corrupt);
        let refused = self.refuse(core, error);
        if read.range.is_some() { Ok(read) } else { Err(refused) }
    }

    /// Starts the repair of the batch at `offset`, unless that of another one is running.
    pub(super) fn start_repair(&self, core: &mut State, offset: i64) {
        if core.corrupt_offset.is_none() {
            core.corrupt_offset = Some(offset);
            self.notify(|node, id| node.corruption_found(id));
        }
    }

    /// Bytes of the batches from `offset` on, for the node's own use. The only replica corrects a flipped bit in them.
    pub fn read_batches(&self, offset: i64, mut bytes_max: usize) -> Result<Bytes, PartitionReadError> {
        let mut core = self.core.lock();
        if core.local_bounds().is_some_and(|bounds| bounds.is_tiered(offset)) {
            drop(core);
            let request = ReadRequest { offset, until: i64::MAX, below: i64::MAX, bytes_max, at_least_one: true };
            return Ok(self.read_tier(request, Isolation::Uncommitted)?.0.batches.concat().into());
        }
        if self.is_replicated() {
            bytes_max =
                self.read_verified(&mut core, offset, bytes_max, i64::MAX, true)?.range.map_or(0, |range| range.len);
        }
        let log = core.log.as_mut().ok_or(PartitionReadError::NotLeader)?;
        let mut read = log.read_batches(offset, bytes_max);
        let is_corrupt = || match &read {
            Ok(batches) => batches.is_empty() || Batches::new(batches).flatten().any(|it| it.check_crc().is_err()),
            Err(error) => matches!(error, ReadError::Corrupt { .. }),
        };
        if !self.is_replicated() && is_corrupt() {
            log.correct_flipped_bits(offset, i64::MAX)?;
            read = log.read_batches(offset, bytes_max);
        }
        read.map_err(PartitionReadError::Log)
    }

    /// Verified batches up to the log end, without starting a repair; `None` if the first one is corrupt or unreadable.
    pub fn inspect(&self, offset: i64, bytes_max: usize) -> Option<Bytes> {
        let core = self.core.lock();
        let read = core.log.as_ref()?.read_verified(offset, bytes_max, i64::MAX, true).ok()?;
        let mut bytes = Vec::new();
        read.range.iter().try_for_each(|range| range.read_into(&mut bytes)).ok()?;
        (read.range.is_some() || read.corrupt_offset().is_none()).then(|| bytes.into())
    }

    /// Verifies batches from `offset` on. Returns the next offset and the bytes read; `None` at the log end or at corruption.
    pub(crate) fn scrub(&self, offset: i64, bytes_max: usize) -> Option<(i64, usize)> {
        let mut core = self.core.lock();
        let start = core.log.as_ref().filter(|log| !log.is_offline())?.local_start_offset();
        let read = self.read_verified(&mut core, offset.max(start), bytes_max, i64::MAX, true).ok()?;
        Some((read.next_offset, read.range?.len))
    }

    /// The offset of the corrupt batch that is being repaired.
    pub(crate) fn corrupt_offset(&self) -> Option<i64> {
        self.core.lock().corrupt_offset
    }

    /// Calls [`andiron_storage::Log::repair`]; returns whether the batch is valid now.
    pub(crate) fn repair(&self, offset: i64, replica: Option<&[u8]>, now: i64) -> bool {
        self.update(now, |core, _| {
            let Some(log) = &mut core.log else { return true };
            let is_valid = log.repair(offset, replica).unwrap_or(false) && log.reload_repaired(now).is_ok();
            core.restore_unreplicated();
            is_valid
        })
    }

    /// Lets the next read that finds corruption start another repair, and the cleaner try again.
    pub(crate) fn end_repair(&self) {
        self.core.lock().corrupt_offset = None;
        self.uncleanable.store(false, Ordering::Release);
    }

    /// Registers a delayed read. Returns false if too many are registered.
    pub fn wait<R: ReadListener + 'static>(&self, reader: &Arc<R>) -> bool {
        let mut core = self.core.lock();
        if core.readers.len() >= FETCH_WAITERS_MAX {
            core.readers.retain(|waiting| waiting.strong_count() > 0);
            if core.readers.len() >= FETCH_WAITERS_MAX {
                return false;
            }
        }
        core.readers.push(Arc::<R>::downgrade(reader));
        true
    }

    /// Unregisters a delayed read.
    pub fn forget(&self, reader: &dyn ReadListener) {
        let mut core = self.core.lock();
        core.readers.retain(|waiting| !std::ptr::addr_eq(waiting.as_ptr(), reader));
    }

    /// The first record at or after a point in time, or the one with the greatest timestamp. `searched` begins as 0, and keeps the
    /// progress of a search that waits for tiered storage.
    pub fn by_time(
        &self,
        timestamp: Option<i64>,
        searched: &mut i64,
    ) -> Result<Option<TimestampAndOffset>, PartitionReadError> {
        let mut core = self.core.lock();
        let Some(log) = core.log.as_ref() else { return Err(PartitionReadError::NotLeader) };
        let is_local = log.local_start_offset() == log.log_start_offset();
        let local = timestamp.map_or_else(|| log.max_timestamp(), |timestamp| log.offset_for_timestamp(timestamp));
        let local = local.map_err(|error| self.refuse(&mut core, error))?;
        if is_local {
            return Ok(local);
        }
        drop(core);
        let tiered = self.with_remote_log(|remote| match timestamp {
            Some(timestamp) => remote.search(timestamp, searched),
            None => remote.newest(local.map_or(0, |local| local.timestamp), searched),
        });
        Ok(tiered?.or(local))
    }

    /// (epoch, end offset) of the greatest epoch not above `epoch`.
    pub fn end_offset_for_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        self.core.lock().log.as_ref().and_then(|log| log.end_offset_for_epoch(epoch))
    }

    /// The epoch in which the record at `offset` was written, or the one that a record there would have.
    pub fn epoch_for_offset(&self, offset: i64) -> Option<i32> {
        self.core.lock().log.as_ref().and_then(|log| log.epoch_for_offset(offset))
    }
}
