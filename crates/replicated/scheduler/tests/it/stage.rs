//! A coordinator whose records are committed at once, and the agents of its nodes.

use std::collections::BTreeMap;

use andiron_jobs::agent::{Agent, Effect};
use andiron_jobs::api::{Answer, JobError, JobStatus, Request, Response, TokenHolder};
use andiron_jobs::coordinator::{Call, JobCoordinator, JobEvent};
use andiron_jobs::definition::{Definition, Program};
use andiron_jobs::heartbeat::{Ending, Exit, Member, RunId};
use andiron_jobs::job::Query;
use andiron_jobs::options::EVERY;
use andiron_jobs::record::Record;
use andiron_replication::machine::{StateMachine as _, Ticket};

pub const TIMEOUT_MS: i64 = 3_000;

/// `max.message.bytes` of the topic.
const BATCH_BYTES_MAX: usize = 8 << 20;

/// Key and value.
pub type Encoded = (Vec<u8>, Option<Vec<u8>>);

pub fn definition(text: &str) -> Box<Definition> {
    let program = Program::Sql { file: "p.sql".to_owned(), text: text.to_owned() };
    Box::new(Definition { program, settings: BTreeMap::new(), owner: None, signatures: Vec::new() })
}

pub fn scheduled(text: &str, interval: &str) -> Box<Definition> {
    Box::new(Definition { settings: [(EVERY.to_owned(), interval.to_owned())].into(), ..*definition(text) })
}

/// Shared if it is on an object store.
pub fn query(checkpoint: &str) -> Query {
    let (id, is_shared) = (checkpoint.to_owned(), checkpoint.starts_with("s3:"));
    Query { id, checkpoint: checkpoint.to_owned(), is_shared, ..Query::default() }
}

/// A new leader that has read the log after its compaction, which in the end also removes tombstones.
pub fn load(log: &[Encoded], keeps_tombstones: bool, now: i64) -> JobCoordinator {
    let latest: BTreeMap<_, _> = (0..).zip(log).map(|(offset, (key, _))| (key, offset)).collect();
    let mut coordinator = JobCoordinator::default();
    for (offset, (key, value)) in (0..).zip(log) {
        if latest[key] == offset && (keeps_tombstones || value.is_some()) {
            coordinator.replay(offset, &Record::decode(key, value.as_deref()).unwrap().unwrap());
        }
    }
    coordinator.start(now, log.len() as i64);
    coordinator
}

/// The engine process of a node.
pub struct Engine {
    pub agent: Agent,
    /// The runs that were started and not stopped, by job.
    pub runs: BTreeMap<String, RunId>,
    pub exits: Vec<Exit>,
}

#[derive(Default)]
pub struct Stage {
    pub now: i64,
    pub coordinator: JobCoordinator,
    pub log: Vec<Encoded>,
    pub events: Vec<JobEvent>,
    pub engines: BTreeMap<i32, Engine>,
    pub fails_next_append: bool,
    /// Whose token the changes come with.
    pub holder: Option<TokenHolder>,
    processes: u32,
}

impl Stage {
    pub fn call(&mut self, request: Request) -> Answer {
        let request = request.by(self.holder.clone());
        let mut decision = self.coordinator.handle(self.now, Ticket(1), Call { request, is_replicated: true });
        let encoded: Vec<Encoded> = decision.records.iter().map(|record| record.encode().unwrap()).collect();
        let bytes: usize = encoded.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len)).sum();
        assert!(bytes + 32 * encoded.len() < BATCH_BYTES_MAX, "a batch of {bytes} bytes");
        if !encoded.is_empty() && std::mem::take(&mut self.fails_next_append) {
            return Err(JobError::Unavailable("the append has failed".to_owned()));
        }
        for (offset, record) in (self.log.len() as i64..).zip(&decision.records) {
            self.coordinator.replay(offset, record);
        }
        self.log.extend(encoded);
        self.events.extend(decision.events);
        decision.parked.remove(0).1
    }

    pub fn submit(&mut self, name: &str, id: &str, node: i32, text: &str) -> Answer {
        self.call(Request::Submit { name: name.to_owned(), id: id.to_owned(), node, definition: definition(text) })
    }

    pub fn list(&mut self) -> Vec<JobStatus> {
        match self.call(Request::List) {
            Ok(Response::Jobs(jobs)) => jobs,
            other => panic!("{other:?}"),
        }
    }

    pub fn engine(&mut self, node: i32) -> &mut Engine {
        if !self.engines.contains_key(&node) {
            self.start_engine(node, Vec::new());
        }
        self.engines.get_mut(&node).unwrap()
    }

    fn start_engine(&mut self, node: i32, exits: Vec<Exit>) {
        self.processes += 1;
        let incarnation = format!("p{}", self.processes);
        let agent = Agent::new(Member { node, incarnation, timeout_ms: TIMEOUT_MS, exits: exits.clone() });
        self.engines.insert(node, Engine { agent, runs: BTreeMap::new(), exits });
    }

    /// Replaces an engine process, whose end its server has seen.
    pub fn exit(&mut self, node: i32) {
        let Engine { agent, mut exits, .. } = self.engines.remove(&node).unwrap();
        exits.push(Exit { incarnation: agent.member().incarnation.clone(), reason: "was killed".to_owned() });
        self.start_engine(node, exits);
    }

    pub fn heartbeat(&mut self, node: i32) -> Request {
        let now = self.now;
        let heartbeat = self.engine(node).agent.heartbeat(now);
        Request::Heartbeat(Box::new(heartbeat))
    }

    /// Sends a heartbeat and carries out its response. Runs stop at once.
    pub fn beat(&mut self, node: i32) -> Result<Vec<Effect>, JobError> {
        let heartbeat = self.heartbeat(node);
        let Response::Assignments(assignments) = self.call(heartbeat)? else { panic!("no assignments") };
        let Engine { agent, runs, .. } = self.engine(node);
        let effects = agent.assigned(assignments);
        for effect in &effects {
            match effect {
                Effect::Start(id, _) => drop(runs.insert(id.job.clone(), id.clone())),
                Effect::Stop(id) => {
                    runs.remove(&id.job);
                    agent.ended(id, Ending::Stopped);
                }
            }
        }
        Ok(effects)
    }

    /// Lets all runs of a node start a query with a checkpoint below `folder`, and become ready.
    pub fn make_ready(&mut self, node: i32, folder: &str) {
        let Engine { agent, runs, .. } = self.engine(node);
        for id in runs.values() {
            agent.register(id, query(&format!("{folder}{}", id.job)));
            agent.ready(id);
        }
    }
}
