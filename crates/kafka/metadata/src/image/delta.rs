//! Finds what differs between two images in a time that depends on the records between them, not on the cluster's size.

use std::collections::BTreeSet;
use std::sync::Arc;

use rpds::ListSync;

use super::{Image, Resource, ResourceKind, Topic};
use crate::limits::CHANGE_HISTORY_MAX;

/// The resources that the latest records have changed, the newest first. An image shares its entries with those that it was
/// cloned from, so the address of an entry identifies a point in one history.
#[derive(Clone)]
pub(super) struct ChangedResources(ListSync<Option<Resource>>);

impl ChangedResources {
    /// Its first entry is in no other history.
    pub(super) fn new() -> ChangedResources {
        ChangedResources(ListSync::new_sync().push_front(None))
    }

    pub(super) fn note(&mut self, resource: Resource) {
        if self.0.len() >= CHANGE_HISTORY_MAX {
            *self = ChangedResources::new();
        }
        self.0.push_front_mut(Some(resource));
    }

    pub(super) fn note_topic(&mut self, name: &Arc<str>) {
        self.note(Resource { kind: ResourceKind::TOPIC, name: Arc::clone(name) });
    }

    /// `None` unless this history continues `before`.
    pub(super) fn since(&self, before: &ChangedResources) -> Option<BTreeSet<Resource>> {
        let (added, mut entries) = (self.0.len().checked_sub(before.0.len())?, self.0.iter());
        let resources = entries.by_ref().take(added).flatten().cloned().collect();
        std::ptr::eq(entries.next()?, before.0.first()?).then_some(resources)
    }
}

impl std::fmt::Debug for ChangedResources {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ChangedResources")
    }
}

/// The topics and configs that differ between two images, each in the order of their names.
#[derive(Debug, Default, PartialEq)]
pub struct ImageDelta<'a> {
    /// The earlier versions of the topics that were changed or deleted.
    pub old_topics: Vec<&'a Arc<Topic>>,
    /// The later versions of the topics that were changed or created.
    pub new_topics: Vec<&'a Arc<Topic>>,
    /// The topics whose id is gone. A new one may have the name.
    pub deleted_topics: Vec<&'a Arc<Topic>>,
    /// The resources whose dynamic configs were written.
    pub configs: Vec<Resource>,
}

impl Image {
    /// The changes from `before` to this image. Everything is compared unless this image was recently made from `before`.
    pub fn delta_since<'a>(&'a self, before: &'a Image) -> ImageDelta<'a> {
        let candidates = self.history.since(&before.history);
        self.compare(before, candidates.unwrap_or_else(|| self.all_resources().chain(before.all_resources()).collect()))
    }

    /// Whether no broker's registration was written between the two images.
    pub fn has_same_brokers(&self, other: &Image) -> bool {
        self.brokers.ptr_eq(&other.brokers)
    }

    pub(super) fn all_resources(&self) -> impl Iterator<Item = Resource> {
        let topics = self.topics.keys().map(|name| Resource { kind: ResourceKind::TOPIC, name: Arc::clone(name) });
        topics.chain(self.configs.keys().cloned())
    }

    pub(super) fn compare<'a>(&'a self, before: &'a Image, candidates: BTreeSet<Resource>) -> ImageDelta<'a> {
        let mut delta = ImageDelta::default();
        for resource in candidates {
            if resource.kind == ResourceKind::TOPIC {
                let (old, new) = (before.topic(&resource.name), self.topic(&resource.name));
                if old.map(Arc::as_ptr) != new.map(Arc::as_ptr) {
                    delta.old_topics.extend(old);
                    delta.new_topics.extend(new);
                    delta.deleted_topics.extend(old.filter(|old| new.is_none_or(|new| new.id != old.id)));
                }
            }
            if before.configs(&resource).map(Arc::as_ptr) != self.configs(&resource).map(Arc::as_ptr) {
                delta.configs.push(resource);
            }
        }
        delta
    }
}
