//! The parts of objects that reads have asked for, within `andiron.remote.storage.cache.bytes`. The least recently used one goes
//! first. Parts that are read ahead may take half of the room.

#[cfg(test)]
mod tests;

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

    /// Adds parts that are about to be requested, if there is room for all. A part that a read needs may be larger than the cache.
    fn reserve(&mut self, parts: &[Wanted], is_read: bool, now: i64) -> bool {
        let size = |wanted: &Wanted| wanted.range.map_or(0, |(start, end)| end - start).max(TIER_ENTRY_BYTES_MIN);
        let bytes: u64 = parts.iter().map(size).sum();
        while self.bytes + bytes > self.bytes_max
            && let Some(evicted) = self.least_recently_used(now)
        {
            self.remove(&evicted);
        }
        let has_room = match is_read {
            true => self.bytes < self.bytes_max,
            false => self.bytes + bytes <= self.bytes_max && self.unread_bytes + bytes <= self.bytes_max / 2,
        };
        for wanted in parts.iter().filter(|_| has_room) {
            let (content, bytes, is_awaited, used_at) = (Err(ReadError::Loading), size(wanted), is_read, now);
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
    /// Requests those of some consecutive parts that are missing. Returns the content of the last one that is not.
    fn load(&self, asked: Vec<Wanted>, is_read: bool) -> Result<Bytes, ReadError> {
        let Loader { tier, partition, now } = *self;
        let (mut cache, mut content, mut parts) = (tier.cache.lock(), Err(ReadError::Loading), Vec::new());
        for wanted in asked {
            match cache.look_up(&wanted, is_read, now) {
                Some(found) => content = found,
                None => parts.push(wanted),
            }
        }
        let Some((first, last)) = parts.first().zip(parts.last()) else { return content };
        let is_reserved = !tier.fetch_quota.is_exceeded(&tier.replicas, now) && cache.reserve(&parts, is_read, now);
        drop(cache);

        if is_reserved {
            let (key, range) = (first.key.clone(), first.range.zip(last.range).map(|(first, last)| first.0..last.1));
            tier.fetch_quota.record(range.as_ref().map_or(0, |range| (range.end - range.start) as usize), now);
            let loaded = tier.when_stored(move |tier, result, now| tier.loaded(partition, parts, &result, now));
            tier.store.get(key, range, loaded);
        } else if is_read {
            tier.wake_readers_soon(partition, now + TIER_BUSY_MS);
        }
        content
    }
}

impl Objects for Loader<'_> {
    fn get(&self, wanted: Wanted) -> Result<Bytes, ReadError> {
        self.load(vec![wanted], true)
    }

    fn prefetch(&self, wanted: Wanted) -> Option<Bytes> {
        self.load(vec![wanted], false).ok()
    }

    fn prefetch_all(&self, ranges: Vec<Wanted>) {
        let _ = self.load(ranges, false);
    }
}

impl Tier {
    fn loaded(&self, partition: PartitionId, parts: Vec<Wanted>, result: &Result<Bytes, String>, now: i64) {
        self.count(partition, |counters| match result {
            Ok(bytes) => counters.fetched_bytes += bytes.len() as u64,
            Err(_) => counters.fetch_errors += 1,
        });
        let first = parts.first().and_then(|wanted| wanted.range).map_or(0, |(start, _)| start);
        let mut is_awaited = false;
        for wanted in parts {
            let content = match result {
                Ok(bytes) => part_of(bytes, first, &wanted),
                Err(why) => Err(ReadError::Unavailable(format!("cannot read {}: {why}", wanted.key))),
            };
            is_awaited |= self.cache.lock().fill(wanted, content, now);
        }
        if is_awaited {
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

/// Takes a part from a response that begins at the position `first`, and verifies it.
fn part_of(response: &Bytes, first: u64, wanted: &Wanted) -> Result<Bytes, ReadError> {
    let range = wanted.range.map_or(0..response.len(), |(start, end)| (start - first) as usize..(end - first) as usize);
    let reason = match response.get(range.clone()) {
        None => "it is shorter than its metadata says",
        Some(bytes) if wanted.checksum.is_some_and(|checksum| checksum != crc32c(bytes)) => "its checksum is wrong",
        Some(_) => return Ok(response.slice(range)),
    };
    Err(ReadError::Damaged { key: wanted.key.clone(), reason: reason.to_owned() })
}
