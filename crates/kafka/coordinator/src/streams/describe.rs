//! Describes a streams group for admin requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_protocol::messages::TopicName;
use andiron_protocol::messages::streams_group_describe_response::{
    self as wire, Assignment, DescribedGroup, Endpoint, KeyValue, Subtopology, TaskIds, TaskOffset, TopicInfo,
};

use super::member::Member;
use super::tasks::{Replica, Task, lists};
use super::topology::Topology;
use super::{Group, assign};
use crate::effects::text;
use crate::modern::ModernGroup;
use crate::record::streams::StreamsGroupTopologyTopicInfo;

/// From this version on a description names the assignor.
const ASSIGNOR_VERSION: i16 = 1;

/// The status of a topology's full description (KIP-1331) on a broker that stores none.
const DESCRIPTION_NOT_STORED: i8 = 1;

impl Group {
    /// The answer to StreamsGroupDescribe.
    pub fn describe(&self, version: i16, wants_description: bool) -> DescribedGroup {
        DescribedGroup::default()
            .with_group_state(text(self.state_name()))
            .with_group_epoch(self.metadata.epoch)
            .with_assignment_epoch(self.target_epoch())
            .with_topology(self.topology.as_ref().map(|topology| self.describe_topology(topology)))
            .with_members(self.members.values().map(|member| self.describe_member(member)).collect())
            .with_assignor_name((version >= ASSIGNOR_VERSION).then(|| text(assign::NAME)))
            .with_topology_description_status(if wants_description { DESCRIPTION_NOT_STORED } else { 0 })
    }

    /// Internal topics have their numbers of partitions once a heartbeat has found them all.
    fn describe_topology(&self, topology: &Topology) -> wire::Topology {
        let names = |names: &[String]| {
            let mut names: Vec<TopicName> = names.iter().map(|name| text(name).into()).collect();
            names.sort();
            names
        };
        let topic = |topic: &StreamsGroupTopologyTopicInfo| {
            let configured =
                self.soft.configured.as_ref().and_then(|configured| configured.partitions.get(&topic.name));
            TopicInfo::default()
                .with_name(text(&topic.name).into())
                .with_partitions(configured.copied().unwrap_or(topic.partitions))
                .with_replication_factor(topic.replication_factor)
                .with_topic_configs(topic.topic_configs.iter().map(|config| pair(&config.key, &config.value)).collect())
        };
        let topics = |topics: &[StreamsGroupTopologyTopicInfo]| {
            let mut topics: Vec<TopicInfo> = topics.iter().map(topic).collect();
            topics.sort_by(|a, b| a.name.cmp(&b.name));
            topics
        };
        let subtopologies = topology.by_id().into_iter().map(|(id, subtopology)| {
            Subtopology::default()
                .with_subtopology_id(text(id))
                .with_source_topics(names(&subtopology.source_topics))
                .with_repartition_sink_topics(names(&subtopology.repartition_sink_topics))
                .with_state_changelog_topics(topics(&subtopology.state_changelog_topics))
                .with_repartition_source_topics(topics(&subtopology.repartition_source_topics))
        });
        wire::Topology::default().with_epoch(topology.epoch).with_subtopologies(Some(subtopologies.collect()))
    }

    fn describe_member(&self, member: &Member) -> wire::Member {
        let (metadata, reported) = (&member.metadata, self.soft.task_offsets.get(&member.id));
        let endpoint = metadata.user_endpoint.as_ref();
        wire::Member::default()
            .with_member_id(text(&member.id))
            .with_member_epoch(member.epoch)
            .with_instance_id(metadata.instance_id.as_deref().map(text))
            .with_rack_id(metadata.rack_id.as_deref().map(text))
            .with_client_id(text(&metadata.client_id))
            .with_client_host(text(&metadata.client_host))
            .with_topology_epoch(metadata.topology_epoch)
            .with_process_id(text(&metadata.process_id))
            .with_user_endpoint(endpoint.map(|at| Endpoint::default().with_host(text(&at.host)).with_port(at.port)))
            .with_client_tags(metadata.client_tags.iter().map(|tag| pair(&tag.key, &tag.value)).collect())
            .with_task_offsets(reported.map(|reported| offsets(&reported.positions)).unwrap_or_default())
            .with_task_end_offsets(reported.map(|reported| offsets(&reported.ends)).unwrap_or_default())
            .with_assignment(assignment(member.assigned.keys()))
            .with_target_assignment(assignment(
                self.target.get(&member.id).into_iter().flat_map(|target| target.iter()),
            ))
    }
}

fn pair(key: &str, value: &str) -> KeyValue {
    KeyValue::default().with_key(text(key)).with_value(text(value))
}

fn offsets(offsets: &BTreeMap<Task, i64>) -> Vec<TaskOffset> {
    let entry = |(task, offset): (&Task, &i64)| {
        TaskOffset::default()
            .with_subtopology_id(text(&task.subtopology))
            .with_partition(task.partition)
            .with_offset(*offset)
    };
    offsets.iter().map(entry).collect()
}

fn assignment<'a>(replicas: impl Iterator<Item = &'a Replica>) -> Assignment {
    let entry =
        |_, id: &Arc<str>, partitions| TaskIds::default().with_subtopology_id(text(id)).with_partitions(partitions);
    let [active, standby, warmup] = lists(replicas, entry);
    Assignment::default().with_active_tasks(active).with_standby_tasks(standby).with_warmup_tasks(warmup)
}
