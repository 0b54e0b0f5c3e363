//! Lists the batches of a partition by their headers, for a reader that sends only some of them.

use std::io;
use std::ops::Range;

use andiron_protocol::batch::{BatchHeader, HEADER_BYTES};
use andiron_storage::{FileRange, Log, LogError};

use super::{Isolation, LogOffsetSnapshot, Partition, State};
use crate::errors::PartitionReadError;
use crate::limits::HEADER_SCAN_BYTES;

/// A batch and its place.
#[derive(Debug)]
pub struct ScannedBatch {
    pub header: BatchHeader,
    pub range: FileRange,
    /// Known only to a reader of committed records.
    pub is_aborted: bool,
}

/// What the log has from an offset on.
#[derive(Debug)]
pub enum BatchScan {
    /// Consecutive batches of one segment, at least one.
    Batches(Vec<ScannedBatch>),
    /// Nothing can be read yet, and no record below this offset ever will.
    EmptyBelow(i64),
}

impl LogOffsetSnapshot {
    /// The offset below which a consumer may read.
    pub fn readable_end(&self, isolation: Isolation) -> i64 {
        match isolation {
            Isolation::Uncommitted => self.high_watermark,
            Isolation::Committed => self.last_stable,
        }
    }
}

impl Partition {
    /// Lists the batches that have `offsets`, as far as they fit into `bytes_max`, but at least one.
    pub fn scan(
        &self,
        offsets: Range<i64>,
        bytes_max: usize,
        isolation: Isolation,
        leader_epoch: i32,
    ) -> Result<BatchScan, PartitionReadError> {
        let mut core = self.core.lock();
        core.online()?;
        let bounds = core.bounds().filter(|bounds| bounds.leader_epoch == leader_epoch);
        let bounds = bounds.ok_or(PartitionReadError::NotLeader)?;
        let (offset, below) = (offsets.start.max(bounds.log_start), bounds.readable_end(isolation));
        if offset >= below {
            return Ok(BatchScan::EmptyBelow(offset));
        }

        let log = log_of(&core)?;
        let read = log.read(offset, bytes_max, below, true).map_err(PartitionReadError::Log)?;
        let mut batches = list(log, read.ranges.first(), offsets.end)?;
        let has_gap = batches.first().is_none_or(|first| first.header.base_offset > offset)
            || batches.last().is_some_and(|last| !(offset..below).contains(&last.header.last_offset()))
            || batches.windows(2).any(|pair| pair[0].header.next_offset() != pair[1].header.base_offset);
        // The reader gives up the offsets of a gap, so a corrupt header must not pass for one.
        if has_gap || self.is_replicated() {
            let bytes = batches.iter().map(|batch| batch.range.len).sum();
            let verified = self.read_verified(&mut core, offset, bytes, below, true)?;
            batches = list(log_of(&core)?, verified.range.as_ref(), offsets.end)?;
        }

        let log = log_of(&core)?;
        let Some(end) = batches.last().map(|last| last.header.next_offset()) else {
            let next = log.find_batch(offset)?.map_or(below, |(header, _)| header.base_offset);
            return Ok(BatchScan::EmptyBelow(next.min(below)));
        };
        if isolation == Isolation::Committed && batches.iter().any(|batch| batch.header.attributes.is_transactional()) {
            for aborted in log.aborted_transactions(offset, end)? {
                let from = batches.partition_point(|batch| batch.header.last_offset() < aborted.first_offset);
                let within =
                    batches[from..].iter_mut().take_while(|batch| batch.header.base_offset < aborted.last_offset);
                for ScannedBatch { header, is_aborted, .. } in within {
                    *is_aborted |= header.attributes.is_transactional() && header.producer_id == aborted.producer_id;
                }
            }
        }
        Ok(BatchScan::Batches(batches))
    }
}

fn log_of(core: &State) -> Result<&Log, PartitionReadError> {
    core.log.as_ref().ok_or(PartitionReadError::NotLeader)
}

/// The complete batches of `range`, up to the one that reaches the offset `end`.
fn list(log: &Log, range: Option<&FileRange>, end: i64) -> Result<Vec<ScannedBatch>, LogError> {
    let failed = |source: io::Error| LogError::Io { what: "reading", path: log.dir().to_path_buf(), source };
    let mut batches = Vec::new();
    let Some(range) = range else { return Ok(batches) };
    let mut buffer = [0; HEADER_SCAN_BYTES];
    let (mut at, mut buffered) = (0, 0..0);
    while at + HEADER_BYTES <= range.len {
        if at + HEADER_BYTES > buffered.end {
            buffered = at..range.len.min(at + HEADER_SCAN_BYTES);
            range.file.read_exact_at(&mut buffer[..buffered.len()], range.position + at as u64).map_err(failed)?;
        }
        let header = BatchHeader::read(&buffer[at - buffered.start..buffered.len()]);
        let Some(header) = header.ok().filter(|header| at + header.size() <= range.len) else { break };
        let place = FileRange { file: range.file.clone(), position: range.position + at as u64, len: header.size() };
        at += place.len;
        batches.push(ScannedBatch { header, range: place, is_aborted: false });
        if header.next_offset() >= end {
            break;
        }
    }
    Ok(batches)
}
