//! The follower's side of a log: appends the leader's batches unchanged and finds where two logs diverge.

use std::io::{self, IoSlice};
use std::ops::Range;

use andiron_protocol::batch::{Batch, Batches, NO_TIMESTAMP};
use andiron_protocol::topic::is_internal;

use super::Log;
use super::append::control_of;
use crate::disk::OpenMode;
use crate::producer_state::{ProducerState, snapshot};
use crate::scan::find_header;
use crate::types::{AppendError, AppendInfo, LogError};

impl Log {
    /// The leader epoch of the last record.
    pub fn last_record_epoch(&self) -> Option<i32> {
        self.epochs.epoch_for(self.end - 1)
    }

    /// The largest epoch up to `epoch` and its end offset. Unlike [`Log::end_offset_for_epoch`] it also answers for epochs
    /// after the last record.
    pub fn epoch_end(&self, epoch: i32) -> (i32, i64) {
        self.end_offset_for_epoch(epoch).unwrap_or((self.latest_epoch().unwrap_or(epoch), self.end))
    }

    /// A recovery point that is valid both before and after a truncation to `offset`.
    pub fn recovery_point_below(&self, offset: i64) -> i64 {
        self.segments[self.floor_segment(offset)].base.min(offset).min(self.synced)
    }

    /// Finds the transactions whose markers are at or above `high_watermark`, after the log was opened or truncated. They hold
    /// back the last stable offset, but a producer snapshot does not have them. Takes the log offline if it cannot be read.
    pub fn restore_unreplicated(&mut self, high_watermark: i64) {
        let Some(loaded) = self.loaded_snapshot.take().filter(|loaded| high_watermark < *loaded) else { return };
        if self.producers.producers().values().all(|producer| producer.coordinator_epoch < 0) {
            return;
        }
        let replayed = self.fail("reading", self.snapshot_up_to(high_watermark)).and_then(|(state, from)| {
            self.replayed_damage = self.replayed_damage.max(self.correct_flipped_bits(from.max(self.start), loaded)?);
            self.fail("reading", self.replay_transactions(state, from..loaded, high_watermark))
        });
        match replayed {
            Ok(replayed) => self.producers.merge_unreplicated(replayed),
            Err(error) => {
                tracing::error!(partition = %self.partition, %error, "cannot determine the last stable offset")
            }
        }
    }

    /// The last producer snapshot at or below an offset, and its offset. Without one, an empty state at the log start.
    fn snapshot_up_to(&self, offset_max: i64) -> io::Result<(ProducerState, i64)> {
        let (mut state, mut from) = (ProducerState::default(), self.start);
        if let Some(&offset) = self.snapshots.range(..=offset_max).next_back()
            && let Some(entries) = snapshot::read(&*self.disk, &snapshot::path(&self.dir, offset))?
        {
            state.load(entries, 0, i64::MAX);
            from = offset;
        }
        Ok((state, from))
    }

    /// Applies the transactional batches in a range of offsets to a state.
    fn replay_transactions(
        &self,
        mut state: ProducerState,
        offsets: Range<i64>,
        high_watermark: i64,
    ) -> io::Result<ProducerState> {
        let Range { start: from, end } = offsets;
        for segment in self.segments[self.floor_segment(from)..].iter().take_while(|segment| segment.base < end) {
            find_header(&**segment.log()?, segment.floor_position(from)?, segment.size.into(), |header, _| {
                if header.attributes.is_transactional() && header.last_offset() >= from {
                    if header.attributes.is_control() {
                        state.end_transaction(header, 0, false);
                    } else {
                        state.update(header);
                    }
                }
                if header.last_offset() < high_watermark {
                    state.on_high_watermark(high_watermark);
                }
                header.next_offset() >= end
            })?;
        }
        Ok(state)
    }

    /// Fails if no file can be created. A truncation may remove all segments, and a log that cannot start a new one goes offline.
    pub fn check_space_for_segment(&mut self) -> Result<(), LogError> {
        // If a crash leaves it behind, the next startup removes it.
        let probe = self.dir.join("probe.deleted");
        let created = self.disk.open(&probe, OpenMode::Truncate).and_then(|_| self.disk.remove_file(&probe));
        self.unless_full("creating a file", created)
    }

    /// Appends the records of a partition's Fetch response from the leader of `leader_epoch`.
    pub fn append_fetched(&mut self, batches: &[u8], leader_epoch: i32, now: i64) -> Result<(), AppendError> {
        // A deposed leader may truncate and rewrite a file range while it is being sent.
        let mut epoch = self.last_record_epoch().unwrap_or(i32::MIN);
        for batch in Batches::new(batches).flatten() {
            let found = batch.header.partition_leader_epoch;
            if found > leader_epoch || (0..epoch).contains(&found) {
                return Err(self.out_of_order("leader epochs", found.into(), epoch.into()));
            }
            epoch = epoch.max(found);
        }
        // The reserved space is for the coordinators' records, as on the leader.
        let space = self.space.clone().filter(|_| !is_internal(&self.partition.topic));
        if space.as_ref().is_some_and(|space| !space.admits(batches.len(), now)) {
            return Err(LogError::NoSpace(self.partition.clone()).into());
        }
        let start = self.start;
        if let Ok(first) = Batch::first(batches)
            && start == self.end
            && (first.header.base_offset.saturating_add(1)..first.header.next_offset()).contains(&start)
        {
            // DeleteRecords has put the leader's log start offset inside a batch.
            self.check_space_for_segment()?;
            self.truncate_fully_and_start_at(first.header.base_offset, now)?;
        }
        self.append_as_follower(batches, now)?;
        self.delete_records(start)?;
        space.iter().for_each(|space| space.found());
        Ok(())
    }

    /// Appends batches fetched from the leader, preserving offsets, epochs and timestamps. They must start at or after the log
    /// end offset. If one is invalid, none is appended; if the disk fills up, the first ones may be.
    pub fn append_as_follower(&mut self, batches: &[u8], now: i64) -> Result<AppendInfo, AppendError> {
        self.online()?;
        let base_offset = self.end;
        let mut walk = Batches::new(batches);
        let mut records = 0u32;
        let mut next = self.end;
        for batch in walk.by_ref() {
            let batch = batch.map_err(AppendError::Corrupt)?;
            batch.check_crc().map_err(AppendError::Corrupt)?;
            // Offsets may have gaps after compaction, but must never decrease.
            if batch.header.base_offset < next || batch.header.last_offset_delta < 0 {
                return Err(self.out_of_order("offsets", batch.header.base_offset, next));
            }
            if batch.header.last_offset().saturating_sub(next) > i64::from(i32::MAX) {
                let last = batch.header.last_offset();
                let message =
                    format!("Detected offset overflow at offset {last} in segment {next} of {}", self.partition);
                return Err(AppendError::InvalidRecord { message, records: Vec::new() });
            }
            next = batch.header.next_offset();
            records = records.saturating_add(batch.header.record_count.max(0) as u32);
        }
        let mut rest = &batches[..walk.position()];
        while let Ok(first) = Batch::first(rest) {
            rest = &rest[self.append_run(&first, rest, now)?..];
        }
        Ok(AppendInfo {
            base_offset,
            last_offset: next - 1,
            log_append_time: NO_TIMESTAMP,
            log_start_offset: self.start,
            duplicate: false,
            records,
            bytes: walk.position() as u64,
        })
    }

    fn out_of_order(&self, what: &str, found: i64, previous: i64) -> AppendError {
        let message = format!("Out of order {what} found in append to {}: {found} after {previous}", self.partition);
        AppendError::InvalidRecord { message, records: Vec::new() }
    }

    /// Writes `first` and the batches after it that need no new segment, leader epoch or transaction index entry, in one
    /// write. Returns their size.
    fn append_run(&mut self, first: &Batch<'_>, batches: &[u8], now: i64) -> Result<usize, LogError> {
        let (header, mut len) = (first.header, first.bytes.len());
        self.roll_for(len, header.max_timestamp, header.last_offset(), now)?;
        let active = &self.segments[self.segments.len() - 1];
        let room = self.config.roll_bytes().saturating_sub(active.size) as usize;
        for Batch { header: next, bytes } in Batches::new(&batches[len..]).flatten() {
            let fits = len + bytes.len() <= room && next.last_offset() - active.base <= i64::from(i32::MAX);
            if !fits || next.attributes.is_control() || next.partition_leader_epoch != header.partition_leader_epoch {
                break;
            }
            len += bytes.len();
        }
        // An append that failed on a full disk may have left a later epoch without records.
        if self.latest_epoch() > Some(header.partition_leader_epoch) {
            let before = self.epochs.clone();
            if self.epochs.truncate_from_end(self.end)
                && let Err(error) = self.replace_epochs()
            {
                self.epochs = before;
                return self.unless_full("writing leader-epoch-checkpoint", Err(error));
            }
        }
        // Compaction may have removed whole epochs from a gap, so the previous epoch must not extend over it.
        self.begin_epoch(header.partition_leader_epoch, self.end)?;
        self.write_indexed(&[IoSlice::new(&batches[..len])], self.aborted_by(&header, control_of(first)))?;
        for batch in Batches::new(&batches[..len]).flatten() {
            self.note(&batch.header, control_of(&batch))?;
        }
        Ok(len)
    }
}
