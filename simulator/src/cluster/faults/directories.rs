//! Faults of whole directories, and what the operator does about them. A machine has one such incident at a time. Volumes
//! change only while the node is down, just before its next start.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use andiron_metadata::{features, snapshot};
use andiron_protocol::Uuid;
use andiron_storage::disk::{read_small, replace_small};
use andiron_storage::{Disk as _, LogDir, MetaProperties};
use anyhow::Result;

use crate::Loss;
use crate::cluster::machine::MachineEvent;
use crate::cluster::plan::CLUSTER_ID;
use crate::cluster::trace::trace;
use crate::cluster::{Cluster, Event, FaultKind, START_MS, Topology};
use crate::disk::{Failure, Volume};

/// The interval at which the operator looks again at something that is not ready.
const RETRY_MS: i64 = 500;

type Dir = &'static str;

/// Volumes by the place where they are mounted.
pub(in crate::cluster) type Volumes = Vec<(Dir, Volume)>;

pub(in crate::cluster) enum Incident {
    /// These volumes, empty or of another node, are about to be mounted.
    Misplace(Volumes),
    /// The node's own volumes wait to be mounted again. It must refuse to start.
    Misplaced(Volumes),
    /// Two of the node's volumes are about to change places.
    Swap(Dir, Dir),
    Swapped(Dir, Dir),
    /// A directory has I/O errors until it is repaired or replaced.
    Failed {
        dir: Dir,
        is_lost: bool,
    },
    /// Older copies are about to be mounted for good.
    Restore(Volumes),
    /// These directories are about to be emptied and formatted.
    Replace(Vec<Dir>),
    /// The same for all directories of a controller whose metadata log had this epoch and end offset.
    ReplaceController(i32, i64),
}

impl Incident {
    /// Whether the node may exit or refuse to start.
    pub(in crate::cluster) fn excuses_exit(&self) -> bool {
        matches!(self, Incident::Misplaced(_) | Incident::Swapped(..) | Incident::Failed { .. })
    }
}

impl Cluster {
    /// Copies a node's log directories, for a later [`FaultKind::StaleDirectory`].
    pub fn back_up(&mut self, id: i32) {
        let dirs = self.plan.log_dirs();
        let machine = self.machine(id);
        machine.backup = dirs.iter().map(|dir| (*dir, machine.disk.volume(Path::new(dir)))).collect();
    }

    /// The content of a file in the folder of a node's metadata log.
    pub fn metadata_file(&self, id: i32, name: &str) -> Result<Option<Vec<u8>>> {
        Ok(read_small(&self.machines[id as usize].disk, &self.metadata_folder(id).join(name))?)
    }

    pub(super) fn metadata_folder(&self, id: i32) -> PathBuf {
        Path::new(self.plan.metadata_dir(id)).join("__cluster_metadata-0")
    }

    /// One of the elements, or all.
    fn one_or_all<T>(&mut self, all: Vec<T>) -> Vec<T> {
        let count = self.random.pick(&[1, all.len()]);
        self.random.sample(all, count)
    }

    pub(super) fn unmount(&mut self, id: i32, ms: i64) -> Result<()> {
        let dirs = self.one_or_all(self.plan.dirs(id));
        self.leave_founding_settings(id)?;
        self.begin(id, Incident::Misplace(dirs.into_iter().map(|dir| (dir, Volume::default())).collect()), ms)
    }

    pub(super) fn swap(&mut self, id: i32, ms: i64) -> Result<()> {
        let dirs = self.random.sample(self.plan.dirs(id), 2);
        let incident = match dirs[..] {
            [first, second] if !self.random.one_in(4) => Incident::Swap(first, second),
            _ => {
                // Skips machines that may have a volume of this node, or an empty one.
                let others = self.plan.topology.nodes().filter(|other| *other != id);
                let mut others = others.map(|other| &self.machines[other as usize]);
                let Some(other) = others.find(|other| other.incident.is_none()) else { return Ok(()) };
                Incident::Misplace(vec![(dirs[0], other.disk.volume(Path::new(self.plan.log_dirs()[0])))])
            }
        };
        self.begin(id, incident, ms)
    }

    pub(super) fn restore_backup(&mut self, id: i32, ms: i64) -> Result<()> {
        let backup = self.machine(id).backup.clone();
        let volumes = self.one_or_all(backup);
        self.machine(id).unrecovered = Some(Loss::Power);
        self.begin(id, Incident::Restore(volumes), ms)
    }

    pub(super) fn replace_disk(&mut self, id: i32, ms: i64) -> Result<()> {
        let dirs = self.one_or_all(self.plan.log_dirs().to_vec());
        self.machine(id).unrecovered = Some(Loss::Power);
        self.begin(id, Incident::Replace(dirs), ms)
    }

    pub(super) fn replace_node(&mut self, id: i32, ms: i64) -> Result<()> {
        let quorum = self.machine(id).node().map(|node| node.quorum_status());
        let incident = match quorum.filter(|_| self.plan.topology.controllers().contains(&id)) {
            Some(quorum) => Incident::ReplaceController(quorum.epoch, quorum.log_end),
            None => Incident::Replace(self.plan.dirs(id)),
        };
        self.leave_founding_settings(id)?;
        self.crash(id, Loss::Power);
        self.machine(id).incident = Some(incident);
        self.start_after(id, ms);
        Ok(())
    }

    pub(super) fn fail_directory(&mut self, id: i32, ms: i64) {
        let dir = self.random.pick(&self.plan.dirs(id));
        let has_votes = self.plan.topology.controllers().contains(&id) && dir == self.plan.metadata_dir(id);
        let is_lost = !has_votes && self.may_lose_disk(id) && self.random.one_in(2);
        let failure = Failure { dir: dir.into(), is_readable: self.random.one_in(2) };
        trace!("{failure:?}, to be {}", if is_lost { "replaced" } else { "repaired" });

        let machine = self.machine(id);
        machine.disk.set_failure(Some(failure));
        machine.incident = Some(Incident::Failed { dir, is_lost });
        if is_lost {
            machine.unrecovered = Some(Loss::Power);
        }
        self.repair_after(id, ms);
    }

    /// A node whose settings name no other node founds a cluster on empty disks, as a single node must, and has no
    /// source for metadata that it cannot read.
    pub(super) fn leave_founding_settings(&mut self, id: i32) -> Result<()> {
        self.machine(id).config = self.plan.config(id, false)?;
        Ok(())
    }

    /// Stops the node, so that the incident takes effect at its next start, and has it repaired after `ms`.
    fn begin(&mut self, id: i32, incident: Incident, ms: i64) -> Result<()> {
        let downtime_ms = self.random.between(1, ms);
        self.machine(id).incident = Some(incident);
        self.repair_after(id, ms);
        self.stop(id, downtime_ms)
    }

    /// Ends a node's process, in half of the cases with a controlled shutdown.
    pub(super) fn stop(&mut self, id: i32, downtime_ms: i64) -> Result<()> {
        if self.allows(FaultKind::Restart, id) && self.random.one_in(2) {
            return self.restart(id, downtime_ms);
        }
        self.crash(id, Loss::Process);
        self.start_after(id, downtime_ms);
        Ok(())
    }

    pub(super) fn repair_after(&mut self, id: i32, ms: i64) {
        let at = self.now() + ms;
        self.machine(id).repair_at = at;
        self.queue.schedule(at, Event::Machine(id, MachineEvent::Repair));
    }

    /// Restarts a node that still runs when its incident is to be repaired.
    pub(in crate::cluster) fn stop_for_repair(&mut self, id: i32) -> Result<()> {
        let (now, machine) = (self.now(), &self.machines[id as usize]);
        if machine.incident.is_none() || now < machine.repair_at {
            return Ok(());
        }
        self.queue.schedule(now + RETRY_MS, Event::Machine(id, MachineEvent::Repair));
        if machine.node().is_some() && machine.pending_stop.is_none() { self.stop(id, RETRY_MS) } else { Ok(()) }
    }

    /// Takes the next step of a stopped node's incident. Returns whether the node is started now.
    pub(in crate::cluster) fn prepare_directories(&mut self, id: i32) -> Result<bool> {
        let is_due = self.now() >= self.machine(id).repair_at;
        let Some(incident) = self.machine(id).incident.take() else {
            // A copy would bring a flipped bit back when the invariants take it for repaired.
            let is_corrupt = self.invariants.corruption.is_some_and(|corruption| corruption.node == id);
            if !self.machine(id).backup.is_empty() && !is_corrupt && self.random.one_in(2) {
                self.back_up(id);
            }
            return Ok(true);
        };
        self.machine(id).incident = match incident {
            Incident::Misplace(volumes) => Some(Incident::Misplaced(self.mount(id, "a wrong volume", volumes)?)),
            Incident::Misplaced(volumes) if is_due => self.mount(id, "its own volume", volumes).map(|_| None)?,
            Incident::Restore(volumes) => self.mount(id, "an older copy", volumes).map(|_| None)?,
            // Volumes that were formatted and never used are alike: the node would rightly take them as they are mounted.
            Incident::Swap(..) if !self.has_metadata_log(id) => None,
            Incident::Swap(first, second) => {
                self.exchange(id, first, second).map(|()| Some(Incident::Swapped(first, second)))?
            }
            Incident::Swapped(first, second) if is_due => self.exchange(id, first, second).map(|()| None)?,
            Incident::Failed { dir, is_lost } if is_due => {
                self.machine(id).disk.set_failure(None);
                if is_lost {
                    self.format(id, dir)?;
                }
                None
            }
            Incident::Replace(dirs) => {
                dirs.into_iter().try_for_each(|dir| self.format(id, dir).map(drop)).map(|()| None)?
            }
            Incident::ReplaceController(epoch, end) if self.others_have_metadata(id, epoch, end) => {
                self.format_controller(id).map(|()| None)?
            }
            waiting => Some(waiting),
        };
        let is_waiting = matches!(self.machine(id).incident, Some(Incident::ReplaceController(..)));
        if is_waiting {
            self.start_after(id, RETRY_MS);
        }
        Ok(!is_waiting)
    }

    /// Whether the other controllers have applied a metadata log up to this point, so that no vote or acknowledgement that
    /// a controller gave until then matters any more.
    pub(super) fn others_have_metadata(&self, id: i32, epoch: i32, end: i64) -> bool {
        self.plan.topology.controllers().filter(|other| *other != id).all(|other| {
            let image = self.machines[other as usize].node().map(|node| node.image());
            image.is_some_and(|image| (image.epoch(), image.offset() + 1) >= (epoch, end))
        })
    }

    fn has_metadata_log(&self, id: i32) -> bool {
        let folder = self.metadata_folder(id);
        let is_used = |name: &str| name.ends_with(".log") || name == "quorum-state";
        self.machines[id as usize].disk.list(&folder).is_ok_and(|files| files.iter().any(|file| is_used(&file.name)))
    }

    /// Returns the volumes that were there.
    fn mount(&mut self, id: i32, what: &str, volumes: Volumes) -> Result<Volumes> {
        let disk = &self.machine(id).disk;
        let mount = |(dir, volume)| {
            trace!("node{id} gets {what} at {dir}");
            Ok((dir, disk.mount(Path::new(dir), volume)?))
        };
        volumes.into_iter().map(mount).collect()
    }

    fn exchange(&mut self, id: i32, first: Dir, second: Dir) -> Result<()> {
        let volumes = [(first, second), (second, first)];
        let volumes = volumes.map(|(to, from)| (to, self.machine(id).disk.volume(Path::new(from))));
        self.mount(id, "its other volume", volumes.into()).map(drop)
    }

    /// Mounts a new disk and does what `kafka-storage format` does. Returns the directory's id.
    fn format(&mut self, id: i32, dir: Dir) -> Result<Uuid> {
        trace!("node{id} gets a new disk at {dir}");
        let directory_id = Uuid::from_u64_pair(self.random.below(1 << 62), self.random.below(u64::MAX));
        // On a disk of its own, so that the machine's other faults do not hit the operator.
        let (disk, path) = (crate::SimDisk::new(0), Path::new(dir));
        let meta = MetaProperties { cluster_id: CLUSTER_ID.to_owned(), node_id: id, directory_id };
        LogDir::open(Arc::new(disk.clone()), path)?.write_meta_properties(&meta)?;
        disk.remove_file(&path.join(".lock"))?;
        let bootstrap = snapshot::bootstrap(&features::fresh_cluster(), START_MS)?;
        replace_small(&disk, &path.join("bootstrap.checkpoint"), &bootstrap)?;
        self.machine(id).disk.mount(path, disk.volume(path))?;
        Ok(directory_id)
    }

    fn format_controller(&mut self, id: i32) -> Result<()> {
        for dir in self.plan.dirs(id) {
            let directory_id = self.format(id, dir)?;
            if dir == self.plan.metadata_dir(id) && self.plan.topology == Topology::Dynamic && !self.plan.auto_join {
                self.clients.spawn_voter_replacement(&mut self.queue, id, directory_id);
            }
        }
        Ok(())
    }
}
