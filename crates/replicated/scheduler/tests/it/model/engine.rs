//! An engine process: the loop of its heartbeats, and runs that start queries, print, fail and end at random.

use std::collections::BTreeMap;

use andiron_jobs::agent::{Agent, Effect, Permission};
use andiron_jobs::api::{Answer, Response};
use andiron_jobs::definition::Program;
use andiron_jobs::heartbeat::{Ending, Exit, Heartbeat, Member, RunId, Task};
use andiron_jobs::job::{Position, Query};
use andiron_replication::machine::Ticket;
use andiron_simulator::Random;

use super::schedules::has_schedule;
use crate::stage::{TIMEOUT_MS, query};

pub(super) struct Engine {
    pub(super) agent: Agent,
    pub(super) runs: BTreeMap<RunId, Run>,
    pub(super) paused_until: i64,
    /// Waits here during a pause.
    pub(super) response: Option<Answer>,
    random: Random,
    /// The speed of its clock, in percent of the coordinator's.
    speed: i64,
    exits: Vec<Exit>,
    awaited: Option<Ticket>,
    next_heartbeat: i64,
    is_leaving: bool,
}

#[derive(Default)]
pub(super) struct Run {
    /// The id of its submission.
    pub(super) version: u64,
    /// Whether it has started a query with local files.
    pub(super) is_local: bool,
    pub(super) lines: u64,
    /// What it has announced, and writes as soon as it may.
    pub(super) writes: Vec<String>,
    checkpoints: Vec<String>,
    is_rewind: bool,
    is_stopping: bool,
    steps: u32,
}

impl Engine {
    pub(super) fn new(node: i32, exits: Vec<Exit>, random: &mut Random) -> Engine {
        let (incarnation, timeout_ms) = (random.below(u64::MAX).to_string(), random.pick(&[TIMEOUT_MS, 1_800]));
        Engine {
            agent: Agent::new(Member { node, incarnation, timeout_ms, exits: exits.clone() }),
            runs: BTreeMap::new(),
            paused_until: 0,
            response: None,
            random: random.fork(),
            speed: random.between(92, 108),
            exits,
            awaited: None,
            next_heartbeat: 0,
            is_leaving: false,
        }
    }

    pub(super) fn exits_with_own(&self) -> Vec<Exit> {
        let own = Exit { incarnation: self.agent.member().incarnation.clone(), reason: "was killed".to_owned() };
        self.exits.iter().cloned().chain([own]).collect()
    }

    pub(super) fn awaits(&self, ticket: Ticket) -> bool {
        self.awaited == Some(ticket)
    }

    pub(super) fn may_write(&self, id: &RunId, now: i64) -> bool {
        self.agent.permission(id, now * self.speed / 100) == Permission::Granted
    }

    pub(super) fn leave(&mut self) {
        let effects = self.agent.leave();
        self.carry_out(effects);
        self.is_leaving = true;
    }

    pub(super) fn take_response(&mut self, now: i64) {
        if let Some(answer) = self.response.take_if(|_| now >= self.paused_until) {
            (self.awaited, self.next_heartbeat) = (None, now + self.random.between(0, self.agent.interval_ms()));
            if let Ok(Response::Assignments(assignments)) = answer {
                let effects = self.agent.assigned(assignments);
                self.carry_out(effects);
            }
        }
    }

    fn carry_out(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Stop(id) => self.runs.get_mut(&id).unwrap().is_stopping = true,
                Effect::Start(id, task) => {
                    let Task { definition, rewind, .. } = *task;
                    let Program::Sql { text, .. } = definition.program else { panic!("another program") };
                    let (version, is_rewind) = (text.parse().unwrap(), rewind.is_some());
                    let run = Run { version, is_rewind, ..Run::default() };
                    assert!(self.runs.insert(id, run).is_none(), "a run starts twice");
                }
            }
        }
    }

    /// Returns a heartbeat, if one is due. It gets this ticket.
    pub(super) fn tick(&mut self, now: i64, has_faults: bool, ticket: Ticket) -> Option<Heartbeat> {
        if now < self.paused_until {
            return None;
        }
        self.take_response(now);
        let (agent, random) = (&mut self.agent, &mut self.random);
        self.runs.retain(|id, run| {
            let ending = random.one_in(2).then(|| run.step(id, agent, random, has_faults)).flatten();
            ending.map(|ending| agent.ended(id, ending)).is_none()
        });
        if now < self.next_heartbeat {
            return None;
        }
        (self.awaited, self.next_heartbeat) = (Some(ticket), now + 3 * self.agent.interval_ms());
        let heartbeat = self.agent.heartbeat(now * self.speed / 100);
        if self.is_leaving {
            let paused_until = now + self.random.between(0, 4_000);
            *self = Engine { paused_until, ..Engine::new(heartbeat.member.node, Vec::new(), &mut self.random) };
        }
        Some(heartbeat)
    }
}

impl Run {
    /// The version decides on its queries: one that other versions may have too, and later perhaps a local one of its own.
    fn step(&mut self, id: &RunId, agent: &mut Agent, random: &mut Random, has_faults: bool) -> Option<Ending> {
        self.steps += 1;
        let kind = Random::new(self.version).below(8);
        let steps_to_end = if has_schedule(self.version) { 8 } else { 200 };
        let started = match (self.steps, kind) {
            _ if self.is_stopping => return Some(Ending::Stopped),
            _ if has_faults && random.one_in(50) => return Some(Ending::Failed("an error".to_owned())),
            (3, _) if self.is_rewind => return Some(random.pick(&[Ending::Done, Ending::Refused(String::new())])),
            _ if self.is_rewind => None,
            _ if has_faults && random.one_in(steps_to_end) => return Some(Ending::Done),
            (1, 0) => Some(query(&format!("/{}", id.job))),
            (1, 1) => Some(Query { is_shared: false, ..query(&format!("s3:{}", id.job)) }),
            (1, _) => Some(query(&format!("s3:{}", id.job))),
            (3, 2) | (15, 3) => Some(query(&format!("/{}/{}", id.job, self.version))),
            _ => None,
        };
        if let Some(query) = started {
            self.is_local |= !query.is_shared;
            self.checkpoints.push(query.checkpoint.clone());
            agent.register(id, query);
        }
        if has_faults && !self.is_rewind {
            self.read_and_write(id, agent);
        }
        if self.steps == 6 {
            agent.ready(id);
        }
        if has_faults && random.one_in(2) {
            agent.print(id, 0, format!("{} {}", id.epoch, self.lines));
            self.lines += 1;
        }
        None
    }

    /// Versions may read different topics with one checkpoint. The last write comes just after the run is ready.
    fn read_and_write(&mut self, id: &RunId, agent: &mut Agent) {
        for checkpoint in &self.checkpoints {
            let topic = format!("{checkpoint}.{}", self.version % 2);
            let offsets = vec![(0, id.epoch + i64::from(self.steps))];
            agent.set_positions(id, checkpoint, vec![Position { topic, topic_id: None, offsets, is_assigned: false }]);
        }
        if [1, 4, 7].contains(&self.steps) {
            let write = format!("step {} of run {}.", self.steps, id.epoch);
            agent.announce(id, &write);
            self.writes.push(write);
        }
    }
}
