//! The engine processes of the brokers, as far as jobs are concerned. Each has a real agent, sends its heartbeats through its node,
//! and passes on the commands of an operator. It ends and pauses with its node. Its runs only report; they execute nothing.

use std::collections::BTreeMap;

use andiron_broker::NodeStatus;
use andiron_jobs::agent::{Agent, Effect, Permission};
use andiron_jobs::api::{Answer, JobError, JobStatus, Request, Response, State};
use andiron_jobs::definition::{Definition, Program};
use andiron_jobs::heartbeat::{Ending, Exit, Member, RunId};
use andiron_jobs::job::Query;
use anyhow::{Context as _, Result, bail, ensure};

use super::clients::Phase;
use super::invariants::Observation;
use super::machine::MachineEvent;
use super::network::Outgoing;
use super::plan::JOBS;
use super::trace::trace;
use super::{Cluster, Event, FaultKind};
use crate::Random;

const TICK_MS: i64 = 100;
/// The default of `andiron.jobs.session.timeout.ms`.
const TIMEOUT_MS: i64 = 3_000;
/// With a third end of a node's engine, the coordinator would hold jobs back for longer than a recovery may take.
const EXITS_MAX: u32 = 2;

/// A job that can move, and that is neither stopped nor fails.
const STEADY: &str = "steady";
/// A job with a local checkpoint.
const PINNED: &str = "pinned";
const CHANGED: [&str; 3] = ["first", "second", PINNED];

pub(super) enum EngineEvent {
    /// For the process with this number.
    Tick(u64),
    /// To the request with this number.
    Answer(u64, Answer),
}

/// Has its own random numbers, so that a seed without jobs draws none for them.
pub(super) struct Engines {
    random: Random,
    is_on: bool,
    by_node: BTreeMap<i32, Engine>,
    /// Of processes, requests and submissions.
    last_number: u64,
    exits: u32,
    /// The latest list that the operator has got, and the phase in which it arrived.
    listed: Option<(Phase, Vec<JobStatus>)>,
}

struct Engine {
    number: u64,
    agent: Agent,
    /// Whether each is ready.
    runs: BTreeMap<RunId, bool>,
    /// The heartbeat whose response counts.
    awaited: Option<u64>,
    next_heartbeat: i64,
}

impl Engines {
    pub(super) fn new(seed: u64) -> Engines {
        let random = Random::new(seed).fork();
        Engines { random, is_on: false, by_node: BTreeMap::new(), last_number: 0, exits: 0, listed: None }
    }

    pub(super) fn end(&mut self, id: i32) {
        self.by_node.remove(&id);
    }

    pub(super) fn end_all(&mut self) {
        self.is_on = false;
        self.by_node.clear();
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// The runs that may write, with their nodes.
    fn writers(&self, now: i64) -> impl Iterator<Item = (i32, &RunId)> {
        self.by_node.iter().flat_map(move |(id, Engine { agent, runs, .. })| {
            runs.keys().filter(move |run| agent.permission(run, now) == Permission::Granted).map(|run| (*id, run))
        })
    }

    fn submission(&mut self, name: &str, node: i32) -> Request {
        let program = Program::Sql { file: format!("{name}.sql"), text: String::new() };
        let definition =
            Box::new(Definition { program, settings: BTreeMap::new(), owner: None, signatures: Vec::new() });
        Request::Submit { name: name.to_owned(), id: self.next_number().to_string(), node, definition }
    }

    /// What the operator asks of a node next.
    fn command(&mut self, phase: Phase, node: i32) -> Request {
        let lacks_steady = self.listed.take_if(|(_, jobs)| jobs.iter().all(|job| job.name != STEADY)).is_some();
        let name = self.random.pick(&CHANGED).to_owned();
        match self.random.below(12) {
            _ if lacks_steady => self.submission(STEADY, node),
            _ if phase > Phase::Faults || self.listed.is_none() => Request::List,
            0 => Request::Stop { name },
            1 => Request::Remove { name },
            2..=4 => Request::Start { name },
            5..=7 => self.submission(&name, node),
            _ => Request::List,
        }
    }
}

impl Engine {
    fn carry_out(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Start(run, _) => {
                    let (checkpoint, is_shared) = (run.job.clone(), run.job != PINNED);
                    self.agent.register(&run, Query { checkpoint, is_shared, ..Query::default() });
                    self.runs.insert(run, false);
                }
                Effect::Stop(run) => {
                    self.runs.remove(&run);
                    self.agent.ended(&run, Ending::Stopped);
                }
            }
        }
    }

    /// Lets runs become ready, and fail.
    fn work(&mut self, random: &mut Random, may_fail: bool) {
        self.runs.retain(|run, is_ready| {
            let fails = may_fail && run.job != STEADY && random.one_in(200);
            if fails {
                self.agent.print(run, 0, "Failed".to_owned());
                self.agent.ended(run, Ending::Failed("an error".to_owned()));
            } else if !*is_ready && random.one_in(4) {
                *is_ready = true;
                self.agent.ready(run);
            }
            !fails
        });
    }
}

impl Cluster {
    /// The node on which the job may write that is neither stopped nor fails.
    pub fn steady_job_owner(&self) -> Option<i32> {
        self.engines.writers(self.now()).find(|(_, run)| run.job == STEADY).map(|(id, _)| id)
    }

    pub(super) fn start_engines(&mut self) {
        self.engines.is_on = self.plan.faults.contains(&FaultKind::Jobs);
        self.plan.topology.brokers().for_each(|id| self.start_engine(id, Vec::new()));
    }

    pub(super) fn start_engine(&mut self, id: i32, exits: Vec<Exit>) {
        if self.engines.is_on && self.plan.topology.brokers().contains(&id) {
            let number = self.engines.next_number();
            let agent = Agent::new(Member { node: id, incarnation: number.to_string(), timeout_ms: TIMEOUT_MS, exits });
            let engine = Engine { number, agent, runs: BTreeMap::new(), awaited: None, next_heartbeat: 0 };
            self.engines.by_node.insert(id, engine);
            self.schedule_tick(id, number);
        }
    }

    fn schedule_tick(&mut self, id: i32, number: u64) {
        let at = self.now() + self.engines.random.between(1, 2 * TICK_MS);
        self.queue.schedule(at, Event::Machine(id, MachineEvent::Engine(EngineEvent::Tick(number))));
    }

    /// Before a controlled shutdown the engine gives up its runs, and tries once to say so.
    pub(super) fn stop_engine(&mut self, id: i32) -> Result<()> {
        let Some(Engine { mut agent, .. }) = self.engines.by_node.remove(&id) else { return Ok(()) };
        agent.leave();
        let number = self.engines.next_number();
        self.call_jobs(id, number, Request::Heartbeat(Box::new(agent.heartbeat(self.now()))))
    }

    pub(super) fn on_engine_event(&mut self, id: i32, event: EngineEvent) -> Result<()> {
        match event {
            EngineEvent::Tick(number) => self.tick_engine(id, number)?,
            EngineEvent::Answer(number, answer) => self.take_answer(id, number, answer)?,
        }
        // Between these events a run can only lose its permission.
        let now = self.now();
        let writers = self.engines.writers(now).map(|(id, run)| (id, run.clone())).collect();
        self.invariants.check_observation(&Observation::JobWriters(writers), now)
    }

    fn tick_engine(&mut self, id: i32, number: u64) -> Result<()> {
        let (now, phase, request_number) = (self.now(), self.clients.phase(), self.engines.next_number());
        let has_topic = self.machine(id).node().is_some_and(|node| node.image().topic(JOBS).is_some());
        let Engines { by_node, random, exits, .. } = &mut self.engines;
        let Some(engine) = by_node.get_mut(&id).filter(|engine| engine.number == number) else { return Ok(()) };
        let may_exit = phase == Phase::Faults && self.plan.faults.contains(&FaultKind::Kill) && *exits < EXITS_MAX;
        if may_exit && random.one_in(500) {
            trace!("FAULT the engine of node{id} ends");
            *exits += 1;
            self.start_engine(id, vec![Exit { incarnation: number.to_string(), reason: "was killed".to_owned() }]);
            return Ok(());
        }

        engine.work(random, phase == Phase::Faults);
        if has_topic && now >= engine.next_heartbeat {
            (engine.awaited, engine.next_heartbeat) = (Some(request_number), now + 3 * engine.agent.interval_ms());
            let heartbeat = Request::Heartbeat(Box::new(engine.agent.heartbeat(now)));
            self.call_jobs(id, request_number, heartbeat)?;
        } else if random.one_in(15) {
            let command = self.engines.command(phase, id);
            self.call_jobs(id, request_number, command)?;
        }
        self.schedule_tick(id, number);
        Ok(())
    }

    /// Does what `crates/server` does for one attempt.
    fn call_jobs(&mut self, id: i32, number: u64, request: Request) -> Result<()> {
        if self.machine(id).node().is_none_or(|node| node.status() != NodeStatus::Ready) {
            return Ok(());
        }
        trace!("engine{id} -> node{id} job#{number} {}", serde_json::to_string(&request).unwrap_or_default());
        let (outbox, disk) = (self.network.outbox(), self.machine(id).disk.clone());
        let done = move |answer| {
            if !disk.crashed() {
                let _ = outbox.send(Outgoing::Engine { id, event: EngineEvent::Answer(number, answer) });
            }
        };
        self.run_on(id, |node, now| node.call_jobs(now, request, TIMEOUT_MS, done)).map(drop)
    }

    fn take_answer(&mut self, id: i32, number: u64, answer: Answer) -> Result<()> {
        trace!("engine{id} <- node{id} job#{number} {}", serde_json::to_string(&answer).unwrap_or_default());
        let now = self.now();
        let sender = self.engines.by_node.get_mut(&id).filter(|engine| engine.awaited == Some(number));
        match (answer, sender) {
            (Ok(Response::Assignments(assignments)), Some(engine)) => {
                (engine.awaited, engine.next_heartbeat) = (None, now + engine.agent.interval_ms());
                let effects = engine.agent.assigned(assignments);
                engine.carry_out(effects);
            }
            (Err(JobError::Unavailable(_)), Some(engine)) => (engine.awaited, engine.next_heartbeat) = (None, now),
            (Ok(Response::Jobs(jobs)), None) => self.engines.listed = Some((self.clients.phase(), jobs)),
            (Ok(Response::Accepted), None) => {
                self.invariants.check_observation(&Observation::Operation("commands for jobs"), now)?;
            }
            (Ok(Response::Assignments(_)), None) => {}
            (Err(JobError::Unavailable(_) | JobError::NotFound(_) | JobError::Conflict(_)), None) => {}
            (answer, _) => bail!("the engine of node{id} got {answer:?}"),
        }
        Ok(())
    }

    /// Succeeds if every job runs where the coordinator says, or is stopped and runs nowhere.
    pub(super) fn check_jobs_run(&self) -> Result<()> {
        if !self.engines.is_on {
            return Ok(());
        }
        let listed = self.engines.listed.as_ref().filter(|(phase, _)| *phase == Phase::Finish);
        let (_, jobs) = listed.context("the coordinator of jobs does not answer")?;
        ensure!(jobs.iter().any(|job| job.name == STEADY), "no job can be submitted");
        for JobStatus { name, state, detail, .. } in jobs {
            ensure!([State::Running, State::Stopped].contains(state), "the job {name} is {state:?}: {detail:?}");
        }

        let mut due: Vec<_> = jobs.iter().filter_map(|job| Some((job.node, &job.name, job.epoch?))).collect();
        let writing: Vec<_> = self.engines.writers(self.now()).map(|(id, run)| (id, &run.job, run.epoch)).collect();
        let runs: usize = self.engines.by_node.values().map(|engine| engine.runs.len()).sum();
        due.sort();
        ensure!(due == writing && runs == due.len(), "{due:?} should run, but of {runs} runs {writing:?} may write");
        Ok(())
    }
}
