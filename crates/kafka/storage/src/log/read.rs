//! The read path: looks up offsets and timestamps in the indexes and returns file ranges.

use std::cmp::Ordering;

use andiron_protocol::batch::{BatchHeader, Batches};
use bytes::Bytes;

use super::Log;
use crate::disk::FileRange;
use crate::scan::{Scan, ScanError};
use crate::txn_index::{self, AbortedTransaction};
use crate::types::{LogError, ReadError, ReadOutcome, TimestampAndOffset};

impl Log {
    /// Reads up to `max_bytes`, starting with the batch that contains `offset`. With `at_least_one`, the first batch is
    /// returned even if it is larger. `below` is the exclusive upper bound: the high watermark or last stable offset for
    /// consumers, the log end offset for followers.
    pub fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        below: i64,
        at_least_one: bool,
    ) -> Result<ReadOutcome, ReadError> {
        self.check_in_range(offset)?;
        let mut outcome = ReadOutcome::default();
        if offset >= below.min(self.end) {
            return Ok(outcome);
        }
        let (bound_segment, bound_position) = self.boundary(below)?;
        let mut left = max_bytes;
        for (at, segment) in self.segments.iter().enumerate().skip(self.floor_segment(offset)) {
            let end = match segment.base.cmp(&bound_segment) {
                Ordering::Less => segment.size,
                Ordering::Equal => bound_position,
                Ordering::Greater => break,
            };
            let marked = self.marked_position(offset, segment.base);
            let position = if let Some(position) = marked.filter(|at| *at < end && (end - at) as usize <= left) {
                position
            } else if outcome.ranges.is_empty() {
                let Some((position, size)) = self.locate(at, offset)? else { continue };
                if size > left {
                    if !at_least_one {
                        return Ok(outcome);
                    }
                    outcome.first_batch_exceeds = true;
                    left = size;
                }
                position as u32
            } else {
                0
            };
            let len = left.min(end.saturating_sub(position) as usize);
            if len > 0 {
                let file = self.io("reading", segment.log())?.clone();
                outcome.ranges.push(FileRange { file, position: u64::from(position), len });
                outcome.len += len;
                left -= len;
            } else if outcome.ranges.is_empty() {
                break;
            }
            if left == 0 {
                outcome.cut = Some((segment.base, u64::from(position) + len as u64));
                break;
            }
        }
        Ok(outcome)
    }

    /// The position and size of a segment's first batch that ends at or after `offset`; `None` if compaction has removed them all.
    fn locate(&self, at: usize, offset: i64) -> Result<Option<(u64, usize)>, ReadError> {
        if let Some((position, header)) = self.io("reading", self.segments[at].find(offset))? {
            return Ok(Some((position, header.size())));
        }
        // The search by headers also ends at a corrupt one, and at a corrupt index entry.
        Ok(self.first_verified(at, offset)?.map(|range| (range.position, range.len)))
    }

    /// An offset above those of a read that its size limit has ended. The log must not have changed since.
    pub fn offset_after(&self, read: &ReadOutcome) -> Result<Option<i64>, LogError> {
        let Some((base, position)) = read.cut else { return Ok(None) };
        let at = self.floor_segment(base);
        let next = self.io("reading", self.segments[at].first_from(position))?;
        Ok(next.map(|header| header.base_offset).or(self.segments.get(at + 1).map(|segment| segment.base)))
    }

    /// The header and the place of the first batch that ends at or after `offset`.
    pub fn find_batch(&self, offset: i64) -> Result<Option<(BatchHeader, FileRange)>, LogError> {
        for segment in &self.segments[self.floor_segment(offset)..] {
            if let Some((position, header)) = self.io("reading", segment.find(offset))? {
                let file = self.io("reading", segment.log())?.clone();
                return Ok(Some((header, FileRange { file, position, len: header.size() })));
            }
        }
        Ok(None)
    }

    /// Fails unless a read may start at `offset`.
    pub fn check_in_range(&self, offset: i64) -> Result<(), ReadError> {
        if offset < self.local_start_offset() || offset > self.end {
            return Err(ReadError::OffsetOutOfRange {
                partition: self.partition.clone(),
                offset,
                start: self.local_start_offset(),
                end: self.end,
            });
        }
        Ok(())
    }

    /// Segment and position at which the batches with offsets below `below` end.
    fn boundary(&self, below: i64) -> Result<(i64, u32), LogError> {
        let last = &self.segments[self.segments.len() - 1];
        if below >= self.end {
            return Ok((last.base, last.size));
        }
        if let Some((_, segment, position)) = self.marks.iter().rev().find(|(offset, _, _)| *offset == below) {
            return Ok((*segment, *position));
        }
        for segment in &self.segments[self.floor_segment(below)..] {
            if let Some((position, _)) = self.io("reading", segment.find(below))? {
                return Ok((segment.base, position as u32));
            }
        }
        Ok((last.base, last.size))
    }

    /// Copies complete batches for replay, starting with the one that contains `offset`. Returns at least one, except at the
    /// log end.
    pub fn read_batches(&self, offset: i64, max_bytes: usize) -> Result<Bytes, ReadError> {
        let outcome = self.read(offset, max_bytes, self.end, true)?;
        let mut bytes = self.io("reading", outcome.to_vec())?;
        let mut batches = Batches::new(&bytes);
        while let Some(Ok(_)) = batches.next() {}
        let whole = batches.position();
        bytes.truncate(whole);
        Ok(Bytes::from(bytes))
    }

    /// The first record at or after the log start offset whose timestamp is at least `timestamp`.
    pub fn offset_for_timestamp(&self, timestamp: i64) -> Result<Option<TimestampAndOffset>, ReadError> {
        for (at, segment) in self.segments.iter().enumerate() {
            let next = self.segments.get(at + 1).map_or(self.end, |s| s.base);
            if next <= self.start || self.io("reading", segment.max_timestamp())?.0 < timestamp {
                continue;
            }
            let from = self.io("reading", segment.floor_position_of_time(timestamp))?;
            if let Some(found) = self.search(at, from, self.start, |t| t >= timestamp)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The first record with the log's max timestamp; `None` if no record has a timestamp. As in Apache Kafka, deleted records
    /// count until their segment is removed.
    pub fn max_timestamp(&self) -> Result<Option<TimestampAndOffset>, ReadError> {
        let mut best: Option<(usize, i64, i64)> = None;
        for (at, segment) in self.segments.iter().enumerate() {
            let (timestamp, offset) = self.io("reading", segment.max_timestamp())?;
            if timestamp >= 0 && best.is_none_or(|(_, t, _)| timestamp > t) {
                best = Some((at, timestamp, offset));
            }
        }
        let Some((at, timestamp, offset)) = best else {
            return Ok(None);
        };
        let from = self.locate(at, offset)?.map_or(0, |(position, _)| position);
        self.search(at, from, 0, |t| t == timestamp)
    }

    /// Scans a segment from position `from` for the first record at or after offset `start` whose timestamp satisfies `fits`.
    fn search(
        &self,
        at: usize,
        from: u64,
        start: i64,
        fits: impl Fn(i64) -> bool,
    ) -> Result<Option<TimestampAndOffset>, ReadError> {
        let segment = &self.segments[at];
        let file = self.io("reading", segment.log())?;
        let mut scan = Scan::new(&**file, from, u64::from(segment.size));
        let mut scratch = Vec::new();
        let mut next = segment.base;
        loop {
            let batch = match scan.next() {
                Ok(Some((_, batch))) => batch,
                Ok(None) => return Ok(None),
                // The index entry may be what is corrupt.
                Err(ScanError::Torn) if from > 0 => return self.search(at, 0, start, fits),
                Err(ScanError::Torn) => return self.first_verified(at, next).and(Err(self.corrupt(next))),
                Err(ScanError::Io(source)) => return Ok(self.io("reading", Err(source))?),
            };
            next = batch.header.next_offset();
            // Max timestamps are not monotonic, but a batch whose max timestamp does not match contains no matching record.
            if batch.header.last_offset() < start || !(fits(batch.header.max_timestamp)) {
                continue;
            }
            if batch.check_crc().is_err() {
                return Err(self.corrupt(batch.header.base_offset));
            }
            let Ok(records) = batch.records(&mut scratch) else {
                continue;
            };
            for record in records.flatten() {
                if record.offset >= start && fits(record.timestamp) {
                    let epoch = batch.header.partition_leader_epoch;
                    return Ok(Some(TimestampAndOffset {
                        timestamp: record.timestamp,
                        offset: record.offset,
                        leader_epoch: (epoch >= 0).then_some(epoch),
                    }));
                }
            }
        }
    }

    /// The aborted transactions that overlap `[from, to)`, for a `read_committed` fetch.
    pub fn aborted_transactions(&self, from: i64, to: i64) -> Result<Vec<AbortedTransaction>, LogError> {
        let mut all = Vec::new();
        for segment in &self.segments[self.floor_segment(from)..] {
            for aborted in self.io("reading", txn_index::read(&*self.disk, &segment.path("txnindex")))? {
                if aborted.last_offset >= from && aborted.first_offset < to {
                    all.push(aborted);
                }
                // All later entries start at or after this last stable offset.
                if aborted.last_stable_offset >= to {
                    return Ok(all);
                }
            }
        }
        Ok(all)
    }
}
