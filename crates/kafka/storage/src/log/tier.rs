//! The local side of tiered storage (KIP-405): which segment is copied next, the deletion of those that the tier has, and the
//! restart of a follower's log behind them.
//!
//! The producer snapshot at the first segment and the leader epochs before it cannot be rebuilt from the local records. Both
//! are therefore durable before a segment goes, or before the first one is created.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};

use andiron_protocol::batch::Batches;

use super::Log;
use super::append::{apply_batch, control_of};
use crate::config::TierConfig;
use crate::disk::{FileRange, OpenMode, read_small};
use crate::leader_epoch;
use crate::limits::SCAN_BUFFER_BYTES;
use crate::producer_state::{ProducerEntry, ProducerState, snapshot};
use crate::segment::Segment;
use crate::types::{DeletedFiles, LogError};

/// What tiered storage takes of a segment.
#[derive(Debug)]
pub struct ClosedSegment {
    pub offsets: Range<i64>,
    /// Its modification time if no record has a timestamp.
    pub max_timestamp: i64,
    /// The leader epochs of its records, with their first offsets in it.
    pub epochs: Vec<(i32, i64)>,
    /// Not verified.
    pub log: FileRange,
    /// As of its end.
    pub producer_snapshot: Vec<u8>,
    /// From the log start offset to its end.
    pub epoch_checkpoint: Vec<u8>,
    pub transaction_index: Vec<u8>,
}

/// The state of a log at the end of a tiered segment.
#[derive(Debug)]
pub struct TieredState {
    pub offset: i64,
    epochs: Vec<(i32, i64)>,
    producers: Vec<(i64, ProducerEntry)>,
}

impl TieredState {
    /// Decodes the files of [`ClosedSegment`]. The error says what is wrong with them.
    pub fn decode(offset: i64, producer_snapshot: &[u8], epoch_checkpoint: &[u8]) -> Result<TieredState, String> {
        let producers = snapshot::decode(producer_snapshot).map_err(|fault| fault.to_string())?;
        Ok(TieredState { offset, epochs: leader_epoch::parse(epoch_checkpoint)?, producers })
    }
}

impl Log {
    /// The leader epochs with their first offsets. Those of tiered records are missing if the checkpoint was lost.
    pub fn leader_epochs(&self) -> &[(i32, i64)] {
        self.epochs.entries()
    }

    /// The offset below which tiered storage has all records, as far as this log was told; 0 if it has none.
    pub fn tiered_end(&self) -> i64 {
        if self.start < self.segments[0].base { self.tiered.max(self.segments[0].base) } else { self.tiered }
    }

    /// Lets retention delete the segments below `offset`. Committed metadata must say that the tier has all their records.
    pub fn raise_tiered_end(&mut self, offset: i64) {
        self.tiered = self.tiered.max(offset.min(self.end));
    }

    /// The offsets and sizes of the segments that have records which the tier lacks. The last one is active.
    pub fn untiered_segments(&self) -> impl DoubleEndedIterator<Item = (Range<i64>, u64)> {
        (self.floor_segment(self.tiered.max(self.start))..self.segments.len())
            .map(|at| (self.segments[at].base..self.segment_end(at), self.segments[at].size.into()))
    }

    /// The time from which the age of the closed segment with this offset counts.
    pub fn closed_segment_time(&self, offset: i64) -> Option<i64> {
        let at = self.floor_segment(offset);
        self.newest_time(self.segments.get(at).filter(|_| at + 1 < self.segments.len())?).ok()
    }

    /// The offsets of the first segment that the tier lacks, if it is closed, ends at or below `stable`, and its copy is due.
    pub fn segment_to_copy(&self, stable: i64, now: i64) -> Result<Option<Range<i64>>, LogError> {
        let at = self.floor_segment(self.tiered.max(self.start));
        let (Some(tier), Some(next)) = (self.config.tier, self.segments.get(at + 1)) else { return Ok(None) };
        if !tier.copies || next.base > stable {
            return Ok(None);
        }
        let age_ms = now.saturating_sub(self.newest_time(&self.segments[at])?);
        // A segment from the future does not wait for its time.
        let age_ms = if age_ms < 0 { i64::MAX } else { age_ms };
        let newer_bytes = || self.segments[at + 1..].iter().map(|segment| i64::from(segment.size)).sum::<i64>();
        let is_due = (0..=age_ms).contains(&tier.copy_lag_ms)
            || (0..=newer_bytes()).contains(&tier.copy_lag_bytes)
            || (tier.copy_lag_ms < 0 && tier.copy_lag_bytes < 0);
        Ok(is_due.then(|| self.segments[at].base..next.base))
    }

    /// `None` unless a closed and synced segment has these offsets. A power loss must not take back what the tier has.
    pub fn closed_segment(&mut self, offsets: Range<i64>) -> Result<Option<ClosedSegment>, LogError> {
        self.online()?;
        let at = self.floor_segment(offsets.start);
        let is_closed = self.segments.get(at + 1).is_some_and(|next| next.base == offsets.end);
        if !is_closed
            || self.segments[at].base != offsets.start
            || !(self.start + 1..=self.synced).contains(&offsets.end)
        {
            return Ok(None);
        }
        let producer_snapshot = self.ensure_snapshot(offsets.end)?;
        let mut epochs = self.epochs.clone();
        epochs.truncate_from_end(offsets.end);
        let epoch_checkpoint = epochs.render().into_bytes();
        epochs.truncate_from_start(offsets.start);

        let segment = &self.segments[at];
        let file = self.io("reading", segment.log())?.clone();
        Ok(Some(ClosedSegment {
            offsets,
            max_timestamp: self.newest_time(segment)?,
            epochs: epochs.take(),
            log: FileRange { file, position: 0, len: segment.size as usize },
            producer_snapshot,
            epoch_checkpoint,
            transaction_index: self
                .io("reading", read_small(&*self.disk, &segment.path("txnindex")))?
                .unwrap_or_default(),
        }))
    }

    /// Applies `local.retention.*` to the segments that the tier has. The log start offset stays.
    pub(super) fn delete_tiered_segments(
        &mut self,
        tier: TierConfig,
        high_watermark: i64,
        now: i64,
    ) -> Result<Option<DeletedFiles>, LogError> {
        // A segment from the future is as old as its file. Only the total retention gives up records, and it waits for their time.
        let time_of = |segment: &Segment| match self.newest_time(segment)? {
            time if time > now && tier.copies => self.modified_time(segment),
            time => Ok(time),
        };
        let limits = (tier.local_retention_ms, tier.local_retention_bytes);
        let expired = self.count_expired(limits, high_watermark, now, time_of)?;
        let dispensable = |log: &Log| log.floor_segment(log.tiered.max(log.start));
        // Only a closed segment is copied.
        if expired == self.segments.len() && dispensable(self) + 1 == expired {
            self.roll(now)?;
        }

        let mut deleted: Option<DeletedFiles> = None;
        for _ in 0..expired.min(dispensable(self)) {
            if self.segments[1].base > self.start {
                self.ensure_snapshot(self.segments[1].base)?;
            }
            // This also syncs the previous deletion. A crash that undid only that one would leave a gap.
            let synced = self.sync_pending();
            self.fail("syncing", synced)?;
            let mut files = self.delete_oldest(1, now)?;
            files.paths.extend(deleted.take().into_iter().flat_map(|earlier| earlier.paths));
            deleted = Some(files);
        }
        Ok(deleted)
    }

    /// The producer state of the last intact snapshot up to a segment's base offset, and the offset from which a replay goes on.
    pub(super) fn stored_producers(&self, offset: i64) -> Result<(ProducerState, i64), LogError> {
        let first = self.segments[0].base;
        for &stored in self.snapshots.range(first..=offset.max(first)).rev() {
            if let Some(state) = self.producers_at(stored)? {
                return Ok((state, stored));
            }
        }
        Ok((ProducerState::default(), first))
    }

    /// The producer state of the snapshot at an offset; `None` if that is missing or corrupt.
    pub(super) fn producers_at(&self, offset: i64) -> Result<Option<ProducerState>, LogError> {
        let entries = self.io("reading", snapshot::read(&*self.disk, &snapshot::path(&self.dir, offset)))?;
        Ok(entries.map(|entries| {
            let mut state = ProducerState::default();
            state.load(entries, 0, i64::MAX);
            state
        }))
    }

    /// Returns the producer snapshot at a segment's base offset, and writes it if a recovery has removed it.
    fn ensure_snapshot(&mut self, offset: i64) -> Result<Vec<u8>, LogError> {
        let (mut state, from) = self.stored_producers(offset)?;
        if from < offset {
            self.replay_verified(&mut state, from.max(self.start)..offset)?;
            let written = snapshot::write(&*self.disk, &snapshot::path(&self.dir, offset), state.producers());
            let file = self.unless_full("writing a producer snapshot", written)?;
            self.pending.file(file);
            self.pending.dir(&self.dir.clone());
            self.snapshots.insert(offset);
        }
        Ok(snapshot::encode(state.producers()))
    }

    fn replay_verified(&self, state: &mut ProducerState, mut offsets: Range<i64>) -> Result<(), LogError> {
        loop {
            let read = self.read_verified(offsets.start, SCAN_BUFFER_BYTES, offsets.end, true)?;
            let Some(range) = &read.range else {
                let Some(offset) = read.corrupt_offset() else { return Ok(()) };
                let message = format!("the batch at offset {offset} is corrupt");
                return Err(LogError::Inconsistent { path: self.dir.clone(), message });
            };
            let mut bytes = Vec::new();
            self.io("reading", range.read_into(&mut bytes))?;
            for batch in Batches::new(&bytes).flatten() {
                apply_batch(state, &batch.header, control_of(&batch));
            }
            offsets.start = read.next_offset;
        }
    }

    /// Durably removes all records, and continues the log where `state` ends. The log start offset stays, unless the tier
    /// is off by now. On a full disk nothing changes.
    pub fn restart_behind_tier(&mut self, state: &TieredState, now: i64) -> Result<(), LogError> {
        self.online()?;
        let offset = state.offset;
        let start = if self.config.tier.is_some() { self.start } else { offset };
        let (mut epochs, mut producers) = (self.epochs.clone(), ProducerState::default());
        epochs.clear();
        state.epochs.iter().for_each(|(epoch, first)| _ = epochs.assign(*epoch, *first));
        epochs.truncate_from_end(offset);
        epochs.truncate_from_start(start);
        producers.load(state.producers.clone(), now, self.config.producer_id_expiration_ms);
        producers.map_end_offset = offset;

        let files = [
            (self.dir.join(leader_epoch::FILE), epochs.render().into_bytes()),
            (snapshot::path(&self.dir, offset), snapshot::encode(producers.producers())),
        ];
        let staged = files.iter().try_for_each(|(path, bytes)| self.stage(path, bytes));
        self.unless_full("restarting", staged)?;
        self.replace_segments(offset, now, |log| {
            log.remove_snapshots(|_| true)?;
            log.sync_names()?;
            let renamed = files.iter().try_for_each(|(path, _)| log.disk.rename(&staged_path(path), path));
            log.fail("restarting", renamed)?;
            log.pending.dir(&log.dir.clone());
            let synced = log.sync_pending();
            log.fail("syncing", synced)
        })?;
        (self.start, self.epochs, self.producers) = (start, epochs, producers);
        (self.loaded_snapshot, self.replayed_damage) = (None, None);
        self.snapshots.insert(offset);
        self.sync_names()
    }

    fn stage(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let file = self.disk.open(&staged_path(path), OpenMode::Truncate)?;
        file.write_at(&[IoSlice::new(bytes)], 0)?;
        file.sync_data()
    }
}

/// If a crash leaves it behind, the next startup removes it.
fn staged_path(path: &Path) -> PathBuf {
    path.with_extension("tmp")
}
