//! Runs a state machine on a partition, like Kafka's `CoordinatorRuntime`: appends the records of each request and
//! sends the response once they are committed. The controller and every group coordinator live here, and nothing in
//! this file knows which of them it keeps.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock};

use andiron_protocol::ErrorCode;
use andiron_protocol::batch::{BatchBuilder, BatchHeader, BatchOptions, Batches, Record};
use andiron_replication::machine::{Decision, Outcome, ReplicatedMachine, StateMachine, Ticket};
use andiron_storage::{AppendOrigin, TransactionProof};

use crate::errors;
use crate::events::LogEvent;
use crate::limits::REPLAY_STEP_BYTES;
use crate::partition::{HighWatermarkListener, Partition};

/// Encodes the records of one decision as a batch with the given timestamp.
pub(crate) type Encode<M> = fn(i64, &[<M as StateMachine>::Record]) -> Result<Bytes, String>;

/// Key and value of a record.
pub(crate) type KeyAndValue = (Option<Bytes>, Option<Bytes>);

/// The callback that receives a response.
pub(crate) type Waiter<A> = Box<dyn FnOnce(Result<A, ErrorCode>) + Send>;

/// Called when the committed view changes, before the waiting responses are sent.
pub(crate) type ViewListener<V> = Box<dyn Fn(&V) + Send + Sync>;

/// Called with responses that belong to no request ([`Ticket::UNSOLICITED`]) once they are committed.
pub(crate) type UnsolicitedHandler<A> = Box<dyn Fn(A) + Send + Sync>;

/// A replicated state machine, its partition and its pending requests.
pub(crate) struct MachineRuntime<M: StateMachine> {
    partition: Arc<Partition>,
    origin: AppendOrigin,
    encode: Encode<M>,
    published: Option<ViewListener<M::View>>,
    unsolicited: Option<UnsolicitedHandler<M::Response>>,
    replicated: Mutex<ReplicatedMachine<M>>,
    waiting: Mutex<HashMap<Ticket, Waiter<M::Response>>>,
    next_ticket: AtomicU64,
    next_deadline: AtomicI64,
    now: AtomicI64,
    /// The machine's end offset, readable without its lock.
    end: AtomicI64,
    overtaken: AtomicBool,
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

/// Hands every record of a machine's log to `each`, with the header of its batch; returns the log's end.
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

/// The machines of a topic that this node keeps, by partition.
pub(crate) struct MachineRuntimes<M: StateMachine> {
    by_partition: RwLock<HashMap<i32, Arc<MachineRuntime<M>>>>,
}

impl<M: StateMachine> Default for MachineRuntimes<M> {
    fn default() -> Self {
        MachineRuntimes { by_partition: RwLock::new(HashMap::new()) }
    }
}

impl<M> MachineRuntimes<M>
where
    M: StateMachine + Send + 'static,
    M::Response: Send,
    M::Record: Send,
    M::View: Send,
    M::Event: LogEvent,
{
    /// Adds the loaded machine of a partition.
    pub(crate) fn insert(&self, partition: i32, runtime: Arc<MachineRuntime<M>>) {
        self.by_partition.write().insert(partition, runtime);
    }

    /// Returns the machine of a partition if it is loaded.
    pub(crate) fn get(&self, partition: i32) -> Option<Arc<MachineRuntime<M>>> {
        self.by_partition.read().get(&partition).cloned()
    }

    /// Returns all loaded machines.
    pub(crate) fn all(&self) -> Vec<Arc<MachineRuntime<M>>> {
        self.by_partition.read().values().cloned().collect()
    }

    /// Whether the machine of a partition has begun.
    pub(crate) fn has(&self, partition: i32) -> bool {
        self.by_partition.read().contains_key(&partition)
    }

    /// Unloads the machine of a partition; its pending requests fail with NOT_COORDINATOR.
    pub(crate) fn end(&self, partition: i32) {
        let ended = self.by_partition.write().remove(&partition);
        if let Some(runtime) = ended {
            runtime.abandon(ErrorCode::NotCoordinator);
        }
    }

    /// The first deadline of all.
    pub(crate) fn next_deadline(&self) -> Option<i64> {
        self.by_partition.read().values().map(|runtime| runtime.next_deadline()).min()
    }

    /// Fires the due timers of all machines.
    pub(crate) fn deadline(&self, now: i64) {
        let due: Vec<_> =
            self.by_partition.read().values().filter(|runtime| runtime.next_deadline() <= now).cloned().collect();
        for runtime in due {
            runtime.deadline(now);
        }
    }

    /// Unloads all machines at shutdown; pending requests fail with NOT_COORDINATOR.
    pub(crate) fn abandon(&self) {
        let all: Vec<_> = self.by_partition.write().drain().map(|(_, runtime)| runtime).collect();
        for runtime in all {
            runtime.abandon(ErrorCode::NotCoordinator);
        }
    }
}

/// No deadline.
pub(crate) const NEVER: i64 = i64::MAX;

impl<M> MachineRuntime<M>
where
    M: StateMachine + Send + 'static,
    M::Response: Send,
    M::Record: Send,
    M::View: Send,
    M::Event: LogEvent,
{
    /// Keeps a machine that has been replayed, and is told by the partition when its log is committed further.
    pub(crate) fn new(
        partition: Arc<Partition>,
        replicated: ReplicatedMachine<M>,
        origin: AppendOrigin,
        encode: Encode<M>,
        published: Option<ViewListener<M::View>>,
        unsolicited: Option<UnsolicitedHandler<M::Response>>,
    ) -> Arc<MachineRuntime<M>> {
        let runtime = Arc::new(MachineRuntime {
            partition,
            origin,
            encode,
            published,
            unsolicited,
            next_deadline: AtomicI64::new(replicated.next_deadline().unwrap_or(NEVER)),
            end: AtomicI64::new(replicated.end()),
            overtaken: AtomicBool::new(false),
            replicated: Mutex::new(replicated),
            waiting: Mutex::new(HashMap::new()),
            next_ticket: AtomicU64::new(1),
            now: AtomicI64::new(0),
        });
        let weak: Weak<MachineRuntime<M>> = Arc::downgrade(&runtime);
        runtime.partition.set_listener(weak);
        runtime
    }

    /// When `deadline` is to be called next.
    pub(crate) fn next_deadline(&self) -> i64 {
        self.next_deadline.load(Ordering::Acquire)
    }

    /// The offset behind the last record of the state.
    pub(crate) fn end(&self) -> i64 {
        self.end.load(Ordering::Acquire)
    }

    /// Whether a client's records came between a decision and its own: the state lacks them and is to be built again.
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
        let committed = replicated.committed(self.partition.committed());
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
        self.waiting.lock().insert(ticket, waiter);
        let mut replicated = self.replicated.lock();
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
        let mut replicated = self.replicated.lock();
        match replicated.deadline(now, |records| self.append(now, records, TransactionProof::None)) {
            Some(outcome) => self.finish(replicated, now, outcome),
            None => self.note_deadline(&replicated),
        }
    }

    /// Carries out a decision that is not caused by a request.
    pub(crate) fn decide(&self, now: i64, decide: impl FnOnce(&mut M) -> Decision<M::Record, M::Response, M::Event>) {
        let mut replicated = self.replicated.lock();
        let decision = decide(replicated.latest_mut());
        let outcome = replicated.carry_out(now, decision, |records| self.append(now, records, TransactionProof::None));
        self.finish(replicated, now, outcome);
    }

    /// Updates the machine's non-durable state.
    pub(crate) fn update_machine(&self, update: impl FnOnce(&mut M)) {
        update(self.replicated.lock().latest_mut());
    }

    fn append(&self, now: i64, records: &[M::Record], proof: TransactionProof) -> Result<i64, ErrorCode> {
        let batch = (self.encode)(now, records).map_err(|error| {
            tracing::error!(topic = %self.partition.topic, %error, "failed to encode a state machine record");
            ErrorCode::UnknownServerError
        })?;
        match self.partition.append_in_transaction(now, &batch, self.origin, proof, 1, None) {
            Ok(appended) => Ok(appended.base_offset),
            Err(refused) => {
                let (topic, partition) = (&self.partition.topic, self.partition.index);
                let (code, ..) = errors::append(&refused);
                if refused.is_no_space() {
                    tracing::debug!(%topic, partition, "no space for an append");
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
        self.next_deadline.store(replicated.next_deadline().unwrap_or(NEVER), Ordering::Release);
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
        let committed = replicated.committed(self.partition.committed());
        self.note_deadline(&replicated);
        self.end.store(replicated.end(), Ordering::Release);
        let changed = (replicated.high_watermark() > before).then(|| replicated.view().clone());
        // The view is published under the machine's lock, so that an older one can never overtake a newer one.
        if let (Some(view), Some(published)) = (changed, &self.published) {
            published(&view);
        }
        drop(replicated);
        let Outcome { replies, failed, .. } = outcome;
        self.respond(replies.into_iter().chain(committed));
        if let Some((error, tickets)) = failed {
            for ticket in tickets {
                if let Some(waiter) = self.waiting.lock().remove(&ticket) {
                    waiter(Err(error));
                }
            }
        }
    }

    fn respond(&self, answers: impl Iterator<Item = (Ticket, M::Response)>) {
        for (ticket, answer) in answers {
            if ticket == Ticket::UNSOLICITED {
                if let Some(unsolicited) = &self.unsolicited {
                    unsolicited(answer);
                }
                continue;
            }
            let waiter = self.waiting.lock().remove(&ticket);
            if let Some(waiter) = waiter {
                waiter(Ok(answer));
            }
        }
    }

    /// Fails all pending requests with `error`.
    pub(crate) fn abandon(&self, error: ErrorCode) {
        let waiting = std::mem::take(&mut *self.waiting.lock());
        for waiter in waiting.into_values() {
            waiter(Err(error));
        }
    }
}

impl<M> HighWatermarkListener for MachineRuntime<M>
where
    M: StateMachine + Send + 'static,
    M::Response: Send,
    M::Record: Send,
    M::View: Send,
    M::Event: LogEvent,
{
    fn lost(&self) {
        self.abandon(ErrorCode::KafkaStorageError);
    }

    fn committed(&self) {
        let replicated = self.replicated.lock();
        let nothing = Outcome { replies: Vec::new(), appended: false, failed: None, events: Vec::new() };
        self.finish(replicated, self.now.load(Ordering::Relaxed), nothing);
    }
}
