//! The records that the application gets: slices of their Fetch response, or of their decompressed batch.

use std::collections::VecDeque;

use andiron_protocol::batch::{Batch, BatchError, Records, TimestampType};
use andiron_protocol::compression::{Codec, DECOMPRESSED_BATCH_BYTES_MAX};
use bytes::Bytes;

use super::positions::Position;
use crate::cluster::TopicPartition;
use crate::consume::BatchRun;
use crate::error::FetchError;
use crate::visible::VisibleRun;

/// One record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerRecord {
    /// Its partition.
    pub partition: TopicPartition,
    /// Its offset.
    pub offset: i64,
    /// The leader epoch of its batch; `None` if the broker does not report it.
    pub leader_epoch: Option<i32>,
    /// Ms since the epoch.
    pub timestamp: i64,
    /// Whether the timestamp is the broker's log append time, and not the producer's create time.
    pub log_append_time: bool,
    /// The key.
    pub key: Option<Bytes>,
    /// The value; `None` is a tombstone.
    pub value: Option<Bytes>,
    /// Headers in order.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

/// The result of one `poll`. The records of one partition are together and in order.
#[derive(Debug, Clone, Default)]
pub struct ConsumerRecords {
    pub(crate) records: Vec<ConsumerRecord>,
}

impl ConsumerRecords {
    /// The number of records.
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Iterates over the records.
    pub fn iter(&self) -> std::slice::Iter<'_, ConsumerRecord> {
        self.records.iter()
    }
}

impl IntoIterator for ConsumerRecords {
    type Item = ConsumerRecord;
    type IntoIter = std::vec::IntoIter<ConsumerRecord>;

    fn into_iter(self) -> Self::IntoIter {
        self.records.into_iter()
    }
}

impl<'a> IntoIterator for &'a ConsumerRecords {
    type Item = &'a ConsumerRecord;
    type IntoIter = std::slice::Iter<'a, ConsumerRecord>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

/// One partition of a Fetch response, until `poll` has returned it. Batches are decoded one at a time.
#[derive(Debug)]
pub(crate) struct CompletedFetch {
    pub(crate) partition: TopicPartition,
    pub(crate) number: u64,
    records: Bytes,
    runs: VecDeque<VisibleRun>,
    ready: VecDeque<ConsumerRecord>,
    /// The fetch offset. The first batch may have earlier records.
    from: i64,
    /// The position after all its records.
    until: Position,
    /// Its bytes in the partition's read-ahead.
    pub(crate) size: usize,
}

impl CompletedFetch {
    pub(crate) fn new(
        partition: TopicPartition,
        number: u64,
        records: Bytes,
        runs: Vec<VisibleRun>,
        from: i64,
        until: Position,
    ) -> Self {
        let size = records.len();
        CompletedFetch { partition, number, records, runs: runs.into(), ready: VecDeque::new(), from, until, size }
    }

    /// Moves at most `records_max` records to `to`, and returns the position after them.
    pub(crate) fn take(&mut self, records_max: usize, to: &mut Vec<ConsumerRecord>) -> Result<Position, BatchError> {
        let end_len = to.len() + records_max;
        while to.len() < end_len {
            if self.ready.is_empty() && !self.decode_next_batch()? {
                return Ok(self.until);
            }
            let count = (end_len - to.len()).min(self.ready.len());
            to.extend(self.ready.drain(..count));
        }
        let after = |record: &ConsumerRecord| Position { offset: record.offset + 1, offset_epoch: record.leader_epoch };
        Ok(if self.is_consumed() { self.until } else { to.last().map_or(self.until, after) })
    }

    /// Whether all records have been taken.
    pub(crate) fn is_consumed(&self) -> bool {
        self.ready.is_empty() && self.runs.is_empty()
    }

    /// Decodes the next batch; false if there is none.
    fn decode_next_batch(&mut self) -> Result<bool, BatchError> {
        loop {
            let Some(run) = self.runs.front_mut() else { return Ok(false) };
            if run.bytes.is_empty() {
                self.runs.pop_front();
                continue;
            }

            let bytes = self.records.slice(run.bytes.clone());
            let batch = Batch::first(&bytes)?;
            run.bytes.start += batch.bytes.len();
            let header = batch.header;
            let body = match header.attributes.codec()? {
                Codec::None => bytes.slice_ref(batch.body()),
                codec => {
                    let mut decompressed = Vec::new();
                    codec.decompress(batch.body(), &mut decompressed, DECOMPRESSED_BATCH_BYTES_MAX)?;
                    Bytes::from(decompressed)
                }
            };

            let log_append_time = header.attributes.timestamp_type() == TimestampType::LogAppendTime;
            let leader_epoch = (header.partition_leader_epoch >= 0).then_some(header.partition_leader_epoch);
            let slice = |part: &[u8]| body.slice_ref(part);
            for record in Records::new(&header, &body) {
                let record = record?;
                if record.offset < self.from {
                    continue;
                }

                // The count of headers is untrusted, so reserve nothing by it.
                let mut headers = Vec::new();
                for record_header in record.headers.clone() {
                    let (key, value) = record_header?;
                    headers.push((slice(key), value.map(slice)));
                }

                self.ready.push_back(ConsumerRecord {
                    partition: self.partition.clone(),
                    offset: record.offset,
                    leader_epoch,
                    timestamp: record.timestamp,
                    log_append_time,
                    key: record.key.map(slice),
                    value: record.value.map(slice),
                    headers,
                });
            }

            if !self.ready.is_empty() {
                return Ok(true);
            }
        }
    }
}

impl BatchRun {
    /// The records in `from..until`, decompressed one batch at a time. The caller stops at an error.
    pub fn decode(
        self,
        partition: &TopicPartition,
    ) -> impl Iterator<Item = Result<ConsumerRecord, FetchError>> + use<> {
        let BatchRun { records, from, until, .. } = self;
        let (run, end) =
            (VisibleRun { bytes: 0..records.len(), until }, Position { offset: until, offset_epoch: None });
        let mut fetch = CompletedFetch::new(partition.clone(), 0, records, vec![run], from, end);
        std::iter::from_fn(move || {
            if fetch.ready.is_empty()
                && let Err(error) = fetch.decode_next_batch()
            {
                let (partition, reason) = (fetch.partition.clone(), error.to_string());
                return Some(Err(FetchError::Corrupt { partition, offset: from, reason }));
            }
            fetch.ready.pop_front().filter(|record| record.offset < until).map(Ok)
        })
    }
}
