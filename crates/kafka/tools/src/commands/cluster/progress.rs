//! Prints what a run of the balancer is doing.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use andiron_client::Admin;
use andiron_metadata::balance::settings::{MOVING, NEW_REPLICAS, NewReplica, STATUS};

use super::run::ClusterConfigs;
use crate::print::print_line;

/// Longer than the window of a throttle, which is 11 seconds by default.
const GROWTH_INTERVAL: Duration = Duration::from_secs(15);

/// What was printed and measured last.
pub(super) struct Progress {
    status: String,
    replicas: Vec<NewReplica>,
    measured_at: Instant,
    copied_bytes: i64,
    is_stalled: bool,
}

impl Progress {
    pub(super) fn new() -> Progress {
        let measured_at = Instant::now();
        Progress { status: String::new(), replicas: Vec::new(), measured_at, copied_bytes: 0, is_stalled: false }
    }

    pub(super) async fn print(&mut self, admin: &Admin, configs: &ClusterConfigs) {
        let status = configs.text(STATUS);
        if status != self.status && status != MOVING {
            print_line(format_args!("The run is {status}. It goes on if you end this command."));
        }
        let replicas = NewReplica::parse_list(configs.text(NEW_REPLICAS));
        if let Some(replica) = replicas.iter().find(|it| !self.replicas.contains(it)) {
            print_line(format_args!("Copying {}", named(replica, replicas.len())));
        }

        if status != self.status || replicas != self.replicas {
            *self = Progress { status: status.to_owned(), replicas, ..Progress::new() };
        } else if status == MOVING && self.measured_at.elapsed() >= GROWTH_INTERVAL {
            self.check_growth(admin).await;
        }
    }

    /// The controller does not learn of a failed disk, a missing tier or a corrupt batch as the cause of a move's delay.
    async fn check_growth(&mut self, admin: &Admin) {
        let copied_bytes = copied_bytes(admin, &self.replicas).await;
        let is_stalled = copied_bytes == self.copied_bytes;
        if let Some(replica) = self.replicas.first().filter(|_| is_stalled && !self.is_stalled) {
            print_line(format_args!(
                "No progress in copying {}. The logs of that broker and of the leader may say why.",
                named(replica, self.replicas.len())
            ));
        }
        self.measured_at = Instant::now();
        self.copied_bytes = copied_bytes;
        self.is_stalled = is_stalled;
    }
}

fn named(NewReplica { topic, index, broker, .. }: &NewReplica, count: usize) -> String {
    let others = if count > 1 { format!(", and {} more", count - 1) } else { String::new() };
    format!("{topic}-{index} to broker {broker}{others}")
}

/// A broker that does not answer counts as empty.
async fn copied_bytes(admin: &Admin, replicas: &[NewReplica]) -> i64 {
    let mut bytes = 0;
    for broker in BTreeSet::from_iter(replicas.iter().map(|replica| replica.broker)) {
        let dirs = admin.describe_log_dirs(broker).await.unwrap_or_default();
        for held in dirs.iter().flat_map(|dir| &dir.replicas) {
            let at = &held.partition;
            let is_new =
                replicas.iter().any(|it| it.broker == broker && it.index == at.partition && *it.topic == *at.topic);
            bytes += if is_new { held.size } else { 0 };
        }
    }
    bytes
}
