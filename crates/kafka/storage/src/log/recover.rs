//! Crash recovery: validates everything after the recovery point, truncates a torn tail, and rebuilds indexes and
//! producer state.

use std::io::{self, IoSlice};

use andiron_protocol::batch::{Batch, BatchHeader, Batches, HEADER_BYTES};

use super::append::{apply_batch, control_of};
use super::verify::Cursor;
use super::{Log, OpenLog};
use crate::journal::JournalRecovery;
use crate::limits::{PRODUCER_RECALL_MS, PRODUCER_RECALL_OFFSETS};
use crate::producer_state::snapshot;
use crate::scan::{Scan, ScanError, find_header};
use crate::txn_index::{self, AbortedTransaction};
use crate::types::{LogError, RecoveryInfo};

/// A batch whose header was read, but not verified.
#[derive(Clone, Copy)]
struct Visited {
    header: BatchHeader,
    position: u64,
    /// The end offset of the batch before it.
    start: i64,
}

/// The end offset and the leader epoch of the last valid batch that a scan has found.
#[derive(Clone, Copy)]
struct Scanned {
    next: i64,
    epoch: i32,
}

impl Log {
    /// Recovers the segments and determines the log end offset. With `epochs`, also rebuilds the leader epochs from the whole
    /// log.
    pub(super) fn recover(
        &mut self,
        open: &OpenLog,
        epochs: bool,
        journal: Option<&JournalRecovery>,
        recovered: &mut RecoveryInfo,
    ) -> Result<(), LogError> {
        let (clean, recovery_point) = (open.clean_shutdown, open.recovery_point);
        let last = self.segments.len() - 1;
        let mut first_scanned = if clean { self.segments.len() } else { self.floor_segment(recovery_point) };
        if !clean {
            // The checkpoint may be stale from the recovery point on; the scan rebuilds that part.
            // It cannot rebuild the epochs of tiered records, which were synced before their segments were deleted.
            self.epochs.truncate_from_end(recovery_point.max(self.config.tier.map_or(0, |_| self.segments[0].base)));
        }
        self.restore_first_snapshot(open.log_start_offset)?;
        self.restore_txn_indexes(first_scanned)?;
        // The end of the last batch that was read. A new epoch includes the gap that compaction left after it.
        let mut last_end = None;
        for at in 0..first_scanned {
            if epochs {
                self.gather_epochs(at, &mut last_end)?;
            }
            // After a clean shutdown only the active segment's index entries are checked, to keep startup fast with many
            // partitions.
            let sane = self.segments[at].indexes_are_sane(!clean || at == last);
            if !self.io("reading", sane)? {
                recovered.rebuilt_indexes.push(self.segments[at].base);
                if open.replicated && at == last {
                    self.scan_segment(at, false, 0, None, &mut None, recovered)?;
                } else {
                    self.rebuild_indexes(at, open, recovered)?;
                }
                let mut files = Vec::new();
                let dirty = self.segments[at].dirty_files(true, &mut files);
                self.fail("recovering", dirty)?;
                files.into_iter().for_each(|file| self.pending.file(file));
                self.pending.dir(&self.dir.clone());
            }
        }
        if clean {
            let (_, end) = self.io("reading", self.segments[last].read_next_offset())?;
            if end != self.segments[last].size {
                // The active segment has a torn tail despite the clean-shutdown marker.
                (first_scanned, last_end) = (last, None);
            }
        }
        let mut at = first_scanned;
        recovered.scanned = at < self.segments.len();
        recovered.first_scanned = self.segments.get(at).map(|s| s.base);
        let transactions = self.segments[at..].iter().any(|s| self.disk.exists(&s.path("txnindex")));
        // A replica can fetch what is cut. A torn write, which is possible from the recovery point on, must not pass for a flipped bit.
        let correct_below = if open.replicated { 0 } else { recovery_point };
        while at < self.segments.len() {
            let next = self.scan_segment(at, true, correct_below, journal, &mut last_end, recovered)?;
            // A gap in offsets: everything after it was written later and never acknowledged, so truncate here. Gaps in
            // logs that were written as compacted ones are expected, and no record is missing below the log start offset.
            // A follower's first batch may begin below its recovery point, if the log start offset is inside it.
            let unsynced = next >= recovery_point || (open.replicated && at == 0 && self.segments[0].size == 0);
            let gap_end =
                self.segments.get(at + 1).map(|s| s.base).filter(|base| *base > next.max(open.log_start_offset));
            // Without the checkpoints, only the log's own file tells of an earlier compaction.
            let hole = unsynced && gap_end.is_some_and(|end| recovery_point > 0 || !self.accepts_gap_at(end));
            if hole && (!self.config.compact || self.has_unsynced_roll) {
                recovered.dropped_segments.extend(self.segments[at + 1..].iter().map(|s| s.base));
                self.drop_segments_from(at + 1)?;
            }
            at += 1;
        }
        let cut = !recovered.dropped_segments.is_empty() || recovered.truncated_bytes > 0;
        if cut || transactions {
            self.sync_names()?;
        }
        if cut {
            tracing::warn!(
                partition = %self.partition,
                bytes = recovered.truncated_bytes,
                segments = ?recovered.dropped_segments,
                "recovery truncated an incomplete log tail"
            );
        }
        let last = self.segments.len() - 1;
        for segment in &mut self.segments[first_scanned.min(last)..last] {
            segment.deactivate().map_err(|source| LogError::Io {
                what: "recovering",
                path: self.dir.clone(),
                source,
            })?;
        }
        self.end = self.io("reading", self.segments[last].read_next_offset())?.0;
        self.synced = if recovered.scanned { recovery_point.min(self.end).max(0) } else { self.end };
        Ok(())
    }

    /// Reads the epochs of records before the checkpoint's first entry. A crash can undo a deletion of records after their
    /// epochs were removed, and a follower that diverges among them would then not be told so.
    pub(super) fn restore_first_epochs(&mut self) -> Result<(), LogError> {
        if self.start == self.end || self.epochs.epoch_for(self.start).is_some() {
            return Ok(());
        }
        let (listed, mut last_end) = (self.epochs.take(), None);
        let listed_from = listed.first().map_or(self.end, |(_, start)| *start);
        for at in self.floor_segment(self.start)..=self.floor_segment(listed_from) {
            self.gather_epochs(at, &mut last_end)?;
        }
        self.epochs.truncate_from_end(listed_from);
        listed.into_iter().for_each(|(epoch, start)| _ = self.epochs.assign(epoch, start));
        Ok(())
    }

    /// Reads the leader epochs of a segment that needs no recovery. Its indexes are deliberately not rebuilt: if a crash lost
    /// the new ones, the next startup would find a valid epoch checkpoint and not rescan the segment.
    fn gather_epochs(&mut self, at: usize, last_end: &mut Option<i64>) -> Result<(), LogError> {
        let first_start = last_end.unwrap_or(self.segments[at].base);
        // The first two batches of each epoch, so that the second can confirm it; each with the batch before it.
        let mut starts: Vec<(BatchHeader, Option<Visited>)> = Vec::new();
        let mut last: Option<Visited> = None;
        let walked = self.visit_headers(at, |header, position| {
            let is_same_epoch =
                |(other, _): &(BatchHeader, _)| other.partition_leader_epoch == header.partition_leader_epoch;
            if starts.last_chunk::<2>().is_none_or(|two| !two.iter().all(is_same_epoch)) {
                starts.push((*header, last));
            }
            let start = last.map_or(first_start, |last| last.header.next_offset());
            last = Some(Visited { header: *header, position, start });
        });
        self.io("reading", walked)?;
        let next_segment =
            if at + 1 < self.segments.len() { self.io("reading", self.view(at + 1).header_at(0))? } else { None };
        for (index, (header, before)) in starts.iter().enumerate() {
            let start = before.map_or(Ok(first_start), |before| self.confirmed_end(at, before, header.base_offset));
            let start = self.io("reading", start)?;
            let following = starts.get(index + 1).map(|(header, _)| *header).or(next_segment);
            let following = following.map(|header| header.partition_leader_epoch);
            self.epochs.assign(self.confirmed_epoch(header.partition_leader_epoch, following), start);
        }
        if let (Some(last), Some(next)) = (last, self.segments.get(at + 1)) {
            *last_end = Some(self.io("reading", self.confirmed_end(at, last, next.base))?);
        }
        Ok(())
    }

    /// The end offset of a batch. If a corrupt header has moved it, that is the `following` batch's base offset.
    fn confirmed_end(&self, at: usize, batch: Visited, following: i64) -> io::Result<i64> {
        let Visited { header, position, start } = batch;
        if following == header.next_offset() || following == start + i64::from(header.last_offset_delta) + 1 {
            return Ok(following);
        }
        let bytes = self.view(at).bytes_at(position, header.size())?;
        let is_intact = bytes.is_some_and(|bytes| Batch { header, bytes: &bytes }.check_crc().is_ok());
        Ok(if is_intact { header.next_offset() } else { following })
    }

    /// Visits the headers of a segment, with their positions. After one with a corrupt length it goes on with the next intact batch.
    fn visit_headers(&self, at: usize, mut visit: impl FnMut(&BatchHeader, u64)) -> io::Result<()> {
        let view = self.view(at);
        let mut last = 0..0;
        loop {
            find_header(&**view.segment.log()?, last.end, view.len, |header, position| {
                if view.can_hold(header) {
                    visit(header, position);
                    last = position..position + header.size() as u64;
                }
                !view.can_hold(header)
            })?;
            if last.end == view.len {
                return Ok(());
            }
            let Some(position) = view.intact_batch_after(last.start)? else { return Ok(()) };
            last = position..position;
        }
    }

    /// A batch's leader epoch, unless that of the following batch shows that a flipped bit has raised it.
    fn confirmed_epoch(&self, epoch: i32, following: Option<i32>) -> i32 {
        let known = self.latest_epoch().unwrap_or(0);
        let Some(following) = following.filter(|following| (known..epoch).contains(following)) else { return epoch };
        // The batch may be the last of an earlier epoch.
        (0..31)
            .map(|bit| epoch ^ (1 << bit))
            .filter(|unflipped| (known..=following).contains(unflipped))
            .max()
            .unwrap_or(following)
    }

    /// Validates every batch of a segment, rebuilds its indexes and truncates an invalid tail. Subsequent batches are restored
    /// from the journal and synced. Returns the next offset. If `crashed`, removes the transaction index so that
    /// [`Log::reload_producers`] can rebuild it, and the segments after a torn tail unless the journal filled the gap.
    /// A batch below the offset `correct_below` is corrected if it has a single flipped bit.
    fn scan_segment(
        &mut self,
        at: usize,
        crashed: bool,
        correct_below: i64,
        journal: Option<&JournalRecovery>,
        last_end: &mut Option<i64>,
        recovered: &mut RecoveryInfo,
    ) -> Result<i64, LogError> {
        let restarted = self.segments[at].restart(&self.config, crashed);
        let (file, len) = self.fail("recovering", restarted)?;
        let start = Scanned { next: self.segments[at].base, epoch: i32::MIN };
        let mut scanned = self.scan_batches(at, len, start, last_end)?;
        while scanned.next < correct_below {
            let damage = Cursor { segment: at, position: self.segments[at].size.into(), offset: scanned.next };
            if self.correct_unscanned_batch(damage, len, correct_below)? {
                scanned = self.scan_batches(at, len, scanned, last_end)?;
            }
            if scanned.next == damage.offset {
                break;
            }
        }
        let Scanned { mut next, epoch } = scanned;
        let found = u64::from(self.segments[at].size);
        if let Some(journal) = journal {
            let restored = self.restore(at, journal, next, epoch);
            next = self.fail("recovering", restored)?;
        }
        let whole = u64::from(self.segments[at].size);
        if whole > found {
            *last_end = Some(next);
        }
        recovered.restored_bytes += whole - found;
        recovered.truncated_bytes += len.saturating_sub(found);
        let gap = self.segments.get(at + 1).is_none_or(|following| following.base != next);
        let torn = found < len && (gap || whole == found);
        if torn && crashed && at + 1 < self.segments.len() {
            // Before the cut, which removes the only sign that these segments follow a gap.
            recovered.dropped_segments.extend(self.segments[at + 1..].iter().map(|s| s.base));
            self.drop_segments_from(at + 1)?;
            self.sync_names()?;
        }
        if whole != len || whole > found {
            let cut = file.set_len(whole).and_then(|()| file.sync_data());
            self.fail("recovering", cut)?;
        }
        if at + 1 < self.segments.len() {
            let trimmed = self.segments[at].deactivate();
            self.fail("recovering", trimmed)?;
        }
        Ok(next)
    }

    /// Goes on with the scan of a segment, and indexes its batches up to the first invalid one. `len` is the size of its file.
    fn scan_batches(
        &mut self,
        at: usize,
        len: u64,
        from: Scanned,
        last_end: &mut Option<i64>,
    ) -> Result<Scanned, LogError> {
        let Scanned { mut next, mut epoch } = from;
        let file = self.io("recovering", self.segments[at].log())?.clone();
        let mut scan = Scan::new(&*file, u64::from(self.segments[at].size), len);
        loop {
            let batch = match scan.next() {
                Ok(Some((_, batch))) => batch,
                Ok(None) | Err(ScanError::Torn) => break,
                Err(ScanError::Io(source)) => return self.fail("recovering", Err(source)),
            };
            let header = batch.header;
            if header.base_offset < next || header.last_offset_delta < 0 || batch.check_crc().is_err() {
                break;
            }
            // The checksum covers neither the base offset nor the leader epoch, so the following batch must confirm a jump.
            let known_epoch = self.epochs.latest().map_or(0, |(epoch, _)| epoch);
            let mut following = None;
            if header.base_offset > next || header.partition_leader_epoch > known_epoch {
                following = self.fail("recovering", self.header_after(at, &header, len))?;
            }
            if header.base_offset > next && !self.is_compaction_gap(at, next, &header, following) {
                break;
            }
            let noted = self.segments[at].note(&header, &self.config);
            if noted.is_err() {
                break;
            }
            let following = following.filter(|following| following.base_offset == header.next_offset());
            epoch =
                self.confirmed_epoch(header.partition_leader_epoch, following.map(|next| next.partition_leader_epoch));
            // A known epoch may have begun in an earlier segment.
            if self.epochs.latest().is_none_or(|(_, start)| start < header.base_offset) {
                self.epochs.assign(epoch, last_end.unwrap_or(next));
            }
            next = header.next_offset();
            *last_end = Some(next);
        }
        Ok(Scanned { next, epoch })
    }

    /// The header after that of the batch which a scan of segment `at` has reached. `len` is the size of the segment's file.
    pub(super) fn header_after(&self, at: usize, header: &BatchHeader, len: u64) -> io::Result<Option<BatchHeader>> {
        let position = u64::from(self.segments[at].size) + header.size() as u64;
        if position + HEADER_BYTES as u64 > len {
            return if at + 1 < self.segments.len() { self.view(at + 1).header_at(0) } else { Ok(None) };
        }
        let mut bytes = [0; HEADER_BYTES];
        self.segments[at].log()?.read_exact_at(&mut bytes, position)?;
        Ok(BatchHeader::read(&bytes).ok())
    }

    /// Whether compaction can have removed the offsets from `expected` up to this batch. Otherwise its base offset is corrupt.
    pub(super) fn is_compaction_gap(
        &self,
        at: usize,
        expected: i64,
        header: &BatchHeader,
        following: Option<BatchHeader>,
    ) -> bool {
        let following = following.map(|header| header.base_offset).filter(|base| *base > expected);
        match following.or(self.segments.get(at + 1).map(|segment| segment.base)) {
            Some(base) => base >= header.next_offset(),
            // The topic may have been compacted earlier.
            None => self.config.compact || (header.base_offset ^ expected).count_ones() > 1,
        }
    }

    /// Appends journaled batches starting at offset `next` and returns the new next offset. Stops at an offset gap or an older
    /// leader epoch: such entries are stale, from before another broker implementation wrote to the log.
    fn restore(&mut self, at: usize, journal: &JournalRecovery, mut next: i64, mut epoch: i32) -> io::Result<i64> {
        let Some(topic_id) = self.topic_id else { return Ok(next) };
        let below = self.segments.get(at + 1).map_or(i64::MAX, |following| following.base);
        if next >= below {
            return Ok(next);
        }
        let mut bytes = Vec::new();
        for stretch in journal.of(topic_id, self.partition.partition) {
            bytes.clear();
            stretch.read_into(&mut bytes)?;
            for batch in Batches::new(&bytes) {
                let Ok(batch) = batch else { return Ok(next) };
                let header = batch.header;
                if header.base_offset < next {
                    continue;
                }
                let follows =
                    header.base_offset == next && header.last_offset_delta >= 0 && header.next_offset() <= below;
                let room = i32::try_from(u64::from(self.segments[at].size) + header.size() as u64).is_ok();
                if !follows || !room || header.partition_leader_epoch < epoch || batch.check_crc().is_err() {
                    return Ok(next);
                }
                self.segments[at].write(&[IoSlice::new(batch.bytes)])?;
                self.segments[at].note(&header, &self.config)?;
                next = header.next_offset();
                epoch = header.partition_leader_epoch;
                self.epochs.assign(epoch, header.base_offset);
            }
        }
        Ok(next)
    }

    /// Rebuilds producer state from the newest valid snapshot and the batches after it. Also rebuilds the transaction indexes
    /// of segments from `txn_from` onward and syncs them immediately: the log may roll before the next sync, and a later
    /// recovery would then start at the new segment. With `verify`, first corrects the batches that recovery has not checked.
    pub(super) fn reload_producers(&mut self, now: i64, txn_from: Option<i64>, verify: bool) -> Result<(), LogError> {
        self.producers.clear();
        let (start, end) = (self.start, self.end);
        // Delete producer snapshots inside the replayed range; a stale one would contradict the rebuilt state at the
        // next start (as `ProducerStateManager.truncateAndReload` does).
        let usable = txn_from.map_or(end, |from| from.max(start).min(end));
        self.remove_snapshots(|offset| offset > usable || offset <= start)?;
        self.producers.map_end_offset = start;
        let expiration = self.config.producer_id_expiration_ms;
        while let Some(offset) = self.snapshots.last().copied() {
            let path = snapshot::path(&self.dir, offset);
            if let Some(entries) = self.io("reading a producer snapshot", snapshot::read(&*self.disk, &path))? {
                self.producers.load(entries, now, expiration);
                self.producers.map_end_offset = offset;
                break;
            }
            tracing::warn!(partition = %self.partition, offset, "removed a corrupt producer snapshot");
            self.remove_snapshots(|o| o == offset)?;
        }
        let from = self.producers.map_end_offset;
        self.loaded_snapshot = Some(from);
        if verify {
            self.replayed_damage = self.correct_flipped_bits(from, usable)?;
        }
        self.recall_batches(from, now)?;
        let mut rebuilt = false;
        let mut aborts = Vec::new();
        for at in self.floor_segment(from)..self.segments.len() {
            rebuilt |= self.replay_producers(at, from, txn_from, &mut aborts)?;
        }
        if rebuilt {
            self.sync_names()?;
        }
        self.producers.map_end_offset = end;
        self.producers.expire(now, expiration);
        let is_due = self.has_stale_txn_indexes && self.replayed_damage.is_none();
        let corrected = if is_due { self.correct_txn_indexes(from, &aborts) } else { Ok(()) };
        if corrected.is_err() {
            // No snapshot may shorten the replay that tries again.
            self.replayed_damage = Some(from);
        }
        match corrected.and_then(|()| self.take_snapshot()) {
            // The snapshot is optional: without it, the next startup replays more of the log.
            Err(LogError::NoSpace(_)) => Ok(()),
            other => other,
        }
    }

    /// Restores recent batch metadata by scanning the log just before the snapshot. A snapshot stores only each producer's last
    /// batch, but after a restart a producer retries all its in-flight batches, which must be detected as duplicates.
    fn recall_batches(&mut self, snapshot: i64, now: i64) -> Result<(), LogError> {
        if !self.producers.any_since(now.saturating_sub(PRODUCER_RECALL_MS)) {
            return Ok(());
        }
        let from = snapshot.saturating_sub(PRODUCER_RECALL_OFFSETS).max(self.start);
        for segment in &self.segments[self.floor_segment(from)..] {
            let producers = &mut self.producers;
            let walked = segment.floor_position(from).and_then(|position| {
                find_header(&**segment.log()?, position, u64::from(segment.size), |header, _| {
                    if header.base_offset < snapshot {
                        producers.recall(header);
                    }
                    header.base_offset >= snapshot
                })
            });
            if self.io("reading", walked)?.is_some() {
                break;
            }
        }
        Ok(())
    }

    /// Replays a segment into the producer state, and adds the transactions that it aborts to `aborts`. Returns whether it wrote
    /// to the transaction index.
    fn replay_producers(
        &mut self,
        at: usize,
        from: i64,
        txn_from: Option<i64>,
        aborts: &mut Vec<AbortedTransaction>,
    ) -> Result<bool, LogError> {
        let segment = &self.segments[at];
        let Some((position, _)) = self.io("reading", segment.find(from))? else { return Ok(false) };
        let rebuild = txn_from.is_some_and(|base| segment.base >= base);
        let file = self.io("reading", segment.log())?.clone();
        let txn_path = segment.path("txnindex");
        let mut index = None;
        let mut scan = Scan::new(&*file, position, u64::from(segment.size));
        loop {
            let batch = match scan.next() {
                Ok(Some((_, batch))) => batch,
                Ok(None) | Err(ScanError::Torn) => break,
                Err(ScanError::Io(source)) => return self.fail("reading", Err(source)),
            };
            // A batch that straddles the log start offset is replayed too, because its transaction may be open or aborted.
            if let Some(aborted) = apply_batch(&mut self.producers, &batch.header, control_of(&batch)) {
                aborts.push(aborted);
                if rebuild {
                    let noted = txn_index::append(&*self.disk, &txn_path, &aborted);
                    index = Some(self.fail("indexing", noted)?);
                }
            }
        }
        let synced = index.as_ref().map_or(Ok(()), |file| file.sync_data());
        self.fail("indexing", synced)?;
        Ok(index.is_some())
    }
}
