//! A node's part in the replication of partitions: fetch sessions and ISR changes where it leads, fetchers where it follows,
//! and the repair of corrupt batches. None of it runs on a node without replicated partitions.

mod alter_partition;
mod fetch_state;
mod fetcher;
mod follower_session;
mod repair;
mod throttle;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;

use andiron_metadata::image::{Broker, Image};
use andiron_protocol::Uuid;

use crate::config::BrokerConfig;
use crate::metrics::Metrics;
use crate::node::Node;
use crate::partition::{PartitionId, ReplicaListener};

pub(crate) use throttle::ThrottledReplicas;

/// The only `replica.selector.class` that Apache Kafka ships.
const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// An empty tagged field with which a follower marks the partitions of a Fetch that it has no space for. The tag is far above
/// those of Apache Kafka, which ignores it.
const DISK_FULL_TAG: i32 = 32_001;

/// The replica id of a tool that reads one particular replica.
pub(crate) const DEBUGGING_REPLICA: i32 = -2;

/// The version of ListOffsets that nodes send to each other. From version 5 on a new leader gives no latest offset until
/// its high watermark has reached that of the old one.
pub(crate) const LIST_OFFSETS_VERSION: i16 = 7;

/// The replication state of a node.
pub(crate) struct Replication {
    pub(crate) fetchers: fetcher::Fetchers,
    pub(crate) sessions: follower_session::FollowerSessions,
    /// Whether consumers are sent to a replica in their rack (KIP-392).
    pub(crate) rack_aware: bool,
    proposals: alter_partition::Proposals,
    leader_throttle: throttle::Throttle,
    follower_throttle: throttle::Throttle,
    scrub: repair::Scrub,
    checks_started: AtomicBool,
}

impl Replication {
    pub(crate) fn new(config: &BrokerConfig) -> Replication {
        let selector = config.settings.get("replica.selector.class").filter(|class| !class.is_empty());
        if let Some(class) = selector.as_deref().filter(|class| *class != RACK_AWARE_SELECTOR) {
            tracing::warn!(class, "replica.selector.class is ignored: only {RACK_AWARE_SELECTOR} is supported");
        }
        Replication {
            fetchers: Default::default(),
            sessions: Default::default(),
            rack_aware: selector.as_deref() == Some(RACK_AWARE_SELECTOR),
            proposals: Default::default(),
            leader_throttle: throttle::Throttle::new(config, "leader.replication.throttled.rate"),
            follower_throttle: throttle::Throttle::new(config, "follower.replication.throttled.rate"),
            scrub: Default::default(),
            checks_started: AtomicBool::new(false),
        }
    }
}

/// The role and offsets of one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The leader epoch, if this replica leads.
    pub leader_epoch: Option<i32>,
    /// The log start offset.
    pub log_start: i64,
    /// The offset up to which acks=all is acknowledged.
    pub committed: i64,
    /// The high watermark.
    pub high_watermark: i64,
    /// The last stable offset.
    pub last_stable: i64,
    /// The log end offset.
    pub log_end: i64,
}

impl Node {
    /// The state of this node's replica of a partition.
    pub fn replica_status(&self, topic: &str, partition: i32) -> Option<ReplicaStatus> {
        let snapshot = self.snapshot();
        let partition = snapshot.topic(topic)?.partition(partition)?;
        let bounds = partition.local_bounds()?;
        Some(ReplicaStatus {
            leader_epoch: partition.bounds().map(|bounds| bounds.leader_epoch),
            log_start: bounds.log_start,
            committed: partition.committed(),
            high_watermark: bounds.high_watermark,
            last_stable: bounds.last_stable,
            log_end: bounds.log_end,
        })
    }

    /// Batches of one segment of this node's replica, committed or not; `None` if the batch at `offset` is corrupt.
    pub fn read_replica(&self, topic: &str, partition: i32, offset: i64, bytes_max: usize) -> Option<Bytes> {
        self.snapshot().topic(topic)?.partition(partition)?.inspect(offset, bytes_max)
    }

    /// Tells the leaders of the brokers that were active in `before` and are not now, or have registered again.
    pub(crate) fn report_ineligible_followers(&self, before: &Image, now: i64) {
        let snapshot = self.snapshot();
        let is_same_run =
            |old: &Broker| snapshot.image.broker(old.id).is_some_and(|new| new.is_active() && new.epoch == old.epoch);
        for broker in before.brokers().filter(|old| old.is_active() && !is_same_run(old)) {
            let followed = snapshot.partitions().filter(|partition| partition.follower(broker.id).is_some());
            followed.for_each(|partition| partition.follower_ineligible(broker.id, now));
        }
    }

    /// Starts the periodic check for lagging followers, unless it runs already.
    pub(crate) fn start_lag_checks(&self, now: i64) {
        if !self.replication().checks_started.swap(true, Ordering::Relaxed) {
            self.schedule(now, check_lag);
        }
    }
}

fn check_lag(node: &Arc<Node>, now: i64) {
    let lag_time_ms_max = node.config().settings.long("replica.lag.time.max.ms");
    for partition in node.snapshot().partitions().filter(|partition| partition.is_replicated()) {
        partition.check_lag(now);
    }
    node.replication().sessions.evict_idle(now);
    node.schedule(now.saturating_add((lag_time_ms_max / 4).max(1)), check_lag);
}

impl ReplicaListener for Node {
    fn isr_proposed(&self, id: PartitionId) {
        alter_partition::enqueue(self, id);
    }

    fn corruption_found(&self, id: PartitionId) {
        self.schedule(self.now(), move |node, _| repair::start(node, id));
    }

    fn flush_after(&self, id: PartitionId, delay_ms: i64) {
        self.schedule(self.now().saturating_add(delay_ms), move |node, _| {
            if let Some(partition) = node.snapshot().topic_by_id(id.0).and_then(|topic| topic.partition(id.1)) {
                partition.flush();
            }
        });
    }

    fn start_writeback(&self, id: PartitionId) {
        self.spawn_disk_job(move |node, now| {
            if let Some(partition) = node.snapshot().topic_by_id(id.0).and_then(|topic| topic.partition(id.1)) {
                partition.write_back(now);
            }
        });
    }

    fn metrics(&self) -> &Metrics {
        Node::metrics(self)
    }

    fn log_failed(&self, id: PartitionId) {
        self.spawn_disk_job(move |node, now| node.fail_directory_of(id, now));
    }
}

/// Groups consecutive items of the same topic, as requests and responses list them.
pub(crate) fn by_topic<T>(items: impl IntoIterator<Item = (Uuid, T)>) -> impl Iterator<Item = (Uuid, Vec<T>)> {
    let mut items = items.into_iter().peekable();
    std::iter::from_fn(move || {
        let topic = items.peek()?.0;
        let same_topic = std::iter::from_fn(|| items.next_if(|(other, _)| *other == topic));
        Some((topic, same_topic.map(|(_, item)| item).collect()))
    })
}
