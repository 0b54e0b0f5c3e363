//! The parts of objects that reads have asked for, within `andiron.remote.storage.cache.bytes`. The least recently used one goes
//! first. Parts that are read ahead may take half of the room.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use andiron_broker_context::Component as _;
use andiron_protocol::crc::crc32c;
use andiron_tier::read::{Objects, ReadError, Wanted};

use super::Tier;
use crate::limits::{TIER_BUSY_MS, TIER_ENTRY_BYTES_MIN, TIER_FAILURE_MS, TIER_IDLE_MS, TIER_UNREAD_MS};
use crate::partition::PartitionId;

pub(super) struct Cache {
    bytes_max: u64,
    bytes: u64,
    /// Of the entries that no read has got yet.
    unread_bytes: u64,
    entries: BTreeMap<Wanted, Entry>,
    by_use: BTreeMap<u64, Wanted>,
    uses: u64,
}

struct Entry {
    /// [`ReadError::Loading`] until the store has answered.
    content: Result<Bytes, ReadError>,
    bytes: u64,
    is_unread: bool,
    /// Whether a read waits for it.
    is_awaited: bool,
    last_use: u64,
    used_at: i64,
    expires_at: i64,
}

impl Entry {
    fn is_loading(&self) -> bool {
        matches!(self.content, Err(ReadError::Loading))
    }
}

impl Cache {
    pub(super) fn new(bytes_max: u64) -> Cache {
        Cache { bytes_max, bytes: 0, unread_bytes: 0, entries: BTreeMap::new(), by_use: BTreeMap::new(), uses: 0 }
    }

    fn insert(&mut self, wanted: Wanted, mut entry: Entry) {
        self.uses += 1;
        entry.last_use = self.uses;
        self.bytes += entry.bytes;
        self.unread_bytes += if entry.is_unread { entry.bytes } else { 0 };
        self.by_use.insert(self.uses, wanted.clone());
        self.entries.insert(wanted, entry);
    }

    fn remove(&mut self, wanted: &Wanted) -> Option<Entry> {
        let entry = self.entries.remove(wanted)?;
        self.by_use.remove(&entry.last_use);
        self.bytes -= entry.bytes;
        self.unread_bytes -= if entry.is_unread { entry.bytes } else { 0 };
        Some(entry)
    }

    /// `None` if the part is neither there nor requested.
    fn look_up(&mut self, wanted: &Wanted, is_read: bool, now: i64) -> Option<Result<Bytes, ReadError>> {
        let mut entry = self.remove(wanted).filter(|entry| now < entry.expires_at)?;
        if is_read {
            (entry.is_awaited, entry.is_unread) = (entry.is_loading(), entry.is_loading());
        }
        let content = entry.content.clone();
        self.insert(wanted.clone(), Entry { used_at: now, ..entry });
        Some(content)
    }

    /// Adds a part that is about to be requested, if there is room. A part that a read needs may be larger than the cache.
    fn reserve(&mut self, wanted: &Wanted, is_read: bool, now: i64) -> bool {
        let bytes = wanted.range.map_or(0, |(start, end)| end - start).max(TIER_ENTRY_BYTES_MIN);
        while self.bytes + bytes > self.bytes_max
            && let Some(evicted) = self.least_recently_used(now)
        {
            self.remove(&evicted);
        }
        let has_room = match is_read {
            true => self.bytes < self.bytes_max,
            false => self.bytes + bytes <= self.bytes_max && self.unread_bytes + bytes <= self.bytes_max / 2,
        };
        if has_room {
            let (content, is_awaited, used_at) = (Err(ReadError::Loading), is_read, now);
            let entry =
                Entry { content, bytes, is_unread: true, is_awaited, last_use: 0, used_at, expires_at: i64::MAX };
            self.insert(wanted.clone(), entry);
        }
        has_room
    }

    fn least_recently_used(&self, now: i64) -> Option<Wanted> {
        let may_go = |entry: &Entry| !entry.is_loading() && (!entry.is_unread || now - entry.used_at > TIER_UNREAD_MS);
        self.by_use.values().find(|wanted| self.entries.get(wanted).is_some_and(may_go)).cloned()
    }

    /// Returns whether a read waits for the part.
    fn fill(&mut self, wanted: Wanted, content: Result<Bytes, ReadError>, now: i64) -> bool {
        let Some(entry) = self.remove(&wanted) else { return false };
        let bytes = content.as_ref().map_or(0, |bytes| bytes.len() as u64).max(TIER_ENTRY_BYTES_MIN);
        let expires_at = if content.is_ok() { i64::MAX } else { now + TIER_FAILURE_MS };
        self.insert(wanted, Entry { content, bytes, used_at: now, expires_at, ..entry });
        entry.is_awaited
    }

    /// Has the objects of a damaged segment requested again soon, because they may have been restored.
    pub(super) fn expire_segment(&mut self, key: &str, now: i64) {
        let stem = key.rsplit_once('.').map_or(key, |(stem, _)| stem);
        for (_, entry) in self.entries.iter_mut().filter(|(it, entry)| it.key.starts_with(stem) && !entry.is_loading())
        {
            entry.expires_at = entry.expires_at.min(now + TIER_FAILURE_MS);
        }
    }

    pub(super) fn evict_idle(&mut self, now: i64) {
        while let Some(oldest) = self.least_recently_used(now)
            && self.entries.get(&oldest).is_some_and(|entry| now - entry.used_at > TIER_IDLE_MS)
        {
            self.remove(&oldest);
        }
    }
}

/// The objects of one partition, for one read.
pub(super) struct Loader<'a> {
    pub(super) tier: &'a Tier,
    pub(super) partition: PartitionId,
    pub(super) now: i64,
}

impl Loader<'_> {
    fn load(&self, wanted: Wanted, is_read: bool) -> Result<Bytes, ReadError> {
        let Loader { tier, partition, now } = *self;
        let mut cache = tier.cache.lock();
        if let Some(content) = cache.look_up(&wanted, is_read, now) {
            return content;
        }
        let is_reserved = !tier.fetch_quota.is_exceeded(&tier.replicas, now) && cache.reserve(&wanted, is_read, now);
        drop(cache);

        if is_reserved {
            let range = wanted.range.map(|(start, end)| start..end);
            tier.fetch_quota.record(range.as_ref().map_or(0, |range| (range.end - range.start) as usize), now);
            tier.store.get(
                wanted.key.clone(),
                range,
                tier.when_stored(move |tier, result, now| tier.loaded(partition, wanted, result, now)),
            );
        } else if is_read {
            tier.wake_readers_soon(partition, now + TIER_BUSY_MS);
        }
        Err(ReadError::Loading)
    }
}

impl Objects for Loader<'_> {
    fn get(&self, wanted: Wanted) -> Result<Bytes, ReadError> {
        self.load(wanted, true)
    }

    fn prefetch(&self, wanted: Wanted) -> Option<Bytes> {
        self.load(wanted, false).ok()
    }
}

impl Tier {
    fn loaded(&self, partition: PartitionId, wanted: Wanted, result: Result<Bytes, String>, now: i64) {
        self.count(partition, |counters| match &result {
            Ok(bytes) => counters.fetched_bytes += bytes.len() as u64,
            Err(_) => counters.fetch_errors += 1,
        });
        let content = result.map_err(|why| ReadError::Unavailable(format!("cannot read {}: {why}", wanted.key)));
        let content = content.and_then(|bytes| verified(&wanted, bytes));
        if self.cache.lock().fill(wanted, content, now) {
            self.wake_readers(partition, now);
        }
    }

    fn wake_readers_soon(&self, id: PartitionId, at: i64) {
        let task = self.tasks.lock().get(&id).cloned();
        if let Some(task) = task.filter(|task| !task.has_wake_timer.swap(true, Ordering::AcqRel)) {
            self.schedule(at, move |tier, now| {
                task.has_wake_timer.store(false, Ordering::Release);
                tier.wake_readers(id, now);
            });
        }
    }
}

fn verified(wanted: &Wanted, bytes: Bytes) -> Result<Bytes, ReadError> {
    let reason = if wanted.range.is_some_and(|(start, end)| end - start != bytes.len() as u64) {
        "it is shorter than its metadata says"
    } else if wanted.checksum.is_some_and(|checksum| checksum != crc32c(&bytes)) {
        "its checksum is wrong"
    } else {
        return Ok(bytes);
    };
    Err(ReadError::Damaged { key: wanted.key.clone(), reason: reason.to_owned() })
}
