//! The client of share coordinators, like Kafka's `Persister`. It creates their topic, calls a coordinator on this node
//! directly, and retries for a bounded time. Few requests are in flight to each broker, and calls that wait meanwhile
//! share the next one.

use std::collections::{BTreeMap, VecDeque};
use std::mem::discriminant;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use andiron_broker_context::network::{Endpoint, by_topic};
use andiron_broker_context::{Component, Context};
use andiron_coordinator::routing::partition_for;
use andiron_coordinator::share_state::wire::{ByTopic, StateRequest};
use andiron_coordinator::share_state::{
    Answer, Call, Operation, Reply, ShareKey, ShareState, StateError, StateSummary, StateWrite,
};
use andiron_protocol::messages::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
};
use andiron_protocol::topic::SHARE_STATE_TOPIC;
use andiron_protocol::{ErrorCode, Uuid};

use super::ShareStates;
use crate::auto_topics::AutoTopics;
use crate::limits::{
    SHARE_CALL_MS_MAX, SHARE_CALLS_PER_REQUEST_MAX, SHARE_REQUEST_MS_MAX, SHARE_REQUESTS_IN_FLIGHT_MAX, SHARE_RETRY,
};

/// Reaches the state of share partitions from any node.
///
/// Each `done` is called once, possibly before the call returns. COORDINATOR_NOT_AVAILABLE means that the retries have
/// ended or the node drains; the operation may then still take effect.
pub struct Persister {
    me: Weak<Persister>,
    local: Arc<ShareStates>,
    auto_topics: Arc<AutoTopics>,
    state: Mutex<State>,
}

type CallId = u64;

#[derive(Default)]
struct State {
    last_id: CallId,
    calls: BTreeMap<CallId, Pending>,
    awaiting_topic: Vec<CallId>,
    /// By broker.
    queues: BTreeMap<i32, Queue>,
}

struct Pending {
    call: Call,
    deadline: i64,
    failures: u32,
    done: Box<dyn FnOnce(Reply) + Send>,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<(CallId, Call)>,
    in_flight: usize,
}

/// The calls of one request: one kind of operation for one group, by partition.
type Calls = BTreeMap<(Uuid, i32), (CallId, Operation)>;

impl Component for Persister {
    fn context(&self) -> &Context {
        self.local.context()
    }

    fn weak(&self) -> Weak<Self> {
        Weak::clone(&self.me)
    }
}

impl Persister {
    pub(crate) fn new(local: Arc<ShareStates>, auto_topics: Arc<AutoTopics>) -> Arc<Persister> {
        Arc::new_cyclic(|me| Persister { me: me.clone(), local, auto_topics, state: Mutex::default() })
    }

    /// Replaces the state, unless it has a higher state epoch.
    pub fn initialize(
        &self,
        key: ShareKey,
        state_epoch: i32,
        start_offset: i64,
        now: i64,
        done: impl FnOnce(Result<(), StateError>) + Send + 'static,
    ) {
        self.call(key, Operation::Initialize { state_epoch, start_offset }, now, |reply| done(reply.map(drop)));
    }

    /// Reads the state, and fences the leaders of earlier epochs.
    pub fn read(
        &self,
        key: ShareKey,
        leader_epoch: i32,
        now: i64,
        done: impl FnOnce(Result<ShareState, StateError>) + Send + 'static,
    ) {
        self.call(key, Operation::Read { leader_epoch }, now, |reply| {
            done(reply.and_then(|answer| match answer {
                Answer::State(state) => Ok(state),
                _ => Err(ErrorCode::UnknownServerError.into()),
            }));
        });
    }

    /// Merges a change into the state. It succeeds once that is as durable as a record produced with `acks=all`.
    pub fn write(
        &self,
        key: ShareKey,
        write: StateWrite,
        now: i64,
        done: impl FnOnce(Result<(), StateError>) + Send + 'static,
    ) {
        self.call(key, Operation::Write(write), now, |reply| done(reply.map(drop)));
    }

    /// Removes the state, if there is any.
    pub fn delete(&self, key: ShareKey, now: i64, done: impl FnOnce(Result<(), StateError>) + Send + 'static) {
        self.call(key, Operation::Delete, now, |reply| done(reply.map(drop)));
    }

    pub fn summarize(
        &self,
        key: ShareKey,
        now: i64,
        done: impl FnOnce(Result<StateSummary, StateError>) + Send + 'static,
    ) {
        self.call(key, Operation::Summarize, now, |reply| {
            done(reply.and_then(|answer| match answer {
                Answer::Summary(summary) => Ok(summary),
                _ => Err(ErrorCode::UnknownServerError.into()),
            }));
        });
    }

    /// Fails all calls, when the node drains.
    pub(crate) fn abandon(&self) {
        let calls = std::mem::take(&mut self.state.lock().calls);
        calls.into_values().for_each(|pending| (pending.done)(Err(ErrorCode::CoordinatorNotAvailable.into())));
    }

    fn call(&self, key: ShareKey, operation: Operation, now: i64, done: impl FnOnce(Reply) + Send + 'static) {
        let (call, deadline) = (Call { key, operation }, now + SHARE_CALL_MS_MAX);
        let mut state = self.state.lock();
        if self.scheduler().is_draining() {
            drop(state);
            return done(Err(ErrorCode::CoordinatorNotAvailable.into()));
        }
        state.last_id += 1;
        let id = state.last_id;
        state.calls.insert(id, Pending { call, deadline, failures: 0, done: Box::new(done) });
        drop(state);
        self.attempt(id, now);
    }

    fn attempt(&self, id: CallId, now: i64) {
        let Some(call) = self.state.lock().calls.get(&id).map(|pending| pending.call.clone()) else { return };
        let snapshot = self.local.replicas.snapshot();
        let Some(topic) = snapshot.image.topic(SHARE_STATE_TOPIC) else { return self.await_topic(id, now) };
        let partition = partition_for(&call.key.to_string(), topic.partitions.len() as i32);
        let leader = topic.partition(partition).map_or(-1, |partition| partition.leader);
        if leader == self.config().node_id {
            let me = self.weak();
            let done = move |reply| {
                if let Some(me) = me.upgrade() {
                    me.settle(id, reply);
                }
            };
            self.local.submit_to(partition, call, now, done);
        } else {
            self.state.lock().queues.entry(leader).or_default().waiting.push_back((id, call));
            self.flush(leader);
        }
    }

    fn await_topic(&self, id: CallId, now: i64) {
        let mut state = self.state.lock();
        state.awaiting_topic.push(id);
        if state.awaiting_topic.len() > 1 {
            return;
        }
        drop(state);
        let me = self.weak();
        self.auto_topics.ensure_internal(SHARE_STATE_TOPIC, now, move |_| {
            let Some(me) = me.upgrade() else { return };
            let waiting = std::mem::take(&mut me.state.lock().awaiting_topic);
            match me.local.replicas.partition_count(SHARE_STATE_TOPIC) {
                Some(_) => waiting.into_iter().for_each(|id| me.attempt(id, me.now())),
                None => me.retry_all(waiting, &format!("{SHARE_STATE_TOPIC} could not be created yet")),
            }
        });
    }

    /// Ends a call, or schedules its next attempt.
    fn settle(&self, id: CallId, mut reply: Reply) {
        let mut state = self.state.lock();
        let Some(pending) = state.calls.get_mut(&id) else { return };
        if let Err(error) = &reply
            && self.is_retriable(error.code, &pending.call.key)
        {
            pending.failures += 1;
            let at = self.now() + SHARE_RETRY.after_ms(pending.failures);
            if at < pending.deadline {
                drop(state);
                return self.schedule(at, move |me, now| me.attempt(id, now));
            }
            tracing::warn!(share_partition = %pending.call.key, %error, "the share coordinator is not available");
            reply = Err(ErrorCode::CoordinatorNotAvailable.into());
        }
        let pending = state.calls.remove(&id);
        drop(state);
        if let Some(pending) = pending {
            (pending.done)(reply);
        }
    }

    fn retry_all(&self, ids: impl IntoIterator<Item = CallId>, cause: &str) {
        let error = StateError { code: ErrorCode::CoordinatorNotAvailable, message: cause.to_owned() };
        ids.into_iter().for_each(|id| self.settle(id, Err(error.clone())));
    }

    fn is_retriable(&self, error: ErrorCode, key: &ShareKey) -> bool {
        if error != ErrorCode::UnknownTopicOrPartition {
            return error.is_retriable() && error != ErrorCode::FencedLeaderEpoch;
        }
        // The coordinator's metadata may be older than this node's.
        let image = &self.local.replicas.snapshot().image;
        image.topic_by_id(key.topic_id).is_some_and(|topic| topic.partition(key.partition).is_some())
    }

    /// Sends what waits for a broker, as far as requests are free.
    fn flush(&self, broker: i32) {
        let Some(endpoint) = self.local.replicas.broker_endpoint(broker) else {
            return self.reroute(broker, "its partition has no leader");
        };
        loop {
            let next = self.state.lock().queues.get_mut(&broker).and_then(Queue::next_request);
            let Some((group, calls)) = next else { return };
            let send = match calls.values().next() {
                Some((_, Operation::Initialize { .. })) => Self::send_calls::<InitializeShareGroupStateRequest>,
                Some((_, Operation::Read { .. })) => Self::send_calls::<ReadShareGroupStateRequest>,
                Some((_, Operation::Write(_))) => Self::send_calls::<WriteShareGroupStateRequest>,
                Some((_, Operation::Delete)) => Self::send_calls::<DeleteShareGroupStateRequest>,
                Some((_, Operation::Summarize)) | None => Self::send_calls::<ReadShareGroupStateSummaryRequest>,
            };
            send(self, broker, &endpoint, &group, calls);
        }
    }

    /// Lets the calls that wait for an unreachable broker look for their coordinator again.
    fn reroute(&self, broker: i32, cause: &str) {
        let waiting = self.state.lock().queues.get_mut(&broker).map(|queue| std::mem::take(&mut queue.waiting));
        self.retry_all(waiting.into_iter().flatten().map(|(id, _)| id), cause);
    }

    fn send_calls<R: StateRequest>(&self, broker: i32, endpoint: &Endpoint, group: &str, calls: Calls) {
        let mut ids: BTreeMap<_, _> = calls.iter().map(|(partition, (id, _))| (*partition, *id)).collect();
        let operations = calls.into_iter().map(|((topic, index), (_, operation))| (topic, (index, operation)));
        let request = R::new(group, by_topic(operations).collect());
        self.send(endpoint, R::VERSIONS.max, &request, SHARE_REQUEST_MS_MAX, move |me, response, _| {
            me.state.lock().queues.entry(broker).and_modify(|queue| queue.in_flight -= 1);
            let (replies, cause): (ByTopic<Reply>, _) = match response {
                Ok(response) => (R::replies(response), None),
                Err(error) => (Vec::new(), Some(format!("broker {broker}: {error}"))),
            };
            match &cause {
                Some(cause) => me.reroute(broker, cause),
                None => me.flush(broker),
            }
            for (topic, partitions) in replies {
                let known =
                    partitions.into_iter().filter_map(|(index, reply)| Some((ids.remove(&(topic, index))?, reply)));
                known.for_each(|(id, reply)| me.settle(id, reply));
            }
            if !ids.is_empty() {
                me.retry_all(ids.into_values(), cause.as_deref().unwrap_or("the response omits the partition"));
            }
        });
    }
}

impl Queue {
    /// Takes the first call and those that can share its request, unless too many are in flight.
    fn next_request(&mut self) -> Option<(Arc<str>, Calls)> {
        let (_, first) = self.waiting.front().filter(|_| self.in_flight < SHARE_REQUESTS_IN_FLIGHT_MAX)?;
        let (group, kind) = (Arc::clone(&first.key.group), discriminant(&first.operation));
        let (mut calls, mut others) = (Calls::new(), Vec::new());
        for (id, call) in self.waiting.drain(..self.waiting.len().min(SHARE_CALLS_PER_REQUEST_MAX)) {
            let partition = (call.key.topic_id, call.key.partition);
            if call.key.group == group && discriminant(&call.operation) == kind && !calls.contains_key(&partition) {
                calls.insert(partition, (id, call.operation));
            } else {
                others.push((id, call));
            }
        }
        others.into_iter().rev().for_each(|other| self.waiting.push_front(other));
        self.in_flight += 1;
        Some((group, calls))
    }
}
