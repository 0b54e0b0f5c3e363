//! The cluster's metadata at one offset of the metadata log. Its maps are persistent, so cloning is cheap and each
//! request keeps the image it started with.

mod apply;
mod delta;
mod events;
mod topic;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_protocol::Uuid;
use rpds::{HashTrieMapSync, RedBlackTreeMapSync, RedBlackTreeSetSync};

pub use apply::ApplyError;
pub use delta::ImageDelta;
pub use events::{BrokerEvent, MetadataEvent, PartitionEvent};
pub use topic::{
    DATA_LOSS_DIRECTORY, LOST_DIRECTORY, NO_LEADER, Partition, RECOVERED, RECOVERING, Topic, UNASSIGNED_DIRECTORY,
    UNOPENED_DIRECTORY_FLAG,
};

use self::delta::ChangedResources;
use crate::acl::AclIndex;
use crate::records::{
    AccessControlEntryRecord, ConfigRecord, DelegationTokenRecord, Endpoint, RegisterControllerRecord,
    SupportedFeature, UserScramCredentialRecord,
};

/// The name of the worker port among a broker's endpoints. Clients learn only the endpoints of their own listener.
pub const WORKER_ENDPOINT: &str = "ANDIRON_WORKER";

/// A map whose clones share their entries, for what is derived from each image.
pub type PersistentMap<K, V> = HashTrieMapSync<K, V>;

/// A config resource type, with Kafka's numeric id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ResourceKind(pub i8);

impl ResourceKind {
    /// A topic.
    pub const TOPIC: Self = Self(2);
    /// A broker, or the cluster-wide default if the name is empty.
    pub const BROKER: Self = Self(4);
    /// The loggers of a broker.
    pub const BROKER_LOGGER: Self = Self(8);
    /// A subscription to client metrics.
    pub const CLIENT_METRICS: Self = Self(16);
    /// A group.
    pub const GROUP: Self = Self(32);
}

/// A resource that has configs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Resource {
    /// The resource type.
    pub kind: ResourceKind,
    /// The resource name.
    pub name: Arc<str>,
}

impl Resource {
    /// Creates a config resource.
    pub fn new(kind: ResourceKind, name: &str) -> Self {
        Self { kind, name: name.into() }
    }

    /// The record that sets one of its configs, or removes it.
    pub fn record(&self, key: &str, value: Option<String>) -> ConfigRecord {
        ConfigRecord {
            resource_type: self.kind.0,
            resource_name: self.name.to_string(),
            name: key.to_owned(),
            value,
            tier_epoch: 0,
        }
    }
}

/// Configs that were set on one resource.
pub type Configs = BTreeMap<String, String>;

/// A client quota entity: maps `user`, `client-id` or `ip` to a name, or to `None` for the default.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

/// A broker's registration and current state.
#[derive(Clone, Debug, PartialEq)]
pub struct Broker {
    /// The broker id.
    pub id: i32,
    /// The broker epoch: the offset of its registration record.
    pub epoch: i64,
    /// Identifies one run of the broker process.
    pub incarnation_id: Uuid,
    /// The listener endpoints.
    pub endpoints: Vec<Endpoint>,
    /// The supported feature ranges.
    pub features: Vec<SupportedFeature>,
    /// Its rack.
    pub rack: Option<String>,
    /// A fenced broker is registered, but cannot lead partitions and is hidden from clients.
    pub fenced: bool,
    /// Whether the broker is in controlled shutdown.
    pub in_controlled_shutdown: bool,
    /// Its log directories.
    pub log_dirs: Vec<Uuid>,
    /// The log directories that accept no new partitions.
    pub cordoned_log_dirs: Option<Vec<Uuid>>,
}

impl Broker {
    /// Whether it may lead partitions.
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Whether all its log directories are cordoned, so that no new replica is placed on it.
    pub fn is_cordoned(&self) -> bool {
        let is_cordoned = |id| self.cordoned_log_dirs.iter().flatten().any(|cordoned| cordoned == id);
        !self.log_dirs.is_empty() && self.log_dirs.iter().all(is_cordoned)
    }

    /// Whether a log directory is online. An unknown one, which is nil in metadata from before KIP-858, counts as online.
    pub fn has_online_directory(&self, id: Uuid) -> bool {
        id.is_nil() || id == UNASSIGNED_DIRECTORY || self.log_dirs.is_empty() || self.log_dirs.contains(&id)
    }

    /// Whether it has a replica of the partition in a directory that is online.
    pub fn has_online_replica(&self, partition: &Partition) -> bool {
        partition.directory(self.id).is_some_and(|id| self.has_online_directory(id))
    }

    /// Its endpoint on the listener of this name.
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.name.eq_ignore_ascii_case(listener))
    }
}

/// The metadata image. The cluster id and the quorum leader are not in the log; the loader supplies them.
#[derive(Clone, Debug)]
pub struct Image {
    cluster_id: Arc<str>,
    controller_id: Option<i32>,
    offset: i64,
    epoch: i32,
    topics: RedBlackTreeMapSync<Arc<str>, Arc<Topic>>,
    names: HashTrieMapSync<Uuid, Arc<str>>,
    /// The names that have a period or an underscore, each after its spelling in metrics.
    metric_names: RedBlackTreeSetSync<(String, Arc<str>)>,
    brokers: RedBlackTreeMapSync<i32, Arc<Broker>>,
    controllers: RedBlackTreeMapSync<i32, Arc<RegisterControllerRecord>>,
    configs: RedBlackTreeMapSync<Resource, Arc<Configs>>,
    features: Arc<BTreeMap<String, i16>>,
    acls: Arc<AclIndex>,
    scram: RedBlackTreeMapSync<(i8, String), Arc<UserScramCredentialRecord>>,
    tokens: RedBlackTreeMapSync<String, Arc<DelegationTokenRecord>>,
    quotas: RedBlackTreeMapSync<QuotaEntity, Arc<BTreeMap<String, f64>>>,
    next_producer_id: i64,
    history: ChangedResources,
}

impl Image {
    /// The image of an empty log.
    pub fn new(cluster_id: &str) -> Self {
        Self {
            cluster_id: cluster_id.into(),
            controller_id: None,
            offset: -1,
            epoch: -1,
            topics: RedBlackTreeMapSync::new_sync(),
            names: HashTrieMapSync::new_sync(),
            metric_names: RedBlackTreeSetSync::new_sync(),
            brokers: RedBlackTreeMapSync::new_sync(),
            controllers: RedBlackTreeMapSync::new_sync(),
            configs: RedBlackTreeMapSync::new_sync(),
            features: Arc::default(),
            acls: Arc::default(),
            scram: RedBlackTreeMapSync::new_sync(),
            tokens: RedBlackTreeMapSync::new_sync(),
            quotas: RedBlackTreeMapSync::new_sync(),
            next_producer_id: 0,
            history: ChangedResources::new(),
        }
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The node id of the active controller (the quorum leader).
    pub fn controller_id(&self) -> Option<i32> {
        self.controller_id
    }

    /// Sets the active controller.
    pub fn set_controller_id(&mut self, id: Option<i32>) {
        self.controller_id = id;
    }

    /// The offset of the last applied record, or -1.
    pub fn offset(&self) -> i64 {
        self.offset
    }

    /// The leader epoch of the last applied record.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Advances the offset and epoch past control records, which carry no metadata.
    pub fn advance(&mut self, offset: i64, epoch: i32) {
        self.offset = self.offset.max(offset);
        self.epoch = epoch;
    }

    /// Looks up a topic by name.
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name)
    }

    /// Looks up a topic by id.
    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<Topic>> {
        self.topics.get(self.names.get(&id)?)
    }

    /// All topics by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.values()
    }

    /// The names of the topics that have a period or an underscore, and that equal `name` if both count as the same.
    pub fn colliding_topics(&self, name: &str) -> Vec<&Arc<str>> {
        let first: (String, Arc<str>) = (name.replace('.', "_"), "".into());
        let colliding = self.metric_names.range(first.clone()..).take_while(|(spelling, _)| *spelling == first.0);
        colliding.map(|(_, name)| name).collect()
    }

    /// The topics whose names sort after `name`, which need not exist.
    pub fn topics_after<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Arc<Topic>> {
        let bounds = (std::ops::Bound::Excluded(name), std::ops::Bound::Unbounded);
        self.topics.range::<str, _>(bounds).map(|(_, topic)| topic)
    }

    /// Whether the metadata has room for a broker's cordoned log directories (KIP-1066), and has others than these.
    pub fn lacks_cordoning(&self, broker: &Broker, cordoned: &[Uuid]) -> bool {
        let recorded = broker.cordoned_log_dirs.as_deref().unwrap_or_default();
        self.metadata_version() >= crate::features::CORDONING_SINCE
            && (recorded.len() != cordoned.len() || cordoned.iter().any(|id| !recorded.contains(id)))
    }

    /// How many topics there are.
    pub fn topic_count(&self) -> usize {
        self.topics.size()
    }

    /// A partition of a topic.
    pub fn partition(&self, topic: &str, partition: i32) -> Option<&Partition> {
        self.topic(topic)?.partition(partition)
    }

    /// Looks up a broker by id, fenced or not.
    pub fn broker(&self, id: i32) -> Option<&Arc<Broker>> {
        self.brokers.get(&id)
    }

    /// All brokers by id, fenced or not.
    pub fn brokers(&self) -> impl Iterator<Item = &Arc<Broker>> {
        self.brokers.values()
    }

    /// The unfenced brokers, which are visible to clients.
    pub fn live_brokers(&self) -> impl Iterator<Item = &Arc<Broker>> {
        self.brokers().filter(|broker| !broker.fenced)
    }

    /// All controllers that registered.
    pub fn controllers(&self) -> impl Iterator<Item = &Arc<RegisterControllerRecord>> {
        self.controllers.values()
    }

    /// The dynamic configs of a resource.
    pub fn configs(&self, resource: &Resource) -> Option<&Arc<Configs>> {
        self.configs.get(resource)
    }

    /// One config of a resource, if it was set.
    pub fn config(&self, resource: &Resource, name: &str) -> Option<&str> {
        self.configs(resource)?.get(name).map(String::as_str)
    }

    /// All resources of this type that have dynamic configs.
    pub fn resources(&self, kind: ResourceKind) -> impl Iterator<Item = &Resource> {
        let from_first = self.configs.range(Resource::new(kind, "")..).map(|(resource, _)| resource);
        from_first.take_while(move |resource| resource.kind == kind)
    }

    /// All dynamic configs, by resource.
    pub fn all_configs(&self) -> impl Iterator<Item = (&Resource, &Arc<Configs>)> {
        self.configs.iter()
    }

    /// The finalised level of a feature; 0 if it has none.
    pub fn feature(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// The level that says which records may be written, and in which versions; 0 before the log's first records.
    pub fn metadata_version(&self) -> i16 {
        self.feature(crate::features::METADATA_VERSION)
    }

    /// Refuses finalised levels at which this program cannot work.
    pub fn check_features(&self) -> Result<(), String> {
        self.features.iter().try_for_each(|(name, level)| crate::features::check_supported(name, *level))
    }

    /// All finalised features.
    pub fn features(&self) -> &BTreeMap<String, i16> {
        &self.features
    }

    /// The first unallocated producer id.
    pub fn next_producer_id(&self) -> i64 {
        self.next_producer_id
    }

    /// All ACLs.
    pub fn acls(&self) -> impl Iterator<Item = &Arc<AccessControlEntryRecord>> {
        self.acls.iter()
    }

    /// The ACLs, arranged for decisions.
    pub fn acl_index(&self) -> &Arc<AclIndex> {
        &self.acls
    }

    /// All client quotas, by entity.
    pub fn quotas(&self) -> impl Iterator<Item = (&QuotaEntity, &Arc<BTreeMap<String, f64>>)> {
        self.quotas.iter()
    }

    /// The client quotas of one entity.
    pub fn quota(&self, entity: &QuotaEntity) -> Option<&BTreeMap<String, f64>> {
        self.quotas.get(entity).map(AsRef::as_ref)
    }

    /// A user's SCRAM credential for a mechanism.
    pub fn scram_credential(&self, mechanism: i8, user: &str) -> Option<&Arc<UserScramCredentialRecord>> {
        self.scram.get(&(mechanism, user.to_string()))
    }

    /// All SCRAM credentials.
    pub fn scram_credentials(&self) -> impl Iterator<Item = &Arc<UserScramCredentialRecord>> {
        self.scram.values()
    }

    /// All delegation tokens.
    pub fn delegation_tokens(&self) -> impl Iterator<Item = &Arc<DelegationTokenRecord>> {
        self.tokens.values()
    }

    /// Whether eligible leader replicas (ELR) are enabled.
    pub fn elr_enabled(&self) -> bool {
        self.feature("eligible.leader.replicas.version") > 0
    }
}
