//! Verifies the files of the metadata log without changing them, and finds the records that can be kept.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use andiron_broker_context::limits::REPLAY_STEP_BYTES;
use andiron_protocol::batch::{Batch, BatchHeader, HEADER_BYTES};
use andiron_replication::quorum::{LogPosition, SnapshotId, SnapshotReader, Voter};
use andiron_storage::{Disk, DiskFile, FileRange, OpenMode, parse_file_name};

use super::{INITIAL, list_snapshots, read_snapshot_file};
use crate::limits::METADATA_BATCH_BYTES_READ_MAX;

/// The first place at which the segments are not one sequence of valid batches.
pub(super) struct Defect {
    pub(super) path: PathBuf,
    /// The offset that was expected there.
    pub(super) offset: i64,
    pub(super) cause: Cause,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Cause {
    /// A crash during an append cannot have caused the defect.
    Corruption,
    /// It may be an incomplete write.
    Unknown,
}

/// What the files hold.
pub(super) struct Survey {
    /// The latest valid snapshot.
    pub(super) snapshot: SnapshotId,
    pub(super) snapshot_voters: Option<Vec<Voter>>,
    /// The snapshots after it, the latest first.
    pub(super) corrupt_snapshots: Vec<SnapshotId>,
    pub(super) segments: Vec<(i64, PathBuf)>,
    pub(super) defect: Option<Defect>,
    /// The batches that continue the snapshot without a gap, and their end.
    pub(super) intact: Vec<FileRange>,
    pub(super) intact_end: LogPosition,
    /// The end of the last valid batch, which may follow a defect.
    pub(super) last_end: LogPosition,
    /// The end before the last intact batch, and that batch's size.
    undo: Option<(LogPosition, usize)>,
    /// The offset that the next batch must have, and the epoch of the one before; unknown after a defect.
    next_offset: Option<i64>,
    epoch: Option<i32>,
    epoch_max: i32,
}

impl Survey {
    /// No valid batch has an epoch above `epoch_max`.
    pub(super) fn take(disk: &dyn Disk, dir: &Path, epoch_max: i32) -> io::Result<Survey> {
        let (mut snapshot, mut snapshot_voters, mut corrupt_snapshots) = (INITIAL, None, Vec::new());
        for id in list_snapshots(disk, dir)?.into_iter().rev() {
            if let Ok(read) = SnapshotReader::read(&read_snapshot_file(disk, dir, id)?) {
                (snapshot, snapshot_voters) = (id, read.voters);
                break;
            }
            corrupt_snapshots.push(id);
        }

        let segment = |name: &str| match parse_file_name(name)? {
            (base, "log") => Some((base, dir.join(name))),
            _ => None,
        };
        let segments: Vec<_> = disk.list(dir)?.iter().filter_map(|entry| segment(&entry.name)).collect();
        let mut survey = Survey {
            snapshot,
            snapshot_voters,
            corrupt_snapshots,
            segments: segments.clone(),
            defect: None,
            intact: Vec::new(),
            intact_end: LogPosition { epoch: snapshot.epoch, offset: snapshot.end_offset },
            last_end: LogPosition::default(),
            undo: None,
            next_offset: None,
            epoch: None,
            epoch_max,
        };

        let mut previous = None;
        for (base, path) in &segments {
            if let (Some(expected), Some(previous)) = (survey.next_offset.filter(|next| next != base), previous) {
                survey.note_defect(previous, if expected > *base { Cause::Corruption } else { Cause::Unknown });
            }
            survey.next_offset = Some(*base);
            survey.scan(disk.open(path, OpenMode::Read)?, path)?;
            previous = Some(path.as_path());
        }
        Ok(survey)
    }

    fn scan(&mut self, file: Arc<dyn DiskFile>, path: &Path) -> io::Result<()> {
        let mut window = Window { size: file.size()?, file, start: 0, bytes: Vec::new() };
        let mut position = 0;
        while position < window.size {
            match window.batch_at(position)? {
                Some(header) if self.accepts(&header) => {
                    self.keep(&header, &window.file, position);
                    position += header.size() as u64;
                }
                // The batch was written completely, and only its epoch is wrong.
                Some(header) if self.next_offset == Some(header.base_offset) => {
                    self.last_end = self.last_end.max(LogPosition { offset: header.next_offset(), ..self.intact_end });
                    self.note_defect(path, Cause::Corruption);
                    position += header.size() as u64;
                }
                // A length cannot be trusted here, so the next batch is searched for.
                _ => {
                    self.note_defect(path, Cause::Unknown);
                    position += 1;
                }
            }
        }
        Ok(())
    }

    /// Checks the two fields that the checksum does not cover.
    fn accepts(&mut self, header: &BatchHeader) -> bool {
        let epoch = header.partition_leader_epoch;
        if self.next_offset.is_some_and(|next| next != header.base_offset) || !(0..=self.epoch_max).contains(&epoch) {
            return false;
        }

        // Every epoch begins with a control batch.
        if self.epoch.is_none_or(|last| epoch == last || (epoch > last && header.attributes.is_control())) {
            return true;
        }

        // The wrong epoch may be that of the batch before.
        if self.intact_end.offset == header.base_offset
            && let (Some((end, size)), Some(range)) = (self.undo.take(), self.intact.last_mut())
        {
            (self.intact_end, range.len) = (end, range.len - size);
        }
        false
    }

    fn keep(&mut self, header: &BatchHeader, file: &Arc<dyn DiskFile>, position: u64) {
        let end = LogPosition { epoch: header.partition_leader_epoch, offset: header.next_offset() };
        (self.last_end, self.next_offset, self.epoch) = (end, Some(end.offset), Some(end.epoch));
        if header.base_offset != self.intact_end.offset || end.epoch < self.intact_end.epoch {
            return;
        }

        self.undo = Some((std::mem::replace(&mut self.intact_end, end), header.size()));
        match self.intact.last_mut() {
            Some(last) if Arc::ptr_eq(&last.file, file) && last.position + last.len as u64 == position => {
                last.len += header.size();
            }
            _ => self.intact.push(FileRange { file: Arc::clone(file), position, len: header.size() }),
        }
    }

    fn note_defect(&mut self, path: &Path, cause: Cause) {
        let offset = self.next_offset.take().unwrap_or_default();
        self.epoch = None;
        self.defect.get_or_insert_with(|| Defect { path: path.to_owned(), offset, cause });
    }
}

/// A buffer over a file that is read from start to end.
struct Window {
    file: Arc<dyn DiskFile>,
    size: u64,
    start: u64,
    bytes: Vec<u8>,
}

impl Window {
    /// The header of the batch at `position`, if there is one with a valid checksum.
    fn batch_at(&mut self, position: u64) -> io::Result<Option<BatchHeader>> {
        let header = BatchHeader::read(self.read(position..position + HEADER_BYTES as u64)?).ok();
        let Some(size) = header.map(|header| header.size()).filter(|size| *size <= METADATA_BATCH_BYTES_READ_MAX)
        else {
            return Ok(None);
        };

        let batch = Batch::first(self.read(position..position + size as u64)?).ok();
        Ok(batch.filter(|batch| batch.check_crc().is_ok()).map(|batch| batch.header))
    }

    /// The bytes of a range; none if the file ends before it.
    fn read(&mut self, range: Range<u64>) -> io::Result<&[u8]> {
        if range.end > self.size {
            return Ok(&[]);
        }

        if range.end > self.start + self.bytes.len() as u64 {
            let end = (range.end + REPLAY_STEP_BYTES as u64).min(self.size);
            self.start = range.start;
            self.bytes.resize((end - range.start) as usize, 0);
            self.file.read_exact_at(&mut self.bytes, range.start)?;
        }
        Ok(&self.bytes[(range.start - self.start) as usize..(range.end - self.start) as usize])
    }
}
