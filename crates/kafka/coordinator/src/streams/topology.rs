//! The topology of an application: the topics that each of its subtopologies reads, writes and keeps state in.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use andiron_java::hash::{hash_order, string_hash};

use crate::record::streams::{
    StreamsGroupTopologySubtopology as Subtopology, StreamsGroupTopologyTopicInfo as TopicInfo,
    StreamsGroupTopologyValue,
};

#[derive(Debug)]
pub(super) struct Topology {
    pub epoch: i32,
    /// In the order of Java's hash map, on which the sizes of repartition topics with several writers depend.
    pub subtopologies: Vec<Subtopology>,
    /// Source, repartition and changelog topics.
    pub required_topics: BTreeSet<String>,
    readers: BTreeMap<String, Arc<str>>,
}

impl Topology {
    pub fn new(value: StreamsGroupTopologyValue) -> Self {
        let subtopologies = hash_order(value.subtopologies, |subtopology| string_hash(&subtopology.subtopology_id));
        let (mut required_topics, mut readers) = (BTreeSet::new(), BTreeMap::new());
        for subtopology in &subtopologies {
            let id: Arc<str> = subtopology.subtopology_id.as_str().into();
            readers.extend(subtopology.inputs().map(|topic| (topic.to_owned(), id.clone())));
            required_topics.extend(subtopology.state_changelog_topics.iter().map(|topic| topic.name.clone()));
        }
        required_topics.extend(readers.keys().cloned());
        Self { epoch: value.epoch, subtopologies, required_topics, readers }
    }

    /// The id of the subtopology that reads the topic.
    pub fn reader_of(&self, topic: &str) -> Option<&Arc<str>> {
        self.readers.get(topic)
    }

    pub fn by_id(&self) -> BTreeMap<&str, &Subtopology> {
        self.subtopologies.iter().map(|subtopology| (subtopology.subtopology_id.as_str(), subtopology)).collect()
    }
}

impl Subtopology {
    /// The source and repartition topics that it reads.
    pub(super) fn inputs(&self) -> impl Iterator<Item = &str> {
        let repartitioned = self.repartition_source_topics.iter().map(|topic| &topic.name);
        self.source_topics.iter().chain(repartitioned).map(String::as_str)
    }

    /// The topics that the broker creates for it.
    pub(super) fn internal_topics(&self) -> impl Iterator<Item = &TopicInfo> {
        self.repartition_source_topics.iter().chain(&self.state_changelog_topics)
    }
}
