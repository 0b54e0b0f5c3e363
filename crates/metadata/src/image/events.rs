//! The differences between two images that an operator wants to see in the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Configs, Image, Resource, ResourceKind, Topic};
use crate::config;

/// Replaces the value of a password.
const HIDDEN: &str = "[hidden]";

/// A change of the cluster's metadata.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "the names say it")]
pub enum MetadataEvent {
    TopicCreated {
        topic: Arc<Topic>,
        configs: Option<Arc<Configs>>,
    },
    TopicDeleted {
        topic: Arc<Topic>,
    },
    PartitionsAdded {
        topic: Arc<Topic>,
        previous: usize,
    },
    /// `value` is `None` if the key was deleted. Passwords are hidden.
    ConfigChanged {
        resource: Resource,
        key: String,
        value: Option<String>,
    },
    /// One event covers all partitions with the same change, because a restart changes every partition.
    LeaderOrIsrChanged {
        previous_leader: i32,
        leader: i32,
        isr: Vec<i32>,
        partitions: Vec<(Arc<str>, i32)>,
    },
}

impl Image {
    /// Returns the changes from `before` to this image.
    pub fn events_since(&self, before: &Image) -> Vec<MetadataEvent> {
        let deleted = before.topics().filter(|topic| self.topic_by_id(topic.id).is_none());
        let mut events: Vec<_> =
            deleted.map(|topic| MetadataEvent::TopicDeleted { topic: Arc::clone(topic) }).collect();
        let mut leaders: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for topic in self.topics() {
            let Some(old) = before.topic_by_id(topic.id) else {
                let configs = self.configs(&Resource::new(ResourceKind::TOPIC, &topic.name)).cloned();
                events.push(MetadataEvent::TopicCreated { topic: Arc::clone(topic), configs });
                continue;
            };
            if Arc::ptr_eq(old, topic) {
                continue;
            }
            if topic.partitions.len() > old.partitions.len() {
                events
                    .push(MetadataEvent::PartitionsAdded { topic: Arc::clone(topic), previous: old.partitions.len() });
            }
            for (index, (old, new)) in (0..).zip(old.partitions.iter().zip(&topic.partitions)) {
                if old.leader != new.leader || old.isr != new.isr {
                    leaders
                        .entry((old.leader, new.leader, &new.isr))
                        .or_default()
                        .push((Arc::clone(&topic.name), index));
                }
            }
        }
        events.extend(leaders.into_iter().map(|((previous_leader, leader, isr), partitions)| {
            MetadataEvent::LeaderOrIsrChanged { previous_leader, leader, isr: isr.clone(), partitions }
        }));
        if !self.configs.ptr_eq(&before.configs) {
            self.config_events(before, &mut events);
        }
        events
    }

    fn config_events(&self, before: &Image, events: &mut Vec<MetadataEvent>) {
        let removed = before.configs.keys().filter(|resource| self.configs(resource).is_none());
        for resource in self.configs.keys().chain(removed) {
            let (old, new) = (before.configs(resource), self.configs(resource));
            let topic_id = |image: &Image| image.topic(&resource.name).map(|topic| topic.id);
            // The configuration of a created or deleted topic belongs to that event.
            if old == new || (resource.kind == ResourceKind::TOPIC && topic_id(before) != topic_id(self)) {
                continue;
            }
            let keys: BTreeSet<&String> = old.into_iter().chain(new).flat_map(|configs| configs.keys()).collect();
            for key in keys {
                let value = self.config(resource, key);
                if value != before.config(resource, key) {
                    let value = value.map(|value| if is_sensitive(resource, key) { HIDDEN } else { value }.to_owned());
                    events.push(MetadataEvent::ConfigChanged { resource: resource.clone(), key: key.clone(), value });
                }
            }
        }
    }
}

/// Broker keys that are not in the table, such as those with a listener prefix, may be passwords too.
fn is_sensitive(resource: &Resource, key: &str) -> bool {
    resource.kind == ResourceKind::BROKER && config::broker().get(key).is_none_or(|known| known.kind.is_sensitive())
}
