//! Finds the groups that a change of a topic concerns, without visiting the others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;

/// How a group refers to a topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TopicKey {
    /// It reads the topic of this name, or would if there were one.
    Name(Arc<str>),
    /// It may have share state for the topic.
    Id(Uuid),
}

/// The groups of each topic. A group's entries are renewed only when a topic changes, and only if it has had records.
#[derive(Debug, Default)]
pub(crate) struct TopicIndex {
    by_topic: BTreeMap<TopicKey, BTreeSet<Arc<str>>>,
    by_group: BTreeMap<Arc<str>, BTreeSet<TopicKey>>,
    outdated: BTreeSet<Arc<str>>,
}

impl TopicIndex {
    pub fn mark_outdated(&mut self, group: &str) {
        if !self.outdated.contains(group) {
            self.outdated.insert(group.into());
        }
    }

    /// The caller must [`TopicIndex::set`] the topics of each.
    pub fn take_outdated(&mut self) -> BTreeSet<Arc<str>> {
        std::mem::take(&mut self.outdated)
    }

    pub fn set(&mut self, group: Arc<str>, topics: BTreeSet<TopicKey>) {
        self.remove(&group);
        for topic in &topics {
            self.by_topic.entry(topic.clone()).or_default().insert(group.clone());
        }
        self.by_group.insert(group, topics);
    }

    pub fn remove(&mut self, group: &str) {
        self.outdated.remove(group);
        for topic in self.by_group.remove(group).unwrap_or_default() {
            if self.by_topic.get_mut(&topic).is_some_and(|groups| groups.remove(group) && groups.is_empty()) {
                self.by_topic.remove(&topic);
            }
        }
    }

    pub fn groups_of(&self, topics: impl Iterator<Item = TopicKey>) -> BTreeSet<Arc<str>> {
        topics.filter_map(|topic| self.by_topic.get(&topic)).flatten().cloned().collect()
    }
}
