//! Passes what a partition reports to the layer that acts on it.

use andiron_broker_context::Component as _;
use andiron_broker_context::metrics::Metrics;
use andiron_broker_partitions::partition::{Partition, PartitionId, ReplicaListener};
use andiron_broker_partitions::replication::start_repair;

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
