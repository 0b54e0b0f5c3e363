//! Which partitions of a share group have share state: record type 15. It is written before the share coordinator is asked
//! and again after it has answered, so that the next coordinator finds what was left half done.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::records::partitions;
use super::{Group, Partitions};
use crate::record::Record;
use crate::record::share::{
    Change, ShareGroupStatePartitionMetadataTopicInfo as TopicInfo,
    ShareGroupStatePartitionMetadataTopicPartitionsInfo as TopicPartitionsInfo, ShareGroupStatePartitionMetadataValue,
};
use crate::topics::Topics;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct States {
    pub initializing: Partitions,
    pub initialized: Partitions,
    pub deleting: BTreeSet<Uuid>,
    /// The names in the last record, for topics that this node's metadata lacks.
    names: BTreeMap<Uuid, String>,
}

impl States {
    pub(super) fn from_value(value: &ShareGroupStatePartitionMetadataValue) -> Self {
        let of = |topics: &[TopicPartitionsInfo]| partitions(topics.iter().map(|one| (one.topic_id, &one.partitions)));
        let listed = value.initializing_topics.iter().chain(&value.initialized_topics);
        let deleting = value.deleting_topics.iter().map(|topic| (topic.topic_id, topic.topic_name.clone()));
        Self {
            initializing: of(&value.initializing_topics),
            initialized: of(&value.initialized_topics),
            deleting: value.deleting_topics.iter().map(|topic| topic.topic_id).collect(),
            names: listed.map(|topic| (topic.topic_id, topic.topic_name.clone())).chain(deleting).collect(),
        }
    }

    /// The topics for which state may exist.
    pub fn topics(&self) -> BTreeSet<Uuid> {
        self.initializing.keys().chain(self.initialized.keys()).chain(&self.deleting).copied().collect()
    }

    pub fn begin_initializing(&mut self, partitions: impl Iterator<Item = (Uuid, i32)>) {
        for (topic, index) in partitions {
            self.deleting.remove(&topic);
            self.initializing.entry(topic).or_default().insert(index);
        }
    }

    pub fn end_initializing(&mut self, partitions: impl Iterator<Item = (Uuid, i32)>) {
        for (topic, index) in partitions {
            // A topic that was deleted meanwhile is no longer listed.
            if self.initializing.get_mut(&topic).is_some_and(|indexes| indexes.remove(&index)) {
                self.initialized.entry(topic).or_default().insert(index);
            }
        }
        self.initializing.retain(|_, indexes| !indexes.is_empty());
    }

    pub fn begin_deleting(&mut self, topic: Uuid) {
        self.forget(topic);
        self.deleting.insert(topic);
    }

    pub fn forget(&mut self, topic: Uuid) {
        self.initializing.remove(&topic);
        self.initialized.remove(&topic);
        self.deleting.remove(&topic);
    }
}

impl Group {
    /// The record of the group's states after `change`; none if that changes nothing.
    pub(crate) fn states_record(&self, topics: &Topics, change: impl FnOnce(&mut States)) -> Option<Record> {
        let mut states = self.states.clone();
        change(&mut states);
        if states == self.states {
            return None;
        }
        let name = |id: &Uuid| topics.name(*id).map(|name| name.to_string()).or_else(|| states.names.get(id).cloned());
        let name = |id| name(&id).unwrap_or_default();
        let list = |partitions: &Partitions| {
            let topics = partitions.iter().map(|(id, indexes)| TopicPartitionsInfo {
                topic_id: *id,
                topic_name: name(*id),
                partitions: indexes.iter().copied().collect(),
            });
            topics.collect()
        };
        let deleting = states.deleting.iter().map(|id| TopicInfo { topic_id: *id, topic_name: name(*id) });
        Some(self.record(Change::States(Some(ShareGroupStatePartitionMetadataValue {
            initializing_topics: list(&states.initializing),
            initialized_topics: list(&states.initialized),
            deleting_topics: deleting.collect(),
        }))))
    }
}
