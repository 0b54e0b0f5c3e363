//! Reads that verify every batch. The checksum does not cover a batch's base offset, length, leader epoch and magic byte;
//! these are checked against the neighbouring batches and the leader epoch checkpoint.

use std::io;

use andiron_protocol::batch::{Batch, BatchHeader, HEADER_BYTES};

use super::Log;
use crate::disk::FileRange;
use crate::leader_epoch::LeaderEpochs;
use crate::limits::{BATCH_SEARCH_BYTES_MAX, COPIED_READ_BYTES_MAX};
use crate::scan::{Scan, ScanError, find_header};
use crate::segment::Segment;
use crate::types::{LogError, ReadError};

/// A batch boundary.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cursor {
    /// The index of the segment.
    pub(super) segment: usize,
    pub(super) position: u64,
    /// The lowest base offset that a batch here can have.
    pub(super) offset: i64,
}

/// Complete, valid batches of one segment.
#[derive(Debug, Default)]
pub struct VerifiedRead {
    /// Where they are; `None` if there are none.
    pub range: Option<FileRange>,
    /// Their bytes, if these are at most [`COPIED_READ_BYTES_MAX`]; otherwise empty.
    pub copy: Vec<u8>,
    /// The offset after the last batch.
    pub next_offset: i64,
    pub(super) damage: Option<Cursor>,
    /// Whether the size limit or the upper bound ended the read.
    limited: bool,
}

impl VerifiedRead {
    /// The offset of the corrupt batch that ended the read.
    pub fn corrupt_offset(&self) -> Option<i64> {
        self.damage.map(|cursor| cursor.offset)
    }
}

#[derive(Clone, Copy)]
struct ReadRequest {
    offset: i64,
    max_bytes: usize,
    below: i64,
    at_least_one: bool,
}

impl Log {
    /// Like [`Log::read`] for an offset within the log, but stops before the first corrupt batch.
    pub fn read_verified(
        &self,
        offset: i64,
        max_bytes: usize,
        below: i64,
        at_least_one: bool,
    ) -> Result<VerifiedRead, LogError> {
        let request = ReadRequest { offset, max_bytes, below, at_least_one };
        if offset < below.min(self.end) && (at_least_one || max_bytes >= HEADER_BYTES) {
            for segment in self.floor_segment(offset)..self.segments.len() {
                let read = self.io("reading", self.read_segment(segment, request))?;
                if read.range.is_some() || read.damage.is_some() || read.limited {
                    return Ok(read);
                }
            }
        }
        Ok(VerifiedRead { next_offset: offset, ..VerifiedRead::default() })
    }

    /// The offset of a corrupt batch that would make [`Log::truncate_to`] cut at a wrong place, or find a wrong log end.
    pub fn corrupt_offset_at_cut(&mut self, offset: i64) -> Result<Option<i64>, LogError> {
        if offset <= self.local_start_offset() {
            return Ok(None);
        }
        // The truncation follows the headers, which a read from a known position skips.
        self.marks.clear();
        for offset in [offset - 1, offset] {
            let read = self.read_verified(offset, 0, i64::MAX, true)?;
            if read.range.is_none() && read.damage.is_some() {
                return Ok(read.corrupt_offset());
            }
        }
        Ok(None)
    }

    /// A segment's first batch that ends at or after `offset`. Fails if that, or a header before it, is corrupt.
    pub(super) fn first_verified(&self, at: usize, offset: i64) -> Result<Option<FileRange>, ReadError> {
        let request = ReadRequest { offset, max_bytes: 0, below: i64::MAX, at_least_one: true };
        let read = self.io("reading", self.read_segment(at, request))?;
        match read.corrupt_offset() {
            Some(corrupt) if read.range.is_none() => Err(self.corrupt(corrupt)),
            _ => Ok(read.range),
        }
    }

    /// The error of a read that has met a corrupt batch at `offset`.
    pub fn corrupt(&self, offset: i64) -> ReadError {
        ReadError::Corrupt { partition: self.partition.clone(), offset }
    }

    fn read_segment(&self, at: usize, request: ReadRequest) -> io::Result<VerifiedRead> {
        if let Some(cursor) = self.seek(at, request.offset)? {
            let read = self.scan_verified(cursor, request)?;
            if read.range.is_some() || read.damage.is_none() {
                return Ok(read);
            }
        }
        // The index or a skipped header may be what is corrupt. Start at a batch that is known to be valid.
        let segment = &self.segments[at];
        let mut position = segment.floor_position(request.offset)?;
        loop {
            position = segment.indexed_position_before(position)?;
            let read = self.scan_verified(Cursor { segment: at, position, offset: segment.base }, request)?;
            if position == 0 || read.damage.is_none_or(|damage| damage.position > position) {
                return Ok(read);
            }
        }
    }

    /// Finds the batch that contains `offset` by unverified headers; `None` if there seems to be none.
    fn seek(&self, at: usize, offset: i64) -> io::Result<Option<Cursor>> {
        let segment = &self.segments[at];
        if let Some(position) = self.marked_position(offset, segment.base) {
            return Ok(Some(Cursor { segment: at, position: position.into(), offset }));
        }
        let mut next = segment.base;
        let found =
            find_header(&**segment.log()?, segment.floor_position(offset - 1)?, segment.size.into(), |header, _| {
                let reached = header.last_offset() >= offset;
                if !reached {
                    next = header.next_offset();
                }
                reached
            })?;
        let found = found.filter(|(_, header)| header.base_offset <= offset);
        Ok(found.map(|(position, _)| Cursor { segment: at, position, offset: next }))
    }

    fn scan_verified(&self, mut cursor: Cursor, request: ReadRequest) -> io::Result<VerifiedRead> {
        let view = self.view(cursor.segment);
        let file = view.segment.log()?;
        let mut scan = Scan::new(&**file, cursor.position, view.len);
        let mut read = VerifiedRead { next_offset: request.offset, ..VerifiedRead::default() };
        let mut len = 0;
        loop {
            let batch = match scan.next() {
                Ok(None) => break,
                Ok(Some((_, batch))) if view.is_valid(&batch, cursor)? => batch,
                Ok(Some(_)) | Err(ScanError::Torn) => {
                    read.damage = Some(cursor);
                    break;
                }
                Err(ScanError::Io(error)) => return Err(error),
            };
            let (size, next) = (batch.bytes.len(), batch.header.next_offset());
            if next > request.offset {
                let fits = len + size <= request.max_bytes || (len == 0 && request.at_least_one);
                if !fits || next > request.below {
                    read.limited = true;
                    break;
                }
                (len, read.next_offset) = (len + size, next);
                if len <= COPIED_READ_BYTES_MAX {
                    read.copy.extend_from_slice(batch.bytes);
                } else {
                    read.copy.clear();
                }
            }
            (cursor.position, cursor.offset) = (cursor.position + size as u64, next);
        }
        read.range = (len > 0).then(|| FileRange { file: file.clone(), position: cursor.position - len as u64, len });
        Ok(read)
    }

    pub(super) fn segment_end(&self, at: usize) -> i64 {
        self.segments.get(at + 1).map_or(self.end, |next| next.base)
    }

    pub(super) fn view(&self, at: usize) -> SegmentView<'_> {
        let segment = &self.segments[at];
        SegmentView { segment, epochs: &self.epochs, len: segment.size.into(), end: self.segment_end(at) }
    }
}

/// A segment with the bounds against which its batches are verified.
#[derive(Clone, Copy)]
pub(super) struct SegmentView<'a> {
    pub(super) segment: &'a Segment,
    pub(super) epochs: &'a LeaderEpochs,
    /// The position after its last batch.
    pub(super) len: u64,
    /// Its offsets are below this one.
    pub(super) end: i64,
}

impl SegmentView<'_> {
    /// Whether `batch` is intact and can be the batch at `cursor`.
    pub(super) fn is_valid(&self, batch: &Batch<'_>, cursor: Cursor) -> io::Result<bool> {
        let header = &batch.header;
        // The checkpoint lists no negative epoch. Only -1 is valid, for a batch without one.
        let (epoch, listed) = (header.partition_leader_epoch, self.epochs.epoch_for(header.last_offset()));
        if header.base_offset < cursor.offset
            || header.last_offset() >= self.end
            || listed.map_or(epoch < -1, |listed| listed != epoch)
            || batch.check_crc().is_err()
        {
            return Ok(false);
        }
        if header.base_offset == cursor.offset {
            return Ok(true);
        }
        // Compaction leaves gaps. A corrupt base offset also makes the batch overlap the next one.
        let following = self.offset_at(cursor.position + batch.bytes.len() as u64)?;
        Ok(following.is_none_or(|following| following >= header.next_offset() || following <= cursor.offset))
    }

    /// The base offset of the batch at `position`, or the end offset of a segment that ends there.
    pub(super) fn offset_at(&self, position: u64) -> io::Result<Option<i64>> {
        if position == self.len {
            return Ok(Some(self.end));
        }
        Ok(self.header_at(position)?.map(|header| header.base_offset))
    }

    pub(super) fn header_at(&self, position: u64) -> io::Result<Option<BatchHeader>> {
        Ok(self.bytes_at(position, HEADER_BYTES)?.and_then(|bytes| BatchHeader::read(&bytes).ok()))
    }

    /// `None` if the range is not within the segment.
    pub(super) fn bytes_at(&self, position: u64, len: usize) -> io::Result<Option<Vec<u8>>> {
        if position + len as u64 > self.len {
            return Ok(None);
        }
        let mut bytes = vec![0; len];
        self.segment.log()?.read_exact_at(&mut bytes, position)?;
        Ok(Some(bytes))
    }

    /// Whether the segment's indexes can hold the base offset of a batch.
    pub(super) fn can_hold(&self, header: &BatchHeader) -> bool {
        u32::try_from(header.base_offset.wrapping_sub(self.segment.base)).is_ok()
    }

    /// The position of the first batch with a valid checksum that begins after `position`, within [`BATCH_SEARCH_BYTES_MAX`].
    pub(super) fn intact_batch_after(&self, position: u64) -> io::Result<Option<u64>> {
        let from = position + 1;
        let len = BATCH_SEARCH_BYTES_MAX.min(self.len.saturating_sub(from) as usize);
        let bytes = self.bytes_at(from, len)?.unwrap_or_default();
        let is_intact = |batch: Batch<'_>| self.can_hold(&batch.header) && batch.check_crc().is_ok();
        let found = (0..bytes.len()).find(|skipped| Batch::first(&bytes[*skipped..]).is_ok_and(is_intact));
        Ok(found.map(|skipped| from + skipped as u64))
    }

    /// Whether the file ends inside the batch at `position`. A corrupt length looks the same, but leaves a valid checksum: that
    /// of a later batch, or its own.
    pub(super) fn ends_inside_batch(&self, position: u64) -> io::Result<bool> {
        let len = (self.len - position) as usize;
        if len > BATCH_SEARCH_BYTES_MAX {
            return Ok(false);
        }
        let Some(header) = self.header_at(position)? else { return Ok(len < HEADER_BYTES) };
        let bytes = self.bytes_at(position, len)?.unwrap_or_default();
        let is_incomplete = header.size() > len && Batch { header, bytes: &bytes }.check_crc().is_err();
        Ok(is_incomplete && self.intact_batch_after(position)?.is_none())
    }
}
