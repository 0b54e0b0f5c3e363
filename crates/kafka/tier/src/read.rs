//! Reads a partition through the objects of its segments. No function waits: one that lacks an object has it requested, fails with
//! [`ReadError::Loading`], and is called again when the object has arrived.

mod walk;

use std::ops::Range;

use andiron_protocol::batch::Batch;
use andiron_protocol::time_bound::{TimeBound, TimeBoundRequest};
use andiron_storage::{AbortedTransaction, TieredState, TimestampAndOffset};
use bytes::Bytes;

use self::walk::Walk;
use crate::limits::{CHUNK_BYTES_MAX, READ_AHEAD_REQUESTS, REQUEST_CHUNKS};
use crate::objects::{Index, Object, find_index};
use crate::{Lineage, Piece, RemoteSegment, RemoteSegments};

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

/// The objects that have been loaded. Their lengths and checksums are as wanted.
pub trait Objects {
    fn get(&self, wanted: Wanted) -> Result<Bytes, ReadError>;

    /// Requests what a later read is likely to want, if there is room. Returns it if it is there already.
    fn prefetch(&self, wanted: Wanted) -> Option<Bytes>;

    /// Requests the missing ones of consecutive ranges of an object at once, if there is room for all.
    fn prefetch_all(&self, ranges: Vec<Wanted>);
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
    /// `rsm.config.chunk.size`
    pub chunk_bytes: u32,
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

    fn chunk_size(&self) -> u64 {
        u64::from(self.chunk_bytes).clamp(1, CHUNK_BYTES_MAX)
    }

    /// The chunk that has a position of a segment.
    fn chunk(&self, segment: &RemoteSegment, position: u64) -> Range<u64> {
        let start = position - position % self.chunk_size();
        start..segment.bytes.min(start + self.chunk_size())
    }

    /// Returns the batches that are loaded, up to the first that is not. Fails only if that leaves none.
    pub fn read(&self, request: ReadRequest) -> Result<RemoteRead, ReadError> {
        let mut read = RemoteRead { next_offset: request.offset, ..RemoteRead::default() };
        while read.batches.is_empty()
            && let Some(piece) = self.piece_at(read.next_offset)?
        {
            let mut walk = Walk::new(self, piece, read.next_offset)?;
            let is_exhausted = fill(&mut walk, request, &mut read);
            self.read_ahead(piece, walk.position());
            match is_exhausted {
                Ok(true) if read.batches.is_empty() => read.next_offset = piece.end,
                Err(error) if read.batches.is_empty() => return Err(error),
                _ => break,
            }
        }
        Ok(read)
    }

    fn read_ahead<'a>(&'a self, mut piece: Piece<'a>, mut position: u64) {
        for _ in 0..READ_AHEAD_REQUESTS {
            if position >= piece.segment.bytes {
                let Ok(Some(next)) = self.piece_at(piece.end) else { return };
                let manifest = self.objects.prefetch(manifest(next.segment));
                let index = manifest.and_then(|it| wanted_index(next.segment, &it, Index::Offset).ok()?);
                index.and_then(|index| self.objects.prefetch(index));
                // Without its index it is not known where a read of an overlapping segment begins.
                if next.segment.offsets.start < piece.end || next.segment.bytes == 0 {
                    return;
                }
                (piece, position) = (next, 0);
            }
            let end = piece.segment.bytes.min((position + 1).next_multiple_of(REQUEST_CHUNKS * self.chunk_size()));
            let mut chunks = Vec::new();
            while position < end {
                let chunk = self.chunk(piece.segment, position);
                position = chunk.end;
                chunks.push(walk::wanted(piece.segment, chunk));
            }
            self.objects.prefetch_all(chunks);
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
            from = end;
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

        let (mut walk, mut scratch) = (Walk::new(self, piece, *from)?, Vec::new());
        while let Some((header, bytes)) = walk.next()? {
            if header.max_timestamp >= timestamp {
                let records = Batch { header, bytes: &bytes }.records(&mut scratch);
                let mut records = records.map_err(|error| damaged(piece.segment, Object::Log, error))?.flatten();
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

    /// The greatest timestamp of the segments.
    pub fn max_timestamp(&self) -> Result<Option<i64>, ReadError> {
        let (mut max, mut offset) = (None, self.lineage.start);
        while let Some(piece) = self.piece_at(offset)? {
            (max, offset) = (max.max(Some(piece.segment.max_timestamp)), piece.end);
        }
        Ok(max)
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
        let Some((header, bytes)) = walk.next()? else { return Ok(true) };
        total += bytes.len();
        let fits = total <= request.bytes_max || (read.batches.is_empty() && request.at_least_one);
        if !fits || header.next_offset() > request.below {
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
