//! Describes streams groups (KIP-1071). Their offsets are read and changed as those of consumer groups.

use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::streams_group_describe_response as wire;
use andiron_protocol::messages::{GroupId, StreamsGroupDescribeRequest, TopicName};

use super::routing::{call_node, only_group, require_version, result_of, text};
use super::{Admin, GroupDescription, GroupMember, Refusal};
use crate::cluster::{BrokerInfo, TopicPartition};
use crate::coordinator::CoordinatorType;
use crate::error::AdminError;

/// From this version on StreamsGroupDescribe returns the description of the topology (KIP-1331).
const TOPOLOGY_DESCRIPTION_VERSION: i16 = 1;
const CALL: &str = "describeStreamsGroups";

/// A streams group as its coordinator describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamsGroupDescription {
    /// What every kind of group has. A member's assignments are the partitions that its active tasks read.
    pub group: GroupDescription,
    /// The epoch of the topology; `None` if the group has none.
    pub topology_epoch: Option<i32>,
    /// The parts of the topology.
    pub subtopologies: Vec<Subtopology>,
    /// What only streams members have, in the order of `group.members`.
    pub members: Vec<StreamsMember>,
}

/// The topics of a part of a topology.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subtopology {
    /// Its id.
    pub id: String,
    /// The application's input topics that it reads.
    pub source_topics: Vec<String>,
    /// The repartition topics that it reads.
    pub repartition_source_topics: Vec<String>,
    /// The changelogs of its state stores.
    pub changelog_topics: Vec<String>,
}

impl Subtopology {
    /// The input topics and repartition topics that it reads.
    pub fn read_topics(&self) -> impl Iterator<Item = &String> {
        self.source_topics.iter().chain(&self.repartition_source_topics)
    }
}

/// The process and the tasks of a member of a streams group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamsMember {
    /// The application instance that runs it.
    pub process_id: String,
    /// Its current tasks.
    pub tasks: Tasks,
    /// The tasks that it is to have.
    pub target_tasks: Tasks,
}

/// Tasks, as the ids of subtopologies with their partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tasks {
    /// Those that process records.
    pub active: Vec<(String, Vec<i32>)>,
    /// Those that keep a copy of the state.
    pub standby: Vec<(String, Vec<i32>)>,
    /// Those that restore the state before they become active.
    pub warmup: Vec<(String, Vec<i32>)>,
}

impl Tasks {
    /// The ids of one of these lists as Kafka Streams writes them, such as `0_1`.
    pub fn ids(tasks: &[(String, Vec<i32>)]) -> Vec<String> {
        tasks.iter().flat_map(|(id, partitions)| partitions.iter().map(move |index| format!("{id}_{index}"))).collect()
    }
}

/// The processors of a topology, which only a broker with a plug-in for them stores (KIP-1331).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum TopologyDescription {
    /// The broker has none for the group.
    NotStored,
    /// The broker failed to read it.
    Failed,
    /// The description.
    Available {
        /// The id and the nodes of each subtopology.
        subtopologies: Vec<(String, Vec<TopologyNode>)>,
        /// The source and the processor of each global store.
        global_stores: Vec<[TopologyNode; 2]>,
    },
}

/// A node of a topology.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopologyNode {
    /// Its name.
    pub name: String,
    /// What it does.
    pub kind: TopologyNodeKind,
    /// The names of the nodes that it forwards to.
    pub successors: Vec<String>,
}

/// What a node of a topology does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TopologyNodeKind {
    /// Reads these topics.
    Source(Vec<String>),
    /// Processes records with these state stores.
    Processor(Vec<String>),
    /// Writes to this topic, or to one that it chooses for each record.
    Sink(Option<String>),
}

impl Admin {
    /// Describes a streams group.
    pub async fn describe_streams_group(
        &self,
        group: &str,
    ) -> Result<Result<StreamsGroupDescription, Refusal>, AdminError> {
        Ok(self.request_streams_group(group, false).await?.map(|(found, node)| of_group(found, node)))
    }

    /// Describes the processors of a streams group's topology.
    pub async fn describe_streams_topology(
        &self,
        group: &str,
    ) -> Result<Result<TopologyDescription, Refusal>, AdminError> {
        require_version::<StreamsGroupDescribeRequest>(self, CALL, TOPOLOGY_DESCRIPTION_VERSION).await?;
        Ok(self.request_streams_group(group, true).await?.map(|(found, _)| of_topology(found)))
    }

    async fn request_streams_group(
        &self,
        group: &str,
        includes_topology: bool,
    ) -> Result<Result<(wire::DescribedGroup, BrokerInfo), Refusal>, AdminError> {
        self.at_coordinator(CoordinatorType::Group, group, |node| async move {
            let request = |_| {
                StreamsGroupDescribeRequest::default()
                    .with_group_ids(vec![GroupId(text(group))])
                    .with_include_topology_description(includes_topology)
            };
            let found = only_group(call_node(&self.client, CALL, &node.address, request).await?.groups, group)?;
            Ok(result_of(found.error_code, found.error_message.clone()).map(|()| (found, node)))
        })
        .await
    }
}

fn of_group(group: wire::DescribedGroup, coordinator: BrokerInfo) -> StreamsGroupDescription {
    let names = |topics: &[wire::TopicInfo]| topics.iter().map(|topic| topic.name.to_string()).collect();
    let subtopologies = group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
    let subtopologies = subtopologies.map(|each| Subtopology {
        id: each.subtopology_id.to_string(),
        source_topics: topic_names(&each.source_topics),
        repartition_source_topics: names(&each.repartition_source_topics),
        changelog_topics: names(&each.state_changelog_topics),
    });
    let subtopologies: Vec<Subtopology> = subtopologies.collect();

    let read_by = |assignment: &wire::Assignment| {
        let mut partitions = Vec::new();
        for tasks in &assignment.active_tasks {
            let subtopology = subtopologies.iter().filter(|each| each.id == *tasks.subtopology_id);
            for topic in subtopology.flat_map(Subtopology::read_topics) {
                partitions.extend(tasks.partitions.iter().map(|index| TopicPartition::new(topic.as_str(), *index)));
            }
        }
        partitions
    };
    let members = group.members.iter().map(|member| GroupMember {
        member_id: member.member_id.to_string(),
        instance_id: member.instance_id.as_ref().map(|id| id.to_string()),
        client_id: member.client_id.to_string(),
        client_host: member.client_host.to_string(),
        assignment: read_by(&member.assignment),
        target_assignment: Some(read_by(&member.target_assignment)),
        epoch: Some(member.member_epoch),
        upgraded: Some(!member.is_classic),
    });
    let streams_members = group.members.iter().map(|member| StreamsMember {
        process_id: member.process_id.to_string(),
        tasks: of_assignment(&member.assignment),
        target_tasks: of_assignment(&member.target_assignment),
    });

    StreamsGroupDescription {
        group: GroupDescription {
            group: group.group_id.to_string(),
            state: group.group_state.to_string(),
            protocol_type: "streams".to_owned(),
            assignor: group.assignor_name.unwrap_or_default().to_string(),
            coordinator,
            members: members.collect(),
            epoch: Some(group.group_epoch),
            target_assignment_epoch: Some(group.assignment_epoch),
        },
        topology_epoch: group.topology.map(|topology| topology.epoch),
        members: streams_members.collect(),
        subtopologies,
    }
}

fn of_assignment(assignment: &wire::Assignment) -> Tasks {
    let ids = |tasks: &[wire::TaskIds]| {
        tasks.iter().map(|each| (each.subtopology_id.to_string(), each.partitions.clone())).collect()
    };
    Tasks {
        active: ids(&assignment.active_tasks),
        standby: ids(&assignment.standby_tasks),
        warmup: ids(&assignment.warmup_tasks),
    }
}

fn of_topology(group: wire::DescribedGroup) -> TopologyDescription {
    const NOT_STORED: i8 = 1;
    let Some(topology) = group.topology_description else {
        let is_missing = group.topology_description_status == NOT_STORED;
        return if is_missing { TopologyDescription::NotStored } else { TopologyDescription::Failed };
    };
    let subtopologies = topology.subtopologies.iter();
    let global_stores = topology.global_stores.iter();
    TopologyDescription::Available {
        subtopologies: subtopologies
            .map(|each| (each.subtopology_id.to_string(), each.nodes.iter().map(of_node).collect()))
            .collect(),
        global_stores: global_stores.map(|store| [&store.source, &store.processor].map(of_node)).collect(),
    }
}

fn of_node(node: &wire::TopologyDescriptionNode) -> TopologyNode {
    const SOURCE: i8 = 1;
    const SINK: i8 = 3;
    let texts = |all: &[StrBytes]| all.iter().map(StrBytes::to_string).collect();
    let kind = match node.node_type {
        SOURCE => TopologyNodeKind::Source(topic_names(&node.source_topics)),
        SINK => TopologyNodeKind::Sink(node.sink_topic.as_ref().map(|topic| topic.to_string())),
        _ => TopologyNodeKind::Processor(texts(&node.stores)),
    };
    TopologyNode { name: node.name.to_string(), kind, successors: texts(&node.successors) }
}

fn topic_names(topics: &[TopicName]) -> Vec<String> {
    topics.iter().map(|topic| topic.to_string()).collect()
}
