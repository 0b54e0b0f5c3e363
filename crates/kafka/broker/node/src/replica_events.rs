//! Passes what a partition reports to the layer that acts on it.

use andiron_broker_context::Component as _;
use andiron_broker_context::metrics::Metrics;
use andiron_broker_partitions::holds::{Holds, HoldsCallback};
use andiron_broker_partitions::limits::HOLDS_TIMEOUT_MS;
use andiron_broker_partitions::partition::{Partition, PartitionId, PartitionTier, ReplicaListener};
use andiron_broker_partitions::replication::start_repair;
use andiron_broker_quorum::status::NodeStatus;
use andiron_jobs::api::{Request, Response};

use crate::node::Node;

impl ReplicaListener for Node {
    fn isr_proposed(&self, id: PartitionId) {
        self.isr_proposals.enqueue(id);
    }

    fn corruption_found(&self, id: PartitionId) {
        // A coordinator may have failed to load the log.
        let node = self.me.clone();
        let repaired = move |now| node.upgrade().iter().for_each(|node| node.reconcile_coordinators(now));
        self.replicas.schedule(self.replicas.now(), move |replicas, _| start_repair(replicas, id, Box::new(repaired)));
    }

    fn flush_after(&self, id: PartitionId, delay_ms: i64) {
        self.replicas.schedule(self.replicas.now().saturating_add(delay_ms), move |replicas, _| {
            replicas.snapshot().partition(id).into_iter().for_each(Partition::flush);
        });
    }

    fn start_writeback(&self, id: PartitionId) {
        self.replicas.spawn_disk_job(move |replicas, now| {
            replicas.snapshot().partition(id).into_iter().for_each(|partition| partition.write_back(now));
        });
    }

    fn request_holds(&self, now: i64, done: HoldsCallback) {
        // The metadata of a starting node may be older than the first job.
        if self.status() != NodeStatus::Ready {
            return done(Holds::Unknown);
        }
        self.call_jobs(now, Request::Holds, HOLDS_TIMEOUT_MS, |answer| match answer {
            Ok(Response::Holds(holds)) => done(Holds::new(holds)),
            other => {
                tracing::debug!(answer = ?other, "cannot get the positions of jobs; all records count as unread");
                done(Holds::Unknown);
            }
        });
    }

    fn tier(&self) -> Option<&dyn PartitionTier> {
        Some(self.tier.as_deref()?)
    }

    fn metrics(&self) -> &Metrics {
        &self.context.metrics
    }

    fn log_failed(&self, id: PartitionId) {
        let node = self.me.clone();
        self.replicas.spawn_disk_job(move |replicas, now| {
            if let Some(node) = node.upgrade()
                && replicas.fail_directory_of(id, now)
            {
                node.reconcile_coordinators(now);
                node.quorum.heartbeat_soon();
            }
        });
    }
}
