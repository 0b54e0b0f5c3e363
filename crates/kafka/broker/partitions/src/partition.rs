//! One partition: its log and its replica state, which change together under one lock. Callbacks (responses, delayed
//! fetches, the state machine) run after the lock is released.

mod flush;
mod follower;
mod gauges;
mod held;
mod leader;
mod maintenance;
mod read;
mod scan;
mod tiered;
mod time_bound;
mod watch;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use andiron_broker_context::gather::Gather;
use andiron_broker_context::metrics::Metrics;
use andiron_broker_context::response::FramePart;
use andiron_broker_context::wall_clock::WallClock;
use andiron_protocol::frame::fetch::FetchPartition;
use andiron_protocol::{ErrorCode, Uuid};
use andiron_replication::partition::{Effect, Event, Refusal, ReplicaState};
use andiron_storage::{AppendOrigin, Log, LogError, SyncTicket, Tail, Unsynced};

use crate::holds::HoldsCallback;
use crate::journal::{DirJournal, JournalMark, JournaledLog};
use crate::sync::{SyncMark, SyncQueue, SyncedLog};
use crate::traffic::TopicCounters;

pub(crate) use flush::FlushPolicy;
pub use follower::Following;
pub(crate) use follower::Truncation;
pub(crate) use gauges::ReadBudget;
pub use gauges::{Backlog, LeaderGauges, ReplicaGauges, ReplicaStatus};
pub use held::RetentionHold;
pub(crate) use leader::FollowerRead;
pub use read::ReadLimits;
pub use scan::{BatchScan, ScannedBatch};
pub use tiered::{PartitionTier, TierWork};
pub(crate) use watch::ChangeListener;

/// A topic id and a partition index.
pub type PartitionId = (Uuid, i32);

/// What a follower tells the leader about its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchPosition {
    pub(crate) leader_epoch: i32,
    pub(crate) log_start: i64,
    /// The follower's log end offset.
    pub(crate) offset: i64,
    /// The epoch of its last record, or -1.
    pub(crate) last_epoch: i32,
    /// Its last append failed for lack of space.
    pub(crate) disk_full: bool,
}

/// The node's side of a replicated partition. It is called with other locks held, so it only schedules work.
pub trait ReplicaListener: Send + Sync {
    /// The leader has an ISR proposal for the controller.
    fn isr_proposed(&self, id: PartitionId);
    /// A read found a corrupt batch.
    fn corruption_found(&self, id: PartitionId);
    /// A write or sync failed.
    fn log_failed(&self, id: PartitionId);
    /// [`Partition::flush`] is to be called after a delay.
    fn flush_after(&self, id: PartitionId, delay_ms: i64);
    /// Calls [`Partition::write_back`] on a sync thread.
    fn start_writeback(&self, id: PartitionId);
    /// Asks the coordinator of jobs what they have yet to read. This is called without locks.
    fn request_holds(&self, now: i64, done: HoldsCallback);
    /// `None` on a broker without tiered storage.
    fn tier(&self) -> Option<&dyn PartitionTier>;
    /// What the node counts.
    fn metrics(&self) -> &Metrics;
}

/// A follower's fetch session on the leader.
pub(crate) trait FollowerListener: Send + Sync {
    /// The partition's log, high watermark or leadership changed.
    fn changed(&self, id: PartitionId);
    /// Completes the waiting fetch if the changes so far call for it.
    fn poll(self: Arc<Self>, now: i64);
    /// Completes the waiting fetch after a short delay, unless new records do that first.
    fn poll_soon(self: Arc<Self>, now: i64);
}

/// Shared, so that it can be taken out of the lock without an allocation.
type FollowerListeners = Option<Arc<[Weak<dyn FollowerListener>]>>;

/// Notified when appends are committed. `slot` identifies the append among those of one listener.
pub trait CommitListener: Send + Sync {
    /// The append is committed.
    fn committed(&self, slot: usize);
    /// The append may or may not survive.
    fn failed(&self, slot: usize, error: ErrorCode);
}

impl CommitListener for Gather<ErrorCode> {
    fn committed(&self, slot: usize) {
        self.put(slot, ErrorCode::None);
    }

    fn failed(&self, slot: usize, error: ErrorCode) {
        self.put(slot, error);
    }
}

/// An append that waits to be committed, and its listener.
#[derive(Clone)]
pub struct PendingAppend {
    pub waiter: Arc<dyn CommitListener>,
    pub slot: usize,
}

impl std::fmt::Debug for PendingAppend {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PendingAppend({})", self.slot)
    }
}

/// A delayed read.
pub trait ReadListener: Send + Sync {
    /// The high watermark advanced or the partition was deleted. The listener is unregistered and may register again.
    fn readable(self: Arc<Self>, partition: &Partition, now: i64);
}

/// A state machine whose log this partition is.
pub trait HighWatermarkListener: Send + Sync {
    /// The committed offset has advanced.
    fn committed(&self);
    /// The log failed or this node no longer leads: the outcome of uncommitted appends is unknown.
    fn lost(&self);
}

/// The isolation level of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// Up to the high watermark.
    Uncommitted,
    /// Up to the first open transaction.
    Committed,
}

/// A consistent set of a partition's offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogOffsetSnapshot {
    pub log_start: i64,
    /// The records from `log_start` up to this offset are only in tiered storage.
    pub local_start: i64,
    pub high_watermark: i64,
    pub last_stable: i64,
    pub log_end: i64,
    pub leader_epoch: i32,
}

impl LogOffsetSnapshot {
    /// A Fetch response with these offsets and no records.
    pub fn response<F>(&self, partition: i32) -> FetchPartition<F> {
        FetchPartition {
            high_watermark: self.high_watermark,
            last_stable_offset: self.last_stable,
            log_start_offset: self.log_start,
            ..FetchPartition::refused(partition, ErrorCode::None)
        }
    }
}

/// The result of a read.
#[derive(Debug)]
pub struct LogRead {
    pub bounds: LogOffsetSnapshot,
    pub parts: Vec<FramePart>,
    /// (producer id, first offset) of transactions that were aborted among what was read, for readers of committed records.
    pub aborted: Option<Vec<(i64, i64)>>,
    /// The records are on their way from tiered storage.
    pub is_loading: bool,
}

pub struct Partition {
    pub topic: Arc<str>,
    pub index: i32,
    topic_id: Uuid,
    pub traffic: Arc<TopicCounters>,
    /// Whether the partition has other replicas.
    replicated: AtomicBool,
    node: Weak<dyn ReplicaListener>,
    /// Converts every time that the log is given.
    pub wall_clock: WallClock,
    sync_mark: SyncMark,
    journal_mark: JournalMark,
    syncs: Arc<SyncQueue<Partition>>,
    /// Held while segments are removed or replaced, so that compaction and retention exclude each other.
    maintenance: Mutex<()>,
    /// The replica is deleted.
    retired: AtomicBool,
    /// A compaction failed; none is tried again.
    uncleanable: AtomicBool,
    core: watch::StateLock,
}

struct State {
    /// None once the topic is deleted.
    log: Option<Log>,
    replica: ReplicaState<PendingAppend>,
    following: Option<Following>,
    /// From the last response to this follower.
    leader_high_watermark: i64,
    /// The timestamps that scrapes have read, by leader epoch and offset, the newest first.
    timestamps: VecDeque<((i32, i64), i64)>,
    time_blocks: time_bound::TimeBlocks,
    followers: FollowerListeners,
    /// The offset of a corrupt batch that is being repaired.
    corrupt_offset: Option<i64>,
    /// The targets of truncations that are about to happen. Checkpoints must not exceed them.
    truncating_to: Vec<i64>,
    failure_reported: bool,
    flush: FlushPolicy,
    flush_timer_runs: bool,
    writeback_runs: bool,
    /// The last retriable refusal of an append to a replicated partition, and its time.
    last_refusal: Option<(Refusal, i64)>,
    readers: Vec<Weak<dyn ReadListener>>,
    watchers: Option<watch::Watchers>,
    listener: Option<Weak<dyn HighWatermarkListener>>,
    /// The journal of the log's directory.
    journal: Option<Arc<DirJournal<Partition>>>,
    /// Whether a clean shutdown has anything to write.
    needs_close: bool,
    held: held::HeldState,
}

/// Callbacks collected under the lock, to run after it is released.
#[derive(Default)]
struct DeferredActions {
    replies: Vec<PendingAppend>,
    failures: Vec<(PendingAppend, ErrorCode)>,
    followers: FollowerListeners,
    /// The origin of the new records, if there are any.
    appended: Option<AppendOrigin>,
    isr_proposed: bool,
    readers: Vec<Weak<dyn ReadListener>>,
    committed: Option<Weak<dyn HighWatermarkListener>>,
    lost: Option<Weak<dyn HighWatermarkListener>>,
}

impl DeferredActions {
    fn run(self, partition: &Partition, now: i64) {
        for token in self.replies {
            token.waiter.committed(token.slot);
        }
        for (token, error) in self.failures {
            token.waiter.failed(token.slot, error);
        }
        for session in self.followers.iter().flat_map(|all| all.iter()).filter_map(Weak::upgrade) {
            session.changed(partition.id());
            match self.appended {
                // The Produce handler polls after the last partition of its request.
                Some(AppendOrigin::Client) => {}
                Some(_) => session.poll(now),
                None => session.poll_soon(now),
            }
        }
        if self.isr_proposed {
            partition.notify(|node, id| node.isr_proposed(id));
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
                    deferred.followers.clone_from(&self.followers);
                }
                Effect::Committed(_) => deferred.committed.clone_from(&self.listener),
                Effect::Reply { token } => deferred.replies.push(token),
                Effect::Abandon { token } => deferred.failures.push((token, ErrorCode::NotLeaderOrFollower)),
                Effect::UnderReplicated { token } => {
                    deferred.failures.push((token, ErrorCode::NotEnoughReplicasAfterAppend));
                }
                Effect::WakeFetchers => deferred.followers.clone_from(&self.followers),
                Effect::AlterIsr => deferred.isr_proposed = true,
            }
        }
    }

    /// Completes the producer state of a log that was opened or truncated, now that its high watermark is known.
    fn restore_unreplicated(&mut self) {
        self.log.iter_mut().for_each(|log| log.restore_unreplicated(self.replica.high_watermark()));
    }

    /// Stops leading or following, and completes everything that waits.
    fn resign(&mut self, now: i64, deferred: &mut DeferredActions) {
        if self.replica.leader_epoch().is_some() {
            deferred.lost = self.listener.take();
            self.log.iter_mut().for_each(Log::cancel_verifications);
        }
        self.step(now, Event::Resign, deferred);
        self.following = None;
        deferred.readers.append(&mut self.readers);
        deferred.followers = self.followers.take();
    }

    /// Fails if the log is offline, which lasts until restart.
    fn online(&self) -> Result<(), LogError> {
        match &self.log {
            Some(log) if log.is_offline() => Err(LogError::Offline(log.partition().clone())),
            _ => Ok(()),
        }
    }

    fn bounds(&self) -> Option<LogOffsetSnapshot> {
        self.replica.leader_epoch().and_then(|_| self.local_bounds())
    }

    fn local_bounds(&self) -> Option<LogOffsetSnapshot> {
        let log = self.log.as_ref()?;
        let high_watermark = self.replica.high_watermark();
        Some(LogOffsetSnapshot {
            log_start: log.log_start_offset(),
            local_start: log.local_start_offset(),
            high_watermark,
            last_stable: log.last_stable_offset(high_watermark),
            log_end: log.log_end_offset(),
            leader_epoch: self.known_epoch().unwrap_or(-1),
        })
    }

    /// The metadata has a replica in the ISR until the controller has heard that its segments are missing.
    fn is_readable_follower(&self) -> bool {
        self.following.is_some_and(|role| role.in_sync) && self.missing_from().is_none()
    }

    /// The offset at which the log lacks segments.
    fn missing_from(&self) -> Option<i64> {
        self.log.as_ref()?.missing_from()
    }

    fn known_epoch(&self) -> Option<i32> {
        self.replica.leader_epoch().or(self.following.map(|role| role.leader_epoch))
    }

    /// As in Kafka, a follower checks a client's leader epoch before it says that it does not lead.
    fn check_client_epoch(&self, epoch: Option<i32>) -> Result<(), ErrorCode> {
        self.known_epoch().map_or(Ok(()), |ours| check_epoch(ours, epoch))
    }
}

impl Partition {
    /// Wraps an opened log; the partition neither leads nor follows yet. `needs_close` is false for a log that is new
    /// and empty, or unchanged since a clean shutdown. `journal` is that of its directory.
    pub(crate) fn new(
        log: Log,
        replica: ReplicaState<PendingAppend>,
        node: Weak<dyn ReplicaListener>,
        traffic: Arc<TopicCounters>,
        wall_clock: WallClock,
        syncs: Arc<SyncQueue<Partition>>,
        journal: Option<Arc<DirJournal<Partition>>>,
        needs_close: bool,
    ) -> Arc<Partition> {
        let (name, topic_id) = (log.partition().clone(), log.topic_id().unwrap_or_default());
        Arc::new(Partition {
            topic: name.topic,
            index: name.partition,
            topic_id,
            traffic,
            replicated: AtomicBool::new(false),
            node,
            wall_clock,
            sync_mark: SyncMark::default(),
            journal_mark: JournalMark::default(),
            syncs,
            maintenance: Mutex::new(()),
            retired: AtomicBool::new(false),
            uncleanable: AtomicBool::new(false),
            core: watch::StateLock::new(State {
                corrupt_offset: None,
                log: Some(log),
                replica,
                following: None,
                leader_high_watermark: 0,
                timestamps: VecDeque::new(),
                time_blocks: time_bound::TimeBlocks::default(),
                followers: None,
                truncating_to: Vec::new(),
                failure_reported: false,
                flush: FlushPolicy::NEVER,
                flush_timer_runs: false,
                writeback_runs: false,
                last_refusal: None,
                readers: Vec::new(),
                watchers: None,
                listener: None,
                journal,
                needs_close,
                held: held::HeldState::default(),
            }),
        })
    }

    pub fn id(&self) -> PartitionId {
        (self.topic_id, self.index)
    }

    fn notify(&self, call: impl FnOnce(&dyn ReplicaListener, PartitionId)) {
        if let Some(node) = self.node.upgrade() {
            call(&*node, self.id());
        }
    }

    /// Whether the partition has other replicas.
    pub fn is_replicated(&self) -> bool {
        self.replicated.load(Ordering::Relaxed)
    }

    /// Runs `change` under the lock, and then the callbacks that it collected.
    fn update<T>(&self, now: i64, change: impl FnOnce(&mut State, &mut DeferredActions) -> T) -> T {
        let mut deferred = DeferredActions::default();
        let mut core = self.core.lock();
        let result = change(&mut core, &mut deferred);
        // The periodic lag check also comes here, and so finds failures of retention and compaction.
        let failed =
            self.is_replicated() && core.online().is_err() && !std::mem::replace(&mut core.failure_reported, true);
        let flush_delay = core.start_flush_timer();
        let writes_back = self.is_replicated() && core.start_writeback();
        drop(core);
        deferred.run(self, now);
        if let Some(delay_ms) = flush_delay {
            self.notify(|node, id| node.flush_after(id, delay_ms));
        }
        if writes_back {
            self.notify(|node, id| node.start_writeback(id));
        }
        if failed {
            self.notify(|node, id| node.log_failed(id));
        }
        result
    }

    /// Takes the log offline until restart.
    pub fn set_offline(&self, now: i64) {
        self.update(now, |core, deferred| {
            core.log.iter_mut().for_each(Log::set_offline);
            core.resign(now, deferred);
        });
    }

    /// Registers the state machine that runs on this log.
    pub fn set_listener(&self, listener: Weak<dyn HighWatermarkListener>) {
        self.core.lock().listener = Some(listener);
    }

    /// Queues the partition for the next sync round. Must be called under the lock, before the new records are
    /// readable, so that records derived from them cannot be committed first.
    pub(crate) fn request_sync(self: &Arc<Self>) {
        self.syncs.push(self);
    }

    /// What a sync of the log must make durable, if anything, and the log's folder.
    pub(crate) fn begin_sync(&self) -> Option<(SyncTicket, PathBuf)> {
        let mut core = self.core.lock();
        let log = core.log.as_mut()?;
        Some((log.sync_ticket()?, log.dir().to_path_buf()))
    }

    /// Records that all of the ticket is durable.
    pub(crate) fn end_sync(&self, ticket: &SyncTicket) {
        self.core.lock().log.iter_mut().for_each(|log| log.synced(ticket));
    }

    /// Whether the log has records that no sync round will bring into its own files.
    pub(crate) fn needs_background_sync(&self) -> bool {
        let core = self.core.lock();
        let Some(log) = &core.log else { return false };
        log.synced_offset() < if core.replica.requires_sync() { log.durable_offset() } else { log.log_end_offset() }
    }

    /// Returns the offsets of this replica, whether it leads or follows; `None` if it is deleted.
    pub fn local_bounds(&self) -> Option<LogOffsetSnapshot> {
        self.core.lock().local_bounds()
    }

    /// Returns the partition's offsets; `None` if this node is not its leader.
    pub fn bounds(&self) -> Option<LogOffsetSnapshot> {
        self.core.lock().bounds()
    }

    /// Returns the partition's offsets, or the error code for a client.
    pub fn served_bounds(&self) -> Result<LogOffsetSnapshot, ErrorCode> {
        self.served_bounds_in(None)
    }

    /// The same for a client that names the leader epoch which it knows.
    pub fn served_bounds_in(&self, client_epoch: Option<i32>) -> Result<LogOffsetSnapshot, ErrorCode> {
        let core = self.core.lock();
        core.online().map_err(|error| crate::errors::log(&error))?;
        core.check_client_epoch(client_epoch)?;
        core.bounds().ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// The offset below which all records are committed.
    pub fn committed(&self) -> i64 {
        self.core.lock().replica.committed()
    }

    /// The log's size in bytes.
    pub fn size(&self) -> u64 {
        self.core.lock().log.as_ref().map_or(0, Log::size)
    }

    /// The end of the log.
    pub fn log_end(&self) -> i64 {
        self.core.lock().log.as_ref().map_or(0, Log::log_end_offset)
    }
}

impl JournaledLog for Partition {
    fn journal_mark(&self) -> &JournalMark {
        &self.journal_mark
    }

    fn has_tail(&self, tail: &Tail) -> bool {
        self.core.lock().log.as_ref().is_some_and(|log| log.has_tail(tail))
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
        self.update(now, |core, deferred| {
            let to = core.log.as_ref().map_or(0, |log| log.durable_offset().min(end));
            core.step(now, Event::Synced { to }, deferred);
        });
    }

    fn sync(&self, now: &dyn Fn() -> i64) -> (u64, u64) {
        let (ticket, durable) = match self.core.lock().log.as_mut() {
            Some(log) => (log.sync_ticket(), log.durable_offset()),
            None => return (0, 0),
        };
        let Some(ticket) = ticket else { return (0, 0) };
        match ticket.run() {
            Ok(()) => self.end_sync(&ticket),
            Err(error) => {
                tracing::error!(topic = %self.topic, partition = self.index, %error, "fdatasync failed; partition taken offline until restart");
                self.set_offline(now());
            }
        }
        (u64::try_from(ticket.end_offset() - durable).unwrap_or(0), ticket.files() as u64)
    }
}

/// Kafka's fencing of readers by leader epoch.
fn check_epoch(ours: i32, theirs: Option<i32>) -> Result<(), ErrorCode> {
    match theirs {
        Some(theirs) if theirs >= 0 && theirs < ours => Err(ErrorCode::FencedLeaderEpoch),
        Some(theirs) if theirs > ours => Err(ErrorCode::UnknownLeaderEpoch),
        _ => Ok(()),
    }
}
