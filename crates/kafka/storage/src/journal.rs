//! The journal of a log directory: a sequential copy of the newest appends to all its logs, so that one fdatasync makes
//! them durable. Its blocks are overwritten in place, so that the sync writes no file metadata.
//!
//! The logs are self-contained. The journal is read only after a crash, by [`crate::Log::open`], which appends journaled
//! batches that follow a log's last complete batch. Valid log data is never overwritten.
//!
//! Files are named `andiron-journal-N`, with increasing N. Each is a sequence of big-endian entries: magic (u32), CRC-32C of
//! the rest (u32), N (u64), topic id (16 bytes), partition (i32), length (u32), and that many bytes of complete batches. A full
//! file is kept until its logs are synced, then renamed to the next N and overwritten from the start; stale entries are
//! recognized by their old N. Apache Kafka ignores these files.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use andiron_protocol::crc::crc32c;

use crate::disk::{Disk, DiskFile, FileRange, OpenMode};
use crate::index::word;

const NAME: &str = "andiron-journal-";
const MAGIC: u32 = u32::from_be_bytes(*b"ANDJ");
const HEADER_BYTES: usize = 40;
const CRC_AT: usize = 4;
const CRC_FROM: usize = 8;

/// The written but not yet durable tail of a log. [`crate::Log::unsynced`] creates it under the log's lock; the caller journals
/// it without the lock and then calls [`crate::Log::journaled`].
#[derive(Clone, Debug)]
pub struct Tail {
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) topic_id: Uuid,
    pub(crate) partition: i32,
    pub(crate) segment: i64,
    pub(crate) from: u32,
    pub(crate) to: u32,
    pub(crate) begin_offset: i64,
    pub(crate) end_offset: i64,
    pub(crate) generation: u64,
}

impl Tail {
    /// How many bytes it has.
    pub fn bytes(&self) -> usize {
        (self.to - self.from) as usize
    }

    /// Everything below this offset is durable already.
    pub fn begin_offset(&self) -> i64 {
        self.begin_offset
    }

    /// Everything below this offset is durable once the journal has it.
    pub fn end_offset(&self) -> i64 {
        self.end_offset
    }
}

/// The part of a log that is not yet durable.
#[derive(Debug)]
pub enum Unsynced {
    /// Nothing.
    Nothing,
    /// Only batches at the log end, which can be journaled.
    Tail(Tail),
    /// Directory entries, auxiliary files or inactive segments, which require a [`crate::SyncTicket`].
    NeedsFsync,
}

#[derive(Debug)]
struct JournalFile {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    number: u64,
    at: u64,
}

/// The journal writer.
#[derive(Debug)]
pub struct Journal {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    file_bytes: u64,
    next: u64,
    current: Option<JournalFile>,
    previous: Option<JournalFile>,
    /// Encoded entries for the next write.
    entries: Vec<u8>,
}

impl Journal {
    /// Opens a directory's journal, with files of `file_bytes` each, and loads the previous run's entries for recovery. After a
    /// clean shutdown the old files are removed instead.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        file_bytes: u64,
        clean: bool,
    ) -> io::Result<(Journal, JournalRecovery)> {
        let mut files = Vec::new();
        for entry in disk.list(dir)?.into_iter().filter(|entry| !entry.is_dir) {
            if let Some(number) = entry.name.strip_prefix(NAME).and_then(|number| number.parse::<u64>().ok()) {
                files.push((number, dir.join(entry.name)));
            }
        }
        files.sort_unstable();
        let next = files.last().map_or(0, |(number, _)| number.saturating_add(1));
        let mut left = JournalRecovery { disk: Arc::clone(&disk), paths: Vec::new(), entries: BTreeMap::new() };
        for (number, path) in files {
            if !clean {
                left.read(number, &path)?;
            }
            left.paths.push(path);
        }
        if clean {
            left.remove()?;
        }
        let journal = Journal {
            disk,
            dir: dir.to_path_buf(),
            file_bytes,
            next,
            current: None,
            previous: None,
            entries: Vec::new(),
        };
        Ok((journal, left))
    }

    /// Buffers a log's tail for the next [`Journal::write`]. On error (the segment was deleted or truncated), nothing is
    /// buffered.
    pub fn add(&mut self, tail: &Tail) -> io::Result<()> {
        let number = self.current.as_ref().map_or(self.next, |current| current.number);
        let start = self.entries.len();
        self.entries.resize(start + HEADER_BYTES + tail.bytes(), 0);
        let (header, body) = self.entries[start..].split_at_mut(HEADER_BYTES);
        if let Err(error) = tail.file.read_exact_at(body, u64::from(tail.from)) {
            self.entries.truncate(start);
            return Err(error);
        }
        header[..4].copy_from_slice(&MAGIC.to_be_bytes());
        header[8..16].copy_from_slice(&number.to_be_bytes());
        header[16..32].copy_from_slice(tail.topic_id.as_bytes());
        header[32..36].copy_from_slice(&tail.partition.to_be_bytes());
        header[36..40].copy_from_slice(&(tail.to - tail.from).to_be_bytes());
        let crc = crc32c(&self.entries[start + CRC_FROM..]);
        self.entries[start + CRC_AT..start + CRC_FROM].copy_from_slice(&crc.to_be_bytes());
        Ok(())
    }

    /// Whether `count` more tails, `bytes` in total, would overflow the current file. If so, call [`Journal::rotate`] first.
    pub fn is_full(&self, count: usize, bytes: usize) -> bool {
        let more = self.entries.len() + count * HEADER_BYTES + bytes;
        self.current.as_ref().is_some_and(|file| file.at > 0 && file.at + more as u64 > self.file_bytes)
    }

    /// Switches files, recycling the older one. All entries in that file must already be durable in their logs.
    pub fn rotate(&mut self) -> io::Result<()> {
        let oldest = self.previous.take();
        self.previous = self.current.take();
        if let Some(oldest) = oldest {
            let path = self.path(self.next);
            self.disk.rename(&oldest.path, &path)?;
            oldest.file.moved(&path);
            self.disk.sync_dir(&self.dir)?;
            self.current = Some(JournalFile { path, number: self.next, at: 0, ..oldest });
            self.next += 1;
        }
        Ok(())
    }

    /// Writes and syncs the buffered entries. After an error the logs must be synced directly. The journal remains usable only
    /// if the error was a full disk ([`crate::disk::is_no_space`]); the next write then overwrites the partial one.
    pub fn write(&mut self) -> io::Result<()> {
        let written = self.write_entries();
        self.entries.clear();
        written
    }

    fn write_entries(&mut self) -> io::Result<()> {
        if self.entries.is_empty() {
            return Ok(());
        }
        if self.current.is_none() {
            let path = self.path(self.next);
            let file = self.disk.open(&path, OpenMode::Truncate)?;
            self.disk.sync_dir(&self.dir)?;
            self.current = Some(JournalFile { file, path, number: self.next, at: 0 });
            self.next += 1;
        }
        if let Some(current) = &mut self.current {
            current.file.write_at(&[IoSlice::new(&self.entries)], current.at)?;
            // After a failed sync nothing is known about the file, whatever the reason.
            current.file.sync_data().map_err(io::Error::other)?;
            current.at += self.entries.len() as u64;
        }
        Ok(())
    }

    /// Removes the journal files. Call this after closing the logs.
    pub fn remove(&mut self) -> io::Result<()> {
        for file in [self.current.take(), self.previous.take()].into_iter().flatten() {
            file.file.close();
            self.disk.remove_file(&file.path)?;
        }
        Ok(())
    }

    /// Durably discards all entries, which must already be durable in their logs. The journal stays usable.
    pub fn clear(&mut self) -> io::Result<()> {
        self.remove()?;
        self.disk.sync_dir(&self.dir)
    }

    fn path(&self, number: u64) -> PathBuf {
        self.dir.join(format!("{NAME}{number}"))
    }
}

/// The journal entries left by an unclean shutdown. Must be kept until all logs in the directory have been opened.
#[derive(Debug)]
pub struct JournalRecovery {
    disk: Arc<dyn Disk>,
    paths: Vec<PathBuf>,
    /// File ranges of complete batches, by topic id and partition, in write order.
    entries: BTreeMap<(Uuid, i32), Vec<FileRange>>,
}

impl JournalRecovery {
    /// Indexes a journal file up to the first torn, corrupt or stale entry.
    fn read(&mut self, number: u64, path: &Path) -> io::Result<()> {
        let file = self.disk.open(path, OpenMode::Read)?;
        let size = file.size()?;
        let mut at = 0;
        let mut entry = Vec::new();
        while size.saturating_sub(at) >= HEADER_BYTES as u64 {
            entry.resize(HEADER_BYTES, 0);
            file.read_exact_at(&mut entry, at)?;
            let len = word(&entry, 36) as usize;
            let whole = HEADER_BYTES as u64 + len as u64;
            let own = word(&entry, 0) == MAGIC && entry[8..16] == number.to_be_bytes();
            if !own || whole > size - at {
                break;
            }
            entry.resize(HEADER_BYTES + len, 0);
            file.read_exact_at(&mut entry[HEADER_BYTES..], at + HEADER_BYTES as u64)?;
            if word(&entry, CRC_AT) != crc32c(&entry[CRC_FROM..]) {
                break;
            }
            let mut topic_id = [0; 16];
            topic_id.copy_from_slice(&entry[16..32]);
            let log = (Uuid::from_bytes(topic_id), word(&entry, 32) as i32);
            let batches = FileRange { file: Arc::clone(&file), position: at + HEADER_BYTES as u64, len };
            self.entries.entry(log).or_default().push(batches);
            at += whole;
        }
        Ok(())
    }

    /// The file ranges of a partition's journaled batches, in write order.
    pub(crate) fn of(&self, topic_id: Uuid, partition: i32) -> &[FileRange] {
        self.entries.get(&(topic_id, partition)).map_or(&[], Vec::as_slice)
    }

    /// The topic id and partition of each log that has entries.
    pub fn logs(&self) -> impl Iterator<Item = (Uuid, i32)> {
        self.entries.keys().copied()
    }

    /// Removes the journal files. Call this after all logs have been recovered.
    pub fn remove(&self) -> io::Result<()> {
        self.paths.iter().try_for_each(|path| match self.disk.remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        })?;
        // Entries that came back after a power loss could undo a truncation.
        self.paths.first().and_then(|path| path.parent()).map_or(Ok(()), |dir| self.disk.sync_dir(dir))
    }
}
