//! The readers of tiered records, each known by the offset that it asks for: their cursors, and their shares of the cache. A
//! reader wants to read further ahead the more it has read. If all want more than there is, each gets the same fraction.

use std::collections::BTreeMap;
use std::ops::Range;

use andiron_tier::read::Cursor;

use crate::limits::{
    TIER_ENTRY_BYTES_MIN, TIER_READ_AHEAD_REQUESTS, TIER_READER_CHECK_MS, TIER_READER_MS, TIER_REQUEST_CHUNKS,
};
use crate::partition::PartitionId;

/// A partition and an offset.
pub(super) type ReaderId = (PartitionId, i64);

pub(super) struct Readers {
    /// What all may read ahead.
    bytes_max: u64,
    chunk_bytes: u64,
    readers: BTreeMap<ReaderId, Reader>,
    wanted_bytes: u64,
    check_at: i64,
}

#[derive(Default)]
struct Reader {
    /// Around the batches of its last read.
    batches: Option<Range<Cursor>>,
    /// The bytes before those.
    passed_bytes: u64,
    wanted_bytes: u64,
    used_at: i64,
}

pub(super) struct Resumed {
    pub(super) cursor: Option<Cursor>,
    /// The batches that the reader has evidently got.
    pub(super) passed: Option<Range<Cursor>>,
    pub(super) share: u64,
}

fn size(batches: &Range<Cursor>) -> u64 {
    batches.end.position() - batches.start.position()
}

impl Readers {
    pub(super) fn new(bytes_max: u64, chunk_bytes: u64) -> Readers {
        Readers { bytes_max, chunk_bytes, readers: BTreeMap::new(), wanted_bytes: 0, check_at: i64::MIN }
    }

    pub(super) fn is_crowded(&self) -> bool {
        self.wanted_bytes > self.bytes_max
    }

    /// Continues the reader whose last read has reached this offset, or else adds one.
    pub(super) fn resume(&mut self, (id, offset): ReaderId, now: i64) -> Resumed {
        self.expire(now);
        let nearest = self.readers.range((id, i64::MIN)..=(id, offset)).next_back();
        let known =
            nearest.filter(|((_, at), reader)| reader.batches.as_ref().map_or(*at, |it| it.end.offset) >= offset);
        let mut reader = known.map(|(known, _)| *known).and_then(|known| self.remove(known)).unwrap_or_default();

        let passed = reader.batches.take_if(|batches| batches.end.offset == offset);
        if let Some(passed) = &passed {
            reader.passed_bytes += size(passed);
            reader.batches = Some(passed.end.clone()..passed.end.clone());
        }
        let cursor = reader.batches.as_ref().map(|batches| batches.start.clone());
        let wanted_bytes = self.wanted_after(reader.passed_bytes);
        Resumed { cursor, passed, share: self.insert((id, offset), Reader { wanted_bytes, used_at: now, ..reader }) }
    }

    /// Returns the reader's share.
    pub(super) fn note_read(&mut self, id: ReaderId, batches: Range<Cursor>, is_last: bool, now: i64) -> u64 {
        let passed_bytes = self.remove(id).map_or(0, |reader| reader.passed_bytes);
        let wanted_bytes = if is_last { 0 } else { self.wanted_after(passed_bytes + size(&batches)) };
        self.insert(id, Reader { batches: Some(batches), passed_bytes, wanted_bytes, used_at: now })
    }

    fn wanted_after(&self, read_bytes: u64) -> u64 {
        (self.chunk_bytes + 2 * read_bytes).min(self.chunk_bytes * TIER_REQUEST_CHUNKS * TIER_READ_AHEAD_REQUESTS)
    }

    /// Returns the reader's share.
    fn insert(&mut self, id: ReaderId, reader: Reader) -> u64 {
        let wanted_bytes = reader.wanted_bytes;
        self.wanted_bytes += wanted_bytes;
        self.wanted_bytes -= self.readers.insert(id, reader).map_or(0, |replaced| replaced.wanted_bytes);
        if !self.is_crowded() {
            return wanted_bytes;
        }
        let fraction = self.bytes_max as f64 / self.wanted_bytes as f64;
        ((wanted_bytes as f64 * fraction) as u64).max(TIER_ENTRY_BYTES_MIN).min(wanted_bytes)
    }

    fn remove(&mut self, id: ReaderId) -> Option<Reader> {
        self.readers.remove(&id).inspect(|reader| self.wanted_bytes -= reader.wanted_bytes)
    }

    pub(super) fn forget(&mut self, id: PartitionId) {
        let ids: Vec<ReaderId> = self.readers.range((id, i64::MIN)..=(id, i64::MAX)).map(|(id, _)| *id).collect();
        ids.into_iter().for_each(|id| _ = self.remove(id));
    }

    pub(super) fn expire(&mut self, now: i64) {
        if now >= self.check_at {
            self.check_at = now + TIER_READER_CHECK_MS;
            self.readers.retain(|_, reader| now - reader.used_at < TIER_READER_MS);
            self.wanted_bytes = self.readers.values().map(|reader| reader.wanted_bytes).sum();
        }
    }
}
