//! Reads a partition through the objects of its segments. No function waits: one that lacks an object has it requested, fails with
//! [`ReadError::Loading`], and is called again when the object has arrived.

mod offset_index;
mod walk;

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use andiron_protocol::batch::Batch;
use andiron_protocol::time_bound::{TimeBound, TimeBoundRequest};
use andiron_storage::{AbortedTransaction, TieredState, TimestampAndOffset};
use bytes::Bytes;

use self::walk::{Place, Walk};
use crate::limits::READ_AHEAD_SEGMENTS;
use crate::objects::{Index, Object, find_index};
use crate::{Lineage, Piece, RemoteSegment, RemoteSegments, SegmentState};

/// Why a read has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("the records are being loaded from tiered storage")]
    Loading,
    #[error("{0}")]
    Unavailable(String),
    #[error("the object {key} is damaged: {reason}")]
    Damaged { key: String, reason: String },
    #[error("no tiered segment has the offset {0}")]
    Missing(i64),
}

/// A range of an object, or all of it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Wanted {
    pub key: String,
    pub range: Option<(u64, u64)>,
    pub checksum: Option<u32>,
}

impl Wanted {
    /// Whether it is of [`Object::Log`].
    pub fn is_of_batches(&self) -> bool {
        self.key.ends_with(".log")
    }
}

/// Where a reader goes on in a segment, without its index.
#[derive(Clone, Debug)]
pub struct Cursor {
    pub segment: Arc<RemoteSegment>,
    /// No batch before the cursor has this offset or a later one.
    pub offset: i64,
    place: Place,
}

impl Cursor {
    pub fn position(&self) -> u64 {
        self.place.position
    }
}

/// Bytes of [`Object::Log`].
#[derive(Clone, Debug)]
pub struct LogRange<'a> {
    pub key: &'a str,
    pub positions: Range<u64>,
    pub object_bytes: u64,
}

/// The objects that have been loaded, as one read sees them. Their lengths and checksums are as wanted.
pub trait Objects {
    fn get(&self, wanted: Wanted) -> Result<Bytes, ReadError>;

    /// Requests what a later read is likely to want, if there is room. Returns it if it is there already.
    fn prefetch(&self, wanted: Wanted) -> Option<Bytes>;

    /// Returns loaded bytes that have the first of the positions, with their own position. If there are none and the read has no
    /// result without them, it `is_needed`, and they are requested.
    fn get_batches(&self, range: LogRange<'_>, is_needed: bool) -> Result<(u64, Bytes), ReadError>;

    /// Requests the missing parts of a range, as far as there is room and they are worth a request.
    fn prefetch_batches(&self, range: LogRange<'_>);

    /// Says that the read does not need these bytes any more.
    fn release(&self, range: LogRange<'_>);

    /// Makes the read that of a reader at this offset. Returns its cursor if it has read up to there.
    fn resume(&self, offset: i64) -> Option<Cursor>;

    /// Notes which batches the reader gets, and whether the tier ends with them. Returns how many bytes it may read ahead.
    fn note_read(&self, batches: Range<Cursor>, is_last: bool) -> u64;
}

/// How much to read from where.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest {
    pub offset: i64,
    /// No batch is needed after the one that reaches this offset.
    pub until: i64,
    /// No batch may reach beyond this offset.
    pub below: i64,
    pub bytes_max: usize,
    /// Return the first batch even if it is larger.
    pub at_least_one: bool,
}

/// Verified batches of one segment.
#[derive(Debug, Default)]
pub struct RemoteRead {
    /// In pieces, which share their memory with the cache.
    pub batches: Vec<Bytes>,
    /// Above the requested offset without any batch if the tier ends in a gap that compaction has left.
    pub next_offset: i64,
    pub has_transactions: bool,
}

/// The part of a log below its local start offset.
pub struct RemoteLog<'a> {
    pub segments: &'a RemoteSegments,
    pub lineage: &'a Lineage,
    pub objects: &'a dyn Objects,
}

fn damaged(segment: &RemoteSegment, object: Object, reason: impl ToString) -> ReadError {
    ReadError::Damaged { key: segment.key(object), reason: reason.to_string() }
}

fn manifest(segment: &RemoteSegment) -> Wanted {
    Wanted { key: segment.key(Object::Manifest), range: None, checksum: None }
}

/// `None` if the index is empty.
fn wanted_index(segment: &RemoteSegment, manifest: &[u8], index: Index) -> Result<Option<Wanted>, ReadError> {
    let place = find_index(manifest, index).map_err(|reason| damaged(segment, Object::Manifest, reason))?;
    let checksum = segment.summary.map(|summary| summary.checksums[index as usize]);
    if !place.is_empty() {
        return Ok(Some(Wanted { key: segment.key(Object::Indexes), range: Some((place.start, place.end)), checksum }));
    }
    // The checksum of no bytes is 0.
    if checksum.unwrap_or(0) == 0 { Ok(None) } else { Err(damaged(segment, Object::Manifest, "an index is missing")) }
}

fn read_index(objects: &dyn Objects, segment: &RemoteSegment, index: Index) -> Result<Bytes, ReadError> {
    let wanted = wanted_index(segment, &objects.get(manifest(segment))?, index)?;
    wanted.map_or(Ok(Bytes::new()), |wanted| objects.get(wanted))
}

/// The state with which a follower continues after a segment.
pub fn state_after(objects: &dyn Objects, segment: &RemoteSegment) -> Result<TieredState, ReadError> {
    let [snapshot, epochs] = [Index::ProducerSnapshot, Index::LeaderEpoch].map(|it| read_index(objects, segment, it));
    TieredState::decode(segment.offsets.end, &snapshot?, &epochs?).map_err(|why| damaged(segment, Object::Indexes, why))
}

impl RemoteLog<'_> {
    /// `None` from the local start offset on.
    fn piece_at(&self, offset: i64) -> Result<Option<Piece<'_>>, ReadError> {
        if offset >= self.lineage.local_start {
            return Ok(None);
        }
        self.segments.piece_at(offset, self.lineage).map(Some).ok_or(ReadError::Missing(offset))
    }

    /// Returns the batches that are loaded, up to the first that is not. Fails only if that leaves none.
    pub fn read(&self, request: ReadRequest) -> Result<RemoteRead, ReadError> {
        let mut read = RemoteRead { next_offset: request.offset, ..RemoteRead::default() };
        if request.bytes_max == 0 && !request.at_least_one {
            return Ok(read);
        }
        while read.batches.is_empty()
            && let Some(best) = self.piece_at(read.next_offset)?
        {
            let offset = read.next_offset;
            let cursor = self.objects.resume(offset).filter(|cursor| self.continues(cursor, offset));
            let mut walk = match &cursor {
                Some(Cursor { segment, place, .. }) => {
                    let piece = Piece { segment, end: segment.agreed_end(self.lineage) };
                    Walk::at(self.objects, piece, offset, *place)
                }
                None => Walk::new(self.objects, best, offset)?,
            };
            let is_exhausted = fill(&mut walk, request, &mut read);
            if is_exhausted == Ok(true) && read.batches.is_empty() {
                read.next_offset = walk.piece.end;
            }
            self.finish(&walk, offset..read.next_offset);
            match is_exhausted {
                Ok(true) => {}
                Err(error) if read.batches.is_empty() => return Err(error),
                _ => break,
            }
        }
        Ok(read)
    }

    /// Whether the segment of a cursor has this log's record at `offset`. It is kept even if one that overlaps it reaches further.
    fn continues(&self, cursor: &Cursor, offset: i64) -> bool {
        self.segments.state(cursor.segment.id) == Some(SegmentState::CopyFinished)
            && (cursor.segment.offsets.start..cursor.segment.agreed_end(self.lineage)).contains(&offset)
    }

    /// Notes how far a reader has got with these offsets, and reads ahead.
    fn finish(&self, walk: &Walk<'_>, offsets: Range<i64>) {
        let cursor = |offset, place| Cursor { segment: Arc::clone(walk.piece.segment), offset, place };
        let first = walk.first.unwrap_or(walk.place);
        walk.release_before(first);
        let is_last = offsets.end >= self.lineage.local_start;
        let bytes = self.objects.note_read(cursor(offsets.start, first)..cursor(offsets.end, walk.place), is_last);
        if !is_last {
            self.read_ahead(walk.piece, walk.place.position, bytes);
        }
    }

    fn read_ahead<'a>(&'a self, mut piece: Piece<'a>, mut position: u64, mut bytes: u64) {
        for _ in 0..READ_AHEAD_SEGMENTS {
            let end = piece.segment.bytes.min(position.saturating_add(bytes));
            let key = piece.segment.key(Object::Log);
            self.objects.prefetch_batches(LogRange {
                key: &key,
                positions: position..end,
                object_bytes: piece.segment.bytes,
            });
            bytes -= end.saturating_sub(position);

            let Some(next) = self.piece_at(piece.end).ok().flatten().filter(|_| bytes > 0) else { return };
            offset_index::prefetch(self.objects, next.segment);
            // Without its index it is not known where a read of an overlapping segment begins.
            if next.segment.offsets.start < piece.end {
                return;
            }
            piece = next;
            position = 0;
        }
    }

    /// The aborted transactions that overlap `offsets` and end in the tier. If later ones may overlap them too, also returns the
    /// offset from which the local log has those.
    pub fn aborted(&self, offsets: Range<i64>) -> Result<(Vec<AbortedTransaction>, Option<i64>), ReadError> {
        let (mut found, mut from) = (Vec::new(), offsets.start);
        while let Some(Piece { segment, end }) = self.piece_at(from)? {
            let index = segment.has_aborted.then(|| read_index(self.objects, segment, Index::Transaction));
            let index = index.transpose()?.unwrap_or_default();
            for aborted in AbortedTransaction::all_in(&index).filter(|it| (from..end).contains(&it.last_offset)) {
                found.extend((aborted.first_offset < offsets.end).then_some(aborted));
                // All later entries start at or after this last stable offset.
                if aborted.last_stable_offset >= offsets.end {
                    return Ok((found, None));
                }
            }
            from = self.segments.next_aborted_or_gap(end).min(self.lineage.local_start).max(end);
        }
        Ok((found, Some(from)))
    }

    /// The first record from `*from` on with at least this timestamp. `*from` passes the records that have none, so that the next
    /// call after [`ReadError::Loading`] goes on there.
    pub fn search(&self, timestamp: i64, from: &mut i64) -> Result<Option<TimestampAndOffset>, ReadError> {
        *from = self.lineage.start.max(*from);
        while let Some(piece) = self.piece_at(*from)? {
            if piece.segment.max_timestamp >= timestamp
                && let Some(found) = self.search_in(piece, timestamp, from)?
            {
                return Ok(Some(found));
            }
            *from = piece.end;
        }
        Ok(None)
    }

    fn search_in(
        &self,
        piece: Piece<'_>,
        timestamp: i64,
        from: &mut i64,
    ) -> Result<Option<TimestampAndOffset>, ReadError> {
        let index = read_index(self.objects, piece.segment, Index::Time)?;
        let entries = index.as_chunks::<12>().0;
        let earlier = entries.partition_point(|entry| number(&entry[..8]) < timestamp);
        let passed = entries[..earlier].last().map_or(0, |entry| number(&entry[8..]));
        *from = piece.segment.offsets.start.saturating_add(passed).max(*from);

        let mut walk = Walk::new(self.objects, piece, *from)?;
        let found = Self::search_batches(&mut walk, timestamp, from);
        walk.release_before(walk.place);
        found
    }

    fn search_batches(
        walk: &mut Walk<'_>,
        timestamp: i64,
        from: &mut i64,
    ) -> Result<Option<TimestampAndOffset>, ReadError> {
        let mut scratch = Vec::new();
        while let Some((header, bytes)) = walk.next(true)? {
            if header.max_timestamp >= timestamp {
                let records = Batch { header, bytes: &bytes }.records(&mut scratch);
                let mut records = records.map_err(|error| damaged(walk.piece.segment, Object::Log, error))?.flatten();
                if let Some(record) = records.find(|record| record.offset >= *from && record.timestamp >= timestamp) {
                    let leader_epoch = Some(header.partition_leader_epoch).filter(|epoch| *epoch >= 0);
                    return Ok(Some(TimestampAndOffset {
                        timestamp: record.timestamp,
                        offset: record.offset,
                        leader_epoch,
                    }));
                }
            }
            *from = header.next_offset();
        }
        Ok(None)
    }

    /// The first record with the greatest timestamp, unless that is below `at_least`. As in a local log, the whole first segment
    /// counts, also before the log start offset. `*from` is as in [`RemoteLog::search`].
    pub fn newest(&self, at_least: i64, from: &mut i64) -> Result<Option<TimestampAndOffset>, ReadError> {
        let mut pieces = Vec::new();
        let mut offset = self.lineage.start;
        while let Some(piece) = self.piece_at(offset)? {
            offset = piece.end;
            if piece.segment.bytes > 0 && piece.segment.max_timestamp >= at_least {
                pieces.push(piece);
            }
        }
        pieces.sort_by_key(|piece| Reverse(piece.segment.max_timestamp));
        for piece in pieces {
            if self.has_timestamps(piece.segment)? {
                return self.search_in(piece, piece.segment.max_timestamp, from);
            }
        }
        Ok(None)
    }

    /// A segment without them has an empty time index, and the time of its file as its greatest timestamp.
    fn has_timestamps(&self, segment: &RemoteSegment) -> Result<bool, ReadError> {
        match segment.summary {
            // The checksum of no bytes is 0.
            Some(summary) => Ok(summary.checksums[Index::Time as usize] != 0),
            None => Ok(wanted_index(segment, &self.objects.get(manifest(segment))?, Index::Time)?.is_some()),
        }
    }

    /// Goes on from `bound` up to the local start offset. Any record of a segment that Apache Kafka has copied may match.
    pub fn extend_time_bound(&self, request: TimeBoundRequest, bound: &mut TimeBound) -> Result<(), ReadError> {
        while bound.examined < request.until
            && let Some(Piece { segment, end }) = self.piece_at(bound.examined)?
        {
            let matching_end = match segment.summary {
                Some(summary) if summary.min_timestamp > request.timestamp => None,
                Some(summary) if segment.max_timestamp > request.timestamp => {
                    let checksum = summary.checksums.last().copied();
                    let blocks =
                        self.objects.get(Wanted { key: segment.key(Object::Timestamps), range: None, checksum })?;
                    let last =
                        blocks.as_chunks::<16>().0.iter().rfind(|block| number(&block[8..]) <= request.timestamp);
                    last.map(|block| number(&block[..8]))
                }
                _ => Some(end),
            };
            let examined = end.min(request.until);
            bound.end = matching_end.filter(|end| *end > bound.examined).map_or(bound.end, |end| end.min(examined));
            bound.examined = examined;
        }
        Ok(())
    }
}

/// Adds batches up to a limit of the request. Returns whether the piece has ended before that.
fn fill(walk: &mut Walk<'_>, request: ReadRequest, read: &mut RemoteRead) -> Result<bool, ReadError> {
    let mut total = 0;
    while read.next_offset < request.until {
        let Some((header, bytes)) = walk.next(read.batches.is_empty())? else { return Ok(true) };
        total += bytes.len();
        let fits = total <= request.bytes_max || (read.batches.is_empty() && request.at_least_one);
        if !fits || header.next_offset() > request.below {
            walk.step_back();
            break;
        }
        match read.batches.last_mut().and_then(|last| Some((walk.passed(last.len() + bytes.len())?, last))) {
            Some((joined, last)) => *last = joined,
            None => read.batches.push(bytes),
        }
        read.next_offset = header.next_offset();
        read.has_transactions |= header.attributes.is_transactional();
    }
    Ok(false)
}

/// A big-endian number of eight bytes, or an unsigned one of fewer.
fn number(bytes: &[u8]) -> i64 {
    bytes.iter().fold(0, |number, byte| (number << 8) | i64::from(*byte))
}
