//! Coordinators, agents and users with faults from a seed: messages are lost, late, repeated and reordered, appends fail, leaders
//! change and deposed ones go on answering, and engine processes pause, end and leave. `JOBS_SEEDS` sets the number of seeds.

mod checks;
mod engine;
mod schedules;
mod versions;

use std::collections::BTreeMap;

use andiron_jobs::api::{Answer, Request, Response, TokenHolder};
use andiron_jobs::coordinator::{Call, JobCoordinator};
use andiron_jobs::job::Rewind;
use andiron_protocol::ErrorCode;
use andiron_replication::machine::{ReplicatedMachine, Ticket};
use andiron_simulator::Random;

use crate::stage::{Encoded, load};
use checks::Checks;
use engine::Engine;

const NAMES: [&str; 3] = ["a", "b", "c"];
const NODES: usize = 3;
const TICK_MS: i64 = 100;
const FAULTS_MS: i64 = 60_000;
/// Allows for the pause of a rewind that was taken for the cause of an engine's end.
const RECOVERY_MS_MAX: i64 = 15 * 60_000;

/// The ticket of a heartbeat is its number; users do not look at responses.
enum Message {
    Request { leader: usize, ticket: Ticket, request: Request },
    Response(Ticket, Answer),
}

struct Model {
    now: i64,
    random: Random,
    has_faults: bool,
    /// One job, whose runs neither print nor end. A deposed leader stops answering with its first record.
    is_quiet: bool,
    log: Vec<Encoded>,
    committed: usize,
    /// Only the last one can commit.
    leaders: Vec<ReplicatedMachine<JobCoordinator>>,
    engines: Vec<Engine>,
    /// The leader that each node knows, and until when the node is cut off, so that it learns of no other.
    routes: [(usize, i64); NODES],
    commits_from: i64,
    appends_from: i64,
    messages: BTreeMap<(i64, u64), Message>,
    sequence: u64,
    checks: Checks,
}

impl Model {
    fn new(seed: u64) -> Model {
        let mut random = Random::new(seed);
        Model {
            now: 0,
            has_faults: true,
            is_quiet: seed.is_multiple_of(3),
            log: Vec::new(),
            committed: 0,
            leaders: vec![ReplicatedMachine::new(JobCoordinator::default(), 0)],
            engines: (0..NODES).map(|node| Engine::new(node as i32, Vec::new(), &mut random)).collect(),
            routes: [(0, 0); NODES],
            commits_from: 0,
            appends_from: 0,
            messages: BTreeMap::new(),
            sequence: 0,
            checks: Checks::default(),
            random,
        }
    }

    fn next_number(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    fn is_faulty(&mut self, one_in: u64) -> bool {
        self.has_faults && self.random.one_in(one_in)
    }

    fn send(&mut self, message: Message) {
        let delay_ms_max = if self.is_faulty(15) { self.random.pick(&[500, 2_000, 9_000]) } else { 0 };
        let at = (self.now + self.random.between(0, delay_ms_max), self.next_number());
        if !self.is_faulty(20) {
            self.messages.insert(at, message);
        }
    }

    fn request(&mut self, node: usize, ticket: Ticket, request: Request) {
        let (leader, cut_off_until) = self.routes[node];
        if self.now < cut_off_until && leader == self.leaders.len() - 1 {
            return;
        }
        if self.is_faulty(10) {
            self.send(Message::Request { leader, ticket, request: request.clone() });
        }
        self.send(Message::Request { leader, ticket, request });
    }

    fn tick(&mut self) {
        self.now += TICK_MS;
        if self.is_faulty(15) {
            self.inject_fault();
        }
        if self.is_faulty(if self.is_quiet { 40 } else { 12 }) {
            self.command();
        }
        for node in 0..NODES {
            if self.now >= self.routes[node].1 && !self.is_faulty(2) {
                self.routes[node].0 = self.leaders.len() - 1;
            }
            let ticket = Ticket(self.next_number());
            if let Some(heartbeat) = self.engines[node].tick(self.now, self.has_faults && !self.is_quiet, ticket) {
                self.request(node, ticket, Request::Heartbeat(Box::new(heartbeat)));
            }
        }
        self.deliver();
        if self.now >= self.commits_from && !self.is_faulty(4) {
            self.committed = self.log.len();
            self.respond(self.leaders.len() - 1);
        }
        self.deliver();
        self.checks.check_owners(&self.engines, self.now);
        versions::check_writes_are_stored(self);
    }

    fn deliver(&mut self) {
        while let Some(entry) = self.messages.first_entry().filter(|entry| entry.key().0 <= self.now) {
            match entry.remove() {
                Message::Request { leader, ticket, request } => self.handle(leader, ticket, request),
                Message::Response(ticket, answer) => {
                    if let Some(engine) = self.engines.iter_mut().find(|engine| engine.awaits(ticket)) {
                        engine.response = Some(answer);
                        engine.take_response(self.now);
                        self.checks.check_owners(&self.engines, self.now);
                    }
                }
            }
        }
    }

    fn handle(&mut self, leader: usize, ticket: Ticket, request: Request) {
        let (is_current, end) = (leader == self.leaders.len() - 1, self.leaders[leader].end());
        let fails = self.now < self.appends_from || self.is_faulty(25);
        let is_heartbeat = matches!(request, Request::Heartbeat(_));
        let jobs = NAMES.map(|name| self.coordinator().job(name).cloned());
        self.leaders[leader].request(self.now, ticket, Call { request, is_replicated: true }, |records| {
            if fails {
                return Err(ErrorCode::NotEnoughReplicas);
            }
            self.log.extend(records.iter().filter(|_| is_current).map(|record| record.encode().unwrap()));
            Ok(end)
        });
        for (name, before) in NAMES.into_iter().zip(jobs) {
            let Some(before) = before else { continue };
            if before.trial.is_some() {
                versions::check_trial(self, name, &before);
            }
            if is_heartbeat && is_current && !fails {
                schedules::check_heartbeat(self, name, &before);
            }
        }
        self.respond(leader);
    }

    fn respond(&mut self, leader: usize) {
        let committed = if leader == self.leaders.len() - 1 { self.committed as i64 } else { 0 };
        for (ticket, answer) in self.leaders[leader].committed(committed) {
            self.send(Message::Response(ticket, answer));
        }
    }

    fn inject_fault(&mut self) {
        let (node, ms_max) = (self.random.below(NODES as u64) as usize, self.random.pick(&[1_000, 4_000, 9_000]));
        let until = self.now + self.random.between(0, ms_max);
        match self.random.below(if self.is_quiet { 3 } else { 10 }) {
            0 => self.elect(),
            1 => {
                self.routes[node].1 = until;
                self.elect();
            }
            2 => self.routes[node].1 = until,
            3 => self.commits_from = until - ms_max / 2,
            4 => self.appends_from = until - ms_max / 2,
            5 => self.engines[node].paused_until = until,
            6 => self.engines[node].leave(),
            kind => {
                let exits = if kind == 7 { Vec::new() } else { self.engines[node].exits_with_own() };
                self.engines[node] = Engine::new(node as i32, exits, &mut self.random);
                self.engines[node].paused_until = until - ms_max / 2;
            }
        }
    }

    /// The new leader has all uncommitted batches or none.
    fn elect(&mut self) {
        if self.random.one_in(2) {
            self.log.truncate(self.committed);
        }
        let coordinator = load(&self.log, true, self.now);
        self.leaders.push(ReplicatedMachine::with_uncommitted(coordinator, self.log.len() as i64, (), 0));
    }

    fn command(&mut self) {
        let names = if self.is_quiet { &NAMES[..1] } else { &NAMES };
        let (name, node) = (self.random.pick(names).to_owned(), self.random.below(NODES as u64) as usize);
        let id = self.next_number().to_string();
        let request = match self.random.below(12) {
            0 => Request::Stop { name },
            1 => Request::Remove { name },
            2 => Request::Rewind { name, rewind: Rewind::new(id, 0) },
            3 => Request::List,
            4 => Request::Forget { checkpoints: vec![format!("/{name}")], name },
            5..=7 => Request::Start { name },
            _ => Request::Submit { name, definition: schedules::definition(&id), id, node: node as i32 },
        };
        self.request(node, Ticket(u64::MAX), request.by((node == 0).then_some(TokenHolder::Administrator)));
    }

    fn coordinator(&mut self) -> &mut JobCoordinator {
        self.leaders.last_mut().unwrap().latest_mut()
    }

    /// Runs until every job is as it should be.
    fn settle(&mut self) {
        let deadline = self.now + RECOVERY_MS_MAX;
        loop {
            (0..10).for_each(|_| self.tick());
            let Some(name) = NAMES.into_iter().find(|name| !checks::is_settled(self, name)) else { return };
            assert!(self.now < deadline, "no recovery: {:?}", self.coordinator().job(name));
        }
    }

    fn run(&mut self) {
        while self.now < FAULTS_MS {
            self.tick();
            if self.now % 10_000 == 0 {
                checks::check_log(self);
            }
        }
        self.has_faults = false;
        (0..100).for_each(|_| self.tick());
        self.settle();
        checks::check_log(self);

        NAMES.iter().for_each(|name| self.request(0, Ticket(u64::MAX), Request::Remove { name: name.to_string() }));
        self.settle();
        checks::check_nothing_remains(&self.log);
    }
}

/// Asks a coordinator without storing what it decides.
fn ask(coordinator: &mut JobCoordinator, now: i64, request: Request) -> Option<Response> {
    use andiron_replication::machine::StateMachine as _;
    coordinator.handle(now, Ticket(1), Call { request, is_replicated: false }).parked.remove(0).1.ok()
}

#[test]
fn a_job_has_one_owner_under_faults_and_runs_after_them() {
    let seeds = std::env::var("JOBS_SEEDS").map_or(90, |seeds| seeds.parse().unwrap());
    let (mut runs, mut moves) = (0, 0);
    let mut rejected_writers = 0;
    let mut scheduled_runs = 0;
    for seed in 0..seeds {
        let mut model = Model::new(seed);
        let ran = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| model.run()));
        assert!(ran.is_ok(), "seed {seed} has failed at {} ms", model.now);
        scheduled_runs += model.checks.scheduled_runs;
        rejected_writers += model.checks.rejected_writers;
        (runs, moves) = (runs + model.checks.runs, moves + model.checks.moves);
    }
    println!("{seeds} seeds: {runs} runs could write, {moves} of them on another node than the run before");
    assert!(runs > 5 * seeds && moves > seeds);
    assert!(scheduled_runs > seeds / 4, "only {scheduled_runs} runs were started by a schedule");
    assert!(rejected_writers > seeds / 10, "only {rejected_writers} versions were rejected after a write");
}
