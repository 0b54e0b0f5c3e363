//! Reads the batches of a segment in turn, and verifies each. Damage to an index or a header must not pass for a gap in the offsets.

use std::ops::Range;

use andiron_protocol::batch::{Batch, BatchHeader, HEADER_BYTES};
use bytes::Bytes;

use super::{LogRange, Objects, ReadError, damaged, offset_index};
use crate::Piece;
use crate::objects::Object;

/// The start of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) position: u64,
    /// The lowest base offset that the batch may have; `None` at an entry of the index.
    expected: Option<i64>,
}

pub(super) struct Walk<'a> {
    objects: &'a dyn Objects,
    pub(super) piece: Piece<'a>,
    key: String,
    /// Batches that end before this offset are skipped.
    from: i64,
    /// The position at which it began.
    origin: u64,
    /// Of the next batch.
    pub(super) place: Place,
    /// Of the first and of the last batch that was returned.
    pub(super) first: Option<Place>,
    last: Place,
    /// The loaded bytes that were used last, with their position.
    chunk: (u64, Bytes),
}

impl<'a> Walk<'a> {
    /// Begins at a batch that ends before `from`, or at the first, so that each batch that is returned has a known predecessor.
    pub(super) fn new(objects: &'a dyn Objects, piece: Piece<'a>, from: i64) -> Result<Walk<'a>, ReadError> {
        let position = offset_index::position_before(objects, piece.segment, from)?;
        if position > 0 && position >= piece.segment.bytes {
            return Err(damaged(piece.segment, Object::Indexes, "an entry of the offset index is beyond the segment"));
        }
        let expected = (position == 0).then_some(piece.segment.offsets.start);
        Ok(Walk::at(objects, piece, from, Place { position, expected }))
    }

    /// Begins at a place of an earlier walk through the same segment.
    pub(super) fn at(objects: &'a dyn Objects, piece: Piece<'a>, from: i64, place: Place) -> Walk<'a> {
        let key = piece.segment.key(Object::Log);
        Walk {
            objects,
            piece,
            key,
            from,
            origin: place.position,
            place,
            first: None,
            last: place,
            chunk: (0, Bytes::new()),
        }
    }

    /// Goes back before the batch that was returned last.
    pub(super) fn step_back(&mut self) {
        self.place = self.last;
    }

    /// Lets the cache drop what the walk has read before a place.
    pub(super) fn release_before(&self, place: Place) {
        if self.origin < place.position {
            self.objects.release(self.range(self.origin..place.position));
        }
    }

    /// The last bytes before the next batch, if they are all in the current chunk.
    pub(super) fn passed(&self, count: usize) -> Option<Bytes> {
        let (start, chunk) = &self.chunk;
        let end = usize::try_from(self.place.position.checked_sub(*start)?).ok().filter(|end| *end <= chunk.len())?;
        Some(chunk.slice(end.checked_sub(count)?..end))
    }

    /// `None` at the end of the piece. A batch that is missing is requested only if it `is_needed`.
    pub(super) fn next(&mut self, is_needed: bool) -> Result<Option<(BatchHeader, Bytes)>, ReadError> {
        let segment = self.piece.segment;
        while self.place.position < segment.bytes {
            let Place { position, expected } = self.place;
            let header = self.header_at(position, is_needed)?;
            let end = position + header.size() as u64;
            let bytes = self.bytes(position..end, is_needed)?;
            if !segment.is_valid(&Batch { header, bytes: &bytes }, expected.unwrap_or(segment.offsets.start)) {
                return Err(self.corrupt(position));
            }
            let is_misplaced = match expected {
                None => header.next_offset() > self.from,
                // Compaction leaves gaps. A corrupt base offset also makes the batch overlap the next one.
                Some(expected) if header.base_offset > expected && end < segment.bytes => {
                    self.header_at(end, is_needed)?.base_offset < header.next_offset()
                }
                Some(_) => false,
            };
            if is_misplaced {
                return Err(self.corrupt(position));
            } else if header.next_offset() > self.piece.end {
                break;
            }
            self.last =
                std::mem::replace(&mut self.place, Place { position: end, expected: Some(header.next_offset()) });
            if header.next_offset() > self.from {
                self.first.get_or_insert(self.last);
                return Ok(Some((header, bytes)));
            }
        }
        Ok(None)
    }

    fn corrupt(&self, position: u64) -> ReadError {
        damaged(self.piece.segment, Object::Log, format_args!("the batch at position {position} is corrupt"))
    }

    fn range(&self, positions: Range<u64>) -> LogRange<'_> {
        LogRange { key: &self.key, positions, object_bytes: self.piece.segment.bytes }
    }

    fn header_at(&mut self, position: u64, is_needed: bool) -> Result<BatchHeader, ReadError> {
        let bytes = self.bytes(position..position + HEADER_BYTES as u64, is_needed)?;
        BatchHeader::read(&bytes).map_err(|_| self.corrupt(position))
    }

    fn bytes(&mut self, range: Range<u64>, is_needed: bool) -> Result<Bytes, ReadError> {
        if range.end > self.piece.segment.bytes {
            return Err(self.corrupt(range.start));
        }
        let first = self.within_chunk(range.clone(), is_needed)?;
        let mut position = range.start + first.len() as u64;
        if position == range.end {
            return Ok(first);
        }
        let mut parts = vec![first];
        while position < range.end {
            let part = self.within_chunk(position..range.end, is_needed)?;
            position += part.len() as u64;
            parts.push(part);
        }
        Ok(parts.concat().into())
    }

    /// The part of a range that is in the chunk of its start.
    fn within_chunk(&mut self, range: Range<u64>, is_needed: bool) -> Result<Bytes, ReadError> {
        if !(self.chunk.0..self.chunk.0 + self.chunk.1.len() as u64).contains(&range.start) {
            self.chunk = self.objects.get_batches(self.range(range.clone()), is_needed)?;
        }
        let (start, bytes) = &self.chunk;
        Ok(bytes.slice((range.start - start) as usize..bytes.len().min((range.end - start) as usize)))
    }
}
