//! A node's layers, and what the server reads of them.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

use andiron_broker_context::Context;
use andiron_broker_context::config::BrokerConfig;
use andiron_broker_context::connections::Connections;
use andiron_broker_context::loggers::Loggers;
use andiron_broker_context::metrics::Metrics;
use andiron_broker_context::quotas::Windows;
use andiron_broker_context::remote_store::RemoteStore;
use andiron_broker_context::wall_clock::WallClock;
use andiron_broker_coordinators::Coordinators;
use andiron_broker_coordinators::share_delivery::ShareDelivery;
use andiron_broker_handlers::call::Services;
use andiron_broker_partitions::cleaner::LogCleaner;
use andiron_broker_partitions::fetch_session::FetchSessions;
use andiron_broker_partitions::partition::{ReplicaStatus, RetentionHold};
use andiron_broker_partitions::replicas::ReplicaManager;
use andiron_broker_partitions::replication::{Fetchers, FollowerSessions, Scrub};
use andiron_broker_partitions::tier::{Tier, TierFailure};
use andiron_broker_partitions::topics::MetadataCache;
use andiron_broker_quorum::Quorum;
use andiron_broker_quorum::alter_partition::IsrProposals;
use andiron_broker_quorum::status::{NodeStatus, QuorumStatus};
use andiron_metadata::image::Image;
use andiron_protocol::topic::REMOTE_LOG_METADATA_TOPIC;

type ImageListener = Box<dyn Fn(&Image) + Send>;

/// A broker, a controller, or both.
pub struct Node {
    pub(crate) me: Weak<Node>,
    pub(crate) context: Arc<Context>,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) fetchers: Fetchers,
    pub(crate) cleaner: LogCleaner,
    pub(crate) scrub: Scrub,
    pub(crate) tier: Option<Arc<Tier>>,
    pub(crate) quorum: Arc<Quorum>,
    pub(crate) isr_proposals: Arc<IsrProposals>,
    pub(crate) services: Services,
    pub(crate) connections: Connections,
    pub(crate) controller_connections: Connections,
    pub(crate) image_listeners: Mutex<Vec<ImageListener>>,
}

impl Node {
    /// Builds the layers above the quorum.
    pub(crate) fn new(
        me: Weak<Node>,
        context: Arc<Context>,
        quorum: Arc<Quorum>,
        store: Option<Arc<dyn RemoteStore>>,
    ) -> Node {
        let (config, replicas) = (&context.config, Arc::clone(&quorum.replicas));
        let session_slots = config.settings.long("max.incremental.fetch.session.cache.slots");
        let coordinators = Coordinators::new(&quorum);
        let auto_topics = Arc::clone(&coordinators.auto_topics);
        let create_topic = Box::new(move |now| auto_topics.ensure_internal(REMOTE_LOG_METADATA_TOPIC, now, |_| ()));
        let tier = store.and_then(|store| Tier::new(&replicas, store, create_topic));
        let services = Services {
            replicas: Arc::clone(&replicas),
            quorum: Arc::clone(&quorum),
            share_delivery: ShareDelivery::new(&replicas, &coordinators),
            coordinators,
            telemetry: Default::default(),
            fetch_sessions: FetchSessions::new(context.random.number() as i32, session_slots.try_into().unwrap_or(0)),
            follower_sessions: Arc::new(FollowerSessions::new(config)),
        };

        let windows = Windows::of_clients(config);
        Node {
            me,
            fetchers: Fetchers::new(config),
            cleaner: LogCleaner::new(Arc::clone(&replicas)),
            scrub: Scrub::default(),
            tier,
            isr_proposals: IsrProposals::new(Arc::clone(&quorum)),
            connections: Connections::new(windows, config.protected_listener()),
            controller_connections: Connections::new(windows, None),
            image_listeners: Mutex::default(),
            context,
            replicas,
            quorum,
            services,
        }
    }

    /// The configuration it was started with.
    pub fn config(&self) -> &BrokerConfig {
        &self.context.config
    }

    /// Converts `now` to timestamps. The caller keeps its offset up to date.
    pub fn wall_clock(&self) -> &WallClock {
        &self.context.wall_clock
    }

    /// The levels at which this node logs.
    pub fn loggers(&self) -> &Loggers {
        &self.context.loggers
    }

    /// What this node counts.
    pub fn metrics(&self) -> &Metrics {
        &self.context.metrics
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> String {
        self.context.cluster_id.clone()
    }

    /// The state of this node's membership.
    pub fn status(&self) -> NodeStatus {
        self.quorum.status()
    }

    /// Calls `listener` after each change of [`Node::status`]. It must not block.
    pub fn on_status_change(&self, listener: Box<dyn Fn() + Send + Sync>) {
        self.quorum.on_status_change(listener);
    }

    /// What this node knows of the quorum.
    pub fn quorum_status(&self) -> QuorumStatus {
        self.quorum.quorum_status()
    }

    /// The committed metadata that is in force on this node.
    pub fn image(&self) -> Image {
        self.replicas.image()
    }

    /// [`Node::image`] with this node's replicas. It is replaced whenever either changes.
    pub fn metadata_cache(&self) -> Arc<MetadataCache> {
        self.replicas.snapshot()
    }

    /// Calls `listener` with [`Node::image`], and with each later one. It must not block.
    pub fn watch_image(&self, listener: impl Fn(&Image) + Send + 'static) {
        let mut listeners = self.image_listeners.lock();
        listener(&self.image());
        listeners.push(Box::new(listener));
    }

    /// The state of this node's replica of a partition.
    pub fn replica_status(&self, topic: &str, partition: i32) -> Option<ReplicaStatus> {
        self.replicas.replica_status(topic, partition)
    }

    /// How often this node has loaded the state of a share partition, which has no locks then.
    pub fn share_state_loads(&self) -> u64 {
        self.services.share_delivery.loads()
    }

    /// This node's replicas that keep records only because a job has yet to read them.
    pub fn retention_holds(&self) -> Vec<RetentionHold> {
        let snapshot = self.replicas.snapshot();
        let holds = snapshot.partitions().filter_map(|partition| Some(partition.retention_hold()?.0));
        holds.filter(|hold| hold.held_bytes > 0).collect()
    }

    /// What fails at present in this node's tiered storage.
    pub fn tier_failures(&self) -> Vec<TierFailure> {
        self.tier.iter().flat_map(|tier| tier.failures()).collect()
    }

    /// Batches of one segment of this node's replica, committed or not; `None` if the batch at `offset` is corrupt.
    pub fn read_replica(&self, topic: &str, partition: i32, offset: i64, bytes_max: usize) -> Option<Bytes> {
        self.replicas.snapshot().topic(topic)?.partition(partition)?.inspect(offset, bytes_max)
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("node_id", &self.config().node_id).finish_non_exhaustive()
    }
}
