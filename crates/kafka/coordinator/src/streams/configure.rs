//! Fits a topology to the cluster's topics: how many partitions its internal topics need, and how many tasks it has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use andiron_java::hash::in_hash_order;
use andiron_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use super::StreamsGroupError;
use super::response::StatusCode;
use super::topology::Topology;
use crate::effects::text;
use crate::limits::STREAMS_TASKS_MAX;
use crate::record::streams::{
    StreamsGroupTopologySubtopology as Subtopology, StreamsGroupTopologyTopicInfo as TopicInfo,
};

/// How many topics a status names.
const TOPICS_NAMED: usize = 3;

/// A topology as of one state of its topics.
#[derive(Debug, Default)]
pub(super) struct Configured {
    /// The hash of those topics.
    pub metadata_hash: i64,
    /// Why no tasks can be assigned yet.
    pub obstacle: Option<(StatusCode, String)>,
    /// The internal topics that are to be created.
    pub missing_topics: Vec<CreatableTopic>,
    /// By subtopology. Empty while there is an obstacle.
    pub tasks: BTreeMap<Arc<str>, SubtopologyTasks>,
    /// The numbers of partitions of the internal topics. Empty while there is an obstacle.
    pub partitions: BTreeMap<String, i32>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct SubtopologyTasks {
    pub count: i32,
    /// Only tasks with state have standbys.
    pub is_stateful: bool,
}

enum Problem {
    /// It may pass when the topics change.
    Obstacle(StatusCode, String),
    Invalid(String),
}

type Counts<'a> = BTreeMap<&'a str, i32>;

/// `existing` gives the number of partitions of a topic of the cluster.
pub(super) fn configure(
    topology: &Topology,
    metadata_hash: i64,
    existing: &dyn Fn(&str) -> Option<i32>,
) -> Result<Configured, StreamsGroupError> {
    match (Sizing { topology, existing, decided: Counts::new() }).configure() {
        Ok(configured) => Ok(Configured { metadata_hash, ..configured }),
        Err(Problem::Obstacle(code, detail)) => {
            Ok(Configured { metadata_hash, obstacle: Some((code, detail)), ..Configured::default() })
        }
        Err(Problem::Invalid(reason)) => Err(StreamsGroupError::InvalidTopology(reason)),
    }
}

struct Sizing<'a> {
    topology: &'a Topology,
    existing: &'a dyn Fn(&str) -> Option<i32>,
    /// The numbers of partitions that internal topics need.
    decided: Counts<'a>,
}

impl<'a> Sizing<'a> {
    fn configure(mut self) -> Result<Configured, Problem> {
        let subtopologies = &self.topology.subtopologies;
        let sources = subtopologies.iter().flat_map(|subtopology| &subtopology.source_topics).map(String::as_str);
        let missing: BTreeSet<&str> = sources.filter(|topic| (self.existing)(topic).is_none()).collect();
        if !missing.is_empty() {
            let detail = format!("Source topics {} are missing.", summary(&Vec::from_iter(missing)));
            return Err(Problem::Obstacle(StatusCode::MissingSourceTopics, detail));
        }
        self.size_repartition_topics()?;
        self.copartition()?;

        let mut tasks = BTreeMap::new();
        for subtopology in subtopologies {
            let id = subtopology.subtopology_id.as_str();
            let count = subtopology.inputs().map(|topic| self.count(topic)).max();
            let count =
                count.ok_or_else(|| Problem::Invalid(format!("No source topics found for subtopology {id}")))?;
            let changelogs = &subtopology.state_changelog_topics;
            self.decided.extend(changelogs.iter().map(|topic| (topic.name.as_str(), count)));
            tasks.insert(id.into(), SubtopologyTasks { count, is_stateful: !changelogs.is_empty() });
        }
        let total: i64 = tasks.values().map(|tasks| i64::from(tasks.count)).sum();
        if total > STREAMS_TASKS_MAX {
            return Err(Problem::Invalid(format!("The topology has {total} tasks; the limit is {STREAMS_TASKS_MAX}.")));
        }

        let missing_topics = self.missing_internal_topics()?;
        if missing_topics.is_empty() {
            let partitions = self.decided.iter().map(|(topic, count)| ((*topic).to_owned(), *count)).collect();
            return Ok(Configured { tasks, partitions, ..Configured::default() });
        }
        let names: Vec<&str> = missing_topics.iter().map(|topic| topic.name.as_str()).collect();
        let obstacle = (StatusCode::MissingInternalTopics, format!("Internal topics are missing: {}", summary(&names)));
        Ok(Configured { obstacle: Some(obstacle), missing_topics, ..Configured::default() })
    }

    /// The partitions that a topic has, or else is to have.
    fn count(&self, topic: &str) -> i32 {
        (self.existing)(topic).or_else(|| self.decided.get(topic).copied()).unwrap_or(0)
    }

    fn repartition_topics(&self) -> impl Iterator<Item = &'a TopicInfo> + use<'a> {
        self.topology.subtopologies.iter().flat_map(|subtopology| &subtopology.repartition_source_topics)
    }

    /// Unless the application fixes it, a repartition topic is as wide as the widest input of its writer.
    fn size_repartition_topics(&mut self) -> Result<(), Problem> {
        let fixed = self.repartition_topics().filter(|topic| topic.partitions != 0);
        self.decided.extend(fixed.map(|topic| (topic.name.as_str(), topic.partitions)));
        let mut writers: Vec<&Subtopology> = self.topology.subtopologies.iter().collect();
        loop {
            let before = self.decided.len();
            writers.retain(|writer| !self.size_sinks(writer));
            if writers.is_empty() {
                break;
            }
            if self.decided.len() == before {
                return Err(Problem::Invalid("Failed to compute number of partitions for all repartition topics. There may be loops in the topology that cannot be resolved.".into()));
            }
        }
        if self.repartition_topics().any(|topic| !self.decided.contains_key(topic.name.as_str())) {
            return Err(Problem::Invalid("Failed to compute number of partitions for all repartition topics, because a repartition source topic is never used as a sink topic.".into()));
        }
        Ok(())
    }

    /// Sizes the topics that a subtopology writes, if one of its inputs has a size. Whether all of them have one now.
    fn size_sinks(&mut self, writer: &'a Subtopology) -> bool {
        let internal =
            writer.repartition_source_topics.iter().map(|topic| self.decided.get(topic.name.as_str()).copied());
        let widest = writer.source_topics.iter().map(|topic| (self.existing)(topic)).chain(internal).flatten().max();
        let mut sinks = writer.repartition_sink_topics.iter().map(String::as_str);
        let Some(widest) = widest else { return sinks.all(|sink| self.decided.contains_key(sink)) };
        sinks.for_each(|sink| _ = self.decided.entry(sink).or_insert(widest));
        true
    }

    /// Topics that are joined must have equal numbers of partitions. Repartition topics adapt, unless they are fixed.
    fn copartition(&mut self) -> Result<(), Problem> {
        let name = |topic: &'a TopicInfo| topic.name.as_str();
        let repartitioned: BTreeSet<&str> = self.repartition_topics().map(name).collect();
        let fixed: BTreeSet<&str> = self.repartition_topics().filter(|topic| topic.partitions != 0).map(name).collect();
        // As in Kafka, whose choice a moved group must keep, fixed topics count even if they are not among the joined.
        let fixed_counts: BTreeSet<i32> = fixed.iter().map(|topic| self.count(topic)).collect();
        for joined in self.topology.subtopologies.iter().flat_map(copartition_groups) {
            let counts = joined.into_iter().map(|topic| (topic, self.count(topic)));
            let (internal, external): (Counts<'_>, Counts<'_>) =
                counts.partition(|(topic, _)| repartitioned.contains(topic));
            let wanted = match (external.values().next(), fixed_counts.first()) {
                (Some(first), _) if external.values().any(|count| count != first) => return Err(unequal(&external)),
                (None, Some(_)) if fixed_counts.len() > 1 && !internal.is_empty() => return Err(unequal(&internal)),
                (Some(count), _) | (None, Some(count)) => *count,
                (None, None) => internal.values().copied().max().unwrap_or(0),
            };
            for (topic, count) in internal {
                if fixed.contains(topic) && count != wanted {
                    return Err(mispartitioned(format!(
                        "Number of partitions [{count}] of repartition topic [{topic}] doesn't match number of partitions [{wanted}] of the source topic."
                    )));
                }
                self.decided.insert(topic, wanted);
            }
        }
        Ok(())
    }

    fn missing_internal_topics(&self) -> Result<Vec<CreatableTopic>, Problem> {
        let internal = self.topology.subtopologies.iter().flat_map(Subtopology::internal_topics);
        let internal: BTreeMap<&str, &TopicInfo> = internal.map(|topic| (topic.name.as_str(), topic)).collect();
        let mut missing = Vec::new();
        for name in in_hash_order(internal.keys().copied().collect()) {
            let Some(topic) = internal.get(name) else { continue };
            let expected =
                if topic.partitions == 0 { self.decided.get(name).copied().unwrap_or(0) } else { topic.partitions };
            match (self.existing)(name) {
                None => missing.push(creatable(topic, expected)),
                Some(found) if found == expected => {}
                Some(found) => {
                    return Err(mispartitioned(format!(
                        "Existing topic {name} has different number of partitions: expected {expected}, found {found}"
                    )));
                }
            }
        }
        Ok(missing)
    }
}

/// The names in each copartition group. A request is refused if an index is out of range.
fn copartition_groups(subtopology: &Subtopology) -> impl Iterator<Item = BTreeSet<&str>> {
    subtopology.copartition_groups.iter().map(|group| {
        let index = |index: &i16| usize::try_from(*index).ok();
        let sources = group.source_topics.iter().filter_map(|at| subtopology.source_topics.get(index(at)?));
        let internal = group.repartition_source_topics.iter();
        let internal = internal.filter_map(|at| Some(&subtopology.repartition_source_topics.get(index(at)?)?.name));
        sources.chain(internal).map(String::as_str).collect()
    })
}

fn creatable(topic: &TopicInfo, partitions: i32) -> CreatableTopic {
    let configs = topic.topic_configs.iter();
    let configs = configs.map(|config| {
        CreatableTopicConfig::default().with_name(text(&config.key)).with_value(Some(text(&config.value)))
    });
    CreatableTopic::default()
        .with_name(text(&topic.name).into())
        .with_num_partitions(partitions)
        .with_replication_factor(if topic.replication_factor == 0 { -1 } else { topic.replication_factor })
        .with_configs(configs.collect())
}

fn mispartitioned(detail: String) -> Problem {
    Problem::Obstacle(StatusCode::IncorrectlyPartitionedTopics, detail)
}

fn unequal(counts: &Counts<'_>) -> Problem {
    let counts: Vec<String> = counts.iter().map(|(topic, count)| format!("{topic}={count}")).collect();
    mispartitioned(format!("Following topics do not have the same number of partitions: [{{{}}}]", counts.join(", ")))
}

fn summary(topics: &[&str]) -> String {
    match topics.split_at_checked(TOPICS_NAMED) {
        Some((named, rest @ [_, ..])) => format!("{} and {} additional topics", named.join(", "), rest.len()),
        _ => topics.join(", "),
    }
}
