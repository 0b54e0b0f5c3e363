//! The acquired offsets of a session: decodes their records, and collects their acknowledgements.

use std::collections::BTreeMap;

use andiron_protocol::batch::Batches;
use andiron_protocol::messages::share_fetch_response::AcquiredRecords;
use bytes::Bytes;

use super::member::PartitionId;
use super::{AcknowledgeType, ShareRecord};
use crate::cluster::TopicPartition;
use crate::consume::BatchRun;
use crate::error::FetchError;

/// The acknowledgement of an offset without a record: a marker, or a record that compaction has removed.
const GAP: i8 = 0;
const RELEASE: i8 = AcknowledgeType::Release as i8;

/// Consecutive offsets with one acknowledgement. That of a delivered record is `None` until the application has decided.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Run {
    first: i64,
    last: i64,
    kind: Option<i8>,
}

/// The acknowledgements of one partition: the first offset, the last offset and the type of each run, ascending.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Acknowledgements {
    pub(super) partition: TopicPartition,
    pub(super) runs: Vec<(i64, i64, i8)>,
}

/// The offsets of one response whose acknowledgements have not been sent, ascending in each partition.
#[derive(Debug, Default)]
pub(super) struct Held {
    partitions: BTreeMap<TopicPartition, (PartitionId, Vec<Run>)>,
}

impl Held {
    /// Returns the acquired records among `batches`. If a batch is corrupt, all offsets are released instead.
    pub(super) fn acquire(
        &mut self,
        (id, partition): (PartitionId, &TopicPartition),
        batches: &Bytes,
        mut acquired: Vec<AcquiredRecords>,
        check_crcs: bool,
    ) -> Result<Vec<ShareRecord>, FetchError> {
        acquired.retain(|range| 0 <= range.first_offset && range.first_offset <= range.last_offset);
        acquired.sort_by_key(|range| range.first_offset);
        let decoded = decode(partition, batches, &acquired, check_crcs);
        let (records, read_until) = decoded.as_ref().map_or((&[][..], 0), |(records, until)| (&records[..], *until));

        let mut runs = Vec::with_capacity(records.len());
        let mut offsets = records.iter().map(|each| each.record.offset).peekable();
        for range in &acquired {
            let mut push = |first, last, kind| runs.extend((first <= last).then_some(Run { first, last, kind }));
            let mut next = range.first_offset;
            while let Some(offset) = offsets.next_if(|offset| *offset <= range.last_offset) {
                push(next, offset - 1, Some(GAP));
                push(offset, offset, None);
                next = offset.saturating_add(1);
            }
            // A gap is never delivered again, so only an offset that the batches are known to lack is one.
            push(next, range.last_offset.min(read_until - 1), Some(GAP));
            push(next.max(read_until), range.last_offset, Some(RELEASE));
        }
        if !runs.is_empty() {
            self.partitions.insert(partition.clone(), (id, runs));
        }
        decoded.map(|(records, _)| records)
    }

    /// Returns false if the record is not held.
    pub(super) fn acknowledge(&mut self, partition: &TopicPartition, offset: i64, kind: AcknowledgeType) -> bool {
        let Some((_, runs)) = self.partitions.get_mut(partition) else { return false };
        let Ok(at) = runs.binary_search_by_key(&offset, |run| run.first) else { return false };
        runs[at].kind = Some(kind as i8);
        true
    }

    pub(super) fn accept_all(&mut self) {
        for run in self.partitions.values_mut().flat_map(|(_, runs)| runs) {
            run.kind.get_or_insert(AcknowledgeType::Accept as i8);
        }
    }

    pub(super) fn has_unacknowledged(&self) -> bool {
        self.partitions.values().flat_map(|(_, runs)| runs).any(|run| run.kind.is_none())
    }

    /// Removes the acknowledged offsets.
    pub(super) fn take_acknowledgements(&mut self) -> BTreeMap<PartitionId, Acknowledgements> {
        let mut taken = BTreeMap::new();
        self.partitions.retain(|partition, (id, held)| {
            let mut runs: Vec<(i64, i64, i8)> = Vec::new();
            held.retain(|run| {
                let Some(kind) = run.kind else { return true };
                match runs.last_mut() {
                    Some((_, last, same)) if *same == kind && *last == run.first - 1 => *last = run.last,
                    _ => runs.push((run.first, run.last, kind)),
                }
                false
            });
            if !runs.is_empty() {
                taken.insert(*id, Acknowledgements { partition: partition.clone(), runs });
            }
            !held.is_empty()
        });
        taken
    }
}

/// The records within the ranges, and the offset after the last whole batch.
fn decode(
    partition: &TopicPartition,
    batches: &Bytes,
    acquired: &[AcquiredRecords],
    check_crcs: bool,
) -> Result<(Vec<ShareRecord>, i64), FetchError> {
    let (mut records, mut until) = (Vec::new(), 0);
    let mut ranges = acquired.iter().peekable();
    for batch in Batches::new(batches) {
        let checked = batch.and_then(|batch| if check_crcs { batch.check_crc().map(|()| batch) } else { Ok(batch) });
        let batch = checked.map_err(|error| FetchError::Corrupt {
            partition: partition.clone(),
            offset: until.max(acquired.first().map_or(0, |range| range.first_offset)),
            reason: error.to_string(),
        })?;
        let from = until;
        until = until.max(batch.header.next_offset());
        if batch.header.attributes.is_control() {
            continue;
        }

        let run = BatchRun { records: batches.slice_ref(batch.bytes), from, until, high_watermark: until };
        for record in run.decode(partition) {
            let record = record?;
            while ranges.next_if(|range| range.last_offset < record.offset).is_some() {}
            if let Some(range) = ranges.peek().filter(|range| range.first_offset <= record.offset) {
                records.push(ShareRecord { record, delivery_count: range.delivery_count });
            }
        }
    }
    Ok((records, until))
}

#[cfg(test)]
mod tests;
