//! Applies the batches of one partition of the metadata topic, from its start or from a snapshot.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use andiron_protocol::ErrorCode;
use andiron_protocol::batch::Batches;
use andiron_protocol::topic::REMOTE_LOG_METADATA_TOPIC as TOPIC;
use andiron_tier::records::Record;
use andiron_tier::snapshot::{BatchId, Partitions};

use crate::limits::TIER_SNAPSHOT_RECORDS_MIN;
use crate::partition::PartitionId;

#[derive(Default)]
pub(super) struct Progress {
    pub(super) partitions: Partitions,
    next_offset: i64,
    last_batch: Option<BatchId>,
    /// `partitions` is from a snapshot, which holds only if the log has `last_batch` at `next_offset`.
    is_unverified: bool,
    /// The records since the last snapshot, and the segments in it.
    new_records: usize,
    saved_segments: usize,
}

fn segment_count(partitions: &Partitions) -> usize {
    partitions.values().map(|segments| segments.finished().len()).sum()
}

impl Progress {
    pub(super) fn from_snapshot(last_batch: BatchId, partitions: Partitions) -> Progress {
        Progress {
            saved_segments: segment_count(&partitions),
            partitions,
            next_offset: last_batch.base_offset,
            last_batch: Some(last_batch),
            is_unverified: true,
            new_records: 0,
        }
    }

    /// Returns what to save, once that costs no more than the records since the last snapshot did.
    pub(super) fn take_snapshot(&mut self) -> Option<(BatchId, Partitions)> {
        let is_due = self.new_records >= TIER_SNAPSHOT_RECORDS_MIN.max(self.saved_segments);
        let last_batch = self.last_batch.clone().filter(|_| is_due)?;
        self.new_records = 0;
        self.saved_segments = segment_count(&self.partitions);
        Some((last_batch, self.partitions.clone()))
    }

    /// The offset to go on from. The partition is read again if it has lost records, as in an unclean election.
    pub(super) fn resume_at(&mut self, start: i64, end: i64) -> i64 {
        if self.next_offset > end || (self.is_unverified && self.next_offset == end) {
            *self = Progress::default();
        }
        if self.next_offset < start.min(end) {
            // The records before `start` were deleted, and a snapshot is all that is left of them.
            self.next_offset = start.min(end);
            self.is_unverified = false;
        }
        self.next_offset
    }

    /// Applies the whole batches up to `end`, and adds the partitions of their records to `changed`. Fails if there is none.
    pub(super) fn replay(
        &mut self,
        partition: i32,
        batches: &[u8],
        end: i64,
        changed: &mut BTreeSet<PartitionId>,
    ) -> Result<(), ErrorCode> {
        let (from, mut scratch) = (self.next_offset, Vec::new());
        let batches = Batches::new(batches).flatten().take_while(|batch| batch.header.next_offset() <= end);
        for batch in batches.filter(|batch| batch.header.next_offset() > from) {
            let Ok(records) = batch.check_crc().and_then(|()| batch.records(&mut scratch)) else { break };
            let last_batch = self.last_batch.replace(BatchId::of(&batch.header));
            if !std::mem::take(&mut self.is_unverified) {
                for record in records.flatten().filter(|it| it.offset >= from && !batch.header.attributes.is_control())
                {
                    match self.apply(record.value.unwrap_or_default()) {
                        Some(id) => _ = changed.insert(id),
                        None => {
                            tracing::warn!(partition, offset = record.offset, "skipped an invalid record of {TOPIC}")
                        }
                    }
                }
            } else if last_batch != self.last_batch {
                *self = Progress::default();
                return Ok(());
            }
            self.next_offset = self.next_offset.max(batch.header.next_offset());
        }
        if self.next_offset > from { Ok(()) } else { Err(ErrorCode::CorruptMessage) }
    }

    /// Returns the partition of a valid record.
    fn apply(&mut self, value: &[u8]) -> Option<PartitionId> {
        self.new_records += 1;
        let record = Record::decode(value).ok()?;
        let id = record.partition();
        Arc::make_mut(self.partitions.entry(id).or_default()).apply(&record).then_some(id)
    }
}
