//! The metadata cache: the committed image and this node's partitions. Each image gets a new one, which shares
//! the entries of unchanged topics; handlers read it without a lock.

use std::collections::BTreeSet;
use std::sync::Arc;

use andiron_broker_context::authorize::{Operation, Permissions, Resource};
use andiron_metadata::image::{Image, PersistentMap};
use andiron_protocol::{ErrorCode, Uuid};

use crate::partition::{Partition, PartitionId};
use crate::schema_check::SchemaCheck;

/// This node's entries in a topic's `leader.replication.throttled.replicas` or `follower.replication.throttled.replicas`.
pub(crate) enum ThrottledReplicas {
    All,
    Partitions(BTreeSet<i32>),
}

impl ThrottledReplicas {
    /// Parses `*` or a list of `partition:broker`.
    pub(crate) fn parse(list: &str, node: i32) -> ThrottledReplicas {
        if list.trim() == "*" {
            return ThrottledReplicas::All;
        }
        let pairs = list.split(',').filter_map(|pair| pair.trim().split_once(':'));
        let local = pairs.filter(|(_, broker)| broker.parse() == Ok(node));
        ThrottledReplicas::Partitions(local.filter_map(|(partition, _)| partition.parse().ok()).collect())
    }

    pub(crate) fn contains(&self, partition: i32) -> bool {
        match self {
            ThrottledReplicas::All => true,
            ThrottledReplicas::Partitions(partitions) => partitions.contains(&partition),
        }
    }
}

/// A topic with this node's replicas of it.
pub struct TopicEntry {
    pub name: Arc<str>,
    pub id: Uuid,
    pub schemas: SchemaCheck,
    pub(crate) throttled_leaders: ThrottledReplicas,
    pub(crate) throttled_followers: ThrottledReplicas,
    /// All partitions of the topic; `None` for those without a log on this node.
    pub partitions: Vec<Option<Arc<Partition>>>,
    /// Partitions that are this node's and whose logs could not be opened.
    pub unopened: Vec<i32>,
}

impl TopicEntry {
    /// The partition of this number, if it is here.
    pub fn partition(&self, index: i32) -> Option<&Arc<Partition>> {
        self.partitions.get(usize::try_from(index).ok()?)?.as_ref()
    }

    /// Returns the partition, or the error code for a client.
    pub fn served(&self, partition: i32) -> Result<&Arc<Partition>, ErrorCode> {
        self.partition(partition).ok_or(if self.unopened.contains(&partition) {
            ErrorCode::KafkaStorageError
        } else if usize::try_from(partition).is_ok_and(|index| index < self.partitions.len()) {
            ErrorCode::NotLeaderOrFollower
        } else {
            ErrorCode::UnknownTopicOrPartition
        })
    }
}

/// The image and the partitions that belong to it.
#[derive(Clone)]
pub struct MetadataCache {
    pub image: Image,
    pub topics: PersistentMap<Arc<str>, Arc<TopicEntry>>,
    pub by_id: PersistentMap<Uuid, Arc<TopicEntry>>,
}

impl MetadataCache {
    /// The cache before the first image.
    pub(crate) fn new(cluster_id: &str) -> MetadataCache {
        MetadataCache {
            image: Image::new(cluster_id),
            topics: PersistentMap::new_sync(),
            by_id: PersistentMap::new_sync(),
        }
    }

    /// The topic of this name.
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicEntry>> {
        self.topics.get(name)
    }

    /// The topic of this id.
    pub fn topic_by_id(&self, id: Uuid) -> Option<&Arc<TopicEntry>> {
        self.by_id.get(&id)
    }

    /// Finds a topic by its id, or without one by its name. A denied client does not learn whether the name exists.
    pub fn authorized_topic(
        &self,
        name: &str,
        id: Option<Uuid>,
        permissions: &Permissions,
        operation: Operation,
    ) -> Result<&Arc<TopicEntry>, ErrorCode> {
        let Some(id) = id else {
            permissions.check(operation, Resource::Topic(name))?;
            return self.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition);
        };

        let entry = self.topic_by_id(id).ok_or(ErrorCode::UnknownTopicId)?;
        permissions.check(operation, Resource::Topic(&entry.name))?;
        Ok(entry)
    }

    /// The partition, if it is here.
    pub fn partition(&self, (topic, index): PartitionId) -> Option<&Arc<Partition>> {
        self.topic_by_id(topic)?.partition(index)
    }

    /// All partitions that are here, in the order of their topics' names.
    pub fn partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        let known = self.image.topics().filter_map(|topic| self.topics.get(&topic.name));
        known.flat_map(|topic| topic.partitions.iter().flatten())
    }
}
