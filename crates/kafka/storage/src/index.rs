//! A segment's sparse indexes: offset -> position and timestamp -> offset. Entries are fixed-size and sorted. The file is
//! preallocated while the segment is active and trimmed afterwards. The newest entries are buffered to save a system call per
//! append; recovery rebuilds lost entries from the log.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::disk::{Disk, DiskFile, OpenMode, is_no_space};
use crate::limits::INDEX_TAIL_ENTRIES_MAX;

/// The number of entries per read when searching the file.
const SEARCH_ENTRIES: usize = 256;
/// The larger of the two kinds of entries.
const ENTRY_BYTES_MAX: usize = 12;

/// An entry of an index file.
pub(crate) trait Entry: Copy + std::fmt::Debug {
    /// Bytes on disk.
    const BYTES: usize;
    fn read(bytes: &[u8]) -> Self;
    fn write(self, out: &mut Vec<u8>);
}

/// Entry of `.index`: a batch's last offset (relative to the segment's base) and where the batch begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OffsetEntry {
    pub relative_offset: u32,
    pub position: u32,
}

/// Entry of `.timeindex`: the greatest timestamp so far and the last offset of the batch that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeEntry {
    pub timestamp: i64,
    pub relative_offset: u32,
}

pub(crate) fn word(bytes: &[u8], at: usize) -> u32 {
    bytes.get(at..at + 4).and_then(|b| b.try_into().ok()).map_or(0, u32::from_be_bytes)
}

impl Entry for OffsetEntry {
    const BYTES: usize = 8;

    fn read(bytes: &[u8]) -> Self {
        OffsetEntry { relative_offset: word(bytes, 0), position: word(bytes, 4) }
    }

    fn write(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.relative_offset.to_be_bytes());
        out.extend_from_slice(&self.position.to_be_bytes());
    }
}

impl Entry for TimeEntry {
    const BYTES: usize = 12;

    fn read(bytes: &[u8]) -> Self {
        let timestamp = i64::from(word(bytes, 0)) << 32 | i64::from(word(bytes, 4));
        TimeEntry { timestamp, relative_offset: word(bytes, 8) }
    }

    fn write(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.timestamp.to_be_bytes());
        out.extend_from_slice(&self.relative_offset.to_be_bytes());
    }
}

/// An index file and its buffered entries.
#[derive(Debug)]
pub(crate) struct Index<E> {
    file: Arc<dyn DiskFile>,
    /// The size to preallocate on the first write to an active index; 0 once that is done.
    preallocate: u64,
    on_file: usize,
    /// Whether the file was modified since it was opened. If not, it needs no trim or sync.
    touched: bool,
    tail: Vec<E>,
    last: Option<E>,
    /// The result of the last file search. The next search starts there, which helps sequential readers.
    found: AtomicUsize,
}

impl<E: Entry> Index<E> {
    /// An empty index, to be preallocated to as many whole entries as `max_bytes` hold.
    pub fn create(disk: &dyn Disk, path: &Path, max_bytes: u32) -> io::Result<Self> {
        let file = disk.open(path, OpenMode::Truncate)?;
        Ok(Index {
            file,
            preallocate: whole::<E>(max_bytes),
            on_file: 0,
            touched: true,
            tail: Vec::new(),
            last: None,
            found: AtomicUsize::new(0),
        })
    }

    /// Opens an index that was trimmed by a roll or a clean close, so every complete entry is valid.
    pub fn open(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        let file = disk.open(path, OpenMode::Write)?;
        let on_file = (file.size()? / E::BYTES as u64) as usize;
        let mut index = Index {
            file,
            preallocate: 0,
            on_file,
            touched: false,
            tail: Vec::new(),
            last: None,
            found: AtomicUsize::new(0),
        };
        if on_file > 0 {
            index.last = Some(index.get(on_file - 1)?);
        }
        Ok(index)
    }

    /// Prepares for appends: the next write preallocates the file.
    pub fn activate(&mut self, max_bytes: u32) {
        self.preallocate = whole::<E>(max_bytes);
    }

    pub fn file(&self) -> &Arc<dyn DiskFile> {
        &self.file
    }

    pub fn len(&self) -> usize {
        self.on_file + self.tail.len()
    }

    pub fn last(&self) -> Option<E> {
        self.last
    }

    pub fn get(&self, at: usize) -> io::Result<E> {
        if let Some(entry) = at.checked_sub(self.on_file).and_then(|i| self.tail.get(i)) {
            return Ok(*entry);
        }
        let mut bytes = [0; 16];
        let bytes = &mut bytes[..E::BYTES];
        self.file.read_exact_at(bytes, (at * E::BYTES) as u64)?;
        Ok(E::read(bytes))
    }

    pub fn push(&mut self, entry: E) -> io::Result<()> {
        self.tail.push(entry);
        self.last = Some(entry);
        if self.tail.len() >= INDEX_TAIL_ENTRIES_MAX { self.try_write_out() } else { Ok(()) }
    }

    /// Like `write_out`, but keeps the entries buffered if the disk is full.
    pub fn try_write_out(&mut self) -> io::Result<()> {
        self.write_out().or_else(|error| if is_no_space(&error) { Ok(()) } else { Err(error) })
    }

    /// Writes the buffered entries to the file.
    pub fn write_out(&mut self) -> io::Result<()> {
        if self.tail.is_empty() {
            return Ok(());
        }
        self.touched = true;
        if self.preallocate > 0 {
            self.file.set_len(self.preallocate.max(((self.on_file + self.tail.len()) * E::BYTES) as u64))?;
            self.preallocate = 0;
        }
        let mut bytes = Vec::with_capacity(self.tail.len() * E::BYTES);
        self.tail.iter().for_each(|e| e.write(&mut bytes));
        self.file.write_at(&[IoSlice::new(&bytes)], (self.on_file * E::BYTES) as u64)?;
        self.on_file += self.tail.len();
        self.tail.clear();
        Ok(())
    }

    /// Writes the buffered entries and truncates the file after the last one.
    pub fn trim(&mut self) -> io::Result<()> {
        self.preallocate = 0;
        self.write_out()?;
        if self.touched { self.file.set_len((self.on_file * E::BYTES) as u64) } else { Ok(()) }
    }

    /// Whether the file was written to since it was opened.
    pub fn touched(&self) -> bool {
        self.touched
    }

    /// How many entries at the front satisfy `before` (which must hold for a prefix only).
    pub fn partition_point(&self, before: impl Fn(&E) -> bool) -> io::Result<usize> {
        // Most lookups are near the end, and there the entries are in memory.
        if let Some(first) = self.tail.first()
            && before(first)
        {
            return Ok(self.on_file + self.tail.partition_point(before));
        }
        let (mut low, mut high) = (0, self.on_file);
        let mut at = self.found.load(Ordering::Relaxed).saturating_sub(1);
        let mut block = [0u8; SEARCH_ENTRIES * ENTRY_BYTES_MAX];
        while low < high {
            at = at.clamp(low, high - 1);
            let block = &mut block[..(high - at).min(SEARCH_ENTRIES) * E::BYTES];
            self.file.read_exact_at(block, (at * E::BYTES) as u64)?;
            match block.chunks_exact(E::BYTES).take_while(|entry| before(&E::read(entry))).count() {
                0 => high = at,
                all if all * E::BYTES == block.len() => low = at + all,
                some => (low, high) = (at + some, at + some),
            }
            at = low + (high - low) / 2;
        }
        self.found.store(low, Ordering::Relaxed);
        Ok(low)
    }

    /// Keeps the first `count` entries.
    pub fn truncate(&mut self, count: usize) -> io::Result<()> {
        if count >= self.len() {
            return Ok(());
        }
        self.tail.truncate(count.saturating_sub(self.on_file));
        self.touched = true;
        if count < self.on_file {
            // Zero the removed entries, so that they are not read as valid after reopening.
            let was = self.file.size()?;
            self.file.set_len((count * E::BYTES) as u64)?;
            self.file.set_len(was)?;
            self.on_file = count;
        }
        self.last = if count == 0 { None } else { Some(self.get(count - 1)?) };
        Ok(())
    }
}

fn whole<E: Entry>(bytes: u32) -> u64 {
    u64::from(bytes) - u64::from(bytes) % E::BYTES as u64
}

#[cfg(test)]
mod tests;
