//! Tiered storage (KIP-405) on a broker. The invariants, which the simulator checks:
//!
//! 1. A replica deletes a local segment only if committed records say that finished segments with its own leader epochs and its
//!    own tier epoch have it, or if it is below the log start offset.
//! 2. A finished segment is deleted only below the log start offset, or after its topic was deleted or its tier turned off. An
//!    unfinished one, which may yet be finished, is also deleted if segments that have finished before have all its records.
//! 3. Only retention, DeleteRecords and turning the tier off raise the log start offset; the lack of a segment alone never does.
//!    The record that starts a deletion has the new offset, so that no later leader reports a lower one.
//! 4. Each object is named by a committed record before it is put, and that record stays live until the object is deleted.
//!
//! The leader copies. A follower does so only for segments that it could otherwise never delete under the first rule.
//!
//! `metadata` reads the records. After each of its rounds, `tasks` gathers the facts of each partition with news,
//! [`andiron_tier::task`] decides the next step, and `steps` carries it out. Reads go through `cache`, for which
//! `loads` sends the requests.

mod cache;
mod follower;
mod loads;
mod metadata;
mod status;
mod steps;
mod tasks;
mod waiting;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use andiron_broker_context::remote_store::{RemoteStore, StoreCallback};
use andiron_broker_context::{Component, Context};
use andiron_protocol::Uuid;
use andiron_tier::Lineage;
use andiron_tier::read::{ReadError, RemoteLog};
use andiron_tier::replica::Epochs;

use self::cache::Cache;
use self::loads::Wakes;
use self::metadata::Metadata;
use self::status::Activity;
use self::tasks::Task;
use crate::partition::{FetchPosition, Partition, PartitionId, PartitionTier, TierWork};
use crate::replicas::{ChangedReplicas, ReplicaManager};
use crate::replication::throttle::Throttle;

pub use status::{Operation, TierCounters, TierFailure, TopicTier};
pub use waiting::retry_while_loading;

/// Starts to create `__remote_log_metadata`, at the given time.
pub type CreateTopic = Box<dyn Fn(i64) + Send + Sync>;

/// The tier of one broker. Of its locks, only that of a task may be held while a partition runs callbacks.
pub struct Tier {
    me: Weak<Tier>,
    replicas: Arc<ReplicaManager>,
    store: Arc<dyn RemoteStore>,
    create_topic: CreateTopic,
    /// `rsm.config.chunk.size`
    chunk_bytes: u32,
    /// `remote.log.manager.task.interval.ms`
    interval_ms: i64,
    is_started: AtomicBool,
    metadata: Mutex<Metadata>,
    tasks: Mutex<BTreeMap<PartitionId, Arc<Task>>>,
    /// The tiered replicas that the next [`Tier::reconcile`] concerns.
    changed: Mutex<Vec<PartitionId>>,
    /// The id of the metadata topic at the last one.
    metadata_topic: Mutex<Option<Uuid>>,
    cache: Mutex<Cache>,
    wakes: Mutex<Wakes>,
    activity: Mutex<Activity>,
    copy_quota: Throttle,
    fetch_quota: Throttle,
}

impl Component for Tier {
    fn context(&self) -> &Context {
        self.replicas.context()
    }

    fn weak(&self) -> Weak<Self> {
        Weak::clone(&self.me)
    }
}

impl PartitionTier for Tier {
    fn read(&self, id: PartitionId, leader_epoch: i32, lineage: &Lineage, work: TierWork<'_>) -> Result<(), ReadError> {
        let epochs = Epochs { leader: leader_epoch, tier: lineage.tier_epoch };
        if !self.tasks.lock().get(&id).is_some_and(|task| task.is_loaded_in(epochs)) {
            return Err(ReadError::Loading);
        }
        let segments = self.segments_of(id);
        self.with_objects(id, |objects| work(&RemoteLog { segments: &segments, lineage, objects }))
    }

    fn restart_follower(&self, replica: Arc<Partition>, position: FetchPosition, leader: i32) {
        self.begin_restart(replica, position, leader);
    }
}

impl Tier {
    /// `None` unless the settings have tiered storage. Nothing happens before the first call of [`Tier::reconcile`].
    pub fn new(
        replicas: &Arc<ReplicaManager>,
        store: Arc<dyn RemoteStore>,
        create_topic: CreateTopic,
    ) -> Option<Arc<Tier>> {
        let config = replicas.config();
        let chunk_bytes = config.settings.tier_store().ok()??.chunk_bytes;
        Some(Arc::new_cyclic(|me| Tier {
            me: me.clone(),
            replicas: Arc::clone(replicas),
            store,
            create_topic,
            chunk_bytes,
            interval_ms: config.settings.long("remote.log.manager.task.interval.ms"),
            is_started: AtomicBool::new(false),
            metadata: Mutex::default(),
            tasks: Mutex::default(),
            changed: Mutex::default(),
            metadata_topic: Mutex::default(),
            cache: Mutex::new(Cache::new(
                config.settings.long("andiron.remote.storage.cache.bytes").unsigned_abs(),
                chunk_bytes,
            )),
            wakes: Mutex::default(),
            activity: Mutex::default(),
            copy_quota: Throttle::new(config, "remote.log.manager.copy.max.bytes.per.second"),
            fetch_quota: Throttle::new(config, "remote.log.manager.fetch.max.bytes.per.second"),
        }))
    }

    /// Takes the replicas whose roles or settings an image has changed.
    pub fn note_changes(&self, changed: &ChangedReplicas<'_>) {
        let tiered: Vec<_> =
            changed.iter().filter(|(replica, _)| replica.has_tier()).map(|(replica, _)| replica.id()).collect();
        self.changed.lock().extend(tiered);
    }

    /// Brings the tasks in line with the node's image.
    pub fn reconcile(&self, now: i64) {
        let mut changed = std::mem::take(&mut *self.changed.lock());
        let topic_id = self.metadata_topic_id();
        if std::mem::replace(&mut *self.metadata_topic.lock(), topic_id) != topic_id {
            changed.extend(self.task_ids());
        }
        changed.retain(|id| self.update_task(*id));
        self.read_metadata_of(changed, now);
        if !self.is_started.swap(true, Ordering::Relaxed) {
            self.schedule(now, |tier, now| tier.run_periodically(now));
        }
    }

    fn run_periodically(&self, now: i64) {
        self.schedule(now.saturating_add(self.interval_ms), |tier, now| tier.run_periodically(now));
        self.cache.lock().evict_idle(now);
        self.forget_old_activity(now);
        self.task_ids().into_iter().for_each(|id| _ = self.update_task(id));
        self.read_all_metadata(now);
    }

    /// Makes a callback for the store that gets this tier, and does not run once the node has stopped.
    fn when_stored<T>(&self, done: impl FnOnce(&Tier, Result<T, String>, i64) + Send + 'static) -> StoreCallback<T> {
        let me = self.weak();
        Box::new(move |result, now| {
            if let Some(tier) = me.upgrade().filter(|tier| tier.scheduler().is_running()) {
                tier.scheduler().advance_clock(now);
                done(&tier, result, now);
            }
        })
    }

    /// Runs work that waits for the disk on a sync thread.
    fn spawn_disk_job(&self, job: impl FnOnce(&Tier, i64) + Send + 'static) {
        let me = self.weak();
        self.replicas.spawn_disk_job(move |_, now| {
            if let Some(tier) = me.upgrade() {
                job(&tier, now);
            }
        });
    }
}
