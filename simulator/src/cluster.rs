//! A cluster of real nodes with its clients, in one thread. This file has the event loop; see docs/development/simulation.md.

mod clients;
mod faults;
mod invariants;
mod jobs;
mod machine;
mod network;
mod plan;
mod registry;
mod search;
mod store;
pub mod trace;

use std::collections::BTreeMap;
use std::rc::Rc;

use andiron_metadata::Image;
use anyhow::{Context as _, Result, ensure};

use crate::Random;
use clients::Clients;
pub use faults::FaultKind;
use invariants::Invariants;
use jobs::Engines;
use machine::{Machine, MachineEvent};
use network::{NetworkEvent, SimNetwork};
pub use plan::{ARCHIVE, JOBS, ORDERS, Plan, ShareGroup, Tier, Topology};
pub use search::{Search, Summary, new_seed, run_seed};
use store::{SimStore, StoreEvent};
use trace::trace;

/// The wall-clock time at which every simulation starts.
const START_MS: i64 = 1_700_000_000_000;
/// The time in which a new cluster must have formed and created its topics.
const STARTUP_MS_MAX: i64 = 30_000;
/// A run with more events is in a loop without backoff.
const EVENTS_MAX: u64 = 2_000_000;
/// The interval at which [`Cluster::run_until`] tests its condition.
const POLL_MS: i64 = 50;

/// How often something happened, by its name.
pub type Counts = BTreeMap<String, u64>;

enum Event {
    Machine(i32, MachineEvent),
    Network(NetworkEvent),
    Store(StoreEvent),
    WakeClient(usize),
}

/// The simulated time, in milliseconds since the start, and the future events.
#[derive(Default)]
struct EventQueue {
    now: i64,
    scheduled: u64,
    events: BTreeMap<(i64, u64), Event>,
}

impl EventQueue {
    fn schedule(&mut self, at: i64, event: Event) {
        self.scheduled += 1;
        self.events.insert((at.max(self.now), self.scheduled), event);
    }

    /// Advances to the next event, or to `end` if there is none until then.
    fn pop(&mut self, end: i64) -> Option<Event> {
        let next = self.events.first_entry().filter(|entry| entry.key().0 <= end);
        self.now = next.as_ref().map_or(end, |entry| entry.key().0);
        trace::set_time(self.now);
        next.map(|entry| entry.remove())
    }
}

/// A running simulation. Every method that lets time pass fails with the first violated invariant.
pub struct Cluster {
    plan: Rc<Plan>,
    random: Random,
    queue: EventQueue,
    /// Indexed by node id.
    machines: Vec<Machine>,
    network: SimNetwork,
    store: SimStore,
    clients: Clients,
    engines: Engines,
    invariants: Invariants,
    /// Deliveries, timeouts and background work so far.
    events: u64,
    faults: Counts,
}

impl Cluster {
    /// Starts the nodes on empty disks, waits until the topics exist, and starts the clients.
    pub fn start(plan: Plan) -> Result<Cluster> {
        trace::set_time(0);
        trace!("{plan:?}");
        let mut random = Random::new(!plan.seed);
        let plan = Rc::new(plan);
        let network = SimNetwork::new(&plan, random.fork());
        let mut cluster = Cluster {
            machines: plan.topology.nodes().map(|id| Machine::new(id, &plan, &mut random)).collect::<Result<_>>()?,
            clients: Clients::new(&plan, network.outbox(), random.fork()),
            engines: Engines::new(plan.seed),
            store: SimStore::new(&plan),
            queue: EventQueue::default(),
            invariants: Invariants::default(),
            events: 0,
            faults: Counts::new(),
            plan,
            random,
            network,
        };
        for id in cluster.plan.topology.nodes() {
            let delay_ms = cluster.random.between(0, 300);
            cluster.start_after(id, delay_ms);
        }
        cluster.run_until(STARTUP_MS_MAX, Cluster::check_healthy).context("startup")?;
        cluster.clients.spawn_setup(&mut cluster.queue);
        cluster.run_until(STARTUP_MS_MAX, |cluster| cluster.clients.check_finished()).context("setup")?;
        cluster.clients.spawn_workload(&mut cluster.queue);
        cluster.start_engines();
        Ok(cluster)
    }

    /// Milliseconds since the start.
    pub fn now(&self) -> i64 {
        self.queue.now
    }

    /// Handles the events of the next `ms` milliseconds.
    pub fn run_for(&mut self, ms: i64) -> Result<()> {
        let end = self.now() + ms;
        while let Some(event) = self.queue.pop(end) {
            let handled = match event {
                Event::Machine(id, event) => self.on_machine_event(id, event),
                Event::Network(event) => self.on_network_event(event),
                Event::Store(event) => self.on_store_event(event),
                Event::WakeClient(client) => self.poll_client(client),
            };
            handled.with_context(|| format!("at {} ms", self.now()))?;
            ensure!(self.events < EVENTS_MAX, "{EVENTS_MAX} events in {} ms", self.now());
        }
        Ok(())
    }

    /// Runs until `condition` succeeds; fails with its error after `timeout_ms`.
    pub fn run_until(&mut self, timeout_ms: i64, condition: impl Fn(&Cluster) -> Result<()>) -> Result<()> {
        let end = self.now() + timeout_ms;
        while let Err(reason) = condition(self) {
            ensure!(self.now() < end, "after {timeout_ms} ms: {reason:#}");
            self.run_for(POLL_MS)?;
        }
        Ok(())
    }

    /// The newest committed metadata that any node has applied.
    pub fn image(&self) -> &Image {
        self.invariants.newest_image()
    }

    /// The leader of a partition in that metadata, or -1.
    pub fn leader(&self, topic: &str, partition: i32) -> i32 {
        self.image().partition(topic, partition).map_or(-1, |partition| partition.leader)
    }

    /// The node that was last elected leader of the quorum.
    pub fn controller(&self) -> i32 {
        self.invariants.quorum_leader()
    }

    /// Succeeds if every controller is a voter.
    pub fn check_all_vote(&self) -> Result<()> {
        for id in self.plan.topology.controllers() {
            let node = self.machines[id as usize].node();
            anyhow::ensure!(node.is_some_and(|node| node.quorum_status().is_voter), "node{id} is no voter");
        }
        Ok(())
    }

    /// The end of the records of a partition that any replica has ever reported as committed.
    pub fn committed_end(&self, topic: &str, partition: i32) -> i64 {
        self.image().topic(topic).map_or(0, |topic| self.invariants.committed_end((topic.id, partition)))
    }

    fn poll_client(&mut self, client: usize) -> Result<()> {
        self.events += 1;
        for observation in self.clients.poll(client, &mut self.queue)? {
            self.invariants.check_observation(&observation, self.queue.now)?;
        }
        self.network.transmit(&mut self.queue);
        Ok(())
    }
}
