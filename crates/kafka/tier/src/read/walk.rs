//! Reads the batches of a segment in turn, and verifies each. Damage to an index or a header must not pass for a gap in the offsets.

use std::ops::Range;

use andiron_protocol::batch::{Batch, BatchHeader, HEADER_BYTES};
use bytes::Bytes;

use super::{ReadError, RemoteLog, Wanted, damaged, number, read_index};
use crate::limits::BATCH_CHUNKS_MAX;
use crate::objects::{Index, Object};
use crate::{Piece, RemoteSegment};

pub(super) struct Walk<'a> {
    log: &'a RemoteLog<'a>,
    piece: Piece<'a>,
    /// Batches that end before this offset are skipped.
    from: i64,
    position: u64,
    /// The lowest base offset that the batch at `position` may have; `None` at an entry of the index.
    expected: Option<i64>,
    /// The chunk that was used last, with its position.
    chunk: (u64, Bytes),
}

pub(super) fn wanted(segment: &RemoteSegment, range: Range<u64>) -> Wanted {
    Wanted { key: segment.key(Object::Log), range: Some((range.start, range.end)), checksum: None }
}

impl<'a> Walk<'a> {
    /// Begins at a batch that ends before `from`, or at the first, so that each batch that is returned has a known predecessor.
    pub(super) fn new(log: &'a RemoteLog<'a>, piece: Piece<'a>, from: i64) -> Result<Walk<'a>, ReadError> {
        let (index, start) = (read_index(log.objects, piece.segment, Index::Offset)?, piece.segment.offsets.start);
        let entries = index.as_chunks::<8>().0;
        let earlier = entries.partition_point(|entry| number(&entry[..4]) < from - start);
        let position = entries[..earlier].last().map_or(0, |entry| number(&entry[4..]).cast_unsigned());
        if position > 0 && position >= piece.segment.bytes {
            return Err(damaged(piece.segment, Object::Indexes, "an entry of the offset index is beyond the segment"));
        }
        Ok(Walk { log, piece, from, position, expected: (position == 0).then_some(start), chunk: (0, Bytes::new()) })
    }

    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// The last bytes before the position, if they are all in the current chunk.
    pub(super) fn passed(&self, count: usize) -> Option<Bytes> {
        let (start, chunk) = &self.chunk;
        let end = usize::try_from(self.position.checked_sub(*start)?).ok().filter(|end| *end <= chunk.len())?;
        Some(chunk.slice(end.checked_sub(count)?..end))
    }

    /// `None` at the end of the piece.
    pub(super) fn next(&mut self) -> Result<Option<(BatchHeader, Bytes)>, ReadError> {
        let segment = self.piece.segment;
        while self.position < segment.bytes {
            let header = self.header_at(self.position)?;
            let end = self.position + header.size() as u64;
            let bytes = self.bytes(self.position..end)?;
            if !segment.is_valid(&Batch { header, bytes: &bytes }, self.expected.unwrap_or(segment.offsets.start)) {
                return Err(self.corrupt(self.position));
            }
            let is_misplaced = match self.expected {
                None => header.next_offset() > self.from,
                // Compaction leaves gaps. A corrupt base offset also makes the batch overlap the next one.
                Some(expected) if header.base_offset > expected && end < segment.bytes => {
                    self.header_at(end)?.base_offset < header.next_offset()
                }
                Some(_) => false,
            };
            if is_misplaced {
                return Err(self.corrupt(self.position));
            } else if header.next_offset() > self.piece.end {
                break;
            }
            (self.position, self.expected) = (end, Some(header.next_offset()));
            if header.next_offset() > self.from {
                return Ok(Some((header, bytes)));
            }
        }
        Ok(None)
    }

    fn corrupt(&self, position: u64) -> ReadError {
        damaged(self.piece.segment, Object::Log, format_args!("the batch at position {position} is corrupt"))
    }

    fn header_at(&mut self, position: u64) -> Result<BatchHeader, ReadError> {
        let bytes = self.bytes(position..position + HEADER_BYTES as u64)?;
        BatchHeader::read(&bytes).map_err(|_| self.corrupt(position))
    }

    fn bytes(&mut self, range: Range<u64>) -> Result<Bytes, ReadError> {
        if range.end > self.piece.segment.bytes {
            return Err(self.corrupt(range.start));
        } else if range.end - range.start > BATCH_CHUNKS_MAX * self.log.chunk_size() {
            return self.log.objects.get(wanted(self.piece.segment, range));
        }
        let first = self.within_chunk(range.clone())?;
        if first.len() as u64 == range.end - range.start {
            return Ok(first);
        }
        let mut joined = Vec::with_capacity((range.end - range.start) as usize);
        while range.start + (joined.len() as u64) < range.end {
            joined.extend_from_slice(&self.within_chunk(range.start + joined.len() as u64..range.end)?);
        }
        Ok(joined.into())
    }

    /// The part of a range that is in the chunk of its start.
    fn within_chunk(&mut self, range: Range<u64>) -> Result<Bytes, ReadError> {
        if !(self.chunk.0..self.chunk.0 + self.chunk.1.len() as u64).contains(&range.start) {
            let chunk = self.log.chunk(self.piece.segment, range.start);
            self.chunk = (chunk.start, self.log.objects.get(wanted(self.piece.segment, chunk))?);
        }
        let (start, bytes) = &self.chunk;
        Ok(bytes.slice((range.start - start) as usize..bytes.len().min((range.end - start) as usize)))
    }
}
