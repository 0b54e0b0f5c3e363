//! Delivers records to the members of share groups: their sessions, and the share partitions that this node leads.
//!
//! A share partition is loaded by its first fetch. It is unloaded when its leader epoch ends, or when the group has no
//! connection to this node any more and all its changes are stored.
//!
//! Locks are taken in this order: the groups or one fetch, a loaded partition, the log. None is held while the share
//! coordinator is called or a response is sent.

mod acquire;
mod fetch;
mod load;
mod partition;
mod sessions;
mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use andiron_broker_context::{Component, Context};
use andiron_broker_partitions::partition::PartitionId;
use andiron_broker_partitions::replicas::ReplicaManager;
use andiron_coordinator::share_partition::Acknowledgement;
use andiron_coordinator::share_state::StateError;
use andiron_metadata::features::SHARE_VERSION;
use andiron_metadata::image::Image;
use andiron_protocol::ErrorCode;

use self::partition::LoadedPartition;
use self::sessions::ShareSession;
use self::settings::GroupSettings;
use crate::Coordinators;
use crate::dead_letters::DeadLetterWriter;
use crate::share_state::Persister;

pub use andiron_coordinator::share_partition::{DeliveryCounters, WindowGauges};
pub use fetch::{FetchLimits, FetchedPartitions};
pub use sessions::{CLOSING_EPOCH, Member, OPENING_EPOCH, SessionView};

/// The share sessions and share partitions of a node.
pub struct ShareDelivery {
    me: Weak<ShareDelivery>,
    backend: Arc<Backend>,
    groups: Mutex<Groups>,
}

/// What every share partition uses.
struct Backend {
    replicas: Arc<ReplicaManager>,
    persister: Arc<Persister>,
    dead_letters: Arc<DeadLetterWriter>,
    totals: Mutex<DeliveryCounters>,
    loads: AtomicU64,
}

#[derive(Default)]
struct Groups {
    by_name: BTreeMap<Arc<str>, Group>,
    session_count: usize,
    /// Numbers connections and fetches.
    last_number: u64,
}

struct Group {
    settings: GroupSettings,
    sessions: BTreeMap<Arc<str>, ShareSession>,
    /// The open connections that have or had one of its sessions.
    connections: BTreeSet<u64>,
    partitions: BTreeMap<PartitionId, Arc<LoadedPartition>>,
}

/// One loaded share partition, for metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharePartitionGauges {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub partition: i32,
    pub window: WindowGauges,
}

impl Component for ShareDelivery {
    fn context(&self) -> &Context {
        self.backend.replicas.context()
    }

    fn weak(&self) -> Weak<Self> {
        Weak::clone(&self.me)
    }
}

impl Groups {
    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn loaded(&self) -> Vec<Arc<LoadedPartition>> {
        self.by_name.values().flat_map(|group| group.partitions.values().cloned()).collect()
    }

    /// Forgets what a group no longer needs.
    fn tidy(&mut self, name: &str) {
        let Some(group) = self.by_name.get_mut(name) else { return };
        if group.connections.is_empty() {
            group.partitions.retain(|_, loaded| !loaded.is_settled());
        }
        if group.sessions.is_empty() && group.partitions.is_empty() {
            self.by_name.remove(name);
        }
    }
}

impl ShareDelivery {
    pub fn new(replicas: &Arc<ReplicaManager>, coordinators: &Coordinators) -> Arc<ShareDelivery> {
        let backend = Arc::new(Backend {
            replicas: Arc::clone(replicas),
            persister: Arc::clone(&coordinators.persister),
            dead_letters: Arc::clone(&coordinators.dead_letters),
            totals: Mutex::default(),
            loads: AtomicU64::new(0),
        });
        Arc::new_cyclic(|me| ShareDelivery { me: me.clone(), backend, groups: Mutex::default() })
    }

    /// Whether the cluster has share groups.
    pub fn is_enabled(image: &Image) -> bool {
        image.feature(SHARE_VERSION) >= 1
    }

    /// Applies a member's acknowledgements of one partition. `done` is called once they are committed, or have failed.
    pub fn acknowledge(
        &self,
        member: &Member,
        id: PartitionId,
        acknowledgements: &[Acknowledgement],
        now: i64,
        done: impl FnOnce(Result<(), StateError>) + Send + 'static,
    ) {
        let loaded = self.groups.lock().by_name.get(&member.group).and_then(|group| group.partitions.get(&id).cloned());
        match loaded {
            Some(loaded) => loaded.acknowledge(&member.id, acknowledgements, now, Box::new(done)),
            None => done(Err(ErrorCode::UnknownTopicOrPartition.into())),
        }
    }

    /// Follows the node's image: the groups' settings, the leaders of partitions and the feature.
    pub fn reconcile(&self, now: i64) {
        let snapshot = self.backend.replicas.snapshot();
        let is_enabled = ShareDelivery::is_enabled(&snapshot.image);
        if !is_enabled {
            self.close_sessions(now, |_| true);
        }

        let mut all = Vec::new();
        for (name, group) in &mut self.groups.lock().by_name {
            group.settings = GroupSettings::read(&self.backend, name);
            all.extend(group.partitions.values().map(|loaded| (Arc::clone(loaded), group.settings)));
        }
        for (loaded, settings) in all {
            match snapshot.partition(loaded.partition.id()) {
                Some(partition) if is_enabled && loaded.runs_on(partition) => loaded.set_settings(settings, now),
                None if snapshot.topic_by_id(loaded.key.topic_id).is_none() => {
                    loaded.close(ErrorCode::UnknownTopicOrPartition.into(), now);
                }
                _ => loaded.close(ErrorCode::NotLeaderOrFollower.into(), now),
            }
        }
    }

    /// Removes a share partition that is closed.
    fn forget(&self, closed: &LoadedPartition) {
        let (mut groups, id) = (self.groups.lock(), closed.partition.id());
        if let Some(group) = groups.by_name.get_mut(&closed.key.group)
            && group.partitions.get(&id).is_some_and(|loaded| std::ptr::eq(&**loaded, closed))
        {
            group.partitions.remove(&id);
            groups.tidy(&closed.key.group);
        }
    }

    /// The loaded share partitions, by group, topic id and partition.
    pub fn gauges(&self) -> Vec<SharePartitionGauges> {
        let loaded = self.groups.lock().loaded();
        loaded.iter().filter_map(|loaded| loaded.gauges()).collect()
    }

    pub fn session_count(&self) -> usize {
        self.groups.lock().session_count
    }

    /// How often a share partition was loaded since the node's start.
    pub fn loads(&self) -> u64 {
        self.backend.loads.load(Ordering::Relaxed)
    }

    /// The counts of all share partitions since the node's start.
    pub fn totals(&self) -> DeliveryCounters {
        *self.backend.totals.lock()
    }
}
