//! The replicas of a node: its log directories, the logs in them, and the image that they belong to.

mod checkpoints;
mod cleaner_offsets;
mod dirs;
mod disk_balance;
mod homes;
mod logs;
mod lost_replicas;
mod maintenance;
mod produce;
mod recovery;
mod segment_lists;
mod stored;
mod strays;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use andiron_broker_context::network::Endpoint;
use andiron_broker_context::{Component, Context};
use andiron_metadata::config::Effective;
use andiron_metadata::image::{Broker, Image};
use andiron_storage::{Disk, LogDir, LogError, TopicPartition};

use self::checkpoints::Checkpointing;
use self::maintenance::Maintenance;
use crate::holds::HoldsRequest;
use crate::journal::Journals;
use crate::partition::{FetchPosition, Partition, ReplicaListener, ReplicaStatus};
use crate::sync::{Job, SyncQueue};
use crate::topics::MetadataCache;
use crate::traffic::Traffic;

pub use dirs::Assignment;
pub use logs::ChangedReplicas;
pub use lost_replicas::new_incarnation;
pub use stored::StoredLogs;

/// Opens, checkpoints and deletes the partitions of a node, and gives handlers the current [`MetadataCache`].
pub struct ReplicaManager {
    me: Weak<ReplicaManager>,
    context: Arc<Context>,
    listener: Weak<dyn ReplicaListener>,
    disk: Arc<dyn Disk>,
    /// The directories of `log.dirs`, then a separate one of the metadata log.
    pub dirs: Vec<Arc<LogDir>>,
    /// The directories of `log.dirs` that had failed at startup.
    unopened_dirs: Vec<PathBuf>,
    snapshot: ArcSwap<MetadataCache>,
    applying: Mutex<()>,
    pub syncs: Arc<SyncQueue<Partition>>,
    journals: Journals<Partition>,
    traffic: Traffic,
    maintenance: Mutex<Maintenance>,
    /// Held from collecting a checkpoint's offsets until it is written, so that older offsets never replace newer ones.
    checkpointing: Mutex<Checkpointing>,
    /// That of the check of retention.
    holds_request: HoldsRequest,
    /// Why a log could not be opened, if a later attempt may find space.
    pub unopened: Mutex<Option<LogError>>,
    /// By log directory.
    cleaner_offsets: Mutex<Vec<BTreeMap<TopicPartition, i64>>>,
}

impl Component for ReplicaManager {
    fn context(&self) -> &Context {
        &self.context
    }

    fn weak(&self) -> Weak<Self> {
        Weak::clone(&self.me)
    }
}

impl ReplicaManager {
    /// No log is open until the first image is published.
    pub fn new(
        context: Arc<Context>,
        listener: Weak<dyn ReplicaListener>,
        disk: Arc<dyn Disk>,
        dirs: Vec<Arc<LogDir>>,
        unopened_dirs: Vec<PathBuf>,
        stored: StoredLogs,
    ) -> Arc<ReplicaManager> {
        let StoredLogs { journals, mut maintenance, cleaned } = stored;
        maintenance.schedule(&context.config, context.scheduler.now());
        let snapshot = MetadataCache::new(&context.cluster_id);
        Arc::new_cyclic(|me| ReplicaManager {
            me: me.clone(),
            context,
            listener,
            disk,
            dirs,
            unopened_dirs,
            snapshot: ArcSwap::from_pointee(snapshot),
            applying: Mutex::new(()),
            syncs: Arc::new(SyncQueue::new()),
            journals,
            traffic: Traffic::default(),
            maintenance: Mutex::new(maintenance),
            checkpointing: Mutex::default(),
            holds_request: HoldsRequest::default(),
            unopened: Mutex::new(None),
            cleaner_offsets: Mutex::new(cleaned),
        })
    }

    pub fn snapshot(&self) -> Arc<MetadataCache> {
        self.snapshot.load_full()
    }

    /// The committed metadata that is in force on this node.
    pub fn image(&self) -> Image {
        self.snapshot.load().image.clone()
    }

    /// Runs `work` while no other thread applies an image.
    pub fn between_images(&self, work: impl FnOnce()) {
        let _one_at_a_time = self.applying.lock();
        work();
    }

    /// Whether an image is being applied.
    pub fn is_applying(&self) -> bool {
        self.applying.is_locked()
    }

    /// Whether an image has been applied.
    pub fn has_metadata(&self) -> bool {
        self.snapshot.load().image.offset() >= 0
    }

    /// Returns the partition count of a topic if it exists.
    pub fn partition_count(&self, topic: &str) -> Option<i32> {
        let snapshot = self.snapshot.load();
        snapshot.image.topic(topic).map(|topic| i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX))
    }

    /// `transaction.partition.verification.enable`
    pub fn verifies_transactions(&self) -> bool {
        let snapshot = self.snapshot.load();
        let effective = Effective::new(&self.config().settings, &snapshot.image);
        effective.broker("transaction.partition.verification.enable").as_deref() != Some("false")
    }

    /// The inter-broker listener of a registered broker.
    pub fn broker_endpoint(&self, broker: i32) -> Option<Endpoint> {
        self.context.endpoint_of(self.snapshot().image.broker(broker)?)
    }

    /// The state of this node's replica of a partition.
    pub fn replica_status(&self, topic: &str, partition: i32) -> Option<ReplicaStatus> {
        self.snapshot().topic(topic)?.partition(partition)?.status()
    }

    /// Tells the leaders of the brokers that were active in `before` and are not now, or have registered again.
    pub fn report_ineligible_followers(&self, before: &Image, now: i64) {
        let snapshot = self.snapshot();
        let is_same_run =
            |old: &Broker| snapshot.image.broker(old.id).is_some_and(|new| new.is_active() && new.epoch == old.epoch);
        for broker in before.brokers().filter(|old| old.is_active() && !is_same_run(old)) {
            let followed = snapshot.partitions().filter(|partition| partition.follower(broker.id).is_some());
            followed.for_each(|partition| partition.follower_ineligible(broker.id, now));
        }
    }

    pub(crate) fn request_holds(&self, request: &HoldsRequest, now: i64) {
        if let Some(node) = self.listener.upgrade() {
            request.send(now, |done| node.request_holds(now, done));
        }
    }

    /// Without tiered storage the follower stays where it is, and its fetcher logs that.
    pub(crate) fn restart_behind_tier(&self, partition: Arc<Partition>, position: FetchPosition, leader: i32) {
        if let Some(tier) = self.listener.upgrade().as_ref().and_then(|node| node.tier()) {
            tier.restart_follower(partition, position, leader);
        }
    }

    /// Runs work that waits for the disk on a sync thread, unless the node stops first.
    pub fn spawn_disk_job(&self, job: impl FnOnce(&Arc<ReplicaManager>, i64) + Send + 'static) {
        self.syncs.spawn(self.while_running(job));
    }

    /// Runs `job` when the logs that have requested a sync are durable, unless the node stops first.
    pub fn after_sync_round(&self, job: impl FnOnce(&Arc<ReplicaManager>, i64) + Send + 'static) {
        self.syncs.after_round(self.while_running(job));
    }

    fn while_running(&self, job: impl FnOnce(&Arc<ReplicaManager>, i64) + Send + 'static) -> Job {
        let replicas = self.weak();
        Box::new(move |now| {
            if let Some(replicas) = replicas.upgrade().filter(|replicas| replicas.scheduler().is_running()) {
                replicas.scheduler().advance_clock(now);
                job(&replicas, now);
            }
        })
    }
}
