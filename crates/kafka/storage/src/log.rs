//! One partition's log: its segments, producer state, leader epochs and durable offset. The owner provides locking;
//! only [`SyncTicket`]s and file ranges are used outside the lock.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use crate::config::LogConfig;
use crate::disk::{Disk, DiskFile, is_no_space};
use crate::free_space::FreeSpace;
use crate::journal::{Tail, Unsynced};
use crate::leader_epoch::{self, LeaderEpochs};
use crate::limits::MARKS_MAX;
use crate::producer_state::{ProducerEntry, ProducerState, snapshot};
use crate::segment::Segment;
use crate::types::{DeletedFiles, LogError, SyncTicket, TopicPartition};

mod append;
mod clean;
mod copy;
mod hold;
mod maintain;
mod missing;
mod open;
mod read;
mod recover;
mod reindex;
mod repair;
mod replicate;
#[cfg(test)]
mod tests;
mod tier;
mod unsynced_roll;
mod verify;

pub use copy::{LogCopy, LogFiles};
pub use hold::Held;
pub use missing::Removals;
pub use open::OpenLog;
pub use tier::{ClosedSegment, TieredState};
pub use verify::VerifiedRead;

/// A partition's log. The owner must synchronize access. What [`Log::open`] cannot restore belongs in [`Log::continue_from`].
#[derive(Debug)]
pub struct Log {
    disk: Arc<dyn Disk>,
    partition: TopicPartition,
    dir: PathBuf,
    config: LogConfig,
    topic_id: Option<Uuid>,
    /// Ascending by base offset, never empty; the last one is active.
    segments: Vec<Segment>,
    start: i64,
    end: i64,
    synced: i64,
    /// Tiered storage has the local records below this offset.
    tiered: i64,
    /// The end of the data that is durable in the journal.
    journaled: JournalPosition,
    producers: ProducerState,
    /// The offsets of the producer snapshots on disk.
    snapshots: BTreeSet<i64>,
    /// The offset of the snapshot that the producer state was loaded from, until [`Log::restore_unreplicated`] has run.
    loaded_snapshot: Option<i64>,
    /// The offset of a corrupt batch that the producer state was replayed over, until [`Log::reload_repaired`] has run.
    replayed_damage: Option<i64>,
    /// The transaction indexes may have entries from such a state, or lack some, and the batch has been repaired since.
    has_stale_txn_indexes: bool,
    /// What [`reindex::INCOMPLETE_TXN_INDEXES`] lists.
    incomplete_txn_indexes: BTreeSet<i64>,
    /// Whether [`unsynced_roll::FILE`] exists.
    has_unsynced_roll: bool,
    /// Until [`Log::find_missing_records`] has run.
    signs: missing::Signs,
    gap: Option<missing::Gap>,
    epochs: LeaderEpochs,
    pending: PendingSync,
    /// Cached batch boundaries as (offset, segment base offset, position), ascending.
    marks: VecDeque<(i64, i64, u32)>,
    /// Incremented by each truncation and move, which invalidates syncs that started before it.
    generation: u64,
    /// A roll failed on a full disk and must be completed before the next append.
    rolling: bool,
    /// When a client batch was last rejected because the disk was full.
    refused_at: Option<i64>,
    offline: bool,
    /// The log directory's free space monitor; `None` for a standalone log.
    space: Option<Arc<FreeSpace>>,
}

/// The log position up to which data has been journaled.
#[derive(Clone, Copy, Debug, Default)]
struct JournalPosition {
    offset: i64,
    segment: i64,
    position: u32,
    generation: u64,
}

/// Files and directories to include in the next sync.
#[derive(Debug, Default)]
struct PendingSync {
    count: u64,
    files: Vec<PendingFile>,
    dirs: Vec<(u64, PathBuf)>,
}

#[derive(Debug)]
struct PendingFile {
    number: u64,
    /// Only of a file that is written again and again.
    path: Option<PathBuf>,
    handle: Arc<dyn DiskFile>,
}

impl PendingSync {
    fn file(&mut self, handle: Arc<dyn DiskFile>) {
        self.count += 1;
        self.files.push(PendingFile { number: self.count, path: None, handle });
    }

    /// Replaces an earlier handle of the file, which would cost a descriptor and a sync of its own.
    fn changed_file(&mut self, path: PathBuf, handle: Arc<dyn DiskFile>) {
        let path = Some(path);
        self.count += 1;
        self.files.retain(|file| file.path != path);
        self.files.push(PendingFile { number: self.count, path, handle });
    }

    fn dir(&mut self, dir: &Path) {
        self.count += 1;
        match self.dirs.iter_mut().find(|(_, known)| known == dir) {
            Some(known) => known.0 = self.count,
            None => self.dirs.push((self.count, dir.to_path_buf())),
        }
    }

    fn is_empty(&self) -> bool {
        self.files.is_empty() && self.dirs.is_empty()
    }

    fn done(&mut self, up_to: u64) {
        self.files.retain(|file| file.number > up_to);
        self.dirs.retain(|(at, _)| *at > up_to);
    }
}

impl Log {
    /// The partition.
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// The log's directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The topic's id, from `partition.metadata`.
    pub fn topic_id(&self) -> Option<Uuid> {
        self.topic_id
    }

    /// The settings.
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Changes the settings, effective at once.
    pub fn set_config(&mut self, config: LogConfig) {
        if self.config.tier.map(|tier| tier.epoch) != config.tier.map(|tier| tier.epoch) {
            self.tiered = 0;
        }
        // A failure of the steps below has taken the log offline.
        if config.compact {
            let _ = self.sync_rolls();
        } else if self.config.compact {
            let _ = self.accept_compacted_gaps();
        }
        self.config = config;
        if self.config.tier.is_none() {
            let _ = self.move_start(self.local_start_offset());
        }
    }

    /// Sets the free space monitor, which rejects client appends before the disk fills up.
    pub fn set_free_space(&mut self, space: Arc<FreeSpace>) {
        self.space = Some(space);
    }

    /// The log start offset. It must be saved in `log-start-offset-checkpoint` if it differs from the first segment's base
    /// offset.
    pub fn log_start_offset(&self) -> i64 {
        self.start
    }

    /// The first offset that can be read from this log's files. Records before it are only in tiered storage.
    pub fn local_start_offset(&self) -> i64 {
        self.start.max(self.segments[0].base)
    }

    /// Offset of the next record.
    pub fn log_end_offset(&self) -> i64 {
        self.end
    }

    /// The recovery point (`recovery-point-offset-checkpoint`): all records below it are durable in the segment files.
    pub fn synced_offset(&self) -> i64 {
        self.synced
    }

    /// Everything below this offset is durable, in the log or in the journal.
    pub fn durable_offset(&self) -> i64 {
        let journaled = self.journaled;
        if journaled.generation == self.generation { self.synced.max(journaled.offset) } else { self.synced }
    }

    /// The last stable offset (LSO) for the given high watermark. No transaction is open below it.
    pub fn last_stable_offset(&self, high_watermark: i64) -> i64 {
        let first = self.producers.first_unstable_offset(high_watermark);
        // Retention can delete the start of an open transaction, so clamp to the log start offset.
        first.map_or(high_watermark, |first| first.max(self.start).min(high_watermark))
    }

    /// Drops the state of completed transactions whose markers are below the new high watermark.
    pub fn on_high_watermark(&mut self, high_watermark: i64) {
        self.producers.on_high_watermark(high_watermark);
    }

    /// Bytes of all segments.
    pub fn size(&self) -> u64 {
        self.segments.iter().map(|s| u64::from(s.size)).sum()
    }

    /// How many segments there are.
    pub fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// The state of an idempotent producer.
    pub fn producer(&self, producer_id: i64) -> Option<&ProducerEntry> {
        self.producers.producers().get(&producer_id)
    }

    /// The coordinator epoch of a known producer's last marker; -1 before the first.
    pub fn coordinator_epoch(&self, producer_id: i64) -> Option<i32> {
        self.producers.producers().get(&producer_id).map(|entry| entry.coordinator_epoch)
    }

    /// The ids and states of all known producers, by id.
    pub fn producers(&self) -> Vec<(i64, ProducerEntry)> {
        let mut all: Vec<_> = self.producers.producers().iter().map(|(id, e)| (*id, e.clone())).collect();
        all.sort_unstable_by_key(|(id, _)| *id);
        all
    }

    /// Expires producers that have been idle for `producer.id.expiration.ms`.
    pub fn expire_producers(&mut self, now: i64) {
        self.producers.expire(now, self.config.producer_id_expiration_ms);
    }

    /// The latest leader epoch, even if it has no batches yet.
    pub fn latest_epoch(&self) -> Option<i32> {
        self.epochs.latest().map(|(epoch, _)| epoch)
    }

    /// Epoch of the leader that wrote the record at `offset`, if known.
    pub fn epoch_for_offset(&self, offset: i64) -> Option<i32> {
        self.epochs.epoch_for(offset)
    }

    /// The largest leader epoch at or below `epoch` and its end offset, for OffsetForLeaderEpoch.
    pub fn end_offset_for_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        self.epochs.end_offset_for(epoch, self.end)
    }

    /// Records that this node became leader in `epoch`, starting at `start_offset`.
    pub fn assign_epoch(&mut self, epoch: i32, start_offset: i64) -> Result<(), LogError> {
        self.online()?;
        self.accept_gaps()?;
        self.begin_epoch(epoch, start_offset)
    }

    /// Adds a leader epoch entry. The change is rolled back if the checkpoint cannot be written, as on a full disk.
    fn begin_epoch(&mut self, epoch: i32, start_offset: i64) -> Result<(), LogError> {
        if self.latest_epoch() == Some(epoch) {
            return Ok(());
        }
        let before = self.epochs.clone();
        if self.epochs.assign(epoch, start_offset)
            && let Err(source) = self.replace_epochs()
        {
            self.epochs = before;
            return self.unless_full("writing leader-epoch-checkpoint", Err(source));
        }
        Ok(())
    }

    /// Returns the syncs needed to make all appends durable, or `None` if there are none or the log is offline. The caller must
    /// run the ticket and report the result with [`Log::synced`] or [`Log::set_offline`].
    pub fn sync_ticket(&mut self) -> Option<SyncTicket> {
        if self.offline || (self.synced >= self.end && self.pending.is_empty()) {
            return None;
        }
        let mut files: Vec<Arc<dyn DiskFile>> = Vec::with_capacity(1);
        let mut names = false;
        let active = self.segments.len() - 1;
        let written = self.segments[active].write_out_indexes();
        if self.fail("indexing", written).is_err() {
            return None;
        }
        for (at, segment) in self.segments.iter().enumerate().rev() {
            let inactive = at != active;
            if inactive && segment.synced == segment.size && segment.indexes_synced && segment.names_synced {
                break;
            }
            names |= !segment.names_synced;
            if let Err(error) = segment.dirty_files(inactive, &mut files) {
                tracing::error!(partition = %self.partition, %error, "cannot open a segment for fdatasync");
                self.offline = true;
                return None;
            }
        }
        files.extend(self.pending.files.iter().map(|file| file.handle.clone()));
        let mut dirs: Vec<PathBuf> = self.pending.dirs.iter().map(|(_, dir)| dir.clone()).collect();
        if names && !dirs.contains(&self.dir) {
            dirs.push(self.dir.clone());
        }
        let last = &self.segments[active];
        Some(SyncTicket {
            disk: self.disk.clone(),
            files,
            dirs,
            end_offset: self.end,
            end_segment: last.base,
            end_position: last.size,
            generation: self.generation,
            pending: self.pending.count,
        })
    }

    /// Records that the ticket's syncs succeeded.
    pub fn synced(&mut self, ticket: &SyncTicket) {
        self.pending.done(ticket.pending);
        if ticket.generation != self.generation {
            return;
        }
        for segment in self.segments.iter_mut().rev().skip_while(|s| s.base > ticket.end_segment) {
            if segment.base == ticket.end_segment {
                segment.synced = segment.synced.max(ticket.end_position);
                segment.names_synced = true;
                continue;
            }
            if segment.synced == segment.size && segment.indexes_synced && segment.names_synced {
                break;
            }
            segment.synced = segment.size;
            segment.indexes_synced = true;
            segment.names_synced = true;
        }
        if ticket.end_offset > self.synced {
            self.synced = ticket.end_offset;
            self.mark(ticket.end_offset, ticket.end_segment, ticket.end_position);
        }
    }

    /// The bytes that were appended to the active segment since its last sync.
    pub fn unsynced_bytes(&self) -> u32 {
        self.segments.last().map_or(0, |active| active.size.saturating_sub(active.synced))
    }

    /// The data that is not yet durable in either the segment files or the journal.
    pub fn unsynced(&self) -> Unsynced {
        let durable = self.durable_offset();
        if self.offline || (durable >= self.end && self.pending.is_empty()) {
            return Unsynced::Nothing;
        }
        let (Some(topic_id), [closed @ .., active]) = (self.topic_id, self.segments.as_slice()) else {
            return Unsynced::NeedsFsync;
        };
        let is_synced = |s: &Segment| s.synced == s.size && s.indexes_synced && s.names_synced;
        if !self.pending.is_empty() || !active.names_synced || !closed.last().is_none_or(is_synced) {
            return Unsynced::NeedsFsync;
        }
        let journaled = self.journaled;
        let here = journaled.generation == self.generation && journaled.segment == active.base;
        let from = if here { active.synced.max(journaled.position) } else { active.synced };
        match active.log() {
            Ok(file) if from < active.size => Unsynced::Tail(Tail {
                file: Arc::clone(file),
                topic_id,
                partition: self.partition.partition,
                segment: active.base,
                from,
                to: active.size,
                begin_offset: durable,
                end_offset: self.end,
                generation: self.generation,
            }),
            _ => Unsynced::NeedsFsync,
        }
    }

    /// Whether the log has not been truncated since the tail was taken.
    pub fn has_tail(&self, tail: &Tail) -> bool {
        tail.generation == self.generation
    }

    /// Records that the tail is durable in the journal.
    pub fn journaled(&mut self, tail: &Tail) {
        if tail.generation != self.generation || tail.end_offset <= self.durable_offset() {
            return;
        }
        self.journaled = JournalPosition {
            offset: tail.end_offset,
            segment: tail.segment,
            position: tail.to,
            generation: tail.generation,
        };
        self.mark(tail.end_offset, tail.segment, tail.to);
    }

    /// Takes the log offline after a failed write or sync. Further appends are rejected.
    pub fn set_offline(&mut self) {
        self.offline = true;
    }

    /// Whether a write or sync failed.
    pub fn is_offline(&self) -> bool {
        self.offline
    }

    fn mark(&mut self, offset: i64, segment: i64, position: u32) {
        if self.marks.back().is_some_and(|(last, _, _)| *last >= offset) {
            return;
        }
        if self.marks.len() == MARKS_MAX {
            self.marks.pop_front();
        }
        self.marks.push_back((offset, segment, position));
    }

    /// The position of `offset` in the segment with base offset `base`, if it is a cached batch boundary.
    fn marked_position(&self, offset: i64, base: i64) -> Option<u32> {
        self.marks.iter().rev().find(|mark| (mark.0, mark.1) == (offset, base)).map(|mark| mark.2)
    }

    fn online(&self) -> Result<(), LogError> {
        if self.offline { Err(LogError::Offline(self.partition.clone())) } else { Ok(()) }
    }

    /// On an I/O error, takes the log offline and returns a `LogError`.
    fn fail<T>(&mut self, what: &'static str, result: io::Result<T>) -> Result<T, LogError> {
        result.map_err(|source| {
            self.offline = true;
            LogError::Io { what, path: self.dir.clone(), source }
        })
    }

    /// Like `fail`, but a full disk leaves the log online. Only for operations that can safely be retried.
    fn unless_full<T>(&mut self, what: &'static str, result: io::Result<T>) -> Result<T, LogError> {
        match result {
            Err(error) if is_no_space(&error) => {
                self.space.iter().for_each(|space| space.exhausted());
                Err(LogError::NoSpace(self.partition.clone()))
            }
            other => self.fail(what, other),
        }
    }

    fn io<T>(&self, what: &'static str, result: io::Result<T>) -> Result<T, LogError> {
        result.map_err(|source| LogError::Io { what, path: self.dir.clone(), source })
    }

    fn write_epochs(&mut self) -> Result<(), LogError> {
        let written = self.replace_epochs();
        self.fail("writing leader-epoch-checkpoint", written)
    }

    fn replace_epochs(&mut self) -> io::Result<()> {
        let file = self.epochs.write(&*self.disk)?;
        self.pending.changed_file(self.dir.join(leader_epoch::FILE), file);
        self.pending.dir(&self.dir.clone());
        Ok(())
    }

    /// Writes a producer snapshot unless one exists for the current offset.
    fn take_snapshot(&mut self) -> Result<(), LogError> {
        let offset = self.producers.map_end_offset;
        // State that may be wrong must not replace the snapshot from which it can be replayed.
        if offset <= self.snapshots.last().copied().unwrap_or(self.start) || self.replayed_damage >= Some(self.start) {
            return Ok(());
        }
        let path = snapshot::path(&self.dir, offset);
        let written = snapshot::write(&*self.disk, &path, self.producers.producers());
        let file = self.unless_full("writing a producer snapshot", written)?;
        self.pending.file(file);
        self.pending.dir(&self.dir.clone());
        self.snapshots.insert(offset);
        Ok(())
    }

    /// The index of the last segment whose base offset is at or below `offset`.
    fn floor_segment(&self, offset: i64) -> usize {
        self.segments.partition_point(|s| s.base <= offset).saturating_sub(1)
    }
}

/// Removes files whose deletion delay has expired, ignoring missing ones.
pub fn remove_deleted(disk: &dyn Disk, files: &DeletedFiles) -> Result<(), LogError> {
    for path in &files.paths {
        match disk.remove_file(path) {
            Err(source) if source.kind() != io::ErrorKind::NotFound => {
                return Err(LogError::Io { what: "removing", path: path.clone(), source });
            }
            _ => {}
        }
    }
    Ok(())
}
