//! The replicated state machine that stores jobs and gives each to at most one engine process.
//!
//! It has no timers. A job can only start on a node that sends heartbeats, so every request first places what is due.

mod changes;
mod commands;
mod logs;
mod members;
mod moves;
mod owners;
mod placement;
mod queries;
mod reports;
mod schedules;
mod status;
mod suspects;
mod trial;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use andiron_replication::machine::{Decision, StateMachine, Ticket};

use self::logs::Log;
use self::members::Members;
use self::suspects::Searches;
use crate::api::{Answer, JobError, JobStatus, Request, Response};
use crate::definition::Definition;
use crate::heartbeat::RunId;
use crate::job::Job;
use crate::limits::{REFUSALS_MAX, RETIRED_IDS_MAX};
use crate::record::Record;

/// A request, and whether the coordinator's partition has other replicas, one of which might lead it by now.
pub struct Call {
    pub request: Request,
    pub is_replicated: bool,
}

/// What happens to the jobs of a node that another node could run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodePolicy {
    #[default]
    Keep,
    /// They move to nodes with fewer runs.
    Spread,
    /// All of them move, and none moves to the node.
    Drain,
}

/// A line for the operator's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobEvent {
    pub job: String,
    pub node: i32,
    pub kind: JobEventKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobEventKind {
    Requested { command: &'static str, by: String },
    Submitted { version: u32 },
    Rejected { reason: String },
    Assigned { epoch: i64 },
    Failed { reason: String },
    SetAside,
    Stopped,
    Done,
    Rewound,
    Removed,
}

/// By job and id, each with its size.
type Definitions = BTreeMap<(String, String), (Arc<Definition>, usize)>;

#[derive(Default)]
pub struct JobCoordinator {
    jobs: BTreeMap<String, Arc<Job>>,
    definitions: Definitions,
    logs: BTreeMap<String, Log>,
    /// The jobs and ids of the latest submissions and rewinds that are over, as far as the log shows them.
    retired: VecDeque<(String, String)>,
    /// The offset of the next record, which is the epoch of the runs that it assigns.
    end: i64,
    wall_clock_offset_ms: i64,
    soft: Soft,
}

/// What a new leader does not know. A change of it must do no harm if the decision's records are not appended.
#[derive(Default)]
struct Soft {
    members: Members,
    policies: BTreeMap<i32, NodePolicy>,
    /// The jobs that were stopped so that they start on another node.
    moving: BTreeSet<String>,
    /// When failed jobs start again.
    restarts_at: BTreeMap<String, i64>,
    searches: Searches,
    /// Of the latest heartbeat of each node.
    reported: BTreeMap<i32, Reported>,
    /// The ids of submissions and rewinds that failed, with the reason.
    refusals: VecDeque<(String, String)>,
}

/// The fields of a heartbeat that no record keeps.
struct Reported {
    stalls: Vec<(RunId, String)>,
    unrepeatable: Vec<RunId>,
    shared_paths: Vec<String>,
}

/// The state as a request changes it. Its difference from the coordinator's gives the records.
struct Draft<'a> {
    now: i64,
    wall_ms: i64,
    epoch: i64,
    jobs: BTreeMap<String, Arc<Job>>,
    definitions: &'a Definitions,
    retired: &'a VecDeque<(String, String)>,
    logs: &'a BTreeMap<String, Log>,
    soft: &'a mut Soft,
    /// The records of each job's definition and log.
    parts: BTreeMap<String, Vec<Record>>,
    /// The node of a [`Record::Lease`], if the answer is wrong unless this coordinator still leads.
    lease: Option<i32>,
    events: Vec<JobEvent>,
}

impl JobCoordinator {
    /// Begins to lead after the log was replayed up to `end`. The earlier leader may have renewed every lease just now.
    pub fn start(&mut self, now: i64, end: i64) {
        self.end = end;
        self.soft.members = Members::inherited(&self.jobs.values().map(Arc::as_ref).collect::<Vec<_>>(), now);
    }

    /// To be called before each heartbeat of the node.
    pub fn set_policy(&mut self, node: i32, policy: NodePolicy) {
        self.soft.policies.insert(node, policy);
    }

    /// The latest state of a job.
    pub fn job(&self, name: &str) -> Option<&Job> {
        self.jobs.get(name).map(Arc::as_ref)
    }

    fn retire(&mut self, job: &str, id: &str) {
        if self.retired.len() >= RETIRED_IDS_MAX {
            self.retired.pop_front();
        }
        self.retired.push_back((job.to_owned(), id.to_owned()));
    }

    /// The latest state of all jobs, which may not be committed yet. This changes nothing.
    pub fn statuses(&mut self, now: i64) -> Vec<JobStatus> {
        self.draft(now).0.statuses()
    }

    /// Also returns the jobs as they are.
    fn draft(&mut self, now: i64) -> (Draft<'_>, &BTreeMap<String, Arc<Job>>) {
        let draft = Draft {
            now,
            wall_ms: now.saturating_add(self.wall_clock_offset_ms),
            epoch: self.end,
            jobs: self.jobs.clone(),
            definitions: &self.definitions,
            retired: &self.retired,
            logs: &self.logs,
            soft: &mut self.soft,
            parts: BTreeMap::new(),
            lease: None,
            events: Vec::new(),
        };
        (draft, &self.jobs)
    }
}

impl StateMachine for JobCoordinator {
    type Request = Call;
    type Response = Answer;
    type Record = Record;
    type View = ();
    type Event = JobEvent;

    fn handle(&mut self, now: i64, ticket: Ticket, call: Call) -> Decision<Record, Answer, JobEvent> {
        let (mut draft, before) = self.draft(now);
        let answer = draft.answer(call);
        draft.decide(before, ticket, answer)
    }

    fn set_wall_clock_offset(&mut self, offset_ms: i64) {
        self.wall_clock_offset_ms = offset_ms;
    }

    fn replay(&mut self, offset: i64, record: &Record) {
        self.end = offset + 1;
        match record.clone() {
            Record::Definition { job, id, value } => {
                if value.is_none() {
                    self.retire(&job, &id);
                }
                set(&mut self.definitions, (job, id), value.map(|value| (Arc::clone(&value), value.bytes())));
            }
            Record::Job { job, value } => {
                let rewind = self.job(&job).and_then(|old| old.rewind.clone());
                if let Some(rewind) = rewind.filter(|_| value.as_ref().is_none_or(|new| new.rewind.is_none())) {
                    self.retire(&job, &rewind.id);
                }
                set(&mut self.jobs, job, value);
            }
            Record::Log { job, first, value } => {
                let mut log = self.logs.remove(&job).unwrap_or_default();
                set(&mut log.records, first, value);
                set(&mut self.logs, job, Some(log).filter(|log| !log.records.is_empty()));
            }
            Record::Lease { .. } => {}
        }
    }

    fn view(&self) {}
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

impl Draft<'_> {
    fn answer(&mut self, Call { request, is_replicated }: Call) -> Answer {
        if !matches!(request, Request::Heartbeat(_)) {
            self.set_culprits_aside();
            self.release_silent_runs();
        }
        let changed = match request {
            Request::Submit { name, id, node, definition } => self.submit(&name, id, node, *definition),
            Request::Stop { name } => self.stop(&name),
            Request::Start { name } => self.start(&name),
            Request::Forget { name, checkpoints } => self.forget(&name, &checkpoints),
            Request::Remove { name } => self.remove(&name),
            Request::Rewind { name, rewind } => self.rewind(&name, rewind),
            Request::PlanRewind { .. } | Request::PlanRewinds { .. } => {
                Err(JobError::Invalid("only an engine can plan a rewind".to_owned()))
            }
            Request::Require { .. } => return Ok(Response::Accepted),
            Request::By { holder, request } => {
                return self.answer_for(&holder, Call { request: *request, is_replicated });
            }
            Request::Outcome { name, id } => return self.outcome(&name, &id),
            Request::List => return Ok(Response::Jobs(self.statuses())),
            Request::Describe { name } => return self.describe(&name),
            Request::Log { name, from } => return self.job(&name).map(|_| Log::read(self.logs.get(&name), from)),
            Request::Holds => return Ok(Response::Holds(self.holds(is_replicated))),
            Request::Heartbeat(heartbeat) => return Ok(self.heartbeat(*heartbeat, is_replicated)),
        };
        // A deposed leader may find nothing to change.
        self.lease = is_replicated.then_some(-1);
        changed.map(|()| Response::Accepted)
    }

    fn job(&self, name: &str) -> Result<&Job, JobError> {
        self.jobs.get(name).map(Arc::as_ref).ok_or_else(|| JobError::NotFound(name.to_owned()))
    }

    fn job_mut(&mut self, name: &str) -> Result<&mut Job, JobError> {
        self.jobs.get_mut(name).map(Arc::make_mut).ok_or_else(|| JobError::NotFound(name.to_owned()))
    }

    fn definition(&self, name: &str) -> Result<&Definition, JobError> {
        self.sized_definition(name).map(|(definition, _)| definition.as_ref())
    }

    fn sized_definition(&self, name: &str) -> Result<&(Arc<Definition>, usize), JobError> {
        let key = (name.to_owned(), self.job(name)?.version.id.clone());
        let lost = || JobError::Failed(format!("the definition of {name} is lost; remove the job and submit it again"));
        self.definitions.get(&key).ok_or_else(lost)
    }

    fn event(&mut self, name: &str, kind: JobEventKind) {
        self.events.extend(self.jobs.get(name).map(|job| JobEvent { job: name.to_owned(), node: job.node, kind }));
    }

    fn remember_refusal(&mut self, id: String, reason: String) {
        if self.soft.refusals.len() >= REFUSALS_MAX {
            self.soft.refusals.pop_front();
        }
        self.soft.refusals.push_back((id, reason));
    }
}
