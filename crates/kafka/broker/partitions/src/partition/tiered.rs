//! A partition with tiered storage: reads below its local start offset, and what the tier's tasks need of its log. The partition's
//! lock is never held while the tier is called.

use std::ops::Range;
use std::sync::Arc;

use andiron_broker_context::response::FramePart;
use andiron_storage::{AbortedTransaction, ClosedSegment, LogError};
use andiron_tier::read::{ReadError, ReadRequest, RemoteLog, RemoteRead};
use andiron_tier::replica::{self, Epochs, TierStatus};
use andiron_tier::retention::{LocalSegment, Retention};
use andiron_tier::{Lineage, RemoteSegments};

use super::{FetchPosition, Isolation, LogOffsetSnapshot, LogRead, Partition, PartitionId, ReadLimits};
use crate::errors::PartitionReadError;
use crate::sync::SyncedLog as _;

pub type TierWork<'a> = Box<dyn FnOnce(&RemoteLog<'_>) -> Result<(), ReadError> + 'a>;

/// What partitions need of their broker's tiered storage.
pub trait PartitionTier {
    /// Runs `work` on the tiered part of a replica's log. The partition's readers are woken when what it lacks has arrived.
    fn read(&self, id: PartitionId, leader_epoch: i32, lineage: &Lineage, work: TierWork<'_>) -> Result<(), ReadError>;
    /// Lets a follower continue behind the records that its leader has only in the tier.
    fn restart_follower(&self, replica: Arc<Partition>, position: FetchPosition, leader: i32);
}

impl LogOffsetSnapshot {
    /// Whether only tiered storage has this offset.
    pub fn is_tiered(&self, offset: i64) -> bool {
        (self.log_start..self.local_start).contains(&offset)
    }
}

impl Partition {
    /// Whether the topic has `remote.storage.enable`.
    pub fn has_tier(&self) -> bool {
        self.tier_epoch().is_some()
    }

    /// `None` while the tier is off.
    pub(crate) fn tier_epoch(&self) -> Option<i64> {
        Some(self.core.lock().log.as_ref()?.config().tier?.epoch)
    }

    /// Fails until this replica has read the metadata of its tier in its current leader epoch. Before that, its log start offset
    /// may be lower than one that the previous leader has reported.
    pub fn check_tier_loaded(&self) -> Result<(), PartitionReadError> {
        let is_served = self.node.upgrade().is_some_and(|node| node.tier().is_some());
        if is_served && self.has_tier() { self.with_remote_log(|_| Ok(())) } else { Ok(()) }
    }

    /// The offset after the last record in the tier, or 0.
    pub fn tiered_end(&self) -> i64 {
        self.core.lock().log.as_ref().filter(|log| log.config().tier.is_some()).map_or(0, |log| log.tiered_end())
    }

    /// The number and the bytes of the closed segments that the tier lacks.
    pub(crate) fn copy_lag(&self) -> (u64, u64) {
        let core = self.core.lock();
        let copied = core.log.iter().filter(|log| log.config().tier.is_some_and(|tier| tier.copies));
        let closed = copied.flat_map(|log| log.untiered_segments().rev().skip(1));
        closed.fold((0, 0), |(count, total), (_, bytes)| (count + 1, total + bytes))
    }

    pub(super) fn with_remote_log<T>(
        &self,
        work: impl FnOnce(&RemoteLog<'_>) -> Result<T, ReadError>,
    ) -> Result<T, PartitionReadError> {
        let core = self.core.lock();
        let known = core.log.as_ref().map(Lineage::of).zip(core.local_bounds());
        drop(core);
        let ((lineage, bounds), node) = known.zip(self.node.upgrade()).ok_or(PartitionReadError::NotLeader)?;
        let Some(tier) = node.tier() else {
            return Err(PartitionReadError::Tier(ReadError::Unavailable(
                "the broker has no tiered storage".to_owned(),
            )));
        };
        let mut result = Err(ReadError::Loading);
        let work: TierWork<'_> = Box::new(|remote| work(remote).map(|value| result = Ok(value)));
        tier.read(self.id(), bounds.leader_epoch, &lineage, work).and(result).map_err(PartitionReadError::Tier)
    }

    /// Returns batches and, for a reader of committed records, the aborted transactions among them.
    pub(super) fn read_tier(
        &self,
        request: ReadRequest,
        isolation: Isolation,
    ) -> Result<(RemoteRead, Vec<AbortedTransaction>), PartitionReadError> {
        // The log start offset may have passed the request since it was checked.
        let read = self.with_remote_log(|remote| match remote.lineage.start > request.offset {
            true => Err(ReadError::Loading),
            false => remote.read(request),
        })?;
        if isolation == Isolation::Uncommitted || !read.has_transactions {
            return Ok((read, Vec::new()));
        }
        loop {
            let (mut aborted, rest) =
                self.with_remote_log(|remote| remote.aborted(request.offset..read.next_offset))?;
            let Some(from) = rest else { return Ok((read, aborted)) };
            let core = self.core.lock();
            let log = core.log.as_ref().ok_or(PartitionReadError::NotLeader)?;
            // Otherwise retention has deleted a segment meanwhile, whose transactions the tier has.
            if log.local_start_offset() <= from {
                let local = log.aborted_transactions(request.offset, read.next_offset)?;
                aborted.extend(local.into_iter().filter(|aborted| aborted.last_offset >= from));
                return Ok((read, aborted));
            }
        }
    }

    /// A consumer's read. `read_again` goes on behind a gap at the end of the tier.
    pub(super) fn fetch_from_tier(
        &self,
        offset: i64,
        ReadLimits { bytes_max, at_least_one, .. }: ReadLimits,
        isolation: Isolation,
        bounds: LogOffsetSnapshot,
        read_again: impl FnOnce(i64) -> Result<LogRead, PartitionReadError>,
    ) -> Result<LogRead, PartitionReadError> {
        let below = bounds.readable_end(isolation);
        let read = self.read_tier(ReadRequest { offset, until: below, below, bytes_max, at_least_one }, isolation);
        let is_loading = read.as_ref().is_err_and(PartitionReadError::is_loading);
        let (read, aborted) = if is_loading { Default::default() } else { read? };
        if read.batches.is_empty() && read.next_offset > offset {
            return read_again(read.next_offset);
        }
        let aborted = aborted.iter().map(|aborted| (aborted.producer_id, aborted.first_offset));
        let aborted = (isolation == Isolation::Committed).then(|| aborted.collect());
        Ok(LogRead { bounds, parts: read.batches.into_iter().map(FramePart::Bytes).collect(), aborted, is_loading })
    }

    /// Tells the log which of its records the tier has, and returns its status. Returns `None` if the log is deleted or
    /// offline, or no longer has these `epochs`. `image_offset` is the offset of the node's metadata image.
    pub(crate) fn compare_with_tier(
        &self,
        segments: &RemoteSegments,
        epochs: Epochs,
        image_offset: i64,
        now: i64,
    ) -> Option<TierStatus> {
        let mut core = self.core.lock();
        let (bounds, committed) = (core.local_bounds()?, core.replica.committed());
        let leads = core.replica.leader_epoch().is_some();
        let log = core.log.as_mut().filter(|log| !log.is_offline())?;
        let lineage = Lineage::of(log);
        if let Some(tiered_end) = replica::tiered_end(segments, &lineage, log.tiered_end(), image_offset) {
            log.raise_tiered_end(tiered_end);
        }

        let (config, stable) = (log.config(), bounds.last_stable.min(committed));
        let retention = Retention { ms: config.retention_ms, bytes: config.retention_bytes };
        let untiered = log.untiered_segments().take_while(|(offsets, _)| leads && offsets.end <= committed);
        let untiered = untiered.map(|(offsets, bytes)| LocalSegment {
            max_timestamp: log.closed_segment_time(offsets.start).filter(|_| offsets.end <= stable),
            offsets,
            bytes,
        });
        let status = TierStatus {
            leader_epoch: bounds.leader_epoch,
            leads,
            committed,
            retention: (config.tier.is_some() && config.delete).then_some(retention),
            untiered: untiered.collect(),
            to_copy: log.segment_to_copy(stable, self.wall_clock.at(now)).ok().flatten(),
            lineage,
        };
        (status.epochs() == epochs).then_some(status)
    }

    /// Syncs the log, and returns what the tier takes of one of its segments; `None` if that has changed.
    pub(crate) fn prepare_copy(&self, offsets: Range<i64>, now: i64) -> Result<Option<ClosedSegment>, LogError> {
        self.sync(&|| now);
        let mut core = self.core.lock();
        core.needs_close = true;
        core.log.as_mut().map_or(Ok(None), |log| log.closed_segment(offsets))
    }

    /// Lets the waiting reads try again.
    pub(crate) fn wake_readers(&self, now: i64) {
        self.update(now, |core, deferred| deferred.readers.append(&mut core.readers));
    }
}
