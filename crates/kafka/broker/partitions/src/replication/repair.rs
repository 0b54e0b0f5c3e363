//! Finds corrupt batches with a slow scan of all replicated logs (the scrub), and repairs those that it or a read has found.
//! A repair tries the other replicas in turn. If none has the batch, it corrects a single flipped bit from the checksum.

use std::sync::Arc;

use parking_lot::Mutex;

use andiron_broker_context::Component as _;
use andiron_broker_context::network::DEBUGGING_REPLICA;
use andiron_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use andiron_protocol::messages::{BrokerId, FetchRequest};

use super::fetcher::FETCH_VERSION;
use crate::limits::{REPAIR_BYTES_MAX, REPAIR_TIMEOUT_MS, SCRUB_BURST_MS_MAX, SCRUB_STEP_BYTES};
use crate::partition::{Partition, PartitionId};
use crate::replicas::ReplicaManager;

/// A read counts as at least one page against the scrub's rate.
const PAGE_BYTES: usize = 4_096;

/// The progress of the scrub.
#[derive(Default)]
pub struct Scrub(Mutex<Progress>);

#[derive(Default)]
struct Progress {
    partition: PartitionId,
    offset: i64,
    last_run: i64,
    /// The log end offset when the scrub came to the partition. A log may grow faster than the scrub reads.
    end: i64,
}

impl Scrub {
    /// Verifies as many bytes as `andiron.scrub.bytes.per.second` allows since the last call, and no log twice.
    pub fn run(&self, replicas: &ReplicaManager, now: i64) {
        let snapshot = replicas.snapshot();
        let mut partitions: Vec<&Arc<Partition>> = snapshot.partitions().filter(|p| p.is_replicated()).collect();
        let mut progress = self.0.lock();
        let elapsed_ms = (now - std::mem::replace(&mut progress.last_run, now)).clamp(0, SCRUB_BURST_MS_MAX);
        let mut budget =
            replicas.config().settings.long("andiron.scrub.bytes.per.second").saturating_mul(elapsed_ms) / 1_000;
        partitions.retain(|partition| partition.id() >= progress.partition);
        partitions.sort_by_cached_key(|partition| partition.id());
        for partition in partitions {
            if progress.partition != partition.id() {
                (progress.partition, progress.offset, progress.end) = (partition.id(), 0, partition.log_end());
            }
            while progress.offset < progress.end {
                if budget <= 0 || !replicas.scheduler().is_running() {
                    return;
                }
                let Some((next, bytes)) = partition.scrub(progress.offset, SCRUB_STEP_BYTES) else { break };
                progress.offset = next;
                budget -= bytes.max(PAGE_BYTES) as i64;
            }
        }
        progress.partition = PartitionId::default();
    }
}

struct Repair {
    partition: Arc<Partition>,
    offset: i64,
    /// The replicas that have not been tried.
    sources: Vec<i32>,
    repaired: Box<dyn FnOnce(i64) + Send>,
}

/// Repairs the corrupt batch that a read of a partition has found. `repaired` is called with the time if that succeeds.
pub fn start_repair(replicas: &ReplicaManager, id: PartitionId, repaired: Box<dyn FnOnce(i64) + Send>) {
    let snapshot = replicas.snapshot();
    let Some(partition) = snapshot.partition(id) else { return };
    let Some(offset) = partition.corrupt_offset() else { return };
    tracing::warn!(topic = &*partition.topic, partition = partition.index, offset, "found a corrupt batch");
    let isr = snapshot.image.partition(&partition.topic, partition.index).into_iter().flat_map(|known| &known.isr);
    let sources = isr.copied().filter(|replica| *replica != replicas.config().node_id).collect();
    Repair { partition: Arc::clone(partition), offset, sources, repaired }.try_next(replicas);
}

impl Repair {
    fn try_next(mut self, replicas: &ReplicaManager) {
        let Some(source) = self.sources.pop() else {
            return replicas.spawn_disk_job(move |replicas, now| self.correct_locally(replicas, now));
        };
        let Some(endpoint) = replicas.broker_endpoint(source) else { return self.try_next(replicas) };
        replicas.send(&endpoint, FETCH_VERSION, &self.request(), REPAIR_TIMEOUT_MS, move |replicas, response, _| {
            let records = response.ok().and_then(|mut response| response.responses.pop()?.partitions.pop()?.records);
            replicas.spawn_disk_job(move |replicas, now| {
                if self.partition.repair(self.offset, Some(&records.unwrap_or_default()), now) {
                    self.finish(source, now);
                } else {
                    self.try_next(replicas);
                }
            });
        });
    }

    fn request(&self) -> FetchRequest {
        let (topic, index) = self.partition.id();
        let log_start = self.partition.local_bounds().map_or(0, |bounds| bounds.log_start);
        let asked = FetchPartition::default()
            .with_partition(index)
            .with_fetch_offset(self.offset.max(log_start))
            .with_partition_max_bytes(REPAIR_BYTES_MAX);
        FetchRequest::default()
            .with_replica_state(ReplicaState::default().with_replica_id(BrokerId(DEBUGGING_REPLICA)))
            .with_topics(vec![FetchTopic::default().with_topic_id(topic).with_partitions(vec![asked])])
    }

    fn correct_locally(self, replicas: &ReplicaManager, now: i64) {
        if self.partition.repair(self.offset, None, now) {
            return self.finish(replicas.config().node_id, now);
        }
        tracing::error!(
            topic = &*self.partition.topic,
            partition = self.partition.index,
            offset = self.offset,
            "no in-sync replica has a copy of a corrupt batch; if this repeats, reassign the replica to another broker"
        );
        replicas.schedule(now + REPAIR_TIMEOUT_MS, move |_, _| self.partition.end_repair());
    }

    fn finish(self, source: i32, now: i64) {
        let (topic, partition) = (&*self.partition.topic, self.partition.index);
        tracing::info!(topic, partition, offset = self.offset, source, "repaired a corrupt batch");
        self.partition.end_repair();
        (self.repaired)(now);
    }
}
