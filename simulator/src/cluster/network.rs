//! The network between nodes and clients. Every message has its own delay, so that any two may be reordered.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, Sender, channel};

use andiron_broker::{Endpoint, Network, NetworkError, Refusal, Reply, ResponseCallback, ResponseFrame};
use andiron_protocol::frame;
use andiron_protocol::messages::{ApiKey, WriteTxnMarkersRequest};
use anyhow::{Result, bail};
use bytes::{Buf as _, Bytes};

use super::jobs::EngineEvent;
use super::machine::MachineEvent;
use super::plan::REGISTRY_PORT;
use super::registry::Step;
use super::trace::{self, trace};
use super::{Cluster, Event, EventQueue, Plan};
use crate::{Random, SimDisk, wire};

const JOBS_API_KEY: i16 = 32_002;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Host {
    Node(i32),
    Client(usize, &'static str),
}

impl std::fmt::Display for Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Host::Node(id) => write!(f, "node{id}"),
            Host::Client(index, role) => write!(f, "{role}{index}"),
        }
    }
}

/// A message that a host has handed to the network during the current event.
pub(super) enum Outgoing {
    Request { from: Host, to: Endpoint, frame: Bytes, timeout_ms: i64, done: ResponseCallback },
    Response { call: u64, frame: ResponseFrame },
    Registry { call: u64, step: Step },
    Engine { id: i32, event: EngineEvent },
}

/// The network as one process of a node sees it.
pub(super) struct NodeNetwork {
    pub(super) id: i32,
    pub(super) outbox: Sender<Outgoing>,
    /// The process ends at the disk operation at which this crashes, although its code runs to the end of the event.
    pub(super) disk: SimDisk,
}

impl Network for NodeNetwork {
    fn send(&self, to: &Endpoint, frame: Bytes, timeout_ms: i64, done: ResponseCallback) {
        let request = Outgoing::Request { from: Host::Node(self.id), to: to.clone(), frame, timeout_ms, done };
        if !self.disk.crashed() {
            let _ = self.outbox.send(request);
        }
    }
}

#[derive(Clone)]
pub(super) struct Request {
    call: u64,
    from: Host,
    to: i32,
    port: u16,
    api: ApiKey,
    version: i16,
    frame: Bytes,
    is_duplicate: bool,
}

/// A request whose sender still waits.
struct Call {
    request: Request,
    done: ResponseCallback,
    /// The node has the request and has not responded.
    in_progress: bool,
}

pub(super) enum NetworkEvent {
    Request(Request),
    Response(u64, Result<Bytes, NetworkError>),
    /// A broker goes on with a request to its schema registry.
    Registry(u64, Step),
}

/// The times until which the network's faults last.
#[derive(Default)]
pub(super) struct NetworkFaults {
    /// Directed links that carry nothing.
    pub(super) blocked: BTreeMap<(Host, Host), i64>,
    /// Directed links on which a firewall rejects connections.
    pub(super) refusing: BTreeMap<(Host, Host), i64>,
    pub(super) loss_until: i64,
    pub(super) delay_until: i64,
    pub(super) duplication_until: i64,
}

pub(super) struct SimNetwork {
    pub(super) faults: NetworkFaults,
    random: Random,
    latency_ms_max: i64,
    outbox: Sender<Outgoing>,
    outgoing: Receiver<Outgoing>,
    calls: BTreeMap<u64, Call>,
    last_call: u64,
}

impl SimNetwork {
    pub(super) fn new(plan: &Plan, random: Random) -> SimNetwork {
        let (outbox, outgoing) = channel();
        SimNetwork {
            faults: NetworkFaults::default(),
            random,
            latency_ms_max: plan.latency_ms_max,
            outbox,
            outgoing,
            calls: BTreeMap::new(),
            last_call: 0,
        }
    }

    pub(super) fn outbox(&self) -> Sender<Outgoing> {
        self.outbox.clone()
    }

    /// Schedules the arrival of the messages of the current event.
    pub(super) fn transmit(&mut self, queue: &mut EventQueue) {
        while let Ok(outgoing) = self.outgoing.try_recv() {
            self.transmit_one(outgoing, queue);
        }
    }

    fn transmit_one(&mut self, outgoing: Outgoing, queue: &mut EventQueue) {
        let (from, endpoint, frame, timeout_ms, done) = match outgoing {
            Outgoing::Response { call, frame } => {
                return self.respond(call, wire::flatten(frame).ok_or_else(reset), queue);
            }
            Outgoing::Registry { call, step: Step::Respond(frame) } => return self.respond(call, Ok(frame), queue),
            Outgoing::Registry { call, step } => {
                return queue.schedule(queue.now, Event::Network(NetworkEvent::Registry(call, step)));
            }
            Outgoing::Engine { id, event } => {
                return queue.schedule(queue.now, Event::Machine(id, MachineEvent::Engine(event)));
            }
            Outgoing::Request { from, to, frame, timeout_ms, done } => (from, to, frame, timeout_ms, done),
        };
        self.last_call += 1;
        let call = self.last_call;
        let to = endpoint.host.strip_prefix("node").and_then(|id| id.parse().ok()).unwrap_or(-1);
        assert!(to >= 0, "{from} connects to the unknown address {endpoint}");
        let mut header = &frame[..];
        let (api, version) = (ApiKey::try_from(header.get_i16()).unwrap_or(ApiKey::ApiVersions), header.get_i16());
        let request = Request { call, from, to, port: endpoint.port, api, version, frame, is_duplicate: false };
        let timeout = NetworkEvent::Response(call, Err(NetworkError::TimedOut));
        queue.schedule(queue.now.saturating_add(timeout_ms), Event::Network(timeout));
        if queue.now < self.faults.duplication_until && self.random.one_in(5) {
            let duplicate = NetworkEvent::Request(Request { is_duplicate: true, ..request.clone() });
            let delay_ms_max = self.random.pick(&[20, 500, 8_000]);
            queue.schedule(queue.now + self.random.between(1, delay_ms_max), Event::Network(duplicate));
        }
        self.carry(call, (from, Host::Node(to)), NetworkEvent::Request(request.clone()), queue);
        self.calls.insert(call, Call { request, done, in_progress: false });
    }

    fn respond(&mut self, call: u64, response: Result<Bytes, NetworkError>, queue: &mut EventQueue) {
        let Some(Call { request, in_progress, .. }) = self.calls.get_mut(&call) else { return };
        *in_progress = false;
        let link = (Host::Node(request.to), request.from);
        self.carry(call, link, NetworkEvent::Response(call, response), queue);
    }

    /// Applies the faults of a link to one message.
    fn carry(&mut self, call: u64, link: (Host, Host), mut message: NetworkEvent, queue: &mut EventQueue) {
        let now = queue.now;
        let mut arrival = now + self.random.between(1, self.latency_ms_max);
        if let Some(until) = self.faults.blocked.get(&link).filter(|until| now < **until) {
            // TCP retransmits it when the link is back, or has given up by then.
            arrival += until - now;
            if self.random.one_in(2) {
                message = NetworkEvent::Response(call, Err(reset()));
            }
        } else if now < self.faults.loss_until && self.random.one_in(8) {
            if self.random.one_in(8) {
                return;
            }
            message = NetworkEvent::Response(call, Err(reset()));
        } else if now < self.faults.delay_until && self.random.one_in(6) {
            let delay_ms_max = self.random.pick(&[100, 100, 1_000, 6_000]);
            arrival += self.random.between(0, delay_ms_max);
        }
        queue.schedule(arrival, Event::Network(message));
    }

    /// Forgets the calls of a process that has ended. Of the responses of its last event, those to clients are lost, because
    /// the invariants have not seen the state that they report.
    pub(super) fn process_ended(&mut self, id: i32, queue: &mut EventQueue) {
        while let Ok(outgoing) = self.outgoing.try_recv() {
            let is_of_client =
                |call| self.calls.get(call).is_some_and(|call| matches!(call.request.from, Host::Client(..)));
            if !matches!(&outgoing, Outgoing::Response { call, .. } if is_of_client(call)) {
                self.transmit_one(outgoing, queue);
            }
        }
        self.calls.retain(|_, call| call.request.from != Host::Node(id));
    }

    /// Breaks the connections on which a node's former process owed a response.
    pub(super) fn reset_connections(&mut self, id: i32, queue: &mut EventQueue) {
        let open = self.calls.values().filter(|call| call.request.to == id && call.in_progress);
        for call in open.map(|call| call.request.call).collect::<Vec<_>>() {
            self.respond(call, Err(reset()), queue);
        }
    }
}

impl Request {
    /// The text of a request that is forwarded to the coordinator of jobs, or of its response.
    fn describe_if_for_jobs(&self, frame: &[u8], header_bytes: usize) -> Option<String> {
        let json = frame.get(header_bytes..).filter(|_| self.frame.starts_with(&JOBS_API_KEY.to_be_bytes()))?;
        Some(format!("Jobs {}", String::from_utf8_lossy(json)))
    }

    /// Whether a request may arrive after its sender has moved on. The others carry nothing by which a broker could tell
    /// them from new ones, so Kafka's protocol makes no promise about them.
    fn may_arrive_late(&self) -> bool {
        match self.api {
            _ if self.port == REGISTRY_PORT => false,
            ApiKey::OffsetCommit | ApiKey::ConsumerGroupHeartbeat | ApiKey::AddOffsetsToTxn => false,
            ApiKey::ShareGroupHeartbeat | ApiKey::ShareFetch | ApiKey::ShareAcknowledge => false,
            ApiKey::EndTxn | ApiKey::TxnOffsetCommit => self.version >= 5,
            ApiKey::AddPartitionsToTxn => self.version >= 4,
            ApiKey::WriteTxnMarkers => {
                let request = frame::read(self.frame.clone())
                    .and_then(|(_, body)| frame::decode::<WriteTxnMarkersRequest>(self.version, body));
                // With transaction version 1 consecutive transactions share an epoch.
                request.is_ok_and(|request| request.markers.iter().all(|marker| marker.transaction_version == 2))
            }
            _ => true,
        }
    }
}

fn reset() -> NetworkError {
    NetworkError::Disconnected("connection reset".to_owned())
}

impl Cluster {
    pub(super) fn on_network_event(&mut self, event: NetworkEvent) -> Result<()> {
        let receiver = match &event {
            NetworkEvent::Request(request) => Some(Host::Node(request.to)),
            NetworkEvent::Response(call, _) => self.network.calls.get(call).map(|call| call.request.from),
            NetworkEvent::Registry(call, _) => self.network.calls.get(call).map(|call| Host::Node(call.request.to)),
        };
        if let Some(Host::Node(id)) = receiver
            && let Some(at) = self.resumes_at(id)
        {
            self.queue.schedule(at, Event::Network(event));
            return Ok(());
        }
        match event {
            NetworkEvent::Request(request) => self.deliver_request(request),
            NetworkEvent::Response(call, response) => self.deliver_response(call, response),
            NetworkEvent::Registry(call, step) => match self.network.calls.get(&call).filter(|call| call.in_progress) {
                Some(Call { request, .. }) => self.run_registry_step(request.to, call, &request.frame.clone(), step),
                None => Ok(()),
            },
        }
    }

    fn deliver_request(&mut self, request: Request) -> Result<()> {
        let Request { call, from, to, port, api, .. } = request;
        let is_late = request.is_duplicate || !self.network.calls.contains_key(&call);
        if is_late && !request.may_arrive_late() {
            return Ok(());
        }
        let (now, is_for_registry) = (self.now(), port == REGISTRY_PORT && self.serves_registry(to));
        let machine = &mut self.machines[to as usize];
        let rejected = self.network.faults.refusing.get(&(from, Host::Node(to))).is_some_and(|until| now < *until);
        let session = if rejected { None } else { machine.accept(from, port, now) };
        if let Some(waiting) = self.network.calls.get_mut(&call).filter(|_| !is_late) {
            waiting.in_progress = true;
            if session.is_none() && !is_for_registry && machine.has_power {
                self.network.respond(call, Err(NetworkError::Refused), &mut self.queue);
            }
        }
        if is_for_registry {
            trace!("{from} -> node{to} #{call} {}", String::from_utf8_lossy(&request.frame));
            return self.run_registry_step(to, call, &request.frame, Step::CatchUp);
        }
        let Some(session) = session else { return Ok(()) };
        let late = if is_late { " late" } else { "" };
        let describe = |frame| {
            request.describe_if_for_jobs(frame, 12).unwrap_or_else(|| trace::describe_request(api, &request.frame))
        };
        trace!("{from} -> node{to} #{call}{late} {}", describe(&request.frame));
        let (outbox, disk) = (self.network.outbox(), machine.disk.clone());
        let reply = Reply::new(move |frame| {
            if !is_late && !disk.crashed() {
                let _ = outbox.send(Outgoing::Response { call, frame });
            }
        });
        match self.run_on(to, |node, now| node.handle(&session, request.frame, now, reply))? {
            None | Some(Ok(()) | Err(Refusal::Stopping | Refusal::Starting)) => Ok(()),
            Some(Err(refusal)) => bail!("node{to} refuses {api:?} of {from}: {refusal}"),
        }
    }

    fn deliver_response(&mut self, call: u64, response: Result<Bytes, NetworkError>) -> Result<()> {
        let Some(Call { request, done, .. }) = self.network.calls.remove(&call) else { return Ok(()) };
        let Request { from, to, port, api, version, .. } = request;
        match &response {
            Ok(frame) if port == REGISTRY_PORT => {
                trace!("{from} <- node{to} #{call} {}", String::from_utf8_lossy(frame))
            }
            Ok(frame) => trace!(
                "{from} <- node{to} #{call} {}",
                request.describe_if_for_jobs(frame, 8).unwrap_or_else(|| trace::describe_response(api, version, frame))
            ),
            Err(error) => trace!("{from} <- node{to} #{call} {api:?} failed: {error}"),
        }
        match from {
            Host::Node(id) => self.run_on(id, |_, now| done(response, now)).map(drop),
            Host::Client(client, _) => {
                done(response, self.now());
                self.poll_client(client)
            }
        }
    }
}
