//! The replicated state machine that stores jobs and gives each to at most one engine process.
//!
//! It has no timers. A job can only start on a node that sends heartbeats, so every request first places what is due.

mod commands;
mod logs;
mod members;
mod placement;
mod reports;
mod status;
mod suspects;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use andiron_replication::machine::{Decision, StateMachine, Ticket};

use self::logs::Log;
use self::members::Members;
use self::suspects::Search;
use crate::api::{Answer, JobError, JobStatus, Request, Response};
use crate::definition::Definition;
use crate::job::Job;
use crate::limits::REFUSALS_MAX;
use crate::record::Record;

/// A request, and whether the coordinator's partition has other replicas, one of which might lead it by now.
pub struct Call {
    pub request: Request,
    pub is_replicated: bool,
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

#[derive(Default)]
pub struct JobCoordinator {
    jobs: BTreeMap<String, Arc<Job>>,
    /// By job and id.
    definitions: BTreeMap<(String, String), Arc<Definition>>,
    logs: BTreeMap<String, Log>,
    /// The offset of the next record, which is the epoch of the runs that it assigns.
    end: i64,
    wall_clock_offset_ms: i64,
    soft: Soft,
}

/// What a new leader does not know. A change of it must do no harm if the decision's records are not appended.
#[derive(Default)]
struct Soft {
    members: Members,
    /// When failed jobs start again.
    restarts_at: BTreeMap<String, i64>,
    /// By node.
    searches: BTreeMap<i32, Search>,
    /// The ids of submissions and rewinds that failed, with the reason.
    refusals: VecDeque<(String, String)>,
}

/// The state as a request changes it. Its difference from the coordinator's gives the records.
struct Draft<'a> {
    now: i64,
    wall_ms: i64,
    epoch: i64,
    jobs: BTreeMap<String, Arc<Job>>,
    definitions: &'a BTreeMap<(String, String), Arc<Definition>>,
    logs: &'a BTreeMap<String, Log>,
    soft: &'a mut Soft,
    /// Those that are not jobs or tombstones of a job's parts.
    records: Vec<Record>,
    events: Vec<JobEvent>,
}

impl JobCoordinator {
    /// Begins to lead after the log was replayed up to `end`. The earlier leader may have renewed every lease just now.
    pub fn start(&mut self, now: i64, end: i64) {
        self.end = end;
        self.soft.members = Members::inherited(self.jobs.values().map(Arc::as_ref), now);
    }

    /// The latest state of a job.
    pub fn job(&self, name: &str) -> Option<&Job> {
        self.jobs.get(name).map(Arc::as_ref)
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
            logs: &self.logs,
            soft: &mut self.soft,
            records: Vec::new(),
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
        let events = std::mem::take(&mut draft.events);
        Decision { events, ..Decision::change(ticket, draft.into_records(before), answer) }
    }

    fn set_wall_clock_offset(&mut self, offset_ms: i64) {
        self.wall_clock_offset_ms = offset_ms;
    }

    fn replay(&mut self, offset: i64, record: &Record) {
        self.end = offset + 1;
        match record.clone() {
            Record::Definition { job, id, value } => set(&mut self.definitions, (job, id), value),
            Record::Job { job, value } => set(&mut self.jobs, job, value),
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
            self.release_silent_runs();
        }
        let changed = match request {
            Request::Submit { name, id, node, definition } => self.submit(&name, id, node, *definition),
            Request::Stop { name } => self.stop(&name),
            Request::Start { name } => self.start(&name),
            Request::Remove { name } => self.remove(&name),
            Request::Rewind { name, rewind } => self.rewind(&name, rewind),
            Request::PlanRewind { .. } => Err(JobError::Invalid("only an engine can plan a rewind".to_owned())),
            Request::Outcome { name, id } => return self.outcome(&name, &id),
            Request::List => return Ok(Response::Jobs(self.statuses())),
            Request::Describe { name } => return self.describe(&name),
            Request::Log { name, from } => return self.job(&name).map(|_| Log::read(self.logs.get(&name), from)),
            Request::Holds => return Ok(Response::Holds(self.holds(is_replicated))),
            Request::Heartbeat(heartbeat) => return Ok(self.heartbeat(*heartbeat, is_replicated)),
        };
        changed.map(|()| Response::Accepted)
    }

    fn job(&self, name: &str) -> Result<&Job, JobError> {
        self.jobs.get(name).map(Arc::as_ref).ok_or_else(|| JobError::NotFound(name.to_owned()))
    }

    fn job_mut(&mut self, name: &str) -> Result<&mut Job, JobError> {
        self.jobs.get_mut(name).map(Arc::make_mut).ok_or_else(|| JobError::NotFound(name.to_owned()))
    }

    fn definition(&self, name: &str) -> Result<&Definition, JobError> {
        let key = (name.to_owned(), self.job(name)?.version.id.clone());
        let lost = || JobError::Failed(format!("the definition of {name} is lost; remove the job and submit it again"));
        self.definitions.get(&key).map(Arc::as_ref).ok_or_else(lost)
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

    fn into_records(self, before: &BTreeMap<String, Arc<Job>>) -> Vec<Record> {
        let Draft { jobs, logs, mut records, .. } = self;
        records.retain(|record| !matches!(record, Record::Log { job, .. } if !jobs.contains_key(job)));
        let added = jobs.keys().filter(|name| !before.contains_key(*name));
        for name in before.keys().chain(added) {
            let (old, new) = (before.get(name), jobs.get(name));
            if old == new {
                continue;
            }
            records.push(Record::Job { job: name.clone(), value: new.cloned() });
            let is_unused = |id: &&String| new.is_none_or(|new| new.definitions().all(|used| used != *id));
            let unused = old.into_iter().flat_map(|old| old.definitions()).filter(is_unused);
            records.extend(unused.map(|id| Record::Definition { job: name.clone(), id: id.clone(), value: None }));
            if let (None, Some(log)) = (new, logs.get(name)) {
                records.extend(log.records.keys().map(|&first| Record::Log { job: name.clone(), first, value: None }));
            }
        }
        records
    }
}
