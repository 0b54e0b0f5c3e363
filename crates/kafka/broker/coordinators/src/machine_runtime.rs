//! Runs a state machine on a partition, like Kafka's `CoordinatorRuntime`: appends the records of each request and
//! sends the response once they are committed. A runtime lasts for one leader epoch of its partition.

mod by_partition;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use andiron_broker_context::events::LogEvent;
use andiron_broker_context::limits::REPLAY_STEP_BYTES;
use andiron_broker_context::response::Waiter;
use andiron_broker_partitions::errors::{self, PartitionAppendError};
use andiron_broker_partitions::partition::{HighWatermarkListener, Partition};
use andiron_protocol::ErrorCode;
use andiron_protocol::batch::{BatchBuilder, BatchHeader, BatchOptions, Batches, Record};
use andiron_replication::machine::{Decision, Outcome, ReplicatedMachine, StateMachine, Ticket};
use andiron_storage::TransactionProof;

use crate::limits::TIMER_APPEND_RETRY_MS;

pub(crate) use by_partition::MachineRuntimes;

/// Encodes the records of one decision as a batch with the given timestamp.
pub(crate) type Encode<M> = fn(i64, &[<M as StateMachine>::Record]) -> Result<Bytes, String>;

/// Key and value of a record.
pub(crate) type KeyAndValue = (Option<Bytes>, Option<Bytes>);

type Waiters<A> = BTreeMap<Ticket, Waiter<A>>;

/// Called when the committed view changes, before the waiting responses are sent.
pub(crate) type ViewListener<V> = Box<dyn Fn(&V) + Send + Sync>;

/// Called with responses that belong to no request ([`Ticket::UNSOLICITED`]) once they are committed.
pub(crate) type UnsolicitedHandler<A> = Box<dyn Fn(A) + Send + Sync>;

/// A partition in a leader epoch of this node.
#[derive(Clone)]
pub(crate) struct MachineLog {
    pub(crate) partition: Arc<Partition>,
    pub(crate) leader_epoch: i32,
    /// How long a request waits for its commit before it fails with COORDINATOR_NOT_AVAILABLE.
    pub(crate) commit_timeout_ms: Option<i64>,
}

impl MachineLog {
    pub(crate) fn if_leader(partition: &Arc<Partition>) -> Option<MachineLog> {
        let leader_epoch = partition.bounds()?.leader_epoch;
        Some(MachineLog { partition: Arc::clone(partition), leader_epoch, commit_timeout_ms: None })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.partition.bounds().is_none_or(|bounds| bounds.log_start == bounds.log_end)
    }

    fn is_same(&self, other: &MachineLog) -> bool {
        Arc::ptr_eq(&self.partition, &other.partition) && self.leader_epoch == other.leader_epoch
    }
}

/// A replicated state machine, its partition and its pending requests.
pub struct MachineRuntime<M: StateMachine> {
    partition: Arc<Partition>,
    leader_epoch: i32,
    commit_timeout_ms: AtomicI64,
    encode: Encode<M>,
    published: Option<ViewListener<M::View>>,
    unsolicited: Option<UnsolicitedHandler<M::Response>>,
    replicated: Mutex<ReplicatedMachine<M>>,
    /// `None` once the runtime is unloaded.
    waiting: Mutex<Option<Waiters<M::Response>>>,
    next_ticket: AtomicU64,
    next_deadline: AtomicI64,
    /// When to look for requests that timed out. A commit does not reset it, so that the timer thread is rarely woken.
    next_timeout: AtomicI64,
    now: AtomicI64,
    /// The machine's end offset, readable without its lock.
    end: AtomicI64,
    overtaken: AtomicBool,
    /// The committed offset of the published view; -1 until that has every change of earlier leaders.
    published_offset: AtomicI64,
}

/// One batch of these records.
pub(crate) fn batch<E: ToString>(
    now: i64,
    options: BatchOptions,
    records: impl Iterator<Item = Result<KeyAndValue, E>>,
) -> Result<Bytes, String> {
    let mut builder = BatchBuilder::new(options);
    for record in records {
        let (key, value) = record.map_err(|error| error.to_string())?;
        builder.append(now, key.as_deref(), value.as_deref());
    }
    builder.build().map_err(|error| error.to_string())
}

/// Calls `each` for every record of a machine's log, with the header of its batch. Returns the log end offset.
pub(crate) fn read_log(partition: &Arc<Partition>, each: impl FnMut(&BatchHeader, &Record<'_>)) -> Result<i64, String> {
    read_log_from(partition, 0, each)
}

/// As `read_log`, from an offset on; the batch that holds it may begin earlier.
pub(crate) fn read_log_from(
    partition: &Arc<Partition>,
    from: i64,
    mut each: impl FnMut(&BatchHeader, &Record<'_>),
) -> Result<i64, String> {
    let mut scratch = Vec::new();
    let (mut at, end) = partition.bounds().map_or((0, 0), |b| (b.log_start.max(from), b.log_end));
    while at < end {
        let bytes = partition.read_batches(at, REPLAY_STEP_BYTES).map_err(|e| format!("{e:?}"))?;
        let before = at;
        for batch in Batches::new(&bytes) {
            let batch = batch.map_err(|e| e.to_string())?;
            at = at.max(batch.header.next_offset());
            for record in batch.records(&mut scratch).map_err(|e| e.to_string())? {
                each(&batch.header, &record.map_err(|e| e.to_string())?);
            }
        }
        if at == before {
            return Err(format!("the log of {}-{} cannot be read at {at}", partition.topic, partition.index));
        }
    }
    Ok(end)
}

/// A full disk and changes of leader or ISR have their own log lines, which each refused append need not repeat.
pub(crate) fn is_logged_elsewhere(refused: &PartitionAppendError) -> bool {
    refused.is_no_space() || matches!(refused, PartitionAppendError::Partition(_))
}

fn no_outcome<A, E>() -> Outcome<A, E> {
    Outcome { replies: Vec::new(), appended: false, failed: None, events: Vec::new() }
}

/// A state machine that any of the node's threads can run.
pub trait RunnableMachine:
    StateMachine<Response: Send, Record: Send, View: Send, Event: LogEvent> + Send + 'static
{
}

impl<M> RunnableMachine for M where
    M: StateMachine<Response: Send, Record: Send, View: Send, Event: LogEvent> + Send + 'static
{
}

/// No deadline.
pub(crate) const NEVER: i64 = i64::MAX;

impl<M: RunnableMachine> MachineRuntime<M> {
    /// Wraps a machine that has replayed its log, and registers it for the partition's commits.
    pub(crate) fn new(
        log: MachineLog,
        replicated: ReplicatedMachine<M>,
        encode: Encode<M>,
        published: Option<ViewListener<M::View>>,
        unsolicited: Option<UnsolicitedHandler<M::Response>>,
    ) -> Arc<MachineRuntime<M>> {
        let runtime = Arc::new(MachineRuntime {
            partition: log.partition,
            leader_epoch: log.leader_epoch,
            commit_timeout_ms: AtomicI64::new(log.commit_timeout_ms.unwrap_or(NEVER)),
            next_timeout: AtomicI64::new(NEVER),
            encode,
            published,
            unsolicited,
            next_deadline: AtomicI64::new(replicated.next_deadline().unwrap_or(NEVER)),
            end: AtomicI64::new(replicated.end()),
            overtaken: AtomicBool::new(false),
            published_offset: AtomicI64::new(-1),
            replicated: Mutex::new(replicated),
            waiting: Mutex::new(Some(BTreeMap::new())),
            next_ticket: AtomicU64::new(1),
            now: AtomicI64::new(0),
        });
        let weak: Weak<MachineRuntime<M>> = Arc::downgrade(&runtime);
        runtime.partition.set_listener(weak);
        // The log may have been committed further while it was read.
        runtime.committed();
        runtime
    }

    pub(crate) fn is_replicated(&self) -> bool {
        self.partition.is_replicated()
    }

    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// Whether the machine was loaded from this log and still takes requests.
    pub(crate) fn runs_on(&self, log: &MachineLog) -> bool {
        Arc::ptr_eq(&self.partition, &log.partition)
            && self.leader_epoch == log.leader_epoch
            && self.waiting.lock().is_some()
    }

    /// Whether the published view has every committed change. Followers may hear of one while the machine is busy.
    pub(crate) fn is_caught_up(&self) -> bool {
        self.partition.committed() <= self.published_offset.load(Ordering::Acquire)
    }

    /// The committed offset; 0 after this leader epoch, when other records may have replaced the machine's.
    fn committed_offset(&self) -> i64 {
        let committed = self.partition.committed();
        if self.still_leads() { committed } else { 0 }
    }

    fn still_leads(&self) -> bool {
        self.partition.bounds().is_some_and(|bounds| bounds.leader_epoch == self.leader_epoch)
    }

    /// When `deadline` is to be called next.
    pub(crate) fn next_deadline(&self) -> i64 {
        self.next_deadline.load(Ordering::Acquire)
    }

    /// The offset after the last record that the machine has applied.
    pub(crate) fn end(&self) -> i64 {
        self.end.load(Ordering::Acquire)
    }

    /// Whether a client appended records between a decision and its append. The state lacks them and must be loaded
    /// again.
    pub(crate) fn is_overtaken(&self) -> bool {
        self.overtaken.load(Ordering::Acquire)
    }

    /// Replays records that clients appended, for a machine whose topic is writable by clients.
    pub(crate) fn follow(&self, decode: fn(&Record<'_>) -> M::Record) -> Result<(), String> {
        let mut replicated = self.replicated.lock();
        let from = replicated.end();
        read_log_from(&self.partition, from, |_, record| {
            if record.offset >= from {
                replicated.replay(record.offset, &decode(record));
            }
        })?;
        let committed = replicated.committed(self.committed_offset());
        self.end.store(replicated.end(), Ordering::Release);
        if let Some(published) = &self.published {
            published(replicated.view());
        }
        drop(replicated);
        self.respond(committed.into_iter());
        Ok(())
    }

    /// Submits a request; `proof` shows that its records belong to a transaction, if they do. `waiter` is called exactly
    /// once, either before this returns or later on another thread.
    pub(crate) fn submit(&self, now: i64, request: M::Request, proof: TransactionProof, waiter: Waiter<M::Response>) {
        let ticket = Ticket(self.next_ticket.fetch_add(1, Ordering::Relaxed));
        let mut waiting = self.waiting.lock();
        let Some(waiters) = waiting.as_mut() else {
            drop(waiting);
            return waiter(Err(ErrorCode::NotCoordinator));
        };
        waiters.insert(ticket, waiter);
        drop(waiting);
        let mut replicated = self.lock_to_decide();
        let expected = replicated.end();
        let outcome = replicated.request(now, ticket, request, |records| {
            let base = self.append(now, records, proof)?;
            if base != expected {
                self.overtaken.store(true, Ordering::Release);
            }
            Ok(base)
        });
        self.finish(replicated, now, outcome);
    }

    /// Fires the machine's due timers.
    pub(crate) fn deadline(&self, now: i64) {
        if self.next_deadline() > now {
            return;
        }
        let mut replicated = self.lock_to_decide();
        self.next_timeout.store(NEVER, Ordering::Relaxed);
        let expired = replicated.expire(now.saturating_sub(self.commit_timeout_ms.load(Ordering::Relaxed)));
        let outcome = replicated.deadline(now, |records| self.append(now, records, TransactionProof::None));
        let outcome = outcome.unwrap_or_else(no_outcome);
        let has_failed = outcome.failed.is_some();
        self.finish(replicated, now, outcome);
        if has_failed {
            self.next_deadline.fetch_max(now.saturating_add(TIMER_APPEND_RETRY_MS), Ordering::AcqRel);
        }
        expired.into_iter().for_each(|ticket| self.complete(ticket, Err(ErrorCode::CoordinatorNotAvailable)));
    }

    /// Carries out a decision that is not caused by a request.
    pub(crate) fn decide(&self, now: i64, decide: impl FnOnce(&mut M) -> Decision<M::Record, M::Response, M::Event>) {
        let mut replicated = self.lock_to_decide();
        let decision = decide(replicated.latest_mut());
        let outcome = replicated.carry_out(now, decision, |records| self.append(now, records, TransactionProof::None));
        self.finish(replicated, now, outcome);
    }

    /// Reads the latest state, which may have uncommitted changes.
    pub fn inspect(&self, read: impl FnOnce(&M)) {
        read(self.replicated.lock().latest());
    }

    fn lock_to_decide(&self) -> MutexGuard<'_, ReplicatedMachine<M>> {
        let mut replicated = self.replicated.lock();
        replicated.latest_mut().set_wall_clock_offset(self.partition.wall_clock.offset());
        replicated
    }

    fn append(&self, now: i64, records: &[M::Record], proof: TransactionProof) -> Result<i64, ErrorCode> {
        let batch = (self.encode)(self.partition.wall_clock.at(now), records).map_err(|error| {
            tracing::error!(topic = %self.partition.topic, %error, "failed to encode a state machine record");
            ErrorCode::UnknownServerError
        })?;
        match self.partition.append_in_epoch(now, &batch, proof, self.leader_epoch) {
            Ok(appended) => Ok(appended.base_offset),
            Err(refused) => {
                let (topic, partition) = (&self.partition.topic, self.partition.index);
                let (code, ..) = errors::append(&refused);
                if is_logged_elsewhere(&refused) {
                    tracing::debug!(%topic, partition, ?refused, "an append was refused");
                } else if code == ErrorCode::KafkaStorageError {
                    tracing::error!(%topic, partition, ?refused, "failed to append state machine records");
                } else {
                    tracing::warn!(%topic, partition, ?refused, "an append was refused");
                }
                Err(code)
            }
        }
    }

    fn note_deadline(&self, replicated: &ReplicatedMachine<M>) {
        let mut timeout = self.next_timeout.load(Ordering::Relaxed);
        if timeout == NEVER
            && let Some(since) = replicated.waiting_since()
        {
            timeout = since.saturating_add(self.commit_timeout_ms.load(Ordering::Relaxed));
            self.next_timeout.store(timeout, Ordering::Relaxed);
        }
        self.next_deadline.store(replicated.next_deadline().unwrap_or(NEVER).min(timeout), Ordering::Release);
    }

    /// Advances to the committed offset, then releases the machine's lock and sends the responses.
    fn finish(
        &self,
        mut replicated: MutexGuard<'_, ReplicatedMachine<M>>,
        now: i64,
        outcome: Outcome<M::Response, M::Event>,
    ) {
        // Under the lock, so that the lines of one group keep their order.
        outcome.events.iter().for_each(LogEvent::log);
        self.now.fetch_max(now, Ordering::Relaxed);
        let before = replicated.high_watermark();
        let committed = replicated.committed(self.committed_offset());
        self.note_deadline(&replicated);
        self.end.store(replicated.end(), Ordering::Release);
        let changed = (replicated.high_watermark() > before).then(|| replicated.view().clone());
        // The view is published under the machine's lock, so that an older one can never overtake a newer one.
        if let (Some(view), Some(published)) = (changed, &self.published) {
            published(&view);
        }
        if replicated.is_caught_up() {
            self.published_offset.store(replicated.high_watermark(), Ordering::Release);
        }
        drop(replicated);
        let Outcome { replies, failed, .. } = outcome;
        self.respond(replies.into_iter().chain(committed));
        if let Some((error, tickets)) = failed {
            tickets.into_iter().for_each(|ticket| self.complete(ticket, Err(error)));
        }
    }

    fn respond(&self, responses: impl Iterator<Item = (Ticket, M::Response)>) {
        for (ticket, response) in responses {
            if ticket == Ticket::UNSOLICITED {
                if let Some(unsolicited) = &self.unsolicited {
                    unsolicited(response);
                }
                continue;
            }
            self.complete(ticket, Ok(response));
        }
    }

    fn complete(&self, ticket: Ticket, result: Result<M::Response, ErrorCode>) {
        let waiter = self.waiting.lock().as_mut().and_then(|waiters| waiters.remove(&ticket));
        if let Some(waiter) = waiter {
            waiter(result);
        }
    }

    /// Fails all pending and future requests with NOT_COORDINATOR.
    pub(crate) fn abandon(&self) {
        let waiters = self.waiting.lock().take().unwrap_or_default();
        waiters.into_values().for_each(|waiter| waiter(Err(ErrorCode::NotCoordinator)));
    }
}

impl<M: RunnableMachine> HighWatermarkListener for MachineRuntime<M> {
    fn lost(&self) {
        self.abandon();
    }

    fn committed(&self) {
        if !self.still_leads() {
            return self.abandon();
        }
        let replicated = self.replicated.lock();
        self.finish(replicated, self.now.load(Ordering::Relaxed), no_outcome());
    }
}
