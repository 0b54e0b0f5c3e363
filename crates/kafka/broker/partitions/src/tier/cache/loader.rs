//! The cache as one read sees it. It decides how much to request, and collects the requests for its caller.

use std::cell::{Cell, RefCell};
use std::ops::Range;

use bytes::Bytes;
use parking_lot::Mutex;

use andiron_protocol::batch::HEADER_BYTES;
use andiron_tier::objects::Object;
use andiron_tier::read::{Cursor, LogRange, Objects, ReadError, Wanted};

use super::readers::Resumed;
use super::{Cache, Extent, Pool, batches, weight};
use crate::limits::{TIER_READ_AHEAD_REQUESTS, TIER_REQUEST_CHUNKS, TIER_SEARCH_BYTES, TIER_SMALL_BYTES};
use crate::partition::PartitionId;

pub(in crate::tier) struct Loader<'a> {
    cache: &'a Mutex<Cache>,
    partition: PartitionId,
    now: i64,
    /// False while the quota is exceeded.
    may_request: bool,
    /// How many bytes it may read ahead.
    share: Cell<u64>,
    requests: RefCell<Vec<Wanted>>,
    is_refused: Cell<bool>,
}

impl<'a> Loader<'a> {
    pub(in crate::tier) fn new(cache: &'a Mutex<Cache>, partition: PartitionId, now: i64, may_request: bool) -> Self {
        let share = Cell::new(TIER_SEARCH_BYTES);
        Loader { cache, partition, now, may_request, share, requests: RefCell::default(), is_refused: Cell::new(false) }
    }

    /// Returns the requests, each of which must end in [`Cache::fill`], and whether one that the read needs was not made.
    pub(in crate::tier) fn finish(self) -> (Vec<Wanted>, bool) {
        (self.requests.into_inner(), self.is_refused.get())
    }

    fn request(&self, cache: &mut Cache, wanted: Wanted, pool: Pool, is_awaited: bool) -> bool {
        let is_reserved = self.may_request && cache.reserve(&wanted, pool, is_awaited, self.now);
        self.requests.borrow_mut().extend(is_reserved.then_some(wanted));
        is_reserved
    }

    /// Requests the `needed` positions, and more up to `limit` as far as the share and the room allow.
    fn request_batches(&self, cache: &mut Cache, key: &str, needed: Range<u64>, limit: u64) -> bool {
        let count = needed.end - needed.start;
        let part = |bytes: u64| batches(key, needed.start..limit.min(needed.start + bytes.max(count)));
        let share = self.share.get().min(TIER_REQUEST_CHUNKS * cache.chunk_bytes);
        let free = cache.make_room(Pool::Ahead, weight(&part(share)), self.now);
        self.request(cache, part(share.min(free)), Pool::Ahead, true)
            || (count <= TIER_SMALL_BYTES && self.request(cache, part(TIER_SMALL_BYTES), Pool::Small, true))
            // Only what completes a batch, so that no part in this pool waits for another.
            || (count > HEADER_BYTES as u64 && self.request(cache, part(0), Pool::Large, true))
    }

    fn refuse_unless(&self, is_requested: bool) {
        self.is_refused.set(self.is_refused.get() || !is_requested);
    }
}

impl Objects for Loader<'_> {
    fn get(&self, wanted: Wanted) -> Result<Bytes, ReadError> {
        let mut cache = self.cache.lock();
        let Some(content) = cache.look_up(&wanted, true, self.now) else {
            let pool = if weight(&wanted) <= TIER_SMALL_BYTES { Pool::Small } else { Pool::Large };
            self.refuse_unless(self.request(&mut cache, wanted, pool, true));
            return Err(ReadError::Loading);
        };
        content.inspect(|_| cache.move_to(Pool::Used, wanted, self.now))
    }

    fn prefetch(&self, wanted: Wanted) -> Option<Bytes> {
        let mut cache = self.cache.lock();
        let content = cache.look_up(&wanted, false, self.now);
        if content.is_none() {
            self.request(&mut cache, wanted, Pool::Ahead, false);
        }
        content?.ok()
    }

    fn get_batches(&self, range: LogRange<'_>, is_needed: bool) -> Result<(u64, Bytes), ReadError> {
        let LogRange { key, positions, object_bytes } = range;
        let mut cache = self.cache.lock();
        match cache.extent_at(key, positions.start, is_needed, self.now) {
            Extent::Known(known, content) => return content.map(|bytes| (known.start, bytes)),
            Extent::MissingUntil(next) if is_needed => {
                let limit = next.min(object_bytes);
                self.refuse_unless(self.request_batches(
                    &mut cache,
                    key,
                    positions.start..positions.end.min(limit),
                    limit,
                ));
            }
            Extent::MissingUntil(_) => {}
        }
        Err(ReadError::Loading)
    }

    fn prefetch_batches(&self, LogRange { key, mut positions, object_bytes }: LogRange<'_>) {
        let mut cache = self.cache.lock();
        while !positions.is_empty() {
            positions.start = match cache.extent_at(key, positions.start, false, self.now) {
                Extent::Known(known, _) => known.end,
                Extent::MissingUntil(next) => {
                    let end = next.min(positions.end).min(positions.start + TIER_REQUEST_CHUNKS * cache.chunk_bytes);
                    let is_worth = end - positions.start >= self.share.get() / TIER_READ_AHEAD_REQUESTS
                        || end == next.min(object_bytes);
                    // A fetch may wait for it, to reach its `fetch.min.bytes`.
                    if !(is_worth && self.request(&mut cache, batches(key, positions.start..end), Pool::Ahead, true)) {
                        return;
                    }
                    end
                }
            };
        }
    }

    fn release(&self, range: LogRange<'_>) {
        self.cache.lock().release(range.key, range.positions, self.now);
    }

    fn resume(&self, offset: i64) -> Option<Cursor> {
        let mut cache = self.cache.lock();
        let Resumed { cursor, passed, share } = cache.readers.resume((self.partition, offset), self.now);
        if let Some((key, positions)) = passed.as_ref().and_then(between) {
            cache.release(&key, positions, self.now);
        }
        self.share.set(share);
        cursor
    }

    fn note_read(&self, batches: Range<Cursor>, is_last: bool) -> u64 {
        let mut cache = self.cache.lock();
        if let Some((key, positions)) = between(&batches) {
            cache.note_sent(&key, positions, self.now);
        }
        self.share.set(cache.readers.note_read((self.partition, batches.start.offset), batches, is_last, self.now));
        self.share.get()
    }
}

/// The key and the positions of some batches; `None` if there are none.
fn between(Range { start, end }: &Range<Cursor>) -> Option<(String, Range<u64>)> {
    (start.position() < end.position()).then(|| (start.segment.key(Object::Log), start.position()..end.position()))
}
