//! While the balancer is on, each broker evens out its own log directories.

use std::sync::Arc;

use andiron_broker_context::Component as _;
use andiron_metadata::balance::disks::{self, Disk};
use andiron_metadata::balance::settings::Settings;
use andiron_metadata::balance::{partition_obstacle, planner, room};
use andiron_metadata::config::Effective;

use super::ReplicaManager;
use super::dirs::LogDirDescription;

impl ReplicaManager {
    /// Requests the next moves, if the interval has passed, no replica is moving and the cluster is healthy.
    pub fn balance_disks(&self, now: i64) {
        if self.config().log_dirs.len() < 2 {
            return;
        }
        let snapshot = self.snapshot();
        let effective = Effective::new(&self.config().settings, &snapshot.image);
        let settings = Settings::read(&effective);
        if !self.is_disk_round_due(&settings, now) || partition_obstacle(&snapshot.image, &settings).is_some() {
            return;
        }

        let dirs = self.describe_log_dirs();
        let cordoned = self.cordoned_dirs(&snapshot.image);
        if dirs.iter().any(|dir| dir.offline) || !have_equal_sizes(&dirs) {
            return;
        }
        let described = dirs.iter().enumerate().map(|(at, dir)| disk(dir, cordoned.contains(&at)));
        let mut layout = disks::layout(described.collect(), &settings);
        self.maintenance.lock().peaks.apply(&mut layout, &effective, &settings, now);
        if !planner::is_uneven(&layout, settings.tolerance) {
            return;
        }
        for change in planner::plan(&layout, settings.tolerance, settings.round_limit()).changes {
            let dir = dirs[change.to[0] as usize].path.as_str();
            // A move that is refused is planned again in the next round.
            if self.begin_move(&change.topic, change.index, dir).is_ok() {
                let partition = format!("{}-{}", change.topic, change.index);
                tracing::info!(partition, dir, bytes = change.bytes, "the balancer moves a log to another directory");
            }
        }
    }

    fn is_disk_round_due(&self, settings: &Settings, now: i64) -> bool {
        let mut maintenance = self.maintenance.lock();
        let last = *maintenance.last_disk_round.get_or_insert(now);
        let is_idle = maintenance.moves.is_empty() && !settings.is_busy();
        let is_due = settings.is_enabled && is_idle && now - last >= settings.interval_ms;
        if is_due {
            maintenance.last_disk_round = Some(now);
        }
        is_due
    }
}

/// Within a tenth. Equal bytes would fill a smaller disk.
fn have_equal_sizes(dirs: &[LogDirDescription]) -> bool {
    let sizes = || dirs.iter().filter_map(|dir| dir.space).map(|space| space.total);
    sizes().min() >= sizes().max().map(|largest| largest - largest / 10)
}

fn disk(dir: &LogDirDescription, is_cordoned: bool) -> Disk {
    Disk {
        is_cordoned,
        room: dir.space.and_then(|space| room(space.total.try_into().ok()?, space.usable.try_into().ok()?)),
        replicas: dir.partitions.iter().map(|it| (Arc::clone(&it.topic), it.index, it.size())).collect(),
    }
}
