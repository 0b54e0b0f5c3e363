//! Runs the coordinator of jobs on the one partition of its topic, and carries the requests of other nodes to it.

use std::sync::{Arc, Weak};

use bytes::Bytes;

use andiron_broker_context::network::NetworkError;
use andiron_broker_context::response::{Reply, ResponseFrame};
use andiron_broker_context::{Component, Context};
use andiron_broker_partitions::replicas::ReplicaManager;
use andiron_broker_quorum::Quorum;
use andiron_jobs::api::{Answer, JobError, JobStatus, Request};
use andiron_jobs::coordinator::{Call, JobCoordinator, NodePolicy};
use andiron_jobs::record::Record;
use andiron_metadata::balance;
use andiron_metadata::config::Effective;
use andiron_protocol::batch::BatchOptions;
use andiron_protocol::frame::FrameError;
use andiron_protocol::schema::Message as _;
use andiron_protocol::topic::JOBS_TOPIC;
use andiron_protocol::{ErrorCode, message};
use andiron_replication::machine::{Decision, ReplicatedMachine, StateMachine as _, Ticket};
use andiron_storage::TransactionProof;

use crate::auto_topics::AutoTopics;
use crate::loader::{CoordinatorService, Replayed};
use crate::machine_runtime::{MachineLog, MachineRuntime, MachineRuntimes, batch, read_log};

/// Follows that of the schema registry.
pub(crate) const API_KEY: i16 = 32_002;
const VERSION: i16 = 0;

message! {
    /// A whole request frame. The first three fields are those of every Kafka request.
    pub struct ForwardedRequest(versions 0..=0) {
        /// Always `API_KEY`.
        api_key: i16 [0..],
        /// Always `VERSION`.
        api_version: i16 [0..],
        /// Repeated in the response.
        correlation_id: i32 [0..],
        /// The request as JSON.
        request: Bytes [0..],
    }
    /// A whole response frame.
    pub struct ForwardedResponse(versions 0..=0) {
        /// That of the request.
        correlation_id: i32 [0..],
        /// The answer as JSON.
        answer: Bytes [0..],
    }
}

/// Called once with the coordinator's answer, unless the node stops.
pub type JobsCallback = Box<dyn FnOnce(Answer) + Send>;

/// A node's way to the coordinator of jobs, and that coordinator while the node leads its partition.
pub struct Jobs {
    me: Weak<Jobs>,
    replicas: Arc<ReplicaManager>,
    auto_topics: Arc<AutoTopics>,
    pub runtimes: MachineRuntimes<JobCoordinator>,
}

fn unavailable(reason: impl ToString) -> JobError {
    JobError::Unavailable(reason.to_string())
}

impl Jobs {
    pub(crate) fn new(quorum: &Quorum, auto_topics: Arc<AutoTopics>) -> Arc<Jobs> {
        let (replicas, runtimes) = (Arc::clone(&quorum.replicas), MachineRuntimes::default());
        Arc::new_cyclic(|me| Jobs { me: me.clone(), replicas, auto_topics, runtimes })
    }

    /// Tries once. The first submission creates the topic. `timeout_ms` bounds the wait for another node.
    pub fn call(self: &Arc<Self>, now: i64, request: Request, timeout_ms: i64, done: JobsCallback) {
        if !request.is_submission() {
            return self.route(now, request, timeout_ms, done);
        }
        let jobs = Arc::clone(self);
        self.auto_topics.ensure_internal(JOBS_TOPIC, now, move |created| match created {
            Ok(()) => jobs.route(now, request, timeout_ms, done),
            Err(_) => done(Err(unavailable(format_args!("the topic {JOBS_TOPIC} cannot be created")))),
        });
    }

    /// All jobs if this node is their coordinator, and otherwise none. This waits for no other node.
    pub fn local_statuses(&self, now: i64) -> Vec<JobStatus> {
        let mut statuses = Vec::new();
        if let Ok(coordinator) = self.runtimes.get(0) {
            coordinator.decide(now, |machine| {
                statuses = machine.statuses(now);
                Decision::default()
            });
        }
        statuses
    }

    fn route(&self, now: i64, request: Request, timeout_ms: i64, done: JobsCallback) {
        let leader = self.replicas.snapshot().image.partition(JOBS_TOPIC, 0).map(|partition| partition.leader);
        match leader {
            None => done(self.without_topic(now, request)),
            Some(leader) if leader == self.config().node_id => self.submit(now, request, done),
            Some(leader) => self.forward(leader, &request, timeout_ms, done),
        }
    }

    /// There are no jobs, if this node has the cluster's metadata.
    fn without_topic(&self, now: i64, request: Request) -> Answer {
        if !self.replicas.has_metadata() || request.is_submission() {
            return Err(unavailable(format_args!("the topic {JOBS_TOPIC} waits for more brokers, or for metadata")));
        }
        let mut decision = JobCoordinator::default().handle(now, Ticket(1), Call { request, is_replicated: false });
        decision.parked.pop().map_or_else(|| Err(unavailable("no answer")), |(_, answer)| answer)
    }

    fn submit(&self, now: i64, request: Request, done: JobsCallback) {
        let refused = |error: ErrorCode| unavailable(error.message());
        match self.runtimes.get(0) {
            Ok(coordinator) => {
                if let Some(node) = request.node() {
                    let policy = self.policy(node);
                    coordinator.decide(now, |machine| {
                        machine.set_policy(node, policy);
                        Decision::default()
                    });
                }
                let call = Call { request, is_replicated: coordinator.is_replicated() };
                let waiter = Box::new(move |answer: Result<Answer, _>| done(answer.map_err(refused).flatten()));
                coordinator.submit(now, call, TransactionProof::None, waiter);
                self.scheduler().alarm_before(coordinator.next_deadline());
            }
            Err(error) => done(Err(refused(error))),
        }
    }

    /// A drain ends with the node's unregistration, after which it may still run.
    fn policy(&self, node: i32) -> NodePolicy {
        let image = &self.replicas.snapshot().image;
        if image.broker(node).is_none() || balance::settings::drained(image).contains(&node) {
            NodePolicy::Drain
        } else if balance::settings::is_enabled(&Effective::new(&self.config().settings, image)) {
            NodePolicy::Spread
        } else {
            NodePolicy::Keep
        }
    }

    fn forward(&self, leader: i32, request: &Request, timeout_ms: i64, done: JobsCallback) {
        let Some(endpoint) = self.replicas.broker_endpoint(leader) else {
            return done(Err(unavailable(format_args!("the topic {JOBS_TOPIC} has no leader"))));
        };
        let frame = serde_json::to_vec(request).ok().and_then(|request| {
            let (api_key, api_version, request) = (API_KEY, VERSION, request.into());
            ForwardedRequest { api_key, api_version, correlation_id: 0, request }.to_vec(VERSION).ok()
        });
        let Some(frame) = frame else { return done(Err(JobError::Invalid("the request is too large".to_owned()))) };

        let received = move |response: Result<Bytes, NetworkError>, _| {
            let answer = response.map_err(|error| error.to_string()).and_then(|frame| {
                let response = ForwardedResponse::decode(VERSION, &mut &*frame).map_err(|error| error.to_string())?;
                serde_json::from_slice(&response.answer).map_err(|error| error.to_string())
            });
            done(answer.unwrap_or_else(|error| Err(unavailable(format_args!("broker {leader}: {error}")))));
        };
        self.context().peers.network.send(&endpoint, frame.into(), timeout_ms, Box::new(received));
    }

    pub(crate) fn handle_forwarded(&self, mut frame: &[u8], now: i64, reply: Reply) -> Result<(), FrameError> {
        let forwarded = ForwardedRequest::decode(VERSION, &mut frame).ok().filter(|it| it.api_version == VERSION);
        let ForwardedRequest { correlation_id, request, .. } = forwarded.ok_or(FrameError::Header)?;
        let respond = move |answer: Answer| {
            let response =
                |json: Vec<u8>| ForwardedResponse { correlation_id, answer: json.into() }.to_vec(VERSION).ok();
            reply.send(ResponseFrame::sized(serde_json::to_vec(&answer).ok().and_then(response)));
        };
        match serde_json::from_slice(&request) {
            Ok(request) => self.submit(now, request, Box::new(respond)),
            Err(error) => respond(Err(JobError::Invalid(format!("the coordinator cannot read the request: {error}")))),
        }
        Ok(())
    }
}

impl Component for Jobs {
    fn context(&self) -> &Context {
        self.replicas.context()
    }

    fn weak(&self) -> Weak<Self> {
        Weak::clone(&self.me)
    }
}

impl CoordinatorService for Jobs {
    type Machine = JobCoordinator;

    const TOPIC: &str = JOBS_TOPIC;

    fn runtimes(&self) -> &MachineRuntimes<JobCoordinator> {
        &self.runtimes
    }

    fn read(&self, log: &MachineLog) -> Replayed<JobCoordinator> {
        let mut machine = JobCoordinator::default();
        let end =
            read_log(&log.partition, |_, record| match Record::decode(record.key.unwrap_or_default(), record.value) {
                Ok(decoded) => decoded.iter().for_each(|decoded| machine.replay(record.offset, decoded)),
                Err(error) => {
                    tracing::warn!(offset = record.offset, %error, "skipped an unreadable record of {JOBS_TOPIC}");
                }
            })?;
        Ok((machine, end))
    }

    fn start(&self, log: MachineLog, mut machine: JobCoordinator, end: i64, now: i64) {
        machine.start(now, end);
        let replicated = ReplicatedMachine::with_uncommitted(machine, end, (), 0);
        self.runtimes.insert(MachineRuntime::new(log, replicated, encode, None, None));
    }
}

fn encode(now: i64, records: &[Record]) -> Result<Bytes, String> {
    let encode = |record: &Record| record.encode().map(|(key, value)| (Some(key.into()), value.map(Bytes::from)));
    batch(now, BatchOptions::default(), records.iter().map(encode))
}
