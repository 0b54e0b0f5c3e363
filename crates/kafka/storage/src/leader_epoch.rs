//! `leader-epoch-checkpoint`: the start offset of each leader epoch. A rejoining replica uses it to find where its log
//! diverges.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::checkpoint;
use crate::disk::{Disk, DiskFile, OpenMode, read_small};

pub(crate) const FILE: &str = "leader-epoch-checkpoint";

pub(crate) fn parse(bytes: &[u8]) -> Result<Vec<(i32, i64)>, String> {
    checkpoint::parse(bytes, |line| {
        let (epoch, offset) = line.split_once(' ')?;
        Some((epoch.parse().ok()?, offset.parse().ok()?))
    })
}

/// Leader epochs and their start offsets, in ascending order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LeaderEpochs {
    path: PathBuf,
    entries: Vec<(i32, i64)>,
}

impl LeaderEpochs {
    /// Reads the checkpoint in `dir`. The flag is false if the file is torn and the epochs must be rebuilt from the log.
    pub fn open(disk: &dyn Disk, dir: &Path) -> io::Result<(Self, bool)> {
        let path = dir.join(FILE);
        let Some(bytes) = read_small(disk, &path)? else {
            return Ok((LeaderEpochs { path, entries: Vec::new() }, true));
        };
        let entries = parse(&bytes);
        let whole = entries.is_ok() && !bytes.is_empty();
        Ok((LeaderEpochs { path, entries: entries.unwrap_or_default() }, whole))
    }

    pub fn moved(&mut self, dir: &Path) {
        self.path = dir.join(FILE);
    }

    pub fn entries(&self) -> &[(i32, i64)] {
        &self.entries
    }

    /// The text of the checkpoint.
    pub fn render(&self) -> String {
        checkpoint::render(self.entries.iter().map(|(epoch, start)| format!("{epoch} {start}")))
    }

    pub fn latest(&self) -> Option<(i32, i64)> {
        self.entries.last().copied()
    }

    /// The epoch of the record at `offset`.
    pub fn epoch_for(&self, offset: i64) -> Option<i32> {
        let at = self.entries.partition_point(|(_, start)| *start <= offset);
        at.checked_sub(1).map(|i| self.entries[i].0)
    }

    /// Records that `epoch` starts at `start`. Returns whether the entries changed.
    pub fn assign(&mut self, epoch: i32, start: i64) -> bool {
        if epoch < 0 {
            return false;
        }
        if let Some((last, last_start)) = self.latest() {
            if epoch == last || (epoch < last && start >= last_start) {
                return false;
            }
            self.entries.retain(|(e, s)| *e < epoch && *s < start);
        }
        self.entries.push((epoch, start));
        true
    }

    /// Gives `epoch` to these offsets, and to those after them that have an earlier one. Returns false and changes nothing
    /// if the offsets before them have a later epoch.
    pub fn correct(&mut self, epoch: i32, offsets: Range<i64>) -> bool {
        let before = &self.entries[..self.entries.partition_point(|(_, start)| *start < offsets.start)];
        let previous = before.last().map(|(previous, _)| *previous);
        if epoch < previous.unwrap_or(0) {
            return false;
        }
        let own = (previous != Some(epoch)).then_some((epoch, offsets.start));
        let following = self.epoch_for(offsets.end).map(|following| (following, offsets.end));
        let after = self.entries.iter().copied().filter(|(_, start)| *start > offsets.end);
        let later = following.into_iter().chain(after).filter(|(later, _)| *later > epoch);
        self.entries = before.iter().copied().chain(own).chain(later).collect();
        true
    }

    /// The largest epoch at or below `epoch`, and its end offset.
    pub fn end_offset_for(&self, epoch: i32, log_end: i64) -> Option<(i32, i64)> {
        let (latest, _) = self.latest()?;
        if epoch == latest {
            return Some((epoch, log_end));
        }
        if epoch > latest {
            return None;
        }
        let next = self.entries.partition_point(|(e, _)| *e <= epoch);
        let (_, end) = *self.entries.get(next)?;
        match next.checked_sub(1) {
            Some(i) => Some((self.entries[i].0, end)),
            // An epoch older than all entries ends at the first entry's start offset.
            None => Some((epoch, end)),
        }
    }

    /// Removes epochs that start at or after `end`. Returns whether the entries changed.
    pub fn truncate_from_end(&mut self, end: i64) -> bool {
        let before = self.entries.len();
        self.entries.retain(|(_, start)| *start < end);
        before != self.entries.len()
    }

    /// Removes epochs that end before `start` and moves the first remaining one to `start`. Returns whether the entries
    /// changed.
    pub fn truncate_from_start(&mut self, start: i64) -> bool {
        let covering = self.entries.partition_point(|(_, s)| *s <= start);
        let Some(keep) = covering.checked_sub(1) else {
            return false;
        };
        if keep == 0 && self.entries[0].1 == start {
            return false;
        }
        let changed = keep > 0 || self.entries[0].1 < start;
        self.entries.drain(..keep);
        self.entries[0].1 = start;
        changed
    }

    /// Removes and returns all epochs with their start offsets.
    pub fn take(&mut self) -> Vec<(i32, i64)> {
        std::mem::take(&mut self.entries)
    }

    pub fn clear(&mut self) {
        self.entries.clear();
    }

    /// Durably empties the checkpoint, which marks it as torn.
    pub fn invalidate(&self, disk: &dyn Disk) -> io::Result<()> {
        // A new file needs space, and a missing one stands for no epochs.
        if self.entries.is_empty() && !disk.exists(&self.path) {
            return Ok(());
        }
        disk.open(&self.path, OpenMode::Truncate)?.sync_data()
    }

    /// Rewrites the checkpoint and returns the file. The caller must sync it and its directory before treating offsets of the
    /// new epoch as durable. If a power loss tears the file first, recovery rebuilds it from the log.
    pub fn write(&self, disk: &dyn Disk) -> io::Result<Arc<dyn DiskFile>> {
        let mut tmp = self.path.clone();
        tmp.set_extension("tmp");
        let file = disk.open(&tmp, OpenMode::Truncate)?;
        file.write_at(&[IoSlice::new(self.render().as_bytes())], 0)?;
        disk.rename(&tmp, &self.path)?;
        file.moved(&self.path);
        Ok(file)
    }
}
