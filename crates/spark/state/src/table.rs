//! A table of state in memory: its rows, an index of their expiries, and what changed since the last version.

mod row;

use std::collections::BTreeSet;
use std::sync::Arc;

use andiron_values::SparkError;
use hashbrown::HashTable;
use twox_hash::XxHash3_64;

use self::row::{Row, Status};
use crate::codec::Codec;
use crate::spec::TableSpec;

/// The expiry of a row that stays until it is removed.
pub const NEVER: i64 = i64::MAX;

/// The number of buckets that keys fall into. It is part of the format.
pub(crate) const BUCKETS: usize = 1024;

/// An estimate for an entry of the index of expiries: 16 bytes in a node that is about two thirds full.
const INDEX_ENTRY_BYTES: usize = 28;

/// What a table holds for a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Entry<'a> {
    pub value: &'a [u8],
    pub expiry: i64,
}

/// A row that has expired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Removed {
    pub key: Box<[u8]>,
    pub value: Box<[u8]>,
}

/// XXH3 with 64 bits and the seed 0, of an encoded key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct KeyHash(u64);

impl KeyHash {
    fn of(key: &[u8]) -> Self {
        Self(XxHash3_64::oneshot(key))
    }

    fn bucket(self) -> usize {
        (self.0 % BUCKETS as u64) as usize
    }

    /// The hash within a bucket. `HashTable` uses its lowest and highest bits, so those of the bucket go to the middle.
    fn slot(self) -> u64 {
        self.0.rotate_right(32)
    }
}

pub(crate) fn bucket_of(key: &[u8]) -> usize {
    KeyHash::of(key).bucket()
}

fn slot_of(row: &Row) -> u64 {
    KeyHash::of(row.key()).slot()
}

/// Each bucket has its own hash table, so growing one moves a small part of the rows.
#[derive(Debug, Default)]
struct Bucket {
    rows: HashTable<Row>,
    row_bytes: usize,
}

/// A map from keys to values, both encoded by the table's codecs. Bytes from elsewhere make the next commit fail.
#[derive(Debug)]
pub struct Table {
    key_codec: Arc<Codec>,
    value_codec: Arc<Codec>,
    buckets: Vec<Bucket>,
    /// Holds hashes to avoid a second copy of the keys. Rows with the same expiry and hash share an entry.
    expiries: BTreeSet<(i64, KeyHash)>,
    /// The hashes of the keys that were put since the last version.
    changed: Vec<KeyHash>,
    /// The keys of the last version that were removed since. They may have been put again.
    removed: Vec<Box<[u8]>>,
}

impl Table {
    /// An empty table that belongs to no store.
    pub fn new(spec: &TableSpec) -> Result<Self, SparkError> {
        Ok(Self {
            key_codec: Arc::new(Codec::new(spec.keys.clone())?),
            value_codec: Arc::new(Codec::new(spec.values.clone())?),
            buckets: std::iter::repeat_with(Bucket::default).take(BUCKETS).collect(),
            expiries: BTreeSet::new(),
            changed: Vec::new(),
            removed: Vec::new(),
        })
    }

    pub fn key_codec(&self) -> Arc<Codec> {
        Arc::clone(&self.key_codec)
    }

    pub fn value_codec(&self) -> Arc<Codec> {
        Arc::clone(&self.value_codec)
    }

    pub fn get(&self, key: &[u8]) -> Option<Entry<'_>> {
        self.find(KeyHash::of(key), |row| row.key() == key).map(Row::entry)
    }

    /// Adds a row, or replaces the value and the expiry of its key.
    pub fn put(&mut self, key: &[u8], value: &[u8], expiry: i64) {
        let (hash, entry) = (KeyHash::of(key), Entry { value, expiry });

        let (status, is_noted) = match self.find(hash, |row| row.key() == key) {
            Some(row) if row.entry() == entry => return,
            Some(row) if row.status() == Status::Unchanged => (Status::Updated, false),
            Some(row) => (row.status(), true),
            None => (Status::Added, false),
        };
        if !is_noted {
            self.changed.push(hash);
        }

        self.insert(hash, Row::new(key, entry, status));
    }

    /// Returns whether the key had a row.
    pub fn remove(&mut self, key: &[u8]) -> bool {
        self.take(KeyHash::of(key), |row| row.key() == key).map(|row| self.note_removal(&row)).is_some()
    }

    /// Removes the rows whose expiry is at most `up_to` and is not [`NEVER`], and returns them, the earliest first.
    pub fn take_expired(&mut self, up_to: i64) -> Vec<Removed> {
        let mut expired = Vec::new();

        while let Some(&(expiry, hash)) = self.expiries.first().filter(|(expiry, _)| *expiry <= up_to) {
            let Some(row) = self.take(hash, |row| is_indexed_as(row, expiry, hash)) else {
                self.expiries.pop_first();
                continue;
            };
            self.note_removal(&row);
            expired.push(Removed { key: row.key().into(), value: row.entry().value.into() });
        }
        expired
    }

    /// All rows, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Entry<'_>)> {
        (0..BUCKETS).flat_map(|bucket| self.bucket_rows(bucket))
    }

    pub fn len(&self) -> usize {
        self.buckets.iter().map(|bucket| bucket.rows.len()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.buckets.iter().all(|bucket| bucket.rows.is_empty())
    }

    /// An estimate of the memory of the rows and their indexes.
    pub fn memory_bytes(&self) -> usize {
        let rows: usize = self.buckets.iter().map(|bucket| bucket.row_bytes + bucket.rows.allocation_size()).sum();
        rows + self.expiries.len() * INDEX_ENTRY_BYTES
    }

    fn find(&self, hash: KeyHash, matches: impl Fn(&Row) -> bool) -> Option<&Row> {
        self.buckets[hash.bucket()].rows.find(hash.slot(), matches)
    }

    fn insert(&mut self, hash: KeyHash, row: Row) {
        let expiry = row.entry().expiry;
        let bucket = &mut self.buckets[hash.bucket()];
        bucket.row_bytes += row.bytes();

        let previous_expiry = match bucket.rows.find_mut(hash.slot(), |other| other.key() == row.key()) {
            Some(place) => {
                let previous = std::mem::replace(place, row);
                bucket.row_bytes -= previous.bytes();
                previous.entry().expiry
            }
            None => {
                bucket.rows.insert_unique(hash.slot(), row, slot_of);
                NEVER
            }
        };

        if expiry != previous_expiry {
            self.unindex(previous_expiry, hash);
            if expiry != NEVER {
                self.expiries.insert((expiry, hash));
            }
        }
    }

    fn take(&mut self, hash: KeyHash, matches: impl Fn(&Row) -> bool) -> Option<Row> {
        let bucket = &mut self.buckets[hash.bucket()];
        let (row, _) = bucket.rows.find_entry(hash.slot(), matches).ok()?.remove();

        bucket.row_bytes -= row.bytes();
        if bucket.rows.len() <= bucket.rows.capacity() / 8 {
            bucket.rows.shrink_to(bucket.rows.len() * 2, slot_of);
        }

        self.unindex(row.entry().expiry, hash);
        Some(row)
    }

    /// Removes an entry of the index, unless a row still needs it.
    fn unindex(&mut self, expiry: i64, hash: KeyHash) {
        if expiry != NEVER && self.find(hash, |row| is_indexed_as(row, expiry, hash)).is_none() {
            self.expiries.remove(&(expiry, hash));
        }
    }

    fn note_removal(&mut self, row: &Row) {
        if row.status() != Status::Added {
            self.removed.push(row.key().into());
        }
    }
}

fn is_indexed_as(row: &Row, expiry: i64, hash: KeyHash) -> bool {
    let (key, entry) = row.parts();
    entry.expiry == expiry && KeyHash::of(key) == hash
}

/// What the store needs to write a version.
impl Table {
    pub(crate) fn bucket_rows(&self, bucket: usize) -> impl Iterator<Item = (&[u8], Entry<'_>)> {
        self.buckets[bucket].rows.iter().map(Row::parts)
    }

    pub(crate) fn bucket_bytes(&self, bucket: usize) -> usize {
        self.buckets[bucket].row_bytes
    }

    pub(crate) fn removed_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.removed.iter().map(|key| &**key)
    }

    /// A key that was added, removed and added again is noted twice until this is called.
    pub(crate) fn deduplicate_changes(&mut self) {
        self.changed.sort_unstable();
        self.changed.dedup();
    }

    /// The rows that were put since the last version.
    pub(crate) fn changed_rows(&self) -> impl Iterator<Item = (&[u8], Entry<'_>)> {
        self.changed.iter().flat_map(|&hash| {
            let candidates = self.buckets[hash.bucket()].rows.iter_hash(hash.slot());
            candidates
                .filter(move |row| row.status() != Status::Unchanged && KeyHash::of(row.key()) == hash)
                .map(Row::parts)
        })
    }

    /// The size of the changes, in the measure of [`Table::bucket_bytes`].
    pub(crate) fn changed_bytes(&self) -> usize {
        let rows = self.changed_rows().map(|(key, entry)| key.len() + entry.value.len());
        rows.chain(self.removed_keys().map(<[u8]>::len)).map(|bytes| bytes + row::OVERHEAD_MAX).sum()
    }

    /// Makes the present rows the last version.
    pub(crate) fn forget_changes(&mut self) {
        self.removed = Vec::new();
        for hash in std::mem::take(&mut self.changed) {
            self.buckets[hash.bucket()].rows.iter_hash_mut(hash.slot()).for_each(Row::mark_unchanged);
        }
    }
}

/// What the store needs to read a version. None of it counts as a change.
impl Table {
    pub(crate) fn restore(&mut self, key: &[u8], entry: Entry<'_>) {
        self.insert(KeyHash::of(key), Row::new(key, entry, Status::Unchanged));
    }

    pub(crate) fn restore_removal(&mut self, key: &[u8]) {
        self.take(KeyHash::of(key), |row| row.key() == key);
    }

    pub(crate) fn clear_bucket(&mut self, bucket: usize) {
        for row in std::mem::take(&mut self.buckets[bucket]).rows {
            self.unindex(row.entry().expiry, KeyHash::of(row.key()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> Table {
        Table::new(&TableSpec { name: "rows", keys: vec![], values: vec![] }).unwrap()
    }

    /// The values are those of the reference implementation of XXH3. Stored state depends on them.
    #[test]
    fn the_hash_never_changes() {
        let cases: [(&[u8], u64, usize); 8] = [
            (b"", 0x2d06_8005_38d3_94c2, 194),
            (b"\x00", 0xc44b_dff4_074e_ecdb, 219),
            (b"\x02a", 0x9134_6750_400e_332e, 814),
            (b"\x03\x2c\x01", 0x6ab3_16b6_a889_78fe, 254),
            (b"\x0ftwelve letters", 0x0234_13df_03e4_bd7b, 379),
            (&[b'x'; 100], 0xc909_84ff_df50_ce42, 578),
            (&[b'x'; 200], 0x50ef_124f_b1e4_de53, 595),
            (&[b'x'; 2000], 0xb500_ad12_968c_7634, 564),
        ];
        for (key, hash, bucket) in cases {
            assert_eq!((KeyHash::of(key).0, bucket_of(key)), (hash, bucket));
        }
    }

    #[test]
    fn rows_expire_in_order_by_their_latest_expiry() {
        let mut table = table();
        for (key, expiry) in [(b"a", 5), (b"b", 3), (b"c", NEVER), (b"d", i64::MIN), (b"e", 1), (b"e", 6), (b"f", 2)] {
            table.put(key, b"", expiry);
        }
        table.put(b"f", b"", NEVER);
        let mut take = |up_to| table.take_expired(up_to).iter().map(|row| row.key[0]).collect::<Vec<_>>();

        assert_eq!(take(5), b"dba");
        assert_eq!(take(5), b"");
        assert_eq!(take(NEVER), b"e");
        assert_eq!(table.len(), 2);
    }

    #[test]
    fn only_the_net_changes_are_noted() {
        let mut table = table();
        [b"a", b"b", b"c"].iter().for_each(|key| table.put(*key, b"1", NEVER));
        table.forget_changes();

        table.put(b"a", b"1", NEVER);
        table.remove(b"b");
        table.put(b"d", b"1", NEVER);
        table.remove(b"d");
        for _ in 0..3 {
            table.remove(b"c");
            table.put(b"c", b"2", NEVER);
        }
        table.deduplicate_changes();

        assert_eq!(table.changed_rows().map(|(key, _)| key).collect::<Vec<_>>(), [b"c"]);
        assert_eq!(table.removed_keys().collect::<Vec<_>>(), [b"b", b"c"]);
    }

    #[test]
    fn memory_is_small_and_is_returned() {
        let mut table = table();
        (0..20_000_i64).for_each(|key| table.put(&key.to_le_bytes(), b"123456", key));
        assert!(table.memory_bytes() < 20_000 * 100, "{}", table.memory_bytes());

        assert_eq!(table.take_expired(20_000).len(), 20_000);
        assert_eq!(table.memory_bytes(), 0);
    }
}
