//! A machine: its disk, its clock and the process of its node. Does what the server's threads do around a real node.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use andiron_broker::config::BrokerConfig;
use andiron_broker::{Environment, ListenerType, Node, NodeStatus, Session};
use anyhow::{Result, ensure};

use super::faults::{Incident, Volumes};
use super::jobs::EngineEvent;
use super::network::{Host, NodeNetwork};
use super::plan::CONTROLLER_PORT;
use super::trace::{self, trace};
use super::{Cluster, Event, FaultKind, Plan, START_MS};
use crate::{Loss, Random, SimDisk, wire};

/// The background threads of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Thread {
    Timer,
    Sync,
    Metadata,
    Maintenance,
    Cleaner,
}

const THREADS: [Thread; 5] = [Thread::Timer, Thread::Sync, Thread::Metadata, Thread::Maintenance, Thread::Cleaner];

pub(super) enum MachineEvent {
    Start,
    Wake(Thread),
    /// The process of this other node has closed its connections.
    PeerClosed(i32),
    /// The operator attends to the machine's incident.
    Repair,
    Engine(EngineEvent),
}

struct Process {
    node: Arc<Node>,
    sessions: BTreeMap<(Host, u16), Rc<Session>>,
    /// When each thread runs next.
    wake_at: [i64; THREADS.len()],
}

impl Drop for Process {
    fn drop(&mut self) {
        wire::discard(&self.node);
    }
}

pub(super) struct Machine {
    pub(super) config: BrokerConfig,
    process: Option<Process>,
    pub(super) disk: SimDisk,
    /// A machine without power does not even refuse connections.
    pub(super) has_power: bool,
    /// How far the monotonic clock of the process is ahead of simulated time.
    clock_offset_ms: i64,
    /// How far the wall clock was set since the process started.
    wall_clock_offset_ms: i64,
    pub(super) paused_until: i64,
    pub(super) slow_until: i64,
    pub(super) full_until: i64,
    /// How the process is about to end, and how long it then stays down.
    pub(super) pending_stop: Option<(Loss, i64)>,
    /// The worst loss since the cluster was last healthy.
    pub(super) unrecovered: Option<Loss>,
    pub(super) incident: Option<Incident>,
    /// When the operator ends the incident.
    pub(super) repair_at: i64,
    /// An earlier copy of the log directories.
    pub(super) backup: Volumes,
    /// Whether a bit of its metadata has ever flipped. The node may not read it until much later.
    pub(super) has_corrupt_metadata: bool,
    /// The disks of ended processes. One that is still in use shows a leak.
    former_disks: Vec<SimDisk>,
}

impl Machine {
    pub(super) fn new(id: i32, plan: &Plan, random: &mut Random) -> Result<Machine> {
        let skew_ms = if plan.faults.contains(&FaultKind::ClockSkew) { 20_000 } else { 0 };
        Ok(Machine {
            config: plan.config(id, true)?,
            process: None,
            disk: SimDisk::new(random.below(u64::MAX)),
            has_power: true,
            clock_offset_ms: START_MS + random.between(-skew_ms, skew_ms),
            wall_clock_offset_ms: 0,
            paused_until: 0,
            slow_until: 0,
            full_until: 0,
            pending_stop: None,
            unrecovered: None,
            incident: None,
            repair_at: 0,
            backup: Vec::new(),
            has_corrupt_metadata: false,
            former_disks: Vec::new(),
        })
    }

    pub(super) fn node(&self) -> Option<&Arc<Node>> {
        self.process.as_ref().map(|process| &process.node)
    }

    /// How far the wall clock is behind the true time.
    pub(super) fn wall_clock_lag_ms(&self) -> i64 {
        START_MS - self.clock_offset_ms - self.wall_clock_offset_ms
    }

    /// The connection from a host, or `None` if nothing listens on the port.
    pub(super) fn accept(&mut self, from: Host, port: u16, now: i64) -> Option<Rc<Session>> {
        let Process { node, sessions, .. } = self.process.as_mut()?;
        let listener = self.config.listeners.iter().find(|listener| listener.port == port)?;
        let kind = if port == CONTROLLER_PORT { ListenerType::Controller } else { ListenerType::Broker };
        let address = match from {
            Host::Node(id) => [10, 0, 0, id as u8],
            Host::Client(index, _) => [10, 0, 1, index as u8],
        };
        let session = sessions.entry((from, port)).or_insert_with(|| {
            let _ = node.admit(kind, &listener.name, address.into(), now + self.clock_offset_ms);
            Rc::new(Session::new((address, 50_000).into(), &listener.name, kind))
        });
        Some(Rc::clone(session))
    }

    /// Fails if an ended process still holds its files.
    pub(super) fn check_freed(&mut self) -> Result<()> {
        self.former_disks.retain(SimDisk::is_in_use);
        ensure!(self.former_disks.is_empty(), "a stopped process of node{} is not freed", self.config.node_id);
        Ok(())
    }
}

impl Cluster {
    pub(super) fn machine(&mut self, id: i32) -> &mut Machine {
        &mut self.machines[id as usize]
    }

    /// Starts the node's process after a delay, unless it is running then.
    pub fn start_after(&mut self, id: i32, delay_ms: i64) {
        self.queue.schedule(self.now() + delay_ms, Event::Machine(id, MachineEvent::Start));
    }

    /// Sets a machine's wall clock forward, or back if `ms` is negative. Its monotonic clock goes on.
    pub fn step_wall_clock(&mut self, id: i32, ms: i64) {
        let machine = self.machine(id);
        machine.wall_clock_offset_ms += ms;
        if let Some(node) = machine.node() {
            node.wall_clock().set_offset(machine.wall_clock_offset_ms);
        }
    }

    /// When a paused process handles an event that is due now. Its threads resume in any order.
    pub(super) fn resumes_at(&mut self, id: i32) -> Option<i64> {
        let until = self.machine(id).paused_until;
        (self.now() < until).then(|| until + self.random.between(0, 3))
    }

    pub(super) fn on_machine_event(&mut self, id: i32, event: MachineEvent) -> Result<()> {
        let now = self.now();
        if let Some(at) = self.resumes_at(id) {
            self.queue.schedule(at, Event::Machine(id, event));
            return Ok(());
        }
        let machine = self.machine(id);
        if (1..=now).contains(&machine.full_until) {
            machine.full_until = 0;
            machine.disk.set_capacity(None);
        }
        match (event, &mut machine.process) {
            (MachineEvent::Start, None) => self.start_process(id),
            (MachineEvent::Wake(thread), Some(process)) if process.wake_at[thread as usize] <= now => {
                process.wake_at[thread as usize] = i64::MAX;
                self.run_thread(id, thread)
            }
            (MachineEvent::PeerClosed(peer), Some(process)) => {
                let closed: Vec<_> =
                    process.sessions.extract_if(.., |(from, _), _| *from == Host::Node(peer)).collect();
                self.run_on(id, |node, _| closed.iter().for_each(|(_, session)| node.disconnected(session))).map(drop)
            }
            (MachineEvent::Repair, _) => self.stop_for_repair(id),
            (MachineEvent::Engine(event), Some(_)) => self.on_engine_event(id, event),
            _ => Ok(()),
        }
    }

    fn start_process(&mut self, id: i32) -> Result<()> {
        if !self.prepare_directories(id)? {
            return Ok(());
        }
        trace!("node{id} starts");
        self.network.reset_connections(id, &mut self.queue);
        let (now, seed, outbox) = (self.now(), self.random.below(u64::MAX), self.network.outbox());
        let remote_store = Some(self.store.of_node(id));
        let machine = self.machine(id);
        machine.has_power = true;
        machine.clock_offset_ms += std::mem::take(&mut machine.wall_clock_offset_ms);
        let network = Arc::new(NodeNetwork { id, outbox, disk: machine.disk.clone() });
        let environment = Environment { disk: Arc::new(machine.disk.clone()), network, remote_store, seed: Some(seed) };
        match trace::on_node(id, || Node::open_in(machine.config.clone(), environment, now + machine.clock_offset_ms)) {
            Ok(node) => {
                let wake_at = [i64::MAX; THREADS.len()];
                machine.config.cluster_id = None;
                machine.process = Some(Process { node, sessions: BTreeMap::new(), wake_at });
                let is_misplaced = matches!(machine.incident, Some(Incident::Misplaced(_)));
                ensure!(!is_misplaced, "node{id} starts with a directory that is empty or another node's");
                THREADS.into_iter().for_each(|thread| self.wake(id, thread, 0));
                self.start_engine(id, Vec::new());
                self.after_event(id)
            }
            Err(error) => self.on_failure(id, &error.to_string()),
        }
    }

    /// A process may exit only because of its disk. It is then started again.
    fn on_failure(&mut self, id: i32, reason: &str) -> Result<()> {
        let Machine { disk, incident, .. } = &*self.machine(id);
        let is_excused = incident.as_ref().is_some_and(Incident::excuses_exit);
        ensure!(is_excused || disk.crashed() || disk.capacity().is_some(), "node{id} exits: {reason}");
        trace!("node{id} exits: {reason}");
        self.finish_stop(id);
        Ok(())
    }

    fn wake(&mut self, id: i32, thread: Thread, delay_ms: i64) {
        let at = self.now().saturating_add(delay_ms);
        if let Some(process) = &mut self.machine(id).process
            && at < process.wake_at[thread as usize]
        {
            process.wake_at[thread as usize] = at;
            self.queue.schedule(at, Event::Machine(id, MachineEvent::Wake(thread)));
        }
    }

    fn run_thread(&mut self, id: i32, thread: Thread) -> Result<()> {
        let machine = &self.machines[id as usize];
        let now = self.queue.now + machine.clock_offset_ms;
        let Some(node) = machine.node() else { return Ok(()) };
        let (worked, sleep_ms) = trace::on_node(id, || match thread {
            Thread::Timer => (true, None),
            Thread::Sync => (node.sync_due(now), None),
            Thread::Metadata => (node.metadata_due(now), None),
            Thread::Maintenance => (true, Some((node.run_maintenance(now) - now).clamp(1, 1_000))),
            Thread::Cleaner => (node.clean_dirtiest(&|| now), Some(self.random.between(200, 3_000))),
        });
        let crashed = machine.disk.crashed();
        if let Some(sleep_ms) = sleep_ms {
            self.wake(id, thread, sleep_ms);
        }
        if worked || crashed { self.after_event(id) } else { Ok(()) }
    }

    /// Calls a node with the time of its clock, if it is running.
    pub(super) fn run_on<T>(&mut self, id: i32, work: impl FnOnce(&Arc<Node>, i64) -> T) -> Result<Option<T>> {
        let machine = &self.machines[id as usize];
        let Some(node) = machine.node() else { return Ok(None) };
        let result = trace::on_node(id, || work(node, self.now() + machine.clock_offset_ms));
        self.after_event(id)?;
        Ok(Some(result))
    }

    /// Fires a node's timers, checks the invariants, sends its messages and schedules its threads.
    fn after_event(&mut self, id: i32) -> Result<()> {
        self.events += 1;
        let machine = &mut self.machines[id as usize];
        let now = self.queue.now + machine.clock_offset_ms;
        let Some(Process { node, wake_at, .. }) = &mut machine.process else { return Ok(()) };
        let deadline = trace::on_node(id, || node.tick(now));
        if machine.disk.crashed() {
            self.finish_stop(id);
            return Ok(());
        }
        // The invariants read from a failed directory too.
        let failure = machine.disk.set_failure(None);
        self.invariants.check_node(node, self.queue.now)?;
        machine.disk.set_failure(failure);
        self.network.transmit(&mut self.queue);
        self.store.transmit(&mut self.queue);
        match node.status() {
            NodeStatus::Starting | NodeStatus::Ready => {}
            NodeStatus::Failed(reason) => return self.on_failure(id, &reason),
            NodeStatus::ShutDown => {
                trace::on_node(id, || {
                    node.drain();
                    node.stop();
                    while node.sync_due(now) {}
                    node.close(now);
                });
                self.finish_stop(id);
                return Ok(());
            }
        }
        let (wake_at, disk_ms_max) = (*wake_at, if self.queue.now < machine.slow_until { 2_500 } else { 12 });
        self.wake(id, Thread::Timer, deadline.saturating_sub(now).max(1));
        for thread in [Thread::Sync, Thread::Metadata] {
            if wake_at[thread as usize] == i64::MAX {
                let delay_ms = self.random.between(0, disk_ms_max);
                self.wake(id, thread, delay_ms);
            }
        }
        Ok(())
    }

    /// Ends a process as `pending_stop` says, and schedules its next start.
    pub(super) fn finish_stop(&mut self, id: i32) {
        let (loss, downtime_ms) = self.machine(id).pending_stop.unwrap_or((Loss::Process, 1_000));
        self.crash(id, loss);
        self.start_after(id, downtime_ms);
    }

    /// Kills a node's process or cuts its machine's power. It stays down until it is started or the cluster recovers.
    pub fn crash(&mut self, id: i32, loss: Loss) {
        trace!("node{id} {}", if loss == Loss::Power { "loses power" } else { "ends" });
        let machine = self.machine(id);
        let disk = machine.disk.restart(loss);
        machine.former_disks.retain(SimDisk::is_in_use);
        machine.former_disks.push(std::mem::replace(&mut machine.disk, disk));
        (machine.process, machine.pending_stop, machine.paused_until) = (None, None, 0);
        machine.has_power = loss == Loss::Process;
        if machine.unrecovered != Some(Loss::Power) {
            machine.unrecovered = Some(loss);
        }
        self.engines.end(id);
        self.store.process_ended(id, &mut self.queue);
        self.invariants.forget_node(id);
        self.network.process_ended(id, &mut self.queue);
        if loss == Loss::Process {
            self.network.reset_connections(id, &mut self.queue);
            for peer in self.plan.topology.nodes() {
                let at = self.now() + self.random.between(1, self.plan.latency_ms_max);
                self.queue.schedule(at, Event::Machine(peer, MachineEvent::PeerClosed(id)));
            }
        }
    }
}
