//! A segment in the tier, and how far it has the same records as a replica's log.

use std::ops::Range;
use std::sync::Arc;

use andiron_protocol::Uuid;
use andiron_protocol::batch::Batch;
use andiron_storage::{ClosedSegment, Log};

/// One copy of a segment. Replicas roll at different offsets, so the segments of a partition may overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteSegment {
    pub id: Uuid,
    pub topic: Arc<str>,
    /// The topic id and the index.
    pub partition: (Uuid, i32),
    pub offsets: Range<i64>,
    pub max_timestamp: i64,
    /// The leader epochs of its records, with their first offsets in it.
    pub epochs: Vec<(i32, i64)>,
    pub bytes: u64,
    /// Whether it has a transaction index.
    pub has_aborted: bool,
    /// Only a copy that Andiron has finished has one.
    pub summary: Option<Summary>,
    /// The offset of the cluster's metadata that its broker had before it took the records. Apache Kafka does not tell it.
    pub metadata_offset: Option<i64>,
}

/// The states in their order, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SegmentState {
    CopyStarted = 0,
    CopyFinished = 1,
    DeleteStarted = 2,
    DeleteFinished = 3,
}

/// What a copy has found in the records, and has written beside them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    pub min_timestamp: i64,
    /// In the order of [`crate::objects::Index`], then that of the minimum timestamps.
    pub checksums: [u32; 6],
}

/// The offsets and leader epochs of a replica's log. Two logs with a record of the same offset and epoch are equal up to it, apart
/// from compaction, which is possible only between two tier epochs.
#[derive(Clone, Debug)]
pub struct Lineage {
    pub start: i64,
    pub local_start: i64,
    pub end: i64,
    /// With their first offsets.
    pub epochs: Vec<(i32, i64)>,
    /// The offset of the cluster's metadata from which its tier is on; `i64::MAX` while it is off.
    pub tier_epoch: i64,
}

impl Lineage {
    pub fn of(log: &Log) -> Lineage {
        Lineage {
            start: log.log_start_offset(),
            local_start: log.local_start_offset(),
            end: log.log_end_offset(),
            epochs: log.leader_epochs().to_vec(),
            tier_epoch: log.config().tier.map_or(i64::MAX, |tier| tier.epoch),
        }
    }

    pub(crate) fn epoch_at(&self, offset: i64) -> Option<i32> {
        epoch_at(&self.epochs, offset)
    }

    fn end_of(&self, epoch: i32) -> Option<i64> {
        let at = self.epochs.binary_search_by_key(&epoch, |(epoch, _)| *epoch).ok()?;
        Some(self.epochs.get(at + 1).map_or(self.end, |(_, next)| *next))
    }
}

fn epoch_at(epochs: &[(i32, i64)], offset: i64) -> Option<i32> {
    epochs[..epochs.partition_point(|(_, first)| *first <= offset)].last().map(|(epoch, _)| *epoch)
}

impl RemoteSegment {
    pub fn new(
        id: Uuid,
        topic: Arc<str>,
        partition: (Uuid, i32),
        local: &ClosedSegment,
        metadata_offset: i64,
    ) -> RemoteSegment {
        RemoteSegment {
            id,
            topic,
            partition,
            offsets: local.offsets.clone(),
            max_timestamp: local.max_timestamp,
            epochs: local.epochs.clone(),
            bytes: local.log.len as u64,
            has_aborted: !local.transaction_index.is_empty(),
            summary: None,
            metadata_offset: Some(metadata_offset),
        }
    }

    /// Stands for the records from a log's start up to `end` in the metadata, which can give up records only by deleting a segment.
    pub fn without_objects(
        id: Uuid,
        topic: Arc<str>,
        partition: (Uuid, i32),
        log: &Lineage,
        end: i64,
    ) -> RemoteSegment {
        RemoteSegment {
            id,
            topic,
            partition,
            offsets: log.start..end,
            max_timestamp: -1,
            epochs: vec![(epoch_at(&log.epochs, log.start).unwrap_or(0), log.start)],
            bytes: 0,
            has_aborted: false,
            summary: None,
            metadata_offset: None,
        }
    }

    /// Whether it was copied before the tier was turned on with this epoch.
    pub fn is_before(&self, tier_epoch: i64) -> bool {
        self.metadata_offset.is_some_and(|offset| offset < tier_epoch)
    }

    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        epoch_at(&self.epochs, offset)
    }

    /// The epoch of its last record, or -1.
    pub fn last_epoch(&self) -> i32 {
        self.epoch_at(self.offsets.end - 1).unwrap_or(-1)
    }

    /// The offset below which it has the records of the log. That is its end, unless an unclean election has intervened, or
    /// the tier was off in between.
    pub fn agreed_end(&self, log: &Lineage) -> i64 {
        if self.is_before(log.tier_epoch) {
            return self.offsets.start;
        }
        let mut end = self.offsets.end;
        for &(epoch, first) in self.epochs.iter().rev() {
            if let Some(log_end) = log.end_of(epoch).filter(|log_end| first < end.min(*log_end)) {
                return end.min(log_end);
            }
            end = end.min(first);
        }
        // A log that has lost its checkpoint knows only the epochs of its local records.
        let (first_epoch, known_from) = log.epochs.first().copied().unwrap_or((i32::MAX, log.local_start));
        let end = self.offsets.end.min(known_from).min(log.local_start);
        if self.epoch_at(end - 1) <= Some(first_epoch) { end } else { self.offsets.start }
    }

    /// Verifies a batch that follows the offsets below `expected`, including the fields that its checksum does not cover.
    pub(crate) fn is_valid(&self, batch: &Batch<'_>, expected: i64) -> bool {
        let (header, epoch) = (&batch.header, batch.header.partition_leader_epoch);
        (expected..self.offsets.end).contains(&header.base_offset)
            && (header.base_offset..self.offsets.end).contains(&header.last_offset())
            && self.epoch_at(header.last_offset()).is_none_or(|listed| listed == epoch)
            && batch.check_crc().is_ok()
    }
}
