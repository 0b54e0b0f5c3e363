//! The threads of a streams application, which join, leave, crash and lose responses, while appends fail, the coordinator
//! restarts, and topics and settings change.

use std::collections::{BTreeMap, BTreeSet};

use andiron_coordinator::record::streams::{Change, StreamsGroupCurrentMemberAssignmentValue};
use andiron_coordinator::{GroupConfig, GroupCoordinator, Record, Request, Response, StateMachine};
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::streams_group_describe_response::DescribedGroup;
use andiron_protocol::messages::{StreamsGroupDescribeRequest, StreamsGroupHeartbeatResponse};
use andiron_simulator::Random;

use crate::stage::{RequestOutcome, Stage, text};
use crate::state::ask;

/// The second subtopology has state, and a fixed number of tasks.
const TOPOLOGY: &str = "0:in,>rep;1:<rep*5,+log";
const STATEFUL_TASKS: i32 = 5;

/// Subtopologies and partitions.
type Tasks = BTreeSet<(String, i32)>;

macro_rules! tasks {
    ($entries:expr) => {
        $entries.flat_map(|entry| entry.partitions.iter().map(|at| (entry.subtopology_id.to_string(), *at)))
    };
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Thread {
    /// None while it does not run.
    id: Option<String>,
    epoch: i32,
    /// What it runs, and what it was told last: active tasks and standbys. It is quick to take and slow to give up.
    has: [Tasks; 2],
    told: [Tasks; 2],
    must_report: bool,
}

struct Model {
    stage: Stage,
    random: Random,
    /// Two to a process. The first of each is a static member.
    threads: [Thread; 6],
    partitions: i32,
    standbys: usize,
    started: u32,
}

impl Model {
    fn new(seed: u64) -> Self {
        let (stage, random) = (Stage::new(), Random::new(seed));
        let mut model = Self { stage, random, threads: Default::default(), partitions: 2, standbys: 0, started: 0 };
        model.stage.act(&format!("group-config g streams.assignment.interval.ms={}", seed % 2 * 1_000));
        model.set_topics(seed.is_multiple_of(3));
        model
    }

    fn set_topics(&mut self, lacks_changelog: bool) {
        self.stage.act(&format!("topics in/{} rep/5 {}", self.partitions, if lacks_changelog { "" } else { "log/5" }));
    }

    fn send(&mut self, index: usize, words: &str) -> Option<StreamsGroupHeartbeatResponse> {
        let id = self.threads[index].id.as_ref()?;
        let instance = if index.is_multiple_of(2) { format!("instance=i{index}") } else { String::new() };
        self.stage.act(&format!("stream T g as={id} {instance} {words}"));
        match self.stage.heard.pop() {
            Some((_, RequestOutcome::Answered(Response::StreamsGroupHeartbeat(heartbeat)))) => Some(heartbeat.response),
            _ => None,
        }
    }

    fn heartbeat(&mut self, index: usize, loses_response: bool) {
        let thread = &self.threads[index];
        let list = |tasks: &Tasks| tasks.iter().map(|(id, at)| format!("{id}:{at}")).collect::<Vec<_>>().join(",");
        let words = match thread.epoch {
            0 => format!("epoch=0 process=p{} topology={TOPOLOGY}", index / 2),
            epoch if thread.must_report => {
                format!("epoch={epoch} owns={} standby={}", list(&thread.has[0]), list(&thread.has[1]))
            }
            epoch => format!("epoch={epoch}"),
        };
        let response = self.send(index, &words).filter(|_| !loses_response);
        let thread = &mut self.threads[index];
        thread.must_report = true;
        let Some(response) = response else { return };
        match ErrorCode::from_code(response.error_code).unwrap() {
            ErrorCode::None => (thread.epoch, thread.must_report) = (response.member_epoch, false),
            ErrorCode::CoordinatorNotAvailable | ErrorCode::UnreleasedInstanceId => {}
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId => {
                *thread = Thread { id: thread.id.take(), ..Thread::default() }
            }
            error => panic!("{error:?}: {:?}", response.error_message),
        }
        if let Some((active, standby)) = response.active_tasks.zip(response.standby_tasks) {
            thread.told = [tasks!(active.iter()).collect(), tasks!(standby.iter()).collect()];
            thread.has.iter_mut().zip(&thread.told).for_each(|(has, told)| has.extend(told.iter().cloned()));
            thread.must_report = true;
        }
    }

    fn revoke(&mut self, index: usize) {
        let thread = &mut self.threads[index];
        thread.must_report |= thread.has != thread.told;
        thread.has = thread.told.clone();
    }

    fn step(&mut self) {
        let index = self.random.below(6) as usize;
        match self.random.below(40) {
            0..6 if self.threads[index].id.is_none() => {
                self.started += 1;
                self.threads[index].id = Some(format!("m{}", self.started));
            }
            0..20 => self.heartbeat(index, false),
            20..22 => self.heartbeat(index, true),
            22..30 => self.revoke(index),
            30 | 31 => {
                let epoch = if index.is_multiple_of(2) && self.random.one_in(2) { -2 } else { -1 };
                if !self.random.one_in(4) {
                    self.send(index, &format!("epoch={epoch}"));
                }
                self.threads[index] = Thread::default();
            }
            32..35 => {
                let ms = self.random.pick(&[500, 2_000, 4_000, 20_000]);
                self.pass(ms);
            }
            35 | 36 => _ = self.stage.act("fail NOT_ENOUGH_REPLICAS"),
            37 => _ = self.stage.act("restart"),
            38 => {
                self.partitions += self.random.below(2) as i32;
                let lacks_changelog = self.random.one_in(5);
                self.set_topics(lacks_changelog);
            }
            _ => {
                self.standbys = self.random.below(3) as usize;
                self.stage.act(&format!("group-config g streams.num.standby.replicas={}", self.standbys));
            }
        }
    }

    fn pass(&mut self, ms: i64) {
        self.stage.act(&format!("at {}", self.stage.now + ms));
    }

    fn described(&mut self) -> DescribedGroup {
        describe(self.stage.replicated.latest_mut())
    }

    /// No two threads that the coordinator still counts run one task.
    fn check_threads(&mut self) {
        let members = self.described().members;
        let mut running = Tasks::new();
        for thread in self.threads.iter_mut().filter(|thread| thread.id.is_some()) {
            if members.iter().all(|member| Some(member.member_id.as_str()) != thread.id.as_deref()) {
                // Its commits are fenced.
                (thread.has, thread.told) = Default::default();
            }
            assert!(thread.has[0].iter().all(|task| running.insert(task.clone())), "{thread:?} shares a task");
        }
    }

    /// Once the faults end, each task runs once and has its standbys.
    fn check_convergence(&mut self) {
        self.set_topics(false);
        for _ in 0..30 {
            self.pass(5_000);
            for index in 0..6 {
                self.heartbeat(index, false);
                self.revoke(index);
            }
            self.check_threads();
        }
        let running = || (0..6).filter(|index| self.threads[*index].id.is_some());
        let Some(others) = running().map(|index| index / 2).collect::<BTreeSet<_>>().len().checked_sub(1) else {
            return;
        };
        let count = |role: usize| running().map(|index| self.threads[index].has[role].len() as i32).sum::<i32>();
        assert_eq!(count(0), self.partitions + STATEFUL_TASKS);
        assert_eq!(count(1), self.standbys.min(others) as i32 * STATEFUL_TASKS);
        assert_eq!(self.described().group_state.as_str(), "Stable");
    }

    /// The log gives the live state, also when compaction has left only the last record of each key.
    fn check_replay(&mut self) {
        let mut keys = BTreeSet::new();
        let mut compacted: Vec<Record> =
            self.stage.log.iter().rev().filter(|it| keys.insert(it.encode().unwrap().0)).cloned().collect();
        compacted.reverse();
        let live = self.described().with_topology(None);
        for log in [&self.stage.log, &compacted] {
            let mut machine = GroupCoordinator::new(GroupConfig::default());
            log.iter().zip(0..).for_each(|(record, offset)| machine.replay(offset, record));
            assert_eq!(describe(&mut machine).with_topology(None), live);
        }
    }
}

fn describe(machine: &mut GroupCoordinator) -> DescribedGroup {
    let request = StreamsGroupDescribeRequest::default().with_group_ids(vec![text("g").into()]);
    let Response::StreamsGroupDescribe(mut response) = ask(machine, Request::StreamsGroupDescribe(request)) else {
        panic!()
    };
    response.groups.remove(0)
}

/// After no record does the log give a task to two members as active, or to two members of one process.
fn check_log(log: &[Record]) {
    let mut processes: BTreeMap<&str, &str> = BTreeMap::new();
    let mut current: BTreeMap<&str, &StreamsGroupCurrentMemberAssignmentValue> = BTreeMap::new();
    for record in log {
        let Record::StreamsGroup(said) = record else { continue };
        match &said.change {
            Change::Member(id, Some(value)) => _ = processes.insert(id, &value.process_id),
            Change::Current(id, Some(value)) => _ = current.insert(id, value),
            Change::Current(id, None) => _ = current.remove(id.as_str()),
            _ => continue,
        }
        let (mut active, mut placed) = (Tasks::new(), BTreeSet::new());
        for (id, value) in &current {
            let mut held: Tasks =
                tasks!(value.active_tasks.iter().chain(&value.active_tasks_pending_revocation)).collect();
            assert!(held.iter().all(|task| active.insert(task.clone())), "active twice: {current:?}");
            held.extend(tasks!(value.standby_tasks.iter().chain(&value.standby_tasks_pending_revocation)));
            assert!(
                held.into_iter().all(|task| placed.insert((processes[id], task))),
                "twice in a process: {current:?}"
            );
        }
    }
}

fn run(seed: u64, believes_failed_appends: bool) {
    let mut model = Model::new(seed);
    model.stage.believes = believes_failed_appends;
    for step in 1..=300 {
        model.step();
        model.check_threads();
        if step % 100 == 0 {
            model.check_replay();
        }
    }
    model.check_convergence();
    model.check_replay();
    check_log(&model.stage.log);
}

/// `SEEDS=N` tries more.
#[test]
fn tasks_have_one_owner_and_all_run_once_faults_end() {
    for seed in 0..std::env::var("SEEDS").map_or(24, |count| count.parse().unwrap()) {
        assert!(std::panic::catch_unwind(|| run(seed, false)).is_ok(), "seed {seed}");
    }
}

#[test]
fn a_failed_append_that_counts_as_done_is_noticed() {
    assert!((0..24).any(|seed| std::panic::catch_unwind(|| run(seed, true)).is_err()));
}
