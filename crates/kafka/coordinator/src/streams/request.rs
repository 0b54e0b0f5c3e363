//! Validates a StreamsGroupHeartbeat as far as that needs no group, and reads its parts.

use std::collections::{BTreeMap, BTreeSet};

use andiron_protocol::messages::streams_group_heartbeat_request::{self as wire, TaskOffset};
use andiron_protocol::messages::{StreamsGroupHeartbeatRequest, TopicName};

use super::StreamsGroupError::{self, InvalidRequest, InvalidTopology};
use super::tasks::{ROLES, Replicas, Task, listed};
use super::{JOINING, LEAVING_FOR_A_WHILE};
use crate::effects::RequestContext;
use crate::limits::STREAMS_TOPOLOGY_TOPICS_MAX;
use crate::record::streams::{
    StreamsGroupMemberMetadataEndpoint, StreamsGroupMemberMetadataKeyValue, StreamsGroupMemberMetadataValue,
    StreamsGroupTopologyCopartitionGroup, StreamsGroupTopologySubtopology, StreamsGroupTopologyTopicConfig,
    StreamsGroupTopologyTopicInfo, StreamsGroupTopologyValue,
};

/// A rebalance timeout that has not changed.
const UNCHANGED: i32 = -1;

/// The checks are in Kafka's order.
pub(crate) fn check(request: &StreamsGroupHeartbeatRequest) -> Result<(), StreamsGroupError> {
    let refuse_if = |wrong: bool, reason: &str| if wrong { Err(InvalidRequest(reason.to_owned())) } else { Ok(()) };
    let blank = |text: Option<&str>| text.is_some_and(|text| text.trim().is_empty());
    let mut subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let has_pattern = subtopologies.any(|subtopology| !subtopology.source_topic_regex.is_empty());
    refuse_if(has_pattern, "Regular expressions for source topics are not supported yet.")?;
    refuse_if(blank(Some(&request.member_id)), "MemberId can't be empty.")?;
    refuse_if(blank(Some(&request.group_id)), "GroupId can't be empty.")?;
    refuse_if(blank(request.instance_id.as_deref()), "InstanceId can't be empty.")?;
    refuse_if(blank(request.rack_id.as_deref()), "RackId can't be empty.")?;

    let (epoch, lists) = (request.member_epoch, task_lists(request));
    if epoch == JOINING {
        refuse_if(request.rebalance_timeout_ms == UNCHANGED, "RebalanceTimeoutMs must be provided in first request.")?;
        for (role, list) in ROLES.into_iter().zip(lists) {
            refuse_if(
                list.is_none_or(|list| !list.is_empty()),
                &format!("{role:?}Tasks must be empty when (re-)joining."),
            )?;
        }
        refuse_if(request.topology.is_none(), "Topology must be non-null when (re-)joining.")?;
        return request.topology.iter().try_for_each(check_topology);
    }
    refuse_if(epoch == LEAVING_FOR_A_WHILE && request.instance_id.is_none(), "InstanceId can't be null.")?;
    if epoch < LEAVING_FOR_A_WHILE {
        return Err(InvalidRequest(format!("MemberEpoch is {epoch}, but must be greater than or equal to -2.")));
    }
    let is_partial = lists.iter().any(Option::is_some) && lists.iter().any(Option::is_none);
    refuse_if(is_partial, "If one task-type is non-null, all must be non-null.")?;
    refuse_if(request.topology.is_some(), "Topology can only be provided when (re-)joining.")
}

/// Kafka has only the check of changelogs; it fails on the other faults with UNKNOWN_SERVER_ERROR.
fn check_topology(topology: &wire::Topology) -> Result<(), StreamsGroupError> {
    let (mut ids, mut topics) = (BTreeSet::new(), 0);
    for subtopology in &topology.subtopologies {
        let (sources, repartitioned) = (&subtopology.source_topics, &subtopology.repartition_source_topics);
        let (id, changelogs) = (subtopology.subtopology_id.as_str(), &subtopology.state_changelog_topics);
        let beyond = |indexes: &[i16], len| indexes.iter().any(|at| !usize::try_from(*at).is_ok_and(|at| at < len));
        let is_dangling = |group: &wire::CopartitionGroup| {
            beyond(&group.source_topics, sources.len()) || beyond(&group.repartition_source_topics, repartitioned.len())
        };
        topics += sources.len() + repartitioned.len() + changelogs.len() + subtopology.repartition_sink_topics.len();
        let fault = if let Some(topic) = changelogs.iter().find(|topic| topic.partitions != 0) {
            let (name, count) = (topic.name.as_str(), topic.partitions);
            format!("Changelog topic {name} must have an undefined partition count, but it is set to {count}.")
        } else if let Some(topic) = repartitioned.iter().find(|topic| topic.partitions < 0) {
            format!("Repartition topic {} has a negative partition count.", topic.name.as_str())
        } else if !ids.insert(id) {
            format!("Subtopology {id} occurs twice.")
        } else if subtopology.copartition_groups.iter().any(is_dangling) {
            format!("A copartition group of subtopology {id} refers to a topic that it does not read.")
        } else if topics > STREAMS_TOPOLOGY_TOPICS_MAX {
            format!("The topology names more than {STREAMS_TOPOLOGY_TOPICS_MAX} topics.")
        } else {
            continue;
        };
        return Err(InvalidTopology(fault));
    }
    if topology.epoch < 0 { Err(InvalidTopology("Topology epoch must be non-negative.".into())) } else { Ok(()) }
}

/// By role.
pub(super) fn task_lists(request: &StreamsGroupHeartbeatRequest) -> [Option<&[wire::TaskIds]>; 3] {
    [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks].map(Option::as_deref)
}

/// What the member reports to have; none if that has not changed.
pub(super) fn owned(request: &StreamsGroupHeartbeatRequest) -> Option<Replicas> {
    let mut owned = Replicas::new();
    for (role, list) in ROLES.into_iter().zip(task_lists(request)) {
        owned.extend(list?.iter().flat_map(|entry| listed(role, &entry.subtopology_id, &entry.partitions)));
    }
    Some(owned)
}

pub(super) fn task_offsets(reported: &[TaskOffset]) -> Result<BTreeMap<Task, i64>, StreamsGroupError> {
    let mut offsets = BTreeMap::new();
    for TaskOffset { subtopology_id, partition, offset, .. } in reported {
        let id = subtopology_id.as_str();
        if offsets.insert(Task { subtopology: id.into(), partition: *partition }, *offset).is_some() {
            return Err(InvalidRequest(format!(
                "Task offsets contain a duplicate entry for subtopology {id} and partition {partition}."
            )));
        }
    }
    Ok(offsets)
}

/// A member's metadata with what the request says. What it leaves out stays, but for the endpoint of a member that joins.
pub(super) fn updated_metadata(
    known: &StreamsGroupMemberMetadataValue,
    context: &RequestContext,
    request: &StreamsGroupHeartbeatRequest,
) -> StreamsGroupMemberMetadataValue {
    let string = |said: Option<&str>| said.map(str::to_owned);
    let endpoint = request.user_endpoint.as_ref();
    let endpoint = endpoint.map(|at| StreamsGroupMemberMetadataEndpoint { host: at.host.to_string(), port: at.port });
    let tags = request.client_tags.as_ref().map(|tags| {
        let sorted: BTreeMap<String, String> =
            tags.iter().map(|tag| (tag.key.to_string(), tag.value.to_string())).collect();
        sorted.into_iter().map(|(key, value)| StreamsGroupMemberMetadataKeyValue { key, value }).collect()
    });
    StreamsGroupMemberMetadataValue {
        instance_id: string(request.instance_id.as_deref()).or_else(|| known.instance_id.clone()),
        rack_id: string(request.rack_id.as_deref()).or_else(|| known.rack_id.clone()),
        client_id: context.client_id.to_string(),
        client_host: context.client_host.to_string(),
        rebalance_timeout_ms: match request.rebalance_timeout_ms {
            UNCHANGED => known.rebalance_timeout_ms,
            said => said,
        },
        topology_epoch: request.topology.as_ref().map_or(known.topology_epoch, |topology| topology.epoch),
        process_id: string(request.process_id.as_deref()).unwrap_or_else(|| known.process_id.clone()),
        user_endpoint: endpoint.or_else(|| known.user_endpoint.clone().filter(|_| request.member_epoch != JOINING)),
        client_tags: tags.unwrap_or_else(|| known.client_tags.clone()),
    }
}

/// The topology as its record has it.
pub(super) fn stored_topology(topology: &wire::Topology) -> StreamsGroupTopologyValue {
    let names = |names: &[TopicName]| names.iter().map(|name| name.to_string()).collect();
    let config = |config: &wire::KeyValue| StreamsGroupTopologyTopicConfig {
        key: config.key.to_string(),
        value: config.value.to_string(),
    };
    let topic = |topic: &wire::TopicInfo| StreamsGroupTopologyTopicInfo {
        name: topic.name.to_string(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        topic_configs: topic.topic_configs.iter().map(config).collect(),
    };
    let group = |group: &wire::CopartitionGroup| StreamsGroupTopologyCopartitionGroup {
        source_topics: group.source_topics.clone(),
        source_topic_regex: group.source_topic_regex.clone(),
        repartition_source_topics: group.repartition_source_topics.clone(),
    };
    let subtopology = |subtopology: &wire::Subtopology| StreamsGroupTopologySubtopology {
        subtopology_id: subtopology.subtopology_id.to_string(),
        source_topics: names(&subtopology.source_topics),
        source_topic_regex: Vec::new(),
        state_changelog_topics: subtopology.state_changelog_topics.iter().map(topic).collect(),
        repartition_sink_topics: names(&subtopology.repartition_sink_topics),
        repartition_source_topics: subtopology.repartition_source_topics.iter().map(topic).collect(),
        copartition_groups: subtopology.copartition_groups.iter().map(group).collect(),
    };
    StreamsGroupTopologyValue {
        epoch: topology.epoch,
        subtopologies: topology.subtopologies.iter().map(subtopology).collect(),
    }
}
