//! Jobs with different folders and sinks, on nodes that are lost, drained and come back at random.

use andiron_jobs::agent::{Agent, Effect};
use andiron_jobs::api::State;
use andiron_jobs::coordinator::NodePolicy;
use andiron_jobs::endpoint::{Endpoint, Endpoints};
use andiron_jobs::heartbeat::RunId;
use andiron_jobs::job::Query;
use andiron_simulator::Random;

use crate::stage::{Stage, load, query};

const NODES: u64 = 4;
const FOLDERS: [&str; 2] = ["/srv/a", "/srv/b"];

struct Node {
    folders: Vec<String>,
    is_up: bool,
    is_drained: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Local,
    InStore,
    InFolder(&'static str),
    WithFunction,
    Unrepeatable,
}

struct Job {
    kind: Kind,
    home: usize,
}

struct Model {
    stage: Stage,
    nodes: Vec<Node>,
    jobs: Vec<Job>,
    policy: NodePolicy,
    /// The runs that were told to stop on a node that was up.
    moves: usize,
}

impl Model {
    fn new(random: &mut Random) -> Model {
        let node = |_| {
            let folders = FOLDERS.iter().filter(|_| random.one_in(2)).map(ToString::to_string).collect();
            Node { folders, is_up: true, is_drained: false }
        };
        let nodes: Vec<Node> = (0..NODES).map(node).collect();
        let job = |_| {
            let home = random.below(2) as usize;
            let mut kinds = vec![Kind::Local, Kind::InStore, Kind::InStore, Kind::WithFunction, Kind::Unrepeatable];
            kinds.extend(
                FOLDERS.into_iter().filter(|it| nodes[home].folders.contains(&it.to_string())).map(Kind::InFolder),
            );
            Job { kind: random.pick(&kinds), home }
        };
        let jobs: Vec<Job> = (0..10).map(job).collect();

        let mut stage = Stage::default();
        for (name, job) in jobs.iter().enumerate() {
            stage.submit(&name.to_string(), "v1", job.home as i32, "").unwrap();
        }
        let policy = random.pick(&[NodePolicy::Keep, NodePolicy::Spread, NodePolicy::Spread]);
        Model { stage, nodes, jobs, policy, moves: 0 }
    }

    fn may_run(&self, job: &Job, node: usize) -> bool {
        match job.kind {
            Kind::Local => node == job.home,
            Kind::InFolder(folder) => self.nodes[node].folders.iter().any(|own| own == folder),
            Kind::InStore | Kind::WithFunction | Kind::Unrepeatable => true,
        }
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.stage.now += 1_000;
            for node in 0..self.nodes.len() {
                if self.nodes[node].is_up {
                    self.beat(node);
                }
            }
        }
    }

    fn beat(&mut self, node: usize) {
        let id = node as i32;
        if !self.stage.engines.contains_key(&id) {
            let agent = &mut self.stage.engine(id).agent;
            *agent = Agent::new(agent.member().clone()).with_shared_paths(self.nodes[node].folders.clone());
        }
        let is_drained = self.nodes[node].is_drained;
        self.stage.coordinator.set_policy(id, if is_drained { NodePolicy::Drain } else { self.policy });
        for effect in self.stage.beat(id).unwrap() {
            match effect {
                Effect::Start(run, _) => self.start(node, &run),
                Effect::Stop(run) => {
                    let kind = self.jobs[run.job.parse::<usize>().unwrap()].kind;
                    assert!(!matches!(kind, Kind::Local | Kind::Unrepeatable), "{kind:?} is stopped");
                    assert!(is_drained || (self.policy == NodePolicy::Spread && kind != Kind::WithFunction));
                    self.moves += 1;
                }
            }
        }
    }

    fn start(&mut self, node: usize, run: &RunId) {
        let job = &self.jobs[run.job.parse::<usize>().unwrap()];
        assert!(self.may_run(job, node), "{:?} starts on node {node}", job.kind);
        let in_store = query(&format!("s3://b/{}", run.job));
        let query = match job.kind {
            Kind::Local => query(&format!("/local/{}", run.job)),
            Kind::InFolder(folder) => Query { local_paths: [format!("{folder}/t")].into(), ..in_store },
            Kind::WithFunction => {
                Query { endpoints: Some(Endpoints { sources: Vec::new(), sink: Endpoint::Function }), ..in_store }
            }
            Kind::InStore | Kind::Unrepeatable => in_store,
        };
        let agent = &mut self.stage.engine(node as i32).agent;
        agent.register(run, query);
        agent.ready(run);
        agent.set_unrepeatable(run, job.kind == Kind::Unrepeatable);
    }

    fn change(&mut self, random: &mut Random) {
        let id = random.below(NODES);
        let node = &mut self.nodes[id as usize];
        match random.below(4) {
            0 => self.stage.coordinator = load(&self.stage.log, true, self.stage.now),
            1 => node.is_drained = !node.is_drained,
            _ => {
                node.is_up = !node.is_up || random.one_in(3);
                self.stage.engines.remove(&(id as i32));
            }
        }
    }

    /// Each job runs if it can, and has no node that it should move to.
    fn check_placement(&mut self) {
        let listed = self.stage.list();
        let runs =
            |node: usize| listed.iter().filter(|it| it.node == node as i32 && it.state == State::Running).count();
        for status in &listed {
            let job = &self.jobs[status.name.parse::<usize>().unwrap()];
            let own = status.node as usize;
            let is_target = |node: &usize| {
                let Node { is_up, is_drained, .. } = self.nodes[*node];
                *node != own && is_up && !is_drained && self.may_run(job, *node)
            };
            let fewest = (0..self.nodes.len()).filter(is_target).map(runs).min();
            let place = format!("{:?} on node {own}", job.kind);
            assert_eq!(status.state == State::Running, self.nodes[own].is_up, "{place}");

            let Some(fewest) = fewest else { continue };
            assert!(self.nodes[own].is_up, "{place} waits");
            assert!(!self.nodes[own].is_drained || job.kind == Kind::Unrepeatable, "{place} has not left");
            if self.policy == NodePolicy::Spread && matches!(job.kind, Kind::InStore | Kind::InFolder(_)) {
                assert!(runs(own) <= fewest + 1, "{place} has not spread");
            }
        }
    }
}

#[test]
fn jobs_move_only_where_they_can_run_and_come_to_rest() {
    let seeds = std::env::var("JOBS_SEEDS").map_or(20, |seeds| seeds.parse().unwrap());
    let mut moves = 0;
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut random = Random::new(seed);
        let mut model = Model::new(&mut random);
        model.run(5);
        for _ in 0..10 {
            model.change(&mut random);
            model.run(random.pick(&[1, 2, 5, 65]));
        }
        model.run(150);
        model.check_placement();
        let before = model.moves;
        model.run(65);
        assert_eq!(model.moves, before);
        moves += before;
    }
    assert!(moves as u64 > 2 * seeds, "only {moves} moves");
}
