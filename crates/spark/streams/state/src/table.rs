//! A table of state: its rows, in memory as far as its resources allow, and what changed since the last version.

mod bucket;
mod grouped;
mod hash;
mod row;
mod run;
mod segment;
mod spill_file;

use std::borrow::Cow;
use std::sync::Arc;

use andiron_values::SparkError;

use self::bucket::Bucket;
pub use self::grouped::Grouped;
pub(crate) use self::hash::{BUCKETS, KeyHash};
pub use self::row::{Chunk, NEVER, Row};
use self::segment::{Status, Visited};
use self::spill_file::SpillFile;
use crate::codec::Codec;
use crate::resources::{Memory, Resources};
use crate::spec::TableSpec;

/// When it is refused memory, a table spills one part in this many of the rows that it has in memory.
const SPILLED_PARTS: usize = 16;

/// What a table holds for a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry<'a> {
    pub value: Cow<'a, [u8]>,
    pub expiry: i64,
}

impl Entry<'_> {
    fn with_key<'r>(&'r self, key: &'r [u8]) -> Row<'r> {
        Row { key, value: &self.value, expiry: self.expiry }
    }
}

/// A map from keys to values, both encoded by the table's codecs. Bytes from elsewhere make the next commit fail.
///
/// Its methods block while they read or write spilled rows. After an error it must be dropped.
#[derive(Debug)]
pub struct Table {
    key_codec: Arc<Codec>,
    value_codec: Arc<Codec>,
    buckets: Vec<Bucket>,
    /// The size of the changes since the last version, in the measure of [`Table::bucket_bytes`].
    changed_bytes: usize,
    /// The sum over the buckets.
    memory: Memory,
    resources: Box<dyn Resources>,
    file: SpillFile,
    /// Buckets spill in rotation, so the next one has collected rows for the longest time.
    next_to_spill: usize,
    /// Whether a change has failed, and may be half done.
    has_failed: bool,
}

impl Table {
    /// An empty table that belongs to no store.
    pub fn new(spec: &TableSpec, resources: Box<dyn Resources>) -> Result<Self, SparkError> {
        Ok(Self {
            key_codec: Arc::new(Codec::new(spec.keys.clone())?),
            value_codec: Arc::new(Codec::new(spec.values.clone())?),
            buckets: std::iter::repeat_with(Bucket::default).take(BUCKETS).collect(),
            changed_bytes: 0,
            memory: Memory::default(),
            resources,
            file: SpillFile::default(),
            next_to_spill: 0,
            has_failed: false,
        })
    }

    pub fn key_codec(&self) -> Arc<Codec> {
        Arc::clone(&self.key_codec)
    }

    pub fn value_codec(&self) -> Arc<Codec> {
        Arc::clone(&self.value_codec)
    }

    pub fn get(&self, key: &[u8]) -> Result<Option<Entry<'_>>, SparkError> {
        let hash = KeyHash::of(key);
        Ok(self.buckets[hash.bucket()].find(hash, key)?.map(|(_, entry)| entry))
    }

    /// Adds a row, or replaces the value and the expiry of its key.
    pub fn put(&mut self, key: &[u8], value: &[u8], expiry: i64) -> Result<(), SparkError> {
        let row = Row { key, value, expiry };
        if self.replace(KeyHash::of(key), row, Status::Put)? {
            self.changed_bytes += row.bytes();
        }
        Ok(())
    }

    /// Adds a row unless its key has one, and returns whether it did.
    pub fn put_if_absent(&mut self, key: &[u8], value: &[u8], expiry: i64) -> Result<bool, SparkError> {
        let (hash, row) = (KeyHash::of(key), Row { key, value, expiry });
        if self.buckets[hash.bucket()].find(hash, key)?.is_some() {
            return Ok(false);
        }

        self.change(hash.bucket(), |bucket| bucket.add(hash, row, Status::Put))?;
        self.changed_bytes += row.bytes();
        Ok(true)
    }

    /// Returns whether the key had a row.
    pub fn remove(&mut self, key: &[u8]) -> Result<bool, SparkError> {
        let had_row = self.retire(KeyHash::of(key), key, Status::Removed)?;
        if had_row {
            self.changed_bytes += Row::of_key(key).bytes();
        }
        Ok(had_row)
    }

    /// Removes the rows whose expiry is at most `up_to` and is not [`NEVER`], and returns their number.
    pub fn remove_expired(&mut self, up_to: i64) -> Result<usize, SparkError> {
        let mut count = 0;
        (0..BUCKETS).try_for_each(|bucket| self.evict(bucket, up_to, |_| count += 1))?;
        Ok(count)
    }

    /// Removes some of the rows that [`Table::remove_expired`] would, and returns them, the earliest first; none if no
    /// such row is left.
    pub fn take_expired(&mut self, up_to: i64) -> Result<Option<Chunk>, SparkError> {
        let mut chunk = self.evict_some(up_to, true)?;
        chunk.sort_by_key(|row| (row.expiry, KeyHash::of(row.key)));
        Ok((!chunk.is_empty()).then_some(chunk))
    }

    /// Like [`Table::take_expired`], but the rows have only their keys, and no particular order.
    pub fn take_expired_keys(&mut self, up_to: i64) -> Result<Option<Chunk>, SparkError> {
        Ok(Some(self.evict_some(up_to, false)?).filter(|chunk| !chunk.is_empty()))
    }

    fn evict_some(&mut self, up_to: i64, with_values: bool) -> Result<Chunk, SparkError> {
        let mut chunk = Chunk::default();
        for bucket in 0..BUCKETS {
            self.evict(bucket, up_to, |row| chunk.push(if with_values { row } else { Row::of_key(row.key) }))?;
            if chunk.is_full() {
                break;
            }
        }
        Ok(chunk)
    }

    /// The rows that [`Table::remove_expired`] would remove, without their values, the earliest first.
    pub fn expired_keys(&mut self, up_to: i64) -> Result<Chunk, SparkError> {
        let mut chunk = Chunk::default();
        for segment in self.buckets.iter_mut().flat_map(Bucket::segments_mut) {
            segment.expire(up_to.min(NEVER - 1), |row| {
                chunk.push(Row { value: &[], ..row });
                false
            })?;
        }

        chunk.sort_by_key(|row| (row.expiry, KeyHash::of(row.key)));
        Ok(chunk)
    }

    /// The earliest expiry of a row; [`NEVER`] if there is none.
    pub fn next_expiry(&mut self) -> Result<i64, SparkError> {
        let mut earliest = NEVER;
        for segment in self.buckets.iter_mut().flat_map(Bucket::segments_mut) {
            // A segment's bound may be that of a row that is gone. Reading its page raises it.
            while segment.expiry_min < earliest {
                segment.expire(segment.expiry_min, |row| {
                    earliest = row.expiry;
                    false
                })?;
            }
        }
        Ok(earliest)
    }

    /// All rows, in no particular order.
    pub fn chunks(&self) -> impl Iterator<Item = Result<Chunk, SparkError>> {
        let mut next_bucket = 0;
        std::iter::from_fn(move || self.next_chunk(&mut next_bucket).transpose())
    }

    /// The rows of the buckets from `next_bucket` on, which it advances; none if these are empty. Start with 0.
    pub fn next_chunk(&self, next_bucket: &mut usize) -> Result<Option<Chunk>, SparkError> {
        let mut chunk = Chunk::default();
        while *next_bucket < BUCKETS && !chunk.is_full() {
            self.visit_rows(*next_bucket, |row| {
                chunk.push(row);
                Ok(())
            })?;
            *next_bucket += 1;
        }
        Ok((!chunk.is_empty()).then_some(chunk))
    }

    pub fn len(&self) -> usize {
        self.buckets.iter().flat_map(Bucket::segments).map(|segment| segment.sizes.live_rows).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The memory of the rows and their indexes.
    pub fn memory_bytes(&self) -> usize {
        self.memory.row_bytes + self.memory.spill_index_bytes
    }

    /// The size of the temporary file.
    pub fn spilled_bytes(&self) -> u64 {
        self.file.bytes()
    }

    /// Returns false if the table has exactly this row.
    fn replace(&mut self, hash: KeyHash, row: Row<'_>, status: Status) -> Result<bool, SparkError> {
        let previous = match self.buckets[hash.bucket()].find(hash, row.key)? {
            Some((_, entry)) if entry.with_key(row.key) == row => return Ok(false),
            found => found.map(|(place, entry)| (place, entry.with_key(row.key).bytes())),
        };

        self.change(hash.bucket(), |bucket| {
            if let Some((place, bytes)) = previous {
                bucket.retire(place, bytes, Status::Obsolete)?;
            }
            bucket.add(hash, row, status)
        })?;
        Ok(true)
    }

    /// Returns whether the key had a row.
    fn retire(&mut self, hash: KeyHash, key: &[u8], status: Status) -> Result<bool, SparkError> {
        let Some((place, entry)) = self.buckets[hash.bucket()].find(hash, key)? else { return Ok(false) };
        let bytes = entry.with_key(key).bytes();
        self.change(hash.bucket(), |bucket| bucket.retire(place, bytes, status))?;
        Ok(true)
    }

    fn evict(&mut self, bucket: usize, up_to: i64, mut evicted: impl FnMut(Row<'_>)) -> Result<(), SparkError> {
        self.buckets[bucket].segments_mut().try_for_each(|segment| {
            segment.expire(up_to.min(NEVER - 1), |row| {
                self.changed_bytes += Row::of_key(row.key).bytes();
                evicted(row);
                true
            })
        })
    }

    /// Changes a bucket, and then the reservation.
    #[inline]
    fn change(
        &mut self,
        bucket: usize,
        change: impl FnOnce(&mut Bucket) -> Result<(), SparkError>,
    ) -> Result<(), SparkError> {
        let before = self.memory;
        count_change(&mut self.buckets[bucket], &mut self.memory, change)
            .and_then(|()| if self.memory == before { Ok(()) } else { self.reserve() })
            .inspect_err(|_| self.has_failed = true)
    }

    /// Spills until the resources grant what is left.
    fn reserve(&mut self) -> Result<(), SparkError> {
        while let Err(refusal) = self.resources.reserve(self.memory) {
            if self.memory.row_bytes == 0 {
                return Err(refusal);
            }

            let kept_bytes = self.memory.row_bytes - self.memory.row_bytes.div_ceil(SPILLED_PARTS);
            while self.memory.row_bytes > kept_bytes {
                let bucket = &mut self.buckets[self.next_to_spill];
                if bucket.memory().row_bytes > 0 {
                    count_change(bucket, &mut self.memory, |bucket| bucket.spill(&mut self.file, &*self.resources))?;
                }
                self.next_to_spill = (self.next_to_spill + 1) % BUCKETS;
            }
        }
        Ok(())
    }
}

/// Changes a bucket, and keeps a sum of memory that includes it up to date.
#[inline]
fn count_change(
    bucket: &mut Bucket,
    sum: &mut Memory,
    change: impl FnOnce(&mut Bucket) -> Result<(), SparkError>,
) -> Result<(), SparkError> {
    let before = bucket.memory();
    change(bucket)?;

    let after = bucket.memory();
    sum.row_bytes = sum.row_bytes + after.row_bytes - before.row_bytes;
    sum.spill_index_bytes = sum.spill_index_bytes + after.spill_index_bytes - before.spill_index_bytes;
    Ok(())
}

/// What the store needs to write a version.
impl Table {
    pub(crate) fn visit_rows(&self, bucket: usize, mut visitor: impl FnMut(Row<'_>) -> Visited) -> Visited {
        self.buckets[bucket].segments().try_for_each(|segment| segment.visit_live(|_, row| visitor(row)))
    }

    /// Visits the rows that were put since the last version.
    pub(crate) fn visit_put(&self, bucket: usize, mut visitor: impl FnMut(Row<'_>) -> Visited) -> Visited {
        let mut segments = self.buckets[bucket].segments();
        segments.try_for_each(|segment| segment.visit_changed(Status::Put, |_, row| visitor(row)))
    }

    /// Visits the keys that were removed since the last version. They may have been put again.
    pub(crate) fn visit_removed(&self, bucket: usize, mut visitor: impl FnMut(&[u8]) -> Visited) -> Visited {
        let mut segments = self.buckets[bucket].segments();
        segments.try_for_each(|segment| segment.visit_changed(Status::Removed, |_, row| visitor(row.key)))
    }

    pub(crate) fn bucket_bytes(&self, bucket: usize) -> usize {
        self.buckets[bucket].segments().map(|segment| segment.sizes.live_bytes).sum()
    }

    pub(crate) fn changed_bytes(&self) -> usize {
        self.changed_bytes
    }

    /// Whether it still has exactly the rows of the last version.
    pub(crate) fn is_unchanged(&self) -> bool {
        self.changed_bytes == 0 && !self.has_failed
    }

    /// Makes the present rows the last version.
    pub(crate) fn forget_changes(&mut self) -> Result<(), SparkError> {
        if std::mem::take(&mut self.changed_bytes) == 0 {
            return Ok(());
        }

        for bucket in &mut self.buckets {
            count_change(bucket, &mut self.memory, |bucket| bucket.forget_changes(&mut self.file, &*self.resources))?;
        }
        self.reserve()
    }
}

/// What the store needs to read a version. None of it counts as a change.
impl Table {
    pub(crate) fn restore(&mut self, hash: KeyHash, row: Row<'_>) -> Result<(), SparkError> {
        self.replace(hash, row, Status::Unchanged).map(drop)
    }

    pub(crate) fn restore_removal(&mut self, hash: KeyHash, key: &[u8]) -> Result<(), SparkError> {
        self.retire(hash, key, Status::Obsolete).map(drop)
    }

    /// Adds the rows of a table with other keys.
    pub(crate) fn restore_all(&mut self, mut other: Self) -> Result<(), SparkError> {
        (0..BUCKETS).try_for_each(|bucket| {
            other.visit_rows(bucket, |row| self.restore(KeyHash::of(row.key), row))?;
            other.clear_bucket(bucket)
        })
    }

    pub(crate) fn clear(&mut self) -> Result<(), SparkError> {
        self.buckets.fill_with(Bucket::default);
        (self.memory, self.file) = Default::default();
        self.reserve()
    }

    pub(crate) fn clear_bucket(&mut self, bucket: usize) -> Result<(), SparkError> {
        self.change(bucket, |bucket| {
            *bucket = Bucket::default();
            Ok(())
        })
    }
}

#[cfg(test)]
pub(crate) mod tests;
