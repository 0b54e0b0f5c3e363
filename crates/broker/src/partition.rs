//! One partition: its log and its place in replication, stepped together under one lock. Callbacks (responses, delayed
//! fetches, the state machine) run after the lock is released.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};

use andiron_protocol::ErrorCode;
use andiron_replication::partition::{Acks, Effect, Event, Leadership, Refusal, ReplicaState};
use andiron_storage::{
    AppendData, AppendError, AppendInfo, AppendOrigin, CleanError, CleanJob, Cleanable, CleanedGroup, DeletedFiles,
    Log, LogConfig, LogError, ProducerEntry, ReadError, Tail, TimestampAndOffset, TopicPartition, TransactionProof,
    Unsynced, VerificationGuard,
};

use crate::journal::{DirJournal, JournalMark, JournaledLog};
use crate::limits::{FETCH_WAITERS_MAX, RETIREMENT_HURRY};
use crate::response::FramePart;
use crate::sync::{SyncMark, SyncQueue, SyncedLog};

/// Notified when appends are committed. `slot` identifies the append among those of one listener.
pub(crate) trait CommitListener: Send + Sync {
    /// The append is committed.
    fn committed(&self, slot: usize);
    /// The append may or may not survive.
    fn failed(&self, slot: usize, error: ErrorCode);
}

/// An append that waits to be committed, and its listener.
#[derive(Clone)]
pub(crate) struct PendingAppend {
    pub(crate) waiter: Arc<dyn CommitListener>,
    pub(crate) slot: usize,
}

impl std::fmt::Debug for PendingAppend {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PendingAppend({})", self.slot)
    }
}

/// A delayed read.
pub(crate) trait ReadListener: Send + Sync {
    /// The high watermark advanced or the partition was deleted. The listener is unregistered and may register again.
    fn readable(self: Arc<Self>, partition: &Partition, now: i64);
}

/// A state machine whose log this partition is.
pub(crate) trait HighWatermarkListener: Send + Sync {
    /// The log is committed up to here.
    fn committed(&self);
    /// The log failed: nothing that waits for it will ever be committed.
    fn lost(&self);
}

/// The isolation level of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// Up to the high watermark.
    Uncommitted,
    /// Up to the first open transaction.
    Committed,
}

/// A consistent set of a partition's offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogOffsetSnapshot {
    pub(crate) log_start: i64,
    pub(crate) high_watermark: i64,
    pub(crate) last_stable: i64,
    pub(crate) log_end: i64,
    pub(crate) leader_epoch: i32,
}

/// The result of a read.
#[derive(Debug)]
pub(crate) struct LogRead {
    pub(crate) bounds: LogOffsetSnapshot,
    pub(crate) parts: Vec<FramePart>,
    /// (producer id, first offset) of transactions that were aborted among what was read, for readers of committed records.
    pub(crate) aborted: Option<Vec<(i64, i64)>>,
}

/// Why an append was refused.
#[derive(Debug)]
pub(crate) enum PartitionAppendError {
    Partition(Refusal),
    Log(AppendError),
    Gone,
}

impl PartitionAppendError {
    /// Whether the file system is full, which has its own line in the log of the node.
    pub(crate) fn is_no_space(&self) -> bool {
        matches!(self, PartitionAppendError::Log(error) if error.is_no_space())
    }
}

/// Why a read was refused.
#[derive(Debug)]
pub(crate) enum PartitionReadError {
    NotLeader,
    /// The reader's epoch is older, or newer, than this leader's.
    Epoch(ErrorCode),
    Log(ReadError),
}

pub(crate) struct Partition {
    pub(crate) topic: Arc<str>,
    pub(crate) index: i32,
    sync_mark: SyncMark,
    journal_mark: JournalMark,
    syncs: Option<Arc<SyncQueue<Partition>>>,
    /// Held while segments are removed or replaced, so that compaction and retention exclude each other.
    maintenance: Mutex<()>,
    /// The topic is gone.
    retired: AtomicBool,
    /// A compaction failed; none is tried again.
    uncleanable: AtomicBool,
    core: Mutex<State>,
}

struct State {
    /// None once the topic is deleted.
    log: Option<Log>,
    replica: ReplicaState<PendingAppend>,
    readers: Vec<Weak<dyn ReadListener>>,
    listener: Option<Weak<dyn HighWatermarkListener>>,
    /// None too once the log lies in another directory than at the start.
    journal: Option<Arc<DirJournal<Partition>>>,
    /// Whether there is anything that a clean end has to bring to the disk.
    touched: bool,
}

/// Callbacks collected under the lock, to run after it is released.
#[derive(Default)]
struct DeferredActions {
    replies: Vec<PendingAppend>,
    abandoned: Vec<PendingAppend>,
    readers: Vec<Weak<dyn ReadListener>>,
    committed: Option<Weak<dyn HighWatermarkListener>>,
    lost: Option<Weak<dyn HighWatermarkListener>>,
}

impl DeferredActions {
    fn run(self, partition: &Partition, now: i64) {
        for token in self.replies {
            token.waiter.committed(token.slot);
        }
        for token in self.abandoned {
            token.waiter.failed(token.slot, ErrorCode::NotLeaderOrFollower);
        }
        if let Some(listener) = self.committed.and_then(|committed| committed.upgrade()) {
            listener.committed();
        }
        if let Some(listener) = self.lost.and_then(|lost| lost.upgrade()) {
            listener.lost();
        }
        for reader in self.readers {
            if let Some(reader) = reader.upgrade() {
                reader.readable(partition, now);
            }
        }
    }
}

impl State {
    fn step(&mut self, now: i64, event: Event<PendingAppend>, deferred: &mut DeferredActions) {
        let mut effects = Vec::new();
        self.replica.step(now, event, &mut effects);
        for effect in effects {
            match effect {
                Effect::HighWatermark(high_watermark) => {
                    if let Some(log) = &mut self.log {
                        log.on_high_watermark(high_watermark);
                    }
                    deferred.readers.append(&mut self.readers);
                }
                Effect::Committed(_) => deferred.committed.clone_from(&self.listener),
                Effect::Reply { token } => deferred.replies.push(token),
                Effect::Abandon { token } => deferred.abandoned.push(token),
                // With a single replica there are no followers and the ISR never changes.
                Effect::WakeFetchers | Effect::AlterIsr { .. } => {}
            }
        }
    }

    /// Fails if the log is offline, which lasts until restart.
    fn online(&self) -> Result<(), LogError> {
        match &self.log {
            Some(log) if log.is_offline() => Err(LogError::Offline(log.partition().clone())),
            _ => Ok(()),
        }
    }

    fn bounds(&self) -> Option<LogOffsetSnapshot> {
        let log = self.log.as_ref()?;
        let high_watermark = self.replica.high_watermark();
        Some(LogOffsetSnapshot {
            log_start: log.log_start_offset(),
            high_watermark,
            last_stable: log.last_stable_offset(high_watermark),
            log_end: log.log_end_offset(),
            leader_epoch: self.replica.leader_epoch()?,
        })
    }
}

impl Partition {
    /// A partition whose log has been opened; it leads nothing yet. Without a queue nothing waits for fdatasync. A log that is
    /// not `touched` lies on the disk as a clean end left it, or is new and empty. Its `journal` is that of its directory.
    pub(crate) fn new(
        log: Log,
        replica: ReplicaState<PendingAppend>,
        syncs: Option<Arc<SyncQueue<Partition>>>,
        journal: Option<Arc<DirJournal<Partition>>>,
        touched: bool,
    ) -> Arc<Partition> {
        let name = log.partition().clone();
        Arc::new(Partition {
            topic: name.topic,
            index: name.partition,
            sync_mark: SyncMark::default(),
            journal_mark: JournalMark::default(),
            syncs,
            maintenance: Mutex::new(()),
            retired: AtomicBool::new(false),
            uncleanable: AtomicBool::new(false),
            core: Mutex::new(State { log: Some(log), replica, readers: Vec::new(), listener: None, journal, touched }),
        })
    }

    /// Becomes leader. Records not known to be durable are committed after the next sync. The epoch is stored with its
    /// first record, so that starting many partitions writes nothing.
    pub(crate) fn lead(self: &Arc<Self>, now: i64, leadership: Leadership, checkpointed: i64) {
        let mut deferred = DeferredActions::default();
        {
            let mut core = self.core.lock();
            let Some(log) = core.log.as_ref() else { return };
            let log_end = log.log_end_offset();
            let durable = log.durable_offset();
            let high_watermark = checkpointed.max(log.log_start_offset());
            self.request_sync();
            core.step(now, Event::Lead { leadership, log_end, durable, high_watermark }, &mut deferred);
        }
        deferred.run(self, now);
    }

    /// Gives up leadership.
    pub(crate) fn resign(&self, now: i64) {
        let mut deferred = DeferredActions::default();
        self.core.lock().step(now, Event::Resign, &mut deferred);
        deferred.run(self, now);
    }

    /// Whether this node leads already, in this epoch and with these replicas.
    pub(crate) fn leadership_is(&self, leadership: &Leadership) -> bool {
        self.core.lock().replica.leader_epoch() == Some(leadership.epoch)
    }

    /// The machine that lives on this log.
    pub(crate) fn set_listener(&self, listener: Weak<dyn HighWatermarkListener>) {
        self.core.lock().listener = Some(listener);
    }

    /// Queues the partition for the next sync round. Must be called under the lock, before the new records are
    /// readable, so that records derived from them cannot be committed first.
    fn request_sync(self: &Arc<Self>) {
        if let Some(syncs) = &self.syncs {
            syncs.push(self);
        }
    }

    /// Appends batches and, with acks=all, leaves `token` waiting for them to be committed.
    pub(crate) fn append(
        self: &Arc<Self>,
        now: i64,
        batches: &[u8],
        origin: AppendOrigin,
        min_isr: usize,
        token: Option<PendingAppend>,
    ) -> Result<AppendInfo, PartitionAppendError> {
        self.append_in_transaction(now, batches, origin, TransactionProof::None, min_isr, token)
    }

    /// As `append`, with what is known of the transaction that the batch belongs to.
    pub(crate) fn append_in_transaction<'a>(
        self: &Arc<Self>,
        now: i64,
        batches: impl Into<AppendData<'a>>,
        origin: AppendOrigin,
        proof: TransactionProof,
        min_isr: usize,
        token: Option<PendingAppend>,
    ) -> Result<AppendInfo, PartitionAppendError> {
        let mut deferred = DeferredActions::default();
        let appended = {
            let mut core = self.core.lock();
            let acks = if token.is_some() { Acks::All } else { Acks::Leader };
            core.online().map_err(|error| PartitionAppendError::Log(AppendError::Log(error)))?;
            let epoch = core.replica.check_append(acks, min_isr).map_err(PartitionAppendError::Partition)?;
            core.touched = true;
            let Some(log) = core.log.as_mut() else { return Err(PartitionAppendError::Gone) };
            let appended =
                log.append_in_transaction(batches, epoch, origin, proof, now).map_err(PartitionAppendError::Log)?;
            let end = log.log_end_offset();
            self.request_sync();
            core.step(now, Event::Appended { end, token }, &mut deferred);
            appended
        };
        if origin != AppendOrigin::Client {
            // The machine itself appends and asks what is committed when it is done; it cannot be told in between.
            deferred.committed = None;
        }
        deferred.run(self, now);
        Ok(appended)
    }

    /// Begins to verify that the partition belongs to a producer's transaction; none if that is under way here already.
    pub(crate) fn start_verification(
        &self,
        producer_id: i64,
        epoch: i16,
        sequence: i32,
        epoch_bump: bool,
        now: i64,
    ) -> Option<VerificationGuard> {
        let mut core = self.core.lock();
        core.log.as_mut()?.start_verification(producer_id, epoch, sequence, epoch_bump, now)
    }

    /// The producers that the partition knows, by id; none if this node does not lead it.
    pub(crate) fn producers(&self) -> Option<Vec<(i64, ProducerEntry)>> {
        let core = self.core.lock();
        core.replica.leader_epoch()?;
        core.log.as_ref().map(Log::producers)
    }

    /// Syncs and commits what was appended, outside of the rounds: for the metadata log, before clients are served.
    pub(crate) fn sync_alone(&self, now: i64) {
        let end = self.log_end();
        self.sync(&|| now);
        self.commit(end, now);
    }

    /// Whether the journal has what the log itself may not.
    pub(crate) fn is_journaled(&self) -> bool {
        self.core.lock().log.as_ref().is_some_and(|log| log.synced_offset() < log.durable_offset())
    }

    /// Reads from `offset` on.
    pub(crate) fn read(
        &self,
        offset: i64,
        bytes_max: usize,
        isolation: Isolation,
        at_least_one: bool,
        reader_epoch: Option<i32>,
    ) -> Result<LogRead, PartitionReadError> {
        let core = self.core.lock();
        core.online().map_err(|error| PartitionReadError::Log(ReadError::Log(error)))?;
        let (Some(log), Some(bounds)) = (core.log.as_ref(), core.bounds()) else {
            return Err(PartitionReadError::NotLeader);
        };
        check_epoch(bounds.leader_epoch, reader_epoch).map_err(PartitionReadError::Epoch)?;
        let below = match isolation {
            Isolation::Uncommitted => bounds.high_watermark,
            Isolation::Committed => bounds.last_stable,
        };
        let outcome = log.read(offset, bytes_max, below, at_least_one).map_err(PartitionReadError::Log)?;
        let aborted = match isolation {
            Isolation::Uncommitted => None,
            Isolation::Committed if outcome.len == 0 => Some(Vec::new()),
            Isolation::Committed => {
                // What was read ends somewhere before the last stable offset: a few too many do no harm.
                let found = log.aborted_transactions(offset, bounds.last_stable);
                let found = found.map_err(|e| PartitionReadError::Log(ReadError::Log(e)))?;
                Some(found.into_iter().map(|t| (t.producer_id, t.first_offset)).collect())
            }
        };
        let parts = outcome
            .ranges
            .into_iter()
            .map(|range| FramePart::File { file: range.file, position: range.position, len: range.len })
            .collect();
        Ok(LogRead { bounds, parts, aborted })
    }

    /// Bytes of the batches from `offset` on, for a machine that reads its own log.
    pub(crate) fn read_batches(&self, offset: i64, bytes_max: usize) -> Result<bytes::Bytes, PartitionReadError> {
        let core = self.core.lock();
        let Some(log) = core.log.as_ref() else { return Err(PartitionReadError::NotLeader) };
        log.read_batches(offset, bytes_max).map_err(PartitionReadError::Log)
    }

    /// Registers a delayed read. Returns false if too many are registered.
    pub(crate) fn wait<R: ReadListener + 'static>(&self, reader: &Arc<R>) -> bool {
        let mut core = self.core.lock();
        if core.readers.len() >= FETCH_WAITERS_MAX {
            core.readers.retain(|waiting| waiting.strong_count() > 0);
            if core.readers.len() >= FETCH_WAITERS_MAX {
                return false;
            }
        }
        core.readers.push(Arc::<R>::downgrade(reader));
        true
    }

    /// `reader` waits no more.
    pub(crate) fn forget(&self, reader: &dyn ReadListener) {
        let mut core = self.core.lock();
        core.readers.retain(|waiting| !std::ptr::addr_eq(waiting.as_ptr(), reader));
    }

    /// Returns the partition's offsets; `None` if this node is not its leader.
    pub(crate) fn bounds(&self) -> Option<LogOffsetSnapshot> {
        self.core.lock().bounds()
    }

    /// Returns the partition's offsets, or the error code for a client.
    pub(crate) fn served_bounds(&self) -> Result<LogOffsetSnapshot, ErrorCode> {
        let core = self.core.lock();
        core.online().map_err(|error| crate::errors::log(&error))?;
        core.bounds().ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// Everything before it is committed.
    pub(crate) fn committed(&self) -> i64 {
        self.core.lock().replica.committed()
    }

    /// Notifies `token` when the current log end is committed. Returns false, without notifying, if it already is.
    pub(crate) fn await_commit(&self, now: i64, token: PendingAppend) -> bool {
        let mut core = self.core.lock();
        let end = core.replica.log_end();
        let waits = core.replica.committed() < end;
        if waits {
            core.step(now, Event::Appended { end, token: Some(token) }, &mut DeferredActions::default());
        }
        waits
    }

    /// The log's size in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.core.lock().log.as_ref().map_or(0, Log::size)
    }

    /// The end of the log.
    pub(crate) fn log_end(&self) -> i64 {
        self.core.lock().log.as_ref().map_or(0, Log::log_end_offset)
    }

    /// The first record at or after a point in time, or the one with the greatest timestamp.
    pub(crate) fn by_time(&self, timestamp: Option<i64>) -> Result<Option<TimestampAndOffset>, PartitionReadError> {
        let core = self.core.lock();
        let Some(log) = core.log.as_ref() else { return Err(PartitionReadError::NotLeader) };
        let found = match timestamp {
            Some(timestamp) => log.offset_for_timestamp(timestamp),
            None => log.max_timestamp(),
        };
        found.map_err(|e| PartitionReadError::Log(ReadError::Log(e)))
    }

    /// (epoch, end offset) of the greatest epoch not above `epoch`.
    pub(crate) fn end_offset_for_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        self.core.lock().log.as_ref().and_then(|log| log.end_offset_for_epoch(epoch))
    }

    /// The epoch in which the record at `offset` was written, or the one that a record there would have.
    pub(crate) fn epoch_for_offset(&self, offset: i64) -> Option<i32> {
        self.core.lock().log.as_ref().and_then(|log| log.epoch_for_offset(offset))
    }

    /// Moves the log's start up to `offset`.
    pub(crate) fn delete_records(&self, offset: i64) -> Result<i64, LogError> {
        let mut core = self.core.lock();
        core.touched = true;
        match core.log.as_mut() {
            Some(log) => log.delete_records(offset),
            None => Ok(-1),
        }
    }

    /// New settings, effective at once.
    pub(crate) fn set_config(&self, config: LogConfig) {
        if let Some(log) = self.core.lock().log.as_mut()
            && *log.config() != config
        {
            log.set_config(config);
        }
    }

    /// Retention, and the forgetting of producers that are silent. A log that is being compacted is left for the next time.
    pub(crate) fn apply_retention(&self, now: i64) -> Result<Option<DeletedFiles>, LogError> {
        let Some(_alone) = self.try_lock_maintenance() else { return Ok(None) };
        let mut core = self.core.lock();
        let committed = core.replica.committed();
        let Some(log) = core.log.as_mut() else { return Ok(None) };
        log.expire_producers(now);
        let size = log.size();
        let deleted = log.delete_old_segments(committed, now);
        if matches!(deleted, Ok(Some(_))) {
            let (topic, partition) = (&*self.topic, self.index);
            let (bytes, log_start_offset) = (size.saturating_sub(log.size()), log.log_start_offset());
            tracing::info!(topic, partition, bytes, log_start_offset, "retention deleted segments");
        }
        core.touched |= !matches!(deleted, Ok(None));
        deleted
    }

    /// Takes the lock for removing or replacing segments; `None` if it is already held.
    pub(crate) fn try_lock_maintenance(&self) -> Option<MutexGuard<'_, ()>> {
        self.maintenance.try_lock()
    }

    /// Whether `cleanup.policy` has `compact`.
    pub(crate) fn is_compacted(&self) -> bool {
        self.core.lock().log.as_ref().is_some_and(|log| log.config().compact)
    }

    /// Whether `cleanup.policy` is `compact` alone: the last record of a key is never deleted but by a tombstone.
    pub(crate) fn is_only_compacted(&self) -> bool {
        self.core.lock().log.as_ref().is_some_and(|log| log.config().compact && !log.config().delete)
    }

    /// Returns the dirty range after `checkpoint` and whether compaction is due; `None` if the log is deleted or
    /// offline.
    pub(crate) fn cleanable(&self, checkpoint: Option<i64>, now: i64) -> Result<Option<(Cleanable, bool)>, LogError> {
        let mut core = self.core.lock();
        let committed = core.replica.committed();
        let Some(log) = core.log.as_mut().filter(|log| !log.is_offline()) else { return Ok(None) };
        let cleanable = log.cleanable(checkpoint, log.last_stable_offset(committed), now)?;
        Ok(Some((cleanable, cleanable.is_due(log.config()))))
    }

    /// Starts a compaction. The caller must hold [`Partition::try_lock_maintenance`].
    pub(crate) fn begin_clean(&self, cleanable: &Cleanable, now: i64) -> Result<Option<CleanJob>, LogError> {
        let mut core = self.core.lock();
        core.log.as_mut().map(|log| log.begin_clean(cleanable, now)).transpose()
    }

    /// A cleaned segment takes the place of its sources.
    pub(crate) fn swap_in(&self, group: CleanedGroup, now: i64) -> Result<DeletedFiles, CleanError> {
        let mut core = self.core.lock();
        match core.log.as_mut() {
            Some(log) => log.swap_in(group, now),
            None => {
                drop(core);
                group.discard();
                Err(CleanError::Superseded)
            }
        }
    }

    /// Whether the topic is gone.
    pub(crate) fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Acquire)
    }

    /// Whether a compaction failed.
    pub(crate) fn is_uncleanable(&self) -> bool {
        self.uncleanable.load(Ordering::Acquire)
    }

    /// A compaction failed: none is tried again.
    pub(crate) fn set_uncleanable(&self) {
        self.uncleanable.store(true, Ordering::Release);
    }

    /// (recovery point, high watermark, log start), for the checkpoints.
    pub(crate) fn checkpoint(&self) -> Option<(i64, i64, i64)> {
        let core = self.core.lock();
        let log = core.log.as_ref()?;
        Some((log.synced_offset(), core.replica.committed(), log.log_start_offset()))
    }

    /// Brings everything to the disk at the end of a run.
    pub(crate) fn close(&self) -> Result<(), LogError> {
        let mut core = self.core.lock();
        let touched = core.touched;
        match core.log.as_mut() {
            Some(log) if touched => log.close_clean(),
            _ => Ok(()),
        }
    }

    /// Puts another log with the same records in the place of this one, which is handed back. `make` gets the old log
    /// and makes the new, which is durable, and the journal, which is to be that of its directory; what else it gives
    /// is handed back too. Reads and writes are blocked meanwhile.
    pub(crate) fn replace_log<T>(
        &self,
        make: impl FnOnce(&mut Log, &mut Option<Arc<DirJournal<Partition>>>) -> Result<(Log, T), LogError>,
    ) -> Result<(Log, T), LogError> {
        let mut core = self.core.lock();
        let State { log, replica, journal, touched, .. } = &mut *core;
        let Some(log) = log else {
            return Err(LogError::Offline(TopicPartition::new(&self.topic, self.index)));
        };
        let (mut new, more) = make(log, journal)?;
        new.on_high_watermark(replica.high_watermark());
        *touched = true;
        Ok((std::mem::replace(log, new), more))
    }

    /// Fails the pending requests of a deleted partition and returns its log for removal. Waits for a running
    /// compaction, because a re-created topic uses the same directory; `hurry` is called while waiting.
    pub(crate) fn retire(&self, now: i64, hurry: impl Fn()) -> Option<Log> {
        self.retired.store(true, Ordering::Release);
        let _alone = loop {
            hurry();
            if let Some(alone) = self.maintenance.try_lock_for(RETIREMENT_HURRY) {
                break alone;
            }
        };
        let mut deferred = DeferredActions::default();
        let log = {
            let mut core = self.core.lock();
            core.step(now, Event::Resign, &mut deferred);
            deferred.readers.append(&mut core.readers);
            core.log.take()
        };
        deferred.run(self, now);
        log
    }
}

impl JournaledLog for Partition {
    fn journal_mark(&self) -> &JournalMark {
        &self.journal_mark
    }

    fn journaled(&self, tail: &Tail) {
        if let Some(log) = self.core.lock().log.as_mut() {
            log.journaled(tail);
        }
    }

    fn is_offline(&self) -> bool {
        self.core.lock().log.as_ref().is_some_and(Log::is_offline)
    }
}

impl SyncedLog for Partition {
    fn sync_mark(&self) -> &SyncMark {
        &self.sync_mark
    }

    fn end_offset(&self) -> i64 {
        self.log_end()
    }

    fn unsynced(&self) -> (Unsynced, Option<Arc<DirJournal<Partition>>>) {
        let core = self.core.lock();
        (core.log.as_ref().map_or(Unsynced::Nothing, Log::unsynced), core.journal.clone())
    }

    fn commit(&self, end: i64, now: i64) {
        let mut deferred = DeferredActions::default();
        {
            let mut core = self.core.lock();
            let to = core.log.as_ref().map_or(0, |log| log.durable_offset().min(end));
            core.step(now, Event::Synced { to }, &mut deferred);
        }
        deferred.run(self, now);
    }

    fn sync(&self, now: &dyn Fn() -> i64) -> (u64, u64) {
        let (ticket, durable) = match self.core.lock().log.as_mut() {
            Some(log) => (log.sync_ticket(), log.durable_offset()),
            None => return (0, 0),
        };
        let Some(ticket) = ticket else { return (0, 0) };
        match ticket.run() {
            Ok(()) => {
                if let Some(log) = self.core.lock().log.as_mut() {
                    log.synced(&ticket);
                }
            }
            Err(error) => {
                tracing::error!(topic = %self.topic, partition = self.index, %error, "fdatasync failed; partition taken offline until restart");
                let mut deferred = DeferredActions::default();
                {
                    let mut core = self.core.lock();
                    if let Some(log) = core.log.as_mut() {
                        log.set_offline();
                    }
                    core.step(now(), Event::Resign, &mut deferred);
                    deferred.lost.clone_from(&core.listener);
                }
                deferred.run(self, now());
            }
        }
        (u64::try_from(ticket.end_offset() - durable).unwrap_or(0), ticket.files() as u64)
    }
}

/// Kafka's fencing of readers by leader epoch.
pub(crate) fn check_epoch(ours: i32, theirs: Option<i32>) -> Result<(), ErrorCode> {
    match theirs {
        Some(theirs) if theirs >= 0 && theirs < ours => Err(ErrorCode::FencedLeaderEpoch),
        Some(theirs) if theirs > ours => Err(ErrorCode::UnknownLeaderEpoch),
        _ => Ok(()),
    }
}
