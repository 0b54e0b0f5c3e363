//! The reference for the invariants: every record of a partition as it was when a high watermark first passed it.

use std::collections::BTreeMap;

use andiron_protocol::batch::{BatchHeader, ControlType, Record};

use crate::cluster::plan::{ARCHIVE, DEAD_LETTERS, ORDERS, SCRATCH, SHARE_STATE, TIER_METADATA};

/// The value of a client's record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RecordId {
    pub(crate) producer: String,
    /// Grows with each record of the producer.
    pub(crate) serial: i64,
    /// 0 outside of transactions.
    pub(crate) transaction: i64,
}

impl std::fmt::Display for RecordId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}:{}", self.producer, self.serial, self.transaction)
    }
}

/// A record of a log, which may be a transaction marker.
#[derive(Clone, Debug, Default)]
pub(super) struct Entry {
    pub(super) offset: i64,
    pub(super) leader_epoch: i32,
    pub(super) producer_id: i64,
    pub(super) is_transactional: bool,
    pub(super) is_marker: bool,
    pub(super) key: Vec<u8>,
    pub(super) value: Vec<u8>,
    /// The size of its batch if it is the first record in it, or else 0. Compaction changes that.
    pub(super) batch_bytes: usize,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Entry) -> bool {
        let numbers = |it: &Entry| (it.offset, it.leader_epoch, it.producer_id, it.is_transactional, it.is_marker);
        numbers(self) == numbers(other) && self.key == other.key && self.value == other.value
    }
}

impl Entry {
    pub(super) fn new(header: &BatchHeader, record: &Record<'_>) -> Entry {
        Entry {
            offset: record.offset,
            leader_epoch: header.partition_leader_epoch,
            producer_id: header.producer_id,
            is_transactional: header.attributes.is_transactional(),
            is_marker: header.attributes.is_control(),
            key: record.key.unwrap_or_default().to_vec(),
            value: record.value.unwrap_or_default().to_vec(),
            batch_bytes: if record.offset == header.base_offset { header.size() } else { 0 },
        }
    }

    /// Stands for a record that was deleted before it could be read.
    pub(super) fn unseen(offset: i64) -> Entry {
        Entry { offset, leader_epoch: -1, ..Entry::default() }
    }

    /// `None` for markers and for the records of coordinators.
    pub(super) fn id(&self) -> Option<RecordId> {
        let (producer, numbers) = str::from_utf8(&self.value).ok()?.split_once(':')?;
        let (serial, transaction) = numbers.split_once(':')?;
        Some(RecordId {
            producer: producer.to_owned(),
            serial: serial.parse().ok()?,
            transaction: transaction.parse().ok()?,
        })
    }
}

impl std::fmt::Display for Entry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.id() {
            Some(id) => write!(f, "{id}")?,
            None => f.write_str(if self.is_marker { "a marker" } else { "a record" })?,
        }
        write!(f, " (offset {}, leader epoch {})", self.offset, self.leader_epoch)
    }
}

#[derive(Default)]
pub(super) struct RecordHistory {
    pub(super) topic: String,
    pub(super) index: i32,
    /// Indexed by offset.
    entries: Vec<Entry>,
    /// When each entry was added.
    times: Vec<i64>,
    /// The offsets of each producer's open transaction.
    open: BTreeMap<i64, Vec<i64>>,
    /// For each record of an ended transaction, whether it was committed.
    outcomes: BTreeMap<i64, bool>,
    /// The highest offset of each key, apart from open and aborted transactions.
    latest: BTreeMap<Vec<u8>, i64>,
}

impl RecordHistory {
    pub(super) fn new(topic: &str, index: i32) -> RecordHistory {
        RecordHistory { topic: topic.to_owned(), index, ..RecordHistory::default() }
    }

    pub(super) fn end(&self) -> i64 {
        self.entries.len() as i64
    }

    pub(super) fn get(&self, offset: i64) -> Option<&Entry> {
        self.entries.get(usize::try_from(offset).ok()?)
    }

    pub(super) fn committed_at(&self, offset: i64) -> i64 {
        self.times[offset as usize]
    }

    pub(super) fn last_stable_offset(&self) -> i64 {
        self.open.values().map(|offsets| offsets[0]).min().unwrap_or(self.end())
    }

    pub(super) fn is_aborted(&self, offset: i64) -> bool {
        self.outcomes.get(&offset) == Some(&false)
    }

    /// Whether compaction may have removed a record. Runs are shorter than `delete.retention.ms`, so markers stay.
    pub(super) fn is_obsolete(&self, entry: &Entry) -> bool {
        let is_superseded = self.latest.get(&entry.key).is_some_and(|latest| *latest > entry.offset);
        let is_compacted =
            ![ORDERS, SCRATCH, SHARE_STATE, DEAD_LETTERS, ARCHIVE, TIER_METADATA].contains(&self.topic.as_str());
        is_compacted && (is_superseded || self.is_aborted(entry.offset))
    }

    /// Adds the next entry. For a marker, returns the clients' records that it ends, and whether it commits them.
    pub(super) fn append(&mut self, entry: Entry, now: i64) -> Vec<(RecordId, bool)> {
        let mut ended = Vec::new();
        if entry.is_marker {
            let committed = ControlType::from_key(&entry.key) == Some(ControlType::Commit);
            for offset in self.open.remove(&entry.producer_id).unwrap_or_default() {
                let record = &self.entries[offset as usize];
                self.outcomes.insert(offset, committed);
                ended.extend(record.id().map(|id| (id, committed)));
                if committed {
                    let latest = self.latest.entry(record.key.clone()).or_default();
                    *latest = offset.max(*latest);
                }
            }
        } else if entry.is_transactional {
            self.open.entry(entry.producer_id).or_default().push(entry.offset);
        } else {
            self.latest.insert(entry.key.clone(), entry.offset);
        }
        self.entries.push(entry);
        self.times.push(now);
        ended
    }
}

impl std::fmt::Display for RecordHistory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}
