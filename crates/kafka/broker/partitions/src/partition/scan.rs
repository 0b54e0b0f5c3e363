//! Lists the batches of a partition by their headers, for a reader that sends only some of them.

use std::io;
use std::ops::Range;

use andiron_broker_context::response::FramePart;
use andiron_protocol::batch::{BatchHeader, Batches, HEADER_BYTES};
use andiron_storage::{AbortedTransaction, DiskFile, Log, LogError};
use andiron_tier::read::ReadRequest;

use super::read::{file_part, verified_part};
use super::{Isolation, LogOffsetSnapshot, Partition, State};
use crate::errors::PartitionReadError;
use crate::limits::HEADER_SCAN_BYTES;

/// A batch and its place.
#[derive(Debug)]
pub struct ScannedBatch {
    pub header: BatchHeader,
    /// Within the part that has all batches of the scan.
    pub bytes: Range<usize>,
    /// Known only to a reader of committed records.
    pub is_aborted: bool,
}

/// What the log has from an offset on.
#[derive(Debug)]
pub enum BatchScan {
    /// Consecutive batches of one segment, at least one.
    Batches(FramePart, Vec<ScannedBatch>),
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

        if bounds.is_tiered(offset) {
            drop(core);
            let request = ReadRequest { offset, until: offsets.end, below, bytes_max, at_least_one: true };
            return self.scan_tier(request, isolation);
        }

        let read =
            log_of(&core)?.read(offset, bytes_max, below, true).map_err(|error| self.refuse(&mut core, error))?;
        let mut part = read.ranges.into_iter().next().map(file_part);
        let mut batches = list(log_of(&core)?, part.as_ref(), offsets.end)?;
        let has_gap = batches.first().is_none_or(|first| first.header.base_offset > offset)
            || batches.last().is_some_and(|last| !(offset..below).contains(&last.header.last_offset()))
            || batches.windows(2).any(|pair| pair[0].header.next_offset() != pair[1].header.base_offset);
        // The reader gives up the offsets of a gap, so a corrupt header must not pass for one.
        if has_gap || self.is_replicated() {
            let bytes = batches.last().map_or(0, |last| last.bytes.end);
            part = verified_part(self.read_verified(&mut core, offset, bytes, below, true)?);
            batches = list(log_of(&core)?, part.as_ref(), offsets.end)?;
        }

        let log = log_of(&core)?;
        let Some((part, end)) = part.zip(batches.last().map(|last| last.header.next_offset())) else {
            let next = log.find_batch(offset)?.map_or(below, |(header, _)| header.base_offset);
            return Ok(BatchScan::EmptyBelow(next.min(below)));
        };
        if isolation == Isolation::Committed && batches.iter().any(|batch| batch.header.attributes.is_transactional()) {
            mark_aborted(&mut batches, &log.aborted_transactions(offset, end)?);
        }
        Ok(BatchScan::Batches(part, batches))
    }

    fn scan_tier(&self, request: ReadRequest, isolation: Isolation) -> Result<BatchScan, PartitionReadError> {
        let (read, aborted) = match self.read_tier(request, isolation) {
            Err(error) if error.is_loading() => return Ok(BatchScan::EmptyBelow(request.offset)),
            read => read?,
        };
        let bytes = read.batches.concat();
        let mut batches = list_bytes(&bytes, request.until);
        if batches.is_empty() {
            return Ok(BatchScan::EmptyBelow(read.next_offset));
        }
        mark_aborted(&mut batches, &aborted);
        Ok(BatchScan::Batches(FramePart::Bytes(bytes.into()), batches))
    }
}

fn log_of(core: &State) -> Result<&Log, PartitionReadError> {
    core.log.as_ref().ok_or(PartitionReadError::NotLeader)
}

fn mark_aborted(batches: &mut [ScannedBatch], transactions: &[AbortedTransaction]) {
    for aborted in transactions {
        let from = batches.partition_point(|batch| batch.header.last_offset() < aborted.first_offset);
        let within = batches[from..].iter_mut().take_while(|batch| batch.header.base_offset < aborted.last_offset);
        for ScannedBatch { header, is_aborted, .. } in within {
            *is_aborted |= header.attributes.is_transactional() && header.producer_id == aborted.producer_id;
        }
    }
}

/// The complete batches of `part`, up to the one that reaches the offset `end`.
fn list(log: &Log, part: Option<&FramePart>, end: i64) -> Result<Vec<ScannedBatch>, LogError> {
    match part {
        None => Ok(Vec::new()),
        Some(FramePart::Bytes(bytes)) => Ok(list_bytes(bytes, end)),
        Some(FramePart::File { file, position, len }) => list_file(&**file, *position, *len, end)
            .map_err(|source| LogError::Io { what: "reading", path: log.dir().to_path_buf(), source }),
    }
}

fn list_bytes(bytes: &[u8], end: i64) -> Vec<ScannedBatch> {
    let mut batches = Vec::new();
    for batch in Batches::new(bytes).flatten() {
        if push(&mut batches, batch.header).1 >= end {
            break;
        }
    }
    batches
}

fn list_file(file: &dyn DiskFile, position: u64, len: usize, end: i64) -> io::Result<Vec<ScannedBatch>> {
    let (mut batches, mut buffer) = (Vec::new(), [0; HEADER_SCAN_BYTES]);
    let (mut at, mut next_offset, mut buffered) = (0, i64::MIN, 0..0);
    while at + HEADER_BYTES <= len && next_offset < end {
        if at + HEADER_BYTES > buffered.end {
            buffered = at..len.min(at + HEADER_SCAN_BYTES);
            file.read_exact_at(&mut buffer[..buffered.len()], position + at as u64)?;
        }
        let header = BatchHeader::read(&buffer[at - buffered.start..buffered.len()]);
        let Some(header) = header.ok().filter(|header| at + header.size() <= len) else { break };
        (at, next_offset) = push(&mut batches, header);
    }
    Ok(batches)
}

/// Adds the next batch, and returns the position and the offset after it.
fn push(batches: &mut Vec<ScannedBatch>, header: BatchHeader) -> (usize, i64) {
    let at = batches.last().map_or(0, |last| last.bytes.end);
    batches.push(ScannedBatch { header, bytes: at..at + header.size(), is_aborted: false });
    (at + header.size(), header.next_offset())
}
