//! The rows of one bucket: the recent ones in memory, older ones in runs on disk. A key has at most one live row.

use std::borrow::Cow;
use std::iter::once;

use andiron_values::SparkError;
use hashbrown::HashTable;

use super::Entry;
use super::hash::KeyHash;
use super::row::Row;
use super::run::Run;
use super::segment::{RowId, Segment, Status};
use super::spill_file::SpillFile;
use crate::resources::{Memory, Resources};

/// A run is merged with the newer rows unless it is more than this many times their size. So the number of runs, and
/// how often a row is written, grow with the logarithm of the bucket's size.
const RUN_RATIO: usize = 2;

#[derive(Debug, Default)]
pub(super) struct Bucket {
    recent: Segment<Vec<u8>>,
    /// The id and the offset of each key's last row in `recent`, which need not be live.
    index: HashTable<(RowId, u32)>,
    /// The oldest first.
    runs: Vec<Run>,
}

/// Where a live row is.
#[derive(Debug, Clone, Copy)]
pub(super) struct Place {
    run: Option<usize>,
    id: RowId,
}

impl Bucket {
    #[inline]
    pub(super) fn find(&self, hash: KeyHash, key: &[u8]) -> Result<Option<(Place, Entry<'_>)>, SparkError> {
        let indexed = self.index.find(hash.slot(), |(_, offset)| key_at(&self.recent, *offset) == key);
        if let Some(&(id, offset)) = indexed {
            let row = self.recent.row_at(offset).filter(|_| self.recent.is_live(id));
            let entry = row.map(|row| Entry { value: Cow::Borrowed(row.value), expiry: row.expiry });
            return Ok(entry.map(|entry| (Place { run: None, id }, entry)));
        }

        for (number, run) in self.runs.iter().enumerate().rev() {
            if let Some((id, entry)) = run.find(hash, key)? {
                return Ok(Some((Place { run: Some(number), id }, entry)));
            }
        }
        Ok(None)
    }

    /// Adds a row whose key has no live row.
    #[inline]
    pub(super) fn add(&mut self, hash: KeyHash, row: Row<'_>, status: Status) -> Result<(), SparkError> {
        let position = self.recent.push(row, status)?;
        let key = |(_, offset): &(RowId, u32)| key_at(&self.recent, *offset);
        let entry =
            self.index.entry(hash.slot(), |other| key(other) == row.key, |other| KeyHash::of(key(other)).slot());
        entry.insert(position);
        Ok(())
    }

    /// Makes a live row of this size removed or obsolete.
    pub(super) fn retire(&mut self, place: Place, bytes: usize, status: Status) -> Result<(), SparkError> {
        match place.run {
            Some(run) => self.runs[run].segment.retire(place.id, bytes, status),
            None => self.recent.retire(place.id, bytes, status),
        }
        self.compact_recent()
    }

    /// The oldest first.
    pub(super) fn segments(&self) -> impl Iterator<Item = &Segment> {
        self.runs.iter().map(|run| &run.segment as &Segment).chain(once(&self.recent as &Segment))
    }

    pub(super) fn segments_mut(&mut self) -> impl Iterator<Item = &mut Segment> {
        self.runs.iter_mut().map(|run| &mut run.segment as &mut Segment).chain(once(&mut self.recent as &mut Segment))
    }

    #[inline]
    pub(super) fn memory(&self) -> Memory {
        Memory {
            row_bytes: self.recent.content.capacity() + self.recent.page_bytes() + self.index.allocation_size(),
            spill_index_bytes: self.runs.iter().map(Run::memory_bytes).sum(),
        }
    }

    /// Moves the recent rows into a run.
    pub(super) fn spill(&mut self, file: &mut SpillFile, resources: &dyn Resources) -> Result<(), SparkError> {
        let mut bytes = self.recent.sizes.needed_bytes();
        let larger = self.runs.iter().map(|run| run.segment.sizes.needed_bytes()).rposition(|run_bytes| {
            let is_larger = run_bytes > RUN_RATIO * bytes;
            bytes += run_bytes;
            is_larger
        });
        let kept = larger.map_or(0, |last| last + 1);

        let run = Run::write(&self.segments().skip(kept).collect::<Vec<_>>(), file, resources)?;
        self.runs.truncate(kept);
        self.runs.extend(run);
        self.runs.shrink_to_fit();
        (self.recent, self.index) = Default::default();
        Ok(())
    }

    /// Makes the present rows the last version, and rewrites the segments that are mostly obsolete.
    pub(super) fn forget_changes(&mut self, file: &mut SpillFile, resources: &dyn Resources) -> Result<(), SparkError> {
        self.segments_mut().for_each(Segment::forget_changes);

        while let Some(number) = self.runs.iter().position(|run| run.segment.sizes.is_mostly_obsolete()) {
            let run = Run::write(&[&self.runs[number].segment], file, resources)?;
            self.runs.splice(number..=number, run);
        }
        self.compact_recent()
    }

    fn compact_recent(&mut self) -> Result<(), SparkError> {
        if !self.recent.sizes.is_mostly_obsolete() {
            return Ok(());
        }

        let old = std::mem::take(&mut self.recent);
        self.recent.content.reserve_exact(old.sizes.needed_bytes());
        self.index = HashTable::with_capacity(old.sizes.live_rows);
        old.visit_needed(|row, status| match status {
            Status::Removed => self.recent.push(row, status).map(drop),
            _ => self.add(KeyHash::of(row.key), row, status),
        })
    }
}

#[inline]
fn key_at(segment: &Segment<Vec<u8>>, offset: u32) -> &[u8] {
    segment.row_at(offset).map_or(&[], |row| row.key)
}
