//! Rolling, truncation, retention, closing and deletion of a log.

use std::path::PathBuf;

use uuid::Uuid;

use super::{Held, Log};
use crate::disk::is_no_space;
use crate::producer_state::snapshot;
use crate::segment::{Segment, remove_files};
use crate::types::{DeletedFiles, LogError, unless_gone};

impl Log {
    /// Rolls a new segment at the log end offset and returns its base offset. Does nothing if an empty segment already starts
    /// there.
    ///
    /// If the disk is full, the next append retries the roll first: files of the new segment may already exist, so the old
    /// segment must not grow past its base offset. A crash in between is recovered like a crash in any other roll.
    pub fn roll(&mut self, now: i64) -> Result<i64, LogError> {
        self.online()?;
        let end = self.end;
        let active = self.active_mut();
        if active.size == 0 && active.base == end {
            return Ok(end);
        }
        let trimmed = active.deactivate();
        self.rolling = true;
        self.unless_full("rolling", trimmed)?;
        self.sync_or_note_roll()?;
        self.producers.map_end_offset = end;
        self.take_snapshot()?;
        let created = Segment::create(self.disk.clone(), &self.dir, end, &self.config, now);
        let segment = self.unless_full("rolling", created)?;
        // Remove an empty active segment whose base offset is below the log end offset.
        if let Some(empty) = self.segments.pop_if(|s| s.size == 0) {
            let removed = empty.remove();
            self.fail("rolling", removed)?;
        }
        self.segments.push(segment);
        self.rolling = false;
        Ok(end)
    }

    /// Durably removes all records at or above `offset`. This can lower the recovery point, so the caller must write
    /// `recovery-point-offset-checkpoint` before the next append. What [`Log::corrupt_offset_at_cut`] finds must be repaired first.
    pub fn truncate_to(&mut self, offset: i64, now: i64) -> Result<(), LogError> {
        self.online()?;
        if offset >= self.end {
            return Ok(());
        }
        // The tiered records before an empty first segment stay. A cut among them leaves nothing that is known to be valid.
        if offset < self.segments[0].base || offset <= self.start.min(self.segments[0].base) {
            return self.truncate_fully_and_start_at(offset.min(self.start), now);
        }
        self.begin_truncation(offset)?;
        // A segment that starts at `offset` is kept empty: the one before it may end earlier after compaction.
        let keep = self.floor_segment(offset) + 1;
        if keep < self.segments.len() {
            self.drop_segments_from(keep)?;
            // Otherwise a crash could bring them back behind a gap, which is valid in a compacted log.
            self.sync_names()?;
        }
        let config = self.config.clone();
        let active = self.active_mut();
        let cut = active.truncate(offset, &config).and_then(|_| active.load_first_timestamp());
        self.fail("truncating", cut)?;
        let active = self.active_mut();
        // Otherwise the next append would follow records that count as removed, and a recovery would bring them back.
        let next = active.read_next_offset().and_then(|(next, end)| {
            (end == active.size).then_some(next).ok_or_else(|| std::io::Error::other("a batch header is corrupt"))
        });
        let synced = active.log().and_then(|f| f.sync_data());
        self.fail("truncating", synced)?;
        let next = self.fail("truncating", next)?;
        self.end = next.max(self.start.min(offset));
        self.synced = self.synced.min(self.end);
        self.start = self.start.min(self.end);
        if self.epochs.truncate_from_end(self.end) {
            self.write_truncated_epochs()?;
        }
        self.reload_producers(now, None, true)?;
        self.sync_names()
    }

    /// Durably removes all records and restarts the log at `offset`.
    pub fn truncate_fully_and_start_at(&mut self, offset: i64, now: i64) -> Result<(), LogError> {
        self.online()?;
        self.replace_segments(offset, now, |_| Ok(()))?;
        self.epochs.clear();
        self.write_truncated_epochs()?;
        self.producers.clear();
        self.remove_snapshots(|_| true)?;
        self.producers.map_end_offset = offset;
        // The offset counts as durable, so the directory of a new log and its topic id must be durable too.
        self.pending.dir(&self.dir);
        let synced = self.sync_pending();
        self.fail("syncing", synced)
    }

    fn begin_truncation(&mut self, offset: i64) -> Result<(), LogError> {
        self.give_up_roll()?;
        self.generation += 1;
        self.tiered = self.tiered.min(offset);
        self.marks.clear();
        Ok(())
    }

    /// Removes all segments, calls `between`, and creates an empty segment at `offset`.
    pub(super) fn replace_segments(
        &mut self,
        offset: i64,
        now: i64,
        between: impl FnOnce(&mut Log) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        self.begin_truncation(0)?;
        let replaced =
            self.drop_segments_from(0).and_then(|()| between(self)).and_then(|()| self.begin_at(offset, now));
        if self.segments.is_empty() {
            // The log is offline now, but its offsets and size are still asked for.
            self.segments.push(Segment::existing(self.disk.clone(), &self.dir, offset, 0, now));
        }
        replaced
    }

    /// A full disk must not take the log offline here. An empty checkpoint needs no space, and is rebuilt from the log at startup.
    fn write_truncated_epochs(&mut self) -> Result<(), LogError> {
        let written = match self.replace_epochs() {
            Err(error) if is_no_space(&error) => self.epochs.invalidate(&*self.disk),
            other => other,
        };
        self.fail("writing leader-epoch-checkpoint", written)
    }

    /// Removes the files left by an incomplete roll.
    fn give_up_roll(&mut self) -> Result<(), LogError> {
        if !std::mem::take(&mut self.rolling) {
            return Ok(());
        }
        let removed = remove_files(&*self.disk, &self.dir, self.end);
        self.fail("removing a segment", removed)
    }

    /// Creates the first segment of an empty log at `offset`.
    pub(super) fn begin_at(&mut self, offset: i64, now: i64) -> Result<(), LogError> {
        let created = Segment::create(self.disk.clone(), &self.dir, offset, &self.config, now);
        let segment = self.fail("creating a segment", created)?;
        self.segments.push(segment);
        (self.start, self.end, self.synced) = (offset, offset, offset);
        Ok(())
    }

    /// Removes segments newest first, so that a crash cannot leave a gap.
    pub(super) fn drop_segments_from(&mut self, keep: usize) -> Result<(), LogError> {
        while self.segments.len() > keep {
            if let Some(segment) = self.segments.pop() {
                let removed = segment.remove();
                self.fail("removing a segment", removed)?;
            }
        }
        Ok(())
    }

    pub(super) fn sync_names(&mut self) -> Result<(), LogError> {
        let synced = self.disk.sync_dir(&self.dir);
        self.fail("syncing", synced)
    }

    pub(super) fn sync_pending(&mut self) -> std::io::Result<()> {
        self.pending.files.drain(..).try_for_each(|file| unless_gone(file.handle.sync_data()))?;
        self.pending.dirs.drain(..).try_for_each(|(_, dir)| unless_gone(self.disk.sync_dir(&dir)))
    }

    pub(super) fn remove_snapshots(&mut self, which: impl Fn(i64) -> bool) -> Result<(), LogError> {
        let gone: Vec<i64> = self.snapshots.iter().copied().filter(|offset| which(*offset)).collect();
        for offset in gone {
            match self.disk.remove_file(&snapshot::path(&self.dir, offset)) {
                Err(e) if e.kind() != std::io::ErrorKind::NotFound => return self.fail("removing a snapshot", Err(e)),
                _ => _ = self.snapshots.remove(&offset),
            }
        }
        Ok(())
    }

    /// Advances the log start offset for DeleteRecords and returns the new value. The caller must keep `offset` at or below the
    /// high watermark and write `log-start-offset-checkpoint`. [`Log::delete_old_segments`] deletes the files.
    pub fn delete_records(&mut self, offset: i64) -> Result<i64, LogError> {
        self.online()?;
        self.move_start(offset.min(self.end))?;
        Ok(self.start)
    }

    pub(super) fn move_start(&mut self, offset: i64) -> Result<(), LogError> {
        if offset > self.start {
            self.start = offset;
            self.producers.on_log_start(offset);
            if !self.epochs.truncate_from_start(offset) {
                return Ok(());
            }
            if self.config.tier.is_none() {
                // The next startup would take a stale first entry for a sign of lost segments.
                return self.write_truncated_epochs();
            }
            // Stale entries left in the file are dropped on the next startup.
            if let Some(error) = self.replace_epochs().err().filter(|error| !is_no_space(error)) {
                return self.fail("writing leader-epoch-checkpoint", Err(error));
            }
        }
        Ok(())
    }

    /// Applies retention by log start offset, size and time to segments entirely below `high_watermark`. Files are renamed to
    /// `.deleted`, and the caller removes them after the deletion delay ([`super::remove_deleted`]).
    pub fn delete_old_segments(&mut self, high_watermark: i64, now: i64) -> Result<Option<DeletedFiles>, LogError> {
        Ok(self.delete_unheld_segments(high_watermark, i64::MAX, now)?.0)
    }

    /// As [`Log::delete_old_segments`], but holds the records from `unread` on.
    pub fn delete_unheld_segments(
        &mut self,
        high_watermark: i64,
        unread: i64,
        now: i64,
    ) -> Result<(Option<DeletedFiles>, Held), LogError> {
        self.online()?;
        if let Some(tier) = self.config.tier.filter(|tier| tier.copies || self.start < self.segments[0].base) {
            return Ok((self.delete_tiered_segments(tier, high_watermark, now)?, Held::default()));
        }
        let limits =
            if self.config.delete { (self.config.retention_ms, self.config.retention_bytes) } else { (-1, -1) };
        let expired = self.count_expired(limits, high_watermark, now, |segment| self.newest_time(segment))?;
        let (mut count, held) = self.hold(0..expired, unread);
        // Also if the active segment is held: new records would postpone its expiry, beyond the limit.
        if expired == self.segments.len() {
            match self.roll(now) {
                // Keep the active segment; deleting the others frees space for a later roll.
                Err(LogError::NoSpace(_)) if expired > 1 => count = count.min(expired - 1),
                rolled => _ = rolled?,
            }
        }
        if count == 0 {
            return Ok((None, held));
        }
        let deleted = self.delete_oldest(count, now)?;
        self.move_start(self.segments[0].base)?;
        Ok((Some(deleted), held))
    }

    /// The number of oldest segments that a retention of so many milliseconds and bytes does not keep.
    pub(super) fn count_expired(
        &self,
        (ms, bytes): (i64, i64),
        high_watermark: i64,
        now: i64,
        time_of: impl Fn(&Segment) -> Result<i64, LogError>,
    ) -> Result<usize, LogError> {
        let mut count = 0;
        let mut over = u64::try_from(bytes).map_or(0, |bytes| self.size().saturating_sub(bytes));
        for (at, segment) in self.segments.iter().enumerate() {
            let next = self.segment_end(at);
            let last_and_empty = at + 1 == self.segments.len() && segment.size == 0;
            if high_watermark < next || last_and_empty {
                break;
            }
            let before_start = at + 1 < self.segments.len() && next <= self.start;
            let by_size = over > 0 && over >= u64::from(segment.size);
            let by_time = ms >= 0 && now.saturating_sub(time_of(segment)?) > ms;
            if !(before_start || by_size || by_time) {
                break;
            }
            over = over.saturating_sub(u64::from(segment.size));
            count = at + 1;
        }
        Ok(count)
    }

    /// The time from which a segment's age counts.
    pub(super) fn newest_time(&self, segment: &Segment) -> Result<i64, LogError> {
        match self.io("reading", segment.max_timestamp())?.0 {
            timestamp if timestamp >= 0 => Ok(timestamp),
            _ => self.modified_time(segment),
        }
    }

    pub(super) fn modified_time(&self, segment: &Segment) -> Result<i64, LogError> {
        self.io("reading", self.disk.modified_ms(&segment.path("log")))
    }

    pub(super) fn delete_oldest(&mut self, count: usize, now: i64) -> Result<DeletedFiles, LogError> {
        let mut paths = Vec::new();
        let mut bases = Vec::with_capacity(count);
        for segment in self.segments.drain(..count).collect::<Vec<_>>() {
            let marked = segment.mark_deleted(&mut paths);
            self.fail("deleting a segment", marked)?;
            bases.push(segment.base);
        }
        for base in bases {
            self.mark_snapshot_deleted(base, &mut paths)?;
        }
        let first = self.segments[0].base;
        self.marks.retain(|(_, segment, _)| *segment >= first);
        self.pending.dir(&self.dir.clone());
        Ok(DeletedFiles { paths, remove_at: now.saturating_add(self.config.file_delete_delay_ms) })
    }

    /// Writes a producer snapshot, trims the indexes and syncs all files, so that the next startup needs no recovery. Further
    /// appends are rejected.
    pub fn close_clean(&mut self) -> Result<(), LogError> {
        self.online()?;
        self.producers.map_end_offset = self.end;
        self.take_snapshot()?;
        let trimmed = self.active_mut().deactivate();
        self.unless_full("closing", trimmed)?;
        let mut files = Vec::new();
        let mut dirty = Ok(());
        let mut names = false;
        let unsynced = |s: &&Segment| !s.indexes_synced || !s.names_synced || s.synced < s.size;
        // Right after a roll, the previous segment may need a sync even if the active one does not.
        for (at, segment) in self.segments.iter().rev().enumerate() {
            if at > 0 && !unsynced(&segment) {
                break;
            }
            names |= !segment.names_synced;
            dirty = dirty.and_then(|()| segment.dirty_files(true, &mut files));
        }
        self.fail("closing", dirty)?;
        let mut synced =
            files.iter().try_for_each(|file| unless_gone(file.sync_data())).and_then(|()| self.sync_pending());
        if names {
            synced = synced.and_then(|()| self.disk.sync_dir(&self.dir));
        }
        self.fail("closing", synced)?;
        self.synced = self.end;
        self.sync_rolls()?;
        self.offline = true;
        Ok(())
    }

    /// Takes the log offline after its topic was deleted or its partition moved. Durably renames the directory and returns the
    /// new path, which the caller removes later.
    pub fn mark_deleted(&mut self, unique: Uuid) -> Result<PathBuf, LogError> {
        self.offline = true;
        let parent = self.dir.parent().map(PathBuf::from).unwrap_or_default();
        let to = parent.join(self.partition.dir_name_as("delete", unique));
        self.io("deleting", self.disk.rename(&self.dir, &to))?;
        for segment in &mut self.segments {
            segment.moved(&to);
        }
        self.epochs.moved(&to);
        self.io("deleting", self.disk.sync_dir(&parent))?;
        Ok(to)
    }
}
