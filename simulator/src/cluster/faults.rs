//! The faults, and the rules that keep their combinations within what the cluster promises to survive.

use std::collections::BTreeSet;
use std::io::IoSlice;
use std::path::Path;

use andiron_storage::{Disk as _, OpenMode};
use anyhow::Result;
use clap::ValueEnum;

use super::Cluster;
use super::invariants::Corruption;
use super::network::{Host, NetworkFaults};
use super::plan::ORDERS;
use super::trace::trace;
use crate::Loss;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum FaultKind {
    /// kill -9, between two events or at a disk operation, also during startup
    Kill,
    /// One machine loses unsynced writes, some of them torn
    PowerLoss,
    /// All machines lose power at once, with andiron.fsync=always
    Blackout,
    /// Controlled shutdown and start
    Restart,
    /// A broker comes back with empty log directories
    ReplacedDisk,
    /// One bit changes in a closed segment of one replica
    BitFlip,
    /// A disk has at most 4,000 free bytes
    FullDisk,
    /// A sync takes up to 2.5 seconds
    SlowDisk,
    /// SIGSTOP and SIGCONT
    Pause,
    /// Clocks differ by up to 40 seconds and step in both directions
    ClockSkew,
    /// One or two nodes are cut off from the other nodes, but not from clients
    Partition,
    /// Some links of a node fail in one direction
    OneWayPartition,
    /// Connections to a running node are refused
    RefusedConnections,
    /// Messages are lost and connections break
    MessageLoss,
    /// Messages take up to six seconds
    MessageDelay,
    /// Requests arrive a second time, up to eight seconds later
    Duplication,
    /// All processes are killed at once, and one machine may lose power too
    KillAll,
}

impl FaultKind {
    /// The faults that every seed must survive.
    pub fn defaults() -> BTreeSet<FaultKind> {
        FaultKind::value_variants().iter().copied().collect()
    }

    /// Its name on the command line.
    pub(super) fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }
}

impl Cluster {
    /// Runs for `ms` with random faults of the plan. They overlap, and each ends by itself.
    pub fn inject_faults(&mut self, ms: i64) -> Result<()> {
        let end = self.now() + ms;
        let interval_ms_max = self.random.pick(&[1_500, 3_000, 6_000]);
        while self.now() < end {
            // Some faults hit the recovery from the previous one.
            let interval_ms_max = if self.random.one_in(4) { 300 } else { interval_ms_max };
            let interval_ms = self.random.between(0, interval_ms_max);
            self.run_for(interval_ms)?;
            if self.check_healthy().is_ok() {
                self.machines.iter_mut().for_each(|machine| machine.unrecovered = None);
                self.invariants.corruption = None;
            }
            let id = self.choose_node();
            let allowed: Vec<_> = self.plan.faults.iter().copied().filter(|kind| self.allows(*kind, id)).collect();
            if !allowed.is_empty() {
                let (kind, ms_max) = (self.random.pick(&allowed), self.random.pick(&[300, 3_000, 6_000, 12_000]));
                let ms = self.random.between(1, ms_max);
                self.inject(kind, id, ms)?;
            }
        }
        Ok(())
    }

    fn choose_node(&mut self) -> i32 {
        let any = self.random.below(self.machines.len() as u64) as i32;
        let candidates = [any, any, self.controller(), self.leader(ORDERS, 0)];
        self.random.pick(&candidates).max(0)
    }

    /// Whether the cluster promises to keep its committed records if this fault is added to the current ones.
    fn allows(&self, kind: FaultKind, id: i32) -> bool {
        let machine = &self.machines[id as usize];
        let others = || (0..).zip(&self.machines).filter(|(other, _)| *other != id).map(|(_, machine)| machine);
        let other_lost_data = others().any(|other| other.unrecovered == Some(Loss::Power));
        let other_stopped = others().any(|other| other.unrecovered.is_some() || other.full_until > 0);
        let may_stop = machine.pending_stop.is_none();
        match kind {
            FaultKind::Kill | FaultKind::FullDisk => may_stop,
            FaultKind::Restart => may_stop && machine.node().is_some() && machine.paused_until <= self.now(),
            FaultKind::PowerLoss => {
                // With min.insync.replicas=1, any other fault can make this machine the last in-sync replica.
                (self.plan.min_isr > 1 || self.plan.fsync_always)
                    && !other_lost_data
                    && !self.invariants.serves_unsynced(id)
            }
            FaultKind::Blackout => {
                let is_synced = |id| !self.invariants.serves_unsynced(id);
                let has_data = !other_lost_data && machine.unrecovered != Some(Loss::Power);
                self.plan.fsync_always && has_data && self.plan.topology.nodes().all(is_synced)
            }
            FaultKind::ReplacedDisk | FaultKind::BitFlip => {
                let is_replicated = self.plan.min_isr > 1 && !other_stopped && self.check_healthy().is_ok();
                is_replicated && self.plan.topology.brokers().contains(&id)
            }
            _ => true,
        }
    }

    /// Starts a fault that lasts for `ms`. `Blackout`, `KillAll` and the faults of messages affect all nodes.
    pub fn inject(&mut self, kind: FaultKind, id: i32, ms: i64) -> Result<()> {
        trace!("FAULT {} of node{id} for {ms} ms", kind.name());
        *self.faults.entry(kind.name()).or_default() += 1;
        let until = self.now() + ms;
        match kind {
            FaultKind::Kill => self.crash_soon(id, Loss::Process, ms),
            FaultKind::PowerLoss => self.crash_soon(id, Loss::Power, ms),
            FaultKind::Blackout => {
                for id in self.plan.topology.nodes() {
                    let downtime_ms = self.random.between(1, ms);
                    self.crash(id, Loss::Power);
                    self.start_after(id, downtime_ms);
                }
            }
            FaultKind::KillAll => {
                let loses_power = self.allows(FaultKind::PowerLoss, id).then_some(id);
                for id in self.plan.topology.nodes() {
                    let downtime_ms = self.random.between(1, ms);
                    self.crash(id, if loses_power == Some(id) { Loss::Power } else { Loss::Process });
                    self.start_after(id, downtime_ms);
                }
            }
            FaultKind::Restart => {
                self.machine(id).pending_stop = Some((Loss::Process, ms));
                self.machine(id).unrecovered.get_or_insert(Loss::Process);
                self.run_on(id, |node, now| node.begin_shutdown(now))?;
            }
            FaultKind::ReplacedDisk => {
                self.crash(id, Loss::Power);
                for dir in self.plan.log_dirs() {
                    self.machine(id).disk.remove_dir_all(Path::new(dir))?;
                }
                self.machine(id).disk.sync_dir(Path::new("/"))?;
                self.start_after(id, ms);
            }
            FaultKind::BitFlip => self.flip_bit(id)?,
            FaultKind::FullDisk => {
                let free = self.random.below(4_000);
                let machine = self.machine(id);
                machine.disk.set_capacity(Some(machine.disk.used() + free));
                machine.full_until = until;
            }
            FaultKind::SlowDisk => self.machine(id).slow_until = until,
            FaultKind::Pause => self.machine(id).paused_until = until,
            FaultKind::ClockSkew => {
                let step_ms = self.random.between(-ms / 4, ms);
                self.step_wall_clock(id, step_ms);
            }
            FaultKind::Partition => {
                let second = if self.random.one_in(3) { self.choose_node() } else { id };
                self.isolate(&[id, second], ms);
            }
            FaultKind::OneWayPartition | FaultKind::RefusedConnections => self.break_links(kind, id, until),
            FaultKind::MessageLoss => self.network.faults.loss_until = until,
            FaultKind::MessageDelay => self.network.faults.delay_until = until,
            FaultKind::Duplication => self.network.faults.duplication_until = until,
        }
        Ok(())
    }

    /// Cuts the links between these nodes and the other nodes for `ms`.
    pub fn isolate(&mut self, ids: &[i32], ms: i64) {
        trace!("nodes {ids:?} are isolated");
        let until = self.now() + ms;
        for outside in self.plan.topology.nodes().filter(|id| !ids.contains(id)).map(Host::Node) {
            for inside in ids.iter().copied().map(Host::Node) {
                self.network.faults.blocked.extend([((inside, outside), until), ((outside, inside), until)]);
            }
        }
    }

    fn break_links(&mut self, kind: FaultKind, id: i32, until: i64) {
        let peers: Vec<_> = self.plan.topology.nodes().filter(|peer| *peer != id).map(Host::Node).collect();
        let count = 1 + self.random.below(peers.len() as u64) as usize;
        let refuses = kind == FaultKind::RefusedConnections;
        let inbound = refuses || self.random.one_in(2);
        let links = if refuses { &mut self.network.faults.refusing } else { &mut self.network.faults.blocked };
        for peer in self.random.sample(peers, count) {
            let (from, to) = if inbound { (peer, Host::Node(id)) } else { (Host::Node(id), peer) };
            trace!("the link from {from} to {to} fails");
            links.insert((from, to), until);
        }
    }

    /// Crashes a node now or at one of its next disk operations, which for a stopped node are those of its start.
    fn crash_soon(&mut self, id: i32, loss: Loss, downtime_ms: i64) {
        // Where commits wait for the disk, a later moment may be one at which the node serves unsynced records.
        let awaits_disk = self.plan.min_isr == 1 || self.plan.fsync_always;
        let at_once = self.random.one_in(2) || (loss == Loss::Power && awaits_disk);
        let operations = 1 + self.random.below(80);
        let machine = self.machine(id);
        machine.pending_stop = Some((loss, downtime_ms));
        if machine.unrecovered != Some(Loss::Power) {
            machine.unrecovered = Some(loss);
        }
        if at_once {
            self.finish_stop(id);
        } else {
            machine.disk.crash_at(machine.disk.operations() + operations);
        }
    }

    fn flip_bit(&mut self, id: i32) -> Result<()> {
        let disk = self.machine(id).disk.clone();
        let mut dirs = self.plan.log_dirs().iter().map(|dir| Path::new(dir).join(format!("{ORDERS}-0")));
        let Some(dir) = dirs.find(|dir| disk.exists(dir)) else { return Ok(()) };
        let Some(status) = self.machine(id).node().and_then(|node| node.replica_status(ORDERS, 0)) else {
            return Ok(());
        };
        let Some(topic) = self.image().topic(ORDERS).map(|topic| topic.id) else { return Ok(()) };
        let bases: Vec<i64> =
            disk.list(&dir)?.iter().filter_map(|entry| entry.name.strip_suffix(".log")?.parse().ok()).collect();
        // The invariants must have read the records before they become unreadable.
        let segments = bases.windows(2).filter(|bounds| bounds[1] <= status.high_watermark).collect();
        let Some(&[base, end]) = self.random.sample(segments, 1).pop() else { return Ok(()) };
        self.invariants.corruption = Some(Corruption { node: id, partition: (topic, 0), end });
        let path = dir.join(format!("{base:020}.log"));
        let file = disk.open(&path, OpenMode::Write)?;
        let (position, mut byte) = (self.random.below(file.size()?), [0]);
        trace!("a bit flips at byte {position} of {}", path.display());
        file.read_exact_at(&mut byte, position)?;
        byte[0] ^= 1 << self.random.below(8);
        file.write_at(&[IoSlice::new(&byte)], position)?;
        file.sync_data()?;
        self.machine(id).unrecovered = Some(Loss::Power);
        Ok(())
    }

    /// Ends all faults and starts the nodes that are down.
    pub(super) fn heal(&mut self) {
        trace!("FAULTS END");
        self.network.faults = NetworkFaults::default();
        for id in self.plan.topology.nodes() {
            let machine = self.machine(id);
            (machine.slow_until, machine.full_until) = (0, 0);
            machine.disk.set_capacity(None);
            if machine.disk.cancel_crash() {
                machine.pending_stop = None;
            }
            self.start_after(id, 0);
        }
    }
}
