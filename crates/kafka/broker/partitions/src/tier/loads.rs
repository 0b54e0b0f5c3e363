//! Sends the requests of reads to the store, and wakes the readers that wait for it or for room in the cache.

use andiron_broker_context::Component as _;
use andiron_tier::read::{Objects, ReadError, Wanted};
use bytes::Bytes;
use indexmap::IndexSet;

use super::cache::{self, Loader};
use super::{Operation, Tier};
use crate::limits::{TIER_BUSY_MS, TIER_BUSY_WAKES_MAX};
use crate::partition::PartitionId;

/// The partitions whose readers are to be woken. A woken fetch reads all its partitions again, so one thread wakes at a time, and
/// the others go on to fill the cache.
#[derive(Default)]
pub(super) struct Wakes {
    /// A part that they wait for has arrived.
    ready: IndexSet<PartitionId>,
    is_waking: bool,
    /// A request was not made.
    refused: IndexSet<PartitionId>,
    has_timer: bool,
}

impl Tier {
    /// Runs a read of a partition's objects, and requests what it lacks.
    pub(super) fn with_objects<T>(
        &self,
        id: PartitionId,
        work: impl FnOnce(&dyn Objects) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        let now = self.now();
        let loader = Loader::new(&self.cache, id, now, !self.fetch_quota.is_exceeded(&self.replicas, now));
        let result = work(&loader);
        let (requests, is_refused) = loader.finish();
        requests.into_iter().for_each(|wanted| self.request(id, wanted, now));
        if is_refused {
            let mut wakes = self.wakes.lock();
            wakes.refused.insert(id);
            self.wake_refused_soon(&mut wakes, now);
        }

        if let Err(ReadError::Damaged { key, .. }) = &result {
            self.cache.lock().expire_segment(id, key, now);
        }
        if let Some(error) = result.as_ref().err().filter(|error| **error != ReadError::Loading) {
            self.note_failure(id, Operation::Fetch, error.to_string());
        }
        result
    }

    fn request(&self, id: PartitionId, wanted: Wanted, now: i64) {
        let (key, range) = (wanted.key.clone(), wanted.range.map(|(start, end)| start..end));
        self.fetch_quota.record(range.as_ref().map_or(0, |range| (range.end - range.start) as usize), now);
        self.store.get(key, range, self.when_stored(move |tier, result, now| tier.loaded(id, wanted, result, now)));
    }

    fn loaded(&self, id: PartitionId, wanted: Wanted, result: Result<Bytes, String>, now: i64) {
        self.count(id, |counters| match &result {
            Ok(bytes) => counters.fetched_bytes += bytes.len() as u64,
            Err(_) => counters.fetch_errors += 1,
        });
        let content = cache::verify(&wanted, result);
        let is_awaited = self.cache.lock().fill(wanted, content, now);
        if is_awaited {
            self.wake([id], now);
        }
    }

    fn wake(&self, ids: impl IntoIterator<Item = PartitionId>, now: i64) {
        let mut wakes = self.wakes.lock();
        wakes.ready.extend(ids);
        if std::mem::replace(&mut wakes.is_waking, true) {
            return;
        }
        while !wakes.ready.is_empty() {
            let ready = std::mem::take(&mut wakes.ready);
            drop(wakes);
            let snapshot = self.replicas.snapshot();
            ready.into_iter().filter_map(|id| snapshot.partition(id)).for_each(|replica| replica.wake_readers(now));
            wakes = self.wakes.lock();
        }
        wakes.is_waking = false;
    }

    fn wake_refused_soon(&self, wakes: &mut Wakes, now: i64) {
        if wakes.refused.is_empty() || std::mem::replace(&mut wakes.has_timer, true) {
            return;
        }
        self.schedule(now + TIER_BUSY_MS, |tier, now| {
            let mut wakes = tier.wakes.lock();
            let count = wakes.refused.len().min(TIER_BUSY_WAKES_MAX);
            let first: Vec<_> = wakes.refused.drain(..count).collect();
            wakes.has_timer = false;
            tier.wake_refused_soon(&mut wakes, now);
            drop(wakes);
            tier.wake(first, now);
        });
    }
}
