//! Runs the state machine of a share partition for one leader epoch: its writes, dead letters, timers and waiting fetches.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use andiron_broker_context::gather::Gather;
use andiron_broker_context::{Component, Context};
use andiron_broker_partitions::partition::{LogOffsetSnapshot, Partition, PendingAppend, ReadListener};
use andiron_coordinator::share_partition::{Acknowledgement, Changes, DeadRange, DeliveryCounters, SharePartition};
use andiron_coordinator::share_state::{ShareKey, StateError, StateWrite};
use andiron_protocol::ErrorCode;

use super::fetch::DelayedShareFetch;
use super::settings::GroupSettings;
use super::{Backend, ShareDelivery, SharePartitionGauges};
use crate::dead_letters::{Cause, DeadLetters, Outcome};
use crate::limits::{SHARE_WRITE_NESTING_MAX, SHARE_WRITE_RETRY_MS};

type AcknowledgeCallback = Box<dyn FnOnce(Result<(), StateError>) + Send>;

pub(super) struct LoadedPartition {
    me: Weak<LoadedPartition>,
    delivery: Weak<ShareDelivery>,
    pub(super) backend: Arc<Backend>,
    pub(super) key: ShareKey,
    pub(super) partition: Arc<Partition>,
    pub(super) leader_epoch: i32,
    pub(super) state: Mutex<State>,
    /// The calls of `flush` that are under way. A write may complete within its call, and begin the next one.
    nesting: AtomicU32,
}

pub(super) struct State {
    pub(super) phase: Phase,
    pub(super) settings: GroupSettings,
    /// The fetches that wait, by their numbers.
    waiting: BTreeMap<u64, Weak<DelayedShareFetch>>,
    /// Whether the partition will report its next records.
    is_listening: bool,
    /// The acknowledgements that wait, each for the write of this number.
    unanswered: Vec<(u64, AcknowledgeCallback)>,
    expiry_timer: i64,
    has_flush_timer: bool,
    /// No write begins before this time.
    retry_at: i64,
    counters: DeliveryCounters,
}

pub(super) enum Phase {
    New,
    Loading,
    Active(Box<Active>),
    Closed(StateError),
}

pub(super) struct Active {
    pub(super) machine: SharePartition,
    pub(super) state_epoch: i32,
    /// The coordinator's start offset is at least this.
    pub(super) stored_start: i64,
    /// From when on a fetch asks the coordinator whether the state was reset; `None` while it is being asked.
    pub(super) next_check: Option<i64>,
    /// No record is handed out before its answer.
    pub(super) awaits_check: bool,
}

/// Which waiting fetches look for records.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Wake {
    /// One after the other, while there may be records.
    AsNeeded,
    All,
}

impl State {
    pub(super) fn active(&mut self) -> Option<&mut Active> {
        match &mut self.phase {
            Phase::Active(active) => Some(active),
            _ => None,
        }
    }
}

impl Component for LoadedPartition {
    fn context(&self) -> &Context {
        self.backend.replicas.context()
    }

    fn weak(&self) -> Weak<Self> {
        Weak::clone(&self.me)
    }
}

impl ReadListener for LoadedPartition {
    fn readable(self: Arc<Self>, _: &Partition, now: i64) {
        self.state.lock().is_listening = false;
        self.wake(Wake::AsNeeded, now);
    }
}

impl LoadedPartition {
    pub(super) fn new(
        delivery: &ShareDelivery,
        group: &Arc<str>,
        partition: Arc<Partition>,
        leader_epoch: i32,
        settings: GroupSettings,
    ) -> Arc<LoadedPartition> {
        Arc::new_cyclic(|me| LoadedPartition {
            me: me.clone(),
            delivery: delivery.weak(),
            backend: Arc::clone(&delivery.backend),
            key: ShareKey { group: Arc::clone(group), topic_id: partition.id().0, partition: partition.index },
            partition,
            leader_epoch,
            state: Mutex::new(State {
                phase: Phase::New,
                settings,
                waiting: BTreeMap::new(),
                is_listening: false,
                unanswered: Vec::new(),
                expiry_timer: i64::MAX,
                has_flush_timer: false,
                retry_at: i64::MIN,
                counters: DeliveryCounters::default(),
            }),
            nesting: AtomicU32::new(0),
        })
    }

    /// Makes a callback that gets this share partition and the time, and does not keep it alive.
    pub(super) fn then<T, F: FnOnce(&LoadedPartition, T, i64) + Send + 'static>(
        &self,
        call: F,
    ) -> impl FnOnce(T) + Send + use<T, F> {
        let me = self.weak();
        move |value| {
            if let Some(me) = me.upgrade() {
                call(&me, value, me.now());
            }
        }
    }

    /// The offsets of the log, while the leader epoch lasts.
    pub(super) fn bounds(&self) -> Result<LogOffsetSnapshot, ErrorCode> {
        let bounds = self.partition.served_bounds()?;
        if bounds.leader_epoch == self.leader_epoch { Ok(bounds) } else { Err(ErrorCode::NotLeaderOrFollower) }
    }

    pub(super) fn runs_on(&self, partition: &Arc<Partition>) -> bool {
        Arc::ptr_eq(&self.partition, partition) && self.bounds().is_ok()
    }

    /// Whether it may be dropped. Loaded again before its writes are committed, it would repeat accepted records.
    pub(super) fn is_settled(&self) -> bool {
        match &self.state.lock().phase {
            Phase::New | Phase::Loading => false,
            Phase::Active(active) => active.machine.is_settled(),
            Phase::Closed(_) => true,
        }
    }

    /// `None` unless the state is loaded and this node still leads the partition.
    pub(super) fn gauges(&self) -> Option<SharePartitionGauges> {
        self.bounds().ok()?;
        let state = self.state.lock();
        let Phase::Active(active) = &state.phase else { return None };
        Some(SharePartitionGauges {
            group: Arc::clone(&self.key.group),
            topic: Arc::clone(&self.partition.topic),
            partition: self.key.partition,
            window: active.machine.gauges(state.counters),
        })
    }

    pub(super) fn set_settings(&self, settings: GroupSettings, now: i64) {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.settings, settings) != settings {
            state.active().iter_mut().for_each(|active| active.machine.settings = settings.delivery);
            drop(state);
            self.wake(Wake::AsNeeded, now);
        }
    }

    pub(super) fn acknowledge(&self, member: &str, all: &[Acknowledgement], now: i64, done: AcknowledgeCallback) {
        let mut state = self.state.lock();
        let result = match &mut state.phase {
            Phase::Active(active) => {
                let write = active.machine.acknowledge(member, all, now);
                write.map(|write| (!active.machine.is_committed(write)).then_some(write))
            }
            Phase::New | Phase::Loading => Err(ErrorCode::InvalidRecordState.into()),
            Phase::Closed(error) => Err(error.clone()),
        };
        if let Ok(Some(write)) = result {
            state.unanswered.push((write, done));
            drop(state);
        } else {
            drop(state);
            done(result.map(drop));
        }
        self.flush(now);
    }

    /// To be followed by [`LoadedPartition::flush`].
    pub(super) fn change(&self, change: impl FnOnce(&mut SharePartition)) {
        if let Some(active) = self.state.lock().active() {
            change(&mut active.machine);
        }
    }

    /// Collects the machine's counts, and sets the timers for its locks and for work that has not begun.
    pub(super) fn schedule_work(&self, state: &mut State, now: i64) {
        let Some(Active { machine, .. }) = state.active() else { return };
        let (counted, expiry, has_work) = (machine.take_counters(), machine.next_expiry(), machine.has_work());
        if counted != DeliveryCounters::default() {
            state.counters += counted;
            *self.backend.totals.lock() += counted;
        }
        if expiry < state.expiry_timer {
            state.expiry_timer = expiry;
            self.schedule(expiry, move |me, now| me.expire(expiry, now));
        }
        if has_work && !std::mem::replace(&mut state.has_flush_timer, true) {
            self.schedule(now.max(state.retry_at), |me, now| {
                me.state.lock().has_flush_timer = false;
                me.flush(now);
            });
        }
    }

    /// Ends the locks that have run out, unless the timer for the time `at` was replaced by an earlier one.
    fn expire(&self, at: i64, now: i64) {
        let mut state = self.state.lock();
        if state.expiry_timer == at {
            state.expiry_timer = i64::MAX;
            state.active().iter_mut().for_each(|active| active.machine.expire(now));
            drop(state);
            self.flush(now);
        }
    }

    /// Begins the next write and the dead letters that are due.
    pub(super) fn flush(&self, now: i64) {
        let may_begin = self.nesting.fetch_add(1, Ordering::Relaxed) < SHARE_WRITE_NESTING_MAX;
        let (mut write, mut letters) = (None, Vec::new());
        let mut state = self.state.lock();
        if may_begin
            && now >= state.retry_at
            && let Some(Active { machine, state_epoch, .. }) = state.active()
        {
            write = machine.begin_write().map(|changes| (*state_epoch, changes, machine.end_offset()));
            letters = machine.take_dead_letters();
        }
        self.schedule_work(&mut state, now);
        drop(state);

        if let Some((state_epoch, changes, end)) = write {
            let start = changes.start_offset;
            self.store(state_epoch, changes, end, now, move |me, result, now| me.written(result, start, now));
        }
        letters.into_iter().for_each(|range| self.write_dead_letters(range));
        self.nesting.fetch_sub(1, Ordering::Relaxed);
    }

    /// Writes changes of offsets below `end`. Records are read before they are durable, so this first waits until they are:
    /// after a power failure the state would otherwise apply to the records that take their offsets.
    pub(super) fn store(
        &self,
        state_epoch: i32,
        changes: Changes,
        end: i64,
        now: i64,
        done: impl FnOnce(&LoadedPartition, Result<(), StateError>, i64) + Send + 'static,
    ) {
        let Changes { start_offset, delivery_complete_count, batches } = changes;
        let write =
            StateWrite { state_epoch, leader_epoch: self.leader_epoch, start_offset, delivery_complete_count, batches };
        let send = self.then(move |me, errors: Vec<ErrorCode>, now| match errors.into_iter().find(|e| !e.is_none()) {
            Some(error) => done(me, Err(error.into()), now),
            None => me.backend.persister.write(me.key.clone(), write, now, me.then(done)),
        });
        let durable = Gather::new(1, send);
        let token = PendingAppend { waiter: Arc::new(durable.clone()), slot: 0 };
        if self.partition.committed() >= end || !self.partition.await_commit(now, token) {
            durable.put(0, ErrorCode::None);
        }
    }

    fn written(&self, result: Result<(), StateError>, start: i64, now: i64) {
        if let Err(error) = &result {
            if ends_partition(error.code) {
                return self.fail(error.clone(), now);
            }
            tracing::warn!(share_partition = %self.key, error = error.message, "cannot write the share state; trying again");
        }
        let mut guard = self.state.lock();
        let State { phase: Phase::Active(active), unanswered, retry_at, .. } = &mut *guard else { return };
        active.machine.end_write(result.is_ok());
        match result {
            Ok(()) => active.stored_start = start,
            Err(_) => *retry_at = now + SHARE_WRITE_RETRY_MS,
        }
        let is_due = |(write, _): &mut (u64, _)| result.is_err() || active.machine.is_committed(*write);
        let answered: Vec<_> = unanswered.extract_if(.., is_due).collect();
        drop(guard);

        answered.into_iter().for_each(|(_, done)| done(result.clone().map_err(for_client)));
        self.wake(Wake::AsNeeded, now);
        self.flush(now);
        self.unload_if_unused();
    }

    fn write_dead_letters(&self, range: DeadRange) {
        let DeadRange { offsets, delivery_count, was_rejected } = range;
        let cause = if was_rejected { Cause::Rejected } else { Cause::DeliveryCountExceeded };
        let letters = DeadLetters { key: self.key.clone(), offsets: offsets.clone(), delivery_count, cause };
        let done = self.then(move |me, outcome, now| match outcome {
            Outcome::Written | Outcome::Dropped => {
                me.change(|machine| machine.archive(offsets));
                me.flush(now);
            }
            Outcome::Interrupted => me.close(ErrorCode::NotLeaderOrFollower.into(), now),
        });
        self.backend.dead_letters.write(letters, done);
    }

    pub(super) fn unload_if_unused(&self) {
        self.delivery.upgrade().iter().for_each(|delivery| delivery.groups.lock().tidy(&self.key.group));
    }

    /// Closes it after an error of the share coordinator.
    pub(super) fn fail(&self, error: StateError, now: i64) {
        tracing::debug!(share_partition = %self.key, error = error.message, "unloading a share partition");
        self.close(for_client(error), now);
    }

    /// Fails all that waits. The next fetch loads the share partition again.
    pub(super) fn close(&self, error: StateError, now: i64) {
        self.delivery.upgrade().iter().for_each(|delivery| delivery.forget(self));
        let mut state = self.state.lock();
        state.phase = Phase::Closed(error.clone());
        let unanswered = std::mem::take(&mut state.unanswered);
        drop(state);
        self.partition.forget(self);
        unanswered.into_iter().for_each(|(_, done)| done(Err(error.clone())));
        self.wake(Wake::All, now);
    }

    pub(super) fn add_waiting(&self, fetch: &Arc<DelayedShareFetch>) {
        let mut state = self.state.lock();
        state.waiting.insert(fetch.number, Arc::downgrade(fetch));
        self.listen(&mut state);
    }

    pub(super) fn remove_waiting(&self, fetch: &DelayedShareFetch) {
        self.state.lock().waiting.remove(&fetch.number);
    }

    fn listen(&self, state: &mut State) {
        state.is_listening = state.is_listening || self.me.upgrade().is_some_and(|me| self.partition.wait(&me));
    }

    /// Lets the waiting fetches look for records, the oldest first.
    pub(super) fn wake(&self, wake: Wake, now: i64) {
        let Some(last) = self.state.lock().waiting.last_key_value().map(|(number, _)| *number) else { return };
        let mut from = 0;
        while let Some((number, fetch)) = self.next_to_wake(wake, from).filter(|(number, _)| *number <= last) {
            fetch.upgrade().iter().for_each(|fetch| fetch.try_complete(now));
            from = number + 1;
        }
    }

    fn next_to_wake(&self, wake: Wake, from: u64) -> Option<(u64, Weak<DelayedShareFetch>)> {
        let mut state = self.state.lock();
        let next = state.waiting.range(from..).next().map(|(number, fetch)| (*number, fetch.clone()))?;
        // Before looking at the log, so that no append is missed.
        self.listen(&mut state);
        let has_records = |active: &Active| {
            self.bounds().map_or(true, |bounds| {
                active.machine.next_offset().is_some_and(|next| next < bounds.readable_end(state.settings.isolation))
            })
        };
        (wake == Wake::All || matches!(&state.phase, Phase::Active(active) if has_records(active))).then_some(next)
    }
}

/// Whether no later write of this leader can succeed.
fn ends_partition(code: ErrorCode) -> bool {
    use ErrorCode::{FencedLeaderEpoch, FencedStateEpoch, GroupIdNotFound, InvalidRequest};
    matches!(code, FencedLeaderEpoch | FencedStateEpoch | GroupIdNotFound | InvalidRequest)
        || matches!(code, ErrorCode::UnknownTopicOrPartition | ErrorCode::NotLeaderOrFollower)
}

/// Kafka's error for a member after one of the share coordinator.
fn for_client(error: StateError) -> StateError {
    use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator, NotLeaderOrFollower};
    let code = match error.code {
        NotCoordinator | CoordinatorNotAvailable | CoordinatorLoadInProgress => CoordinatorNotAvailable,
        ErrorCode::NotEnoughReplicasAfterAppend => CoordinatorNotAvailable,
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch | NotLeaderOrFollower => NotLeaderOrFollower,
        ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition => error.code,
        _ => ErrorCode::UnknownServerError,
    };
    StateError { code, ..error }
}
