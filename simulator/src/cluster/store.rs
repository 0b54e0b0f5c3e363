//! The object store of tiered storage. A request leaves its node, takes effect and is answered, each after its own delay.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use andiron_broker::{Content, RemoteStore, StoreCallback};
use anyhow::{Context as _, Result};
use bytes::Bytes;

use super::trace::trace;
use super::{Cluster, Event, EventQueue, Plan};
use crate::Random;

/// How long after its failure a request may still take effect.
const LATE_MS_MAX: i64 = 200;

pub(super) enum Operation {
    Put(String, Bytes),
    Get(String, Option<Range<u64>>),
    Delete(Vec<String>),
}

pub(super) enum StoreEvent {
    /// The node reads the content of a put.
    Send(u64),
    /// With the call to answer, unless it has failed.
    Apply(Operation, Option<u64>),
    Answer(u64, Result<Bytes, String>),
}

/// A request whose process still runs.
struct Call {
    node: i32,
    unsent: Option<(Operation, Option<Content>)>,
    done: StoreCallback<Bytes>,
}

struct NodeStore {
    id: i32,
    outbox: Sender<Call>,
}

impl NodeStore {
    fn send(&self, operation: Operation, content: Option<Content>, done: StoreCallback<Bytes>) {
        let _ = self.outbox.send(Call { node: self.id, unsent: Some((operation, content)), done });
    }
}

fn without_bytes(done: StoreCallback<()>) -> StoreCallback<Bytes> {
    Box::new(move |result, now| done(result.map(drop), now))
}

impl RemoteStore for NodeStore {
    fn put(&self, key: String, content: Content, done: StoreCallback<()>) {
        self.send(Operation::Put(key, Bytes::new()), Some(content), without_bytes(done));
    }

    fn get(&self, key: String, range: Option<Range<u64>>, done: StoreCallback<Bytes>) {
        self.send(Operation::Get(key, range), None, done);
    }

    fn delete(&self, keys: Vec<String>, done: StoreCallback<()>) {
        self.send(Operation::Delete(keys), None, without_bytes(done));
    }
}

pub(super) struct SimStore {
    random: Random,
    latency_ms_max: i64,
    failing_until: i64,
    /// While it fails, one in so many requests does.
    failure_rate: u64,
    outbox: Sender<Call>,
    outgoing: Receiver<Call>,
    calls: BTreeMap<u64, Call>,
    last_call: u64,
}

impl SimStore {
    pub(super) fn new(plan: &Plan) -> SimStore {
        let ((outbox, outgoing), random) = (channel(), Random::new(plan.seed.rotate_left(16)));
        let (latency_ms_max, calls) = (plan.latency_ms_max, BTreeMap::new());
        SimStore { random, latency_ms_max, failing_until: 0, failure_rate: 1, outbox, outgoing, calls, last_call: 0 }
    }

    pub(super) fn of_node(&self, id: i32) -> Arc<dyn RemoteStore> {
        Arc::new(NodeStore { id, outbox: self.outbox.clone() })
    }

    pub(super) fn fail_until(&mut self, until: i64) {
        (self.failing_until, self.failure_rate) = (until, self.random.pick(&[1, 2, 6]));
    }

    /// Takes the requests of the current event.
    pub(super) fn transmit(&mut self, queue: &mut EventQueue) {
        while let Ok(call) = self.outgoing.try_recv() {
            self.last_call += 1;
            self.calls.insert(self.last_call, call);
            self.schedule(StoreEvent::Send(self.last_call), queue);
        }
    }

    /// What the process has sent still takes effect.
    pub(super) fn process_ended(&mut self, id: i32, queue: &mut EventQueue) {
        self.transmit(queue);
        self.calls.retain(|_, call| call.node != id);
    }

    fn schedule(&mut self, event: StoreEvent, queue: &mut EventQueue) {
        let is_slow = queue.now < self.failing_until && self.random.one_in(5);
        let delay_ms = self.random.between(1, if is_slow { 2_500 } else { self.latency_ms_max });
        queue.schedule(queue.now + delay_ms, Event::Store(event));
    }

    fn send(&mut self, call: u64, operation: Operation, queue: &mut EventQueue) {
        if queue.now >= self.failing_until || !self.random.one_in(self.failure_rate) {
            return self.schedule(StoreEvent::Apply(operation, Some(call)), queue);
        }
        let failed_at = queue.now + self.random.between(1, 500);
        queue.schedule(failed_at, Event::Store(StoreEvent::Answer(call, Err("the store has failed".to_owned()))));
        if self.random.one_in(2) {
            let at = self.random.between(queue.now, failed_at + LATE_MS_MAX);
            queue.schedule(at, Event::Store(StoreEvent::Apply(operation, None)));
        }
    }
}

impl Cluster {
    pub(super) fn on_store_event(&mut self, event: StoreEvent) -> Result<()> {
        let call = match event {
            StoreEvent::Apply(operation, call) => {
                let result = self.apply_to_store(operation).context("tiered_records")?;
                call.into_iter()
                    .for_each(|call| self.store.schedule(StoreEvent::Answer(call, result.clone()), &mut self.queue));
                return Ok(());
            }
            StoreEvent::Send(call) | StoreEvent::Answer(call, _) => call,
        };
        let Some(id) = self.store.calls.get(&call).map(|call| call.node) else { return Ok(()) };
        if let Some(at) = self.resumes_at(id) {
            self.queue.schedule(at, Event::Store(event));
        } else if let StoreEvent::Answer(_, result) = event {
            trace!("node{id} <- store#{call} {:?}", result.as_ref().map(Bytes::len));
            let done = self.store.calls.remove(&call).context("a call without a callback")?.done;
            self.run_on(id, |_, now| done(result, now))?;
        } else {
            self.send_to_store(id, call)?;
        }
        Ok(())
    }

    fn send_to_store(&mut self, id: i32, call: u64) -> Result<()> {
        let unsent = self.store.calls.get_mut(&call).and_then(|call| call.unsent.take());
        let (mut operation, content) = unsent.context("a call that was sent twice")?;
        if let (Operation::Put(_, bytes), Some(content)) = (&mut operation, content) {
            match self.run_on(id, |_, _| content.collect::<std::io::Result<Vec<Bytes>>>())? {
                Some(Ok(pieces)) => *bytes = pieces.concat().into(),
                failed => {
                    let reason = failed.and_then(Result::err).map(|error| error.to_string()).unwrap_or_default();
                    self.store.schedule(StoreEvent::Answer(call, Err(reason)), &mut self.queue);
                    return Ok(());
                }
            }
        }
        match &operation {
            Operation::Put(key, bytes) => trace!("node{id} -> store#{call} put {key} of {} bytes", bytes.len()),
            Operation::Get(key, range) => trace!("node{id} -> store#{call} get {key} {range:?}"),
            Operation::Delete(keys) => trace!("node{id} -> store#{call} delete {keys:?}"),
        }
        self.store.send(call, operation, &mut self.queue);
        Ok(())
    }

    fn apply_to_store(&mut self, operation: Operation) -> Result<Result<Bytes, String>> {
        let tier = &mut self.invariants.tier;
        match operation {
            Operation::Put(key, bytes) => tier.put(key, bytes)?,
            Operation::Delete(keys) => keys.iter().try_for_each(|key| tier.delete(key))?,
            Operation::Get(key, range) => {
                let Some(bytes) = tier.get(&key) else { return Ok(Err("no such object".to_owned())) };
                let within = |position: u64| bytes.len().min(position as usize);
                return Ok(
                    Ok(range.map_or(bytes.clone(), |range| bytes.slice(within(range.start)..within(range.end)))),
                );
            }
        }
        Ok(Ok(Bytes::new()))
    }
}
