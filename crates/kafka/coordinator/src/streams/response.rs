//! The response to a StreamsGroupHeartbeat: tasks, statuses and the endpoints of interactive queries.

use std::collections::BTreeSet;
use std::sync::Arc;

use andiron_protocol::messages::streams_group_heartbeat_response::{
    Endpoint, EndpointToPartitions, Status, TaskIds, TopicPartition,
};
use andiron_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::configure::Configured;
use super::member::Member;
use super::tasks::{Replicas, lists};
use super::topology::Topology;
use super::{Group, JOINING};
use crate::config::streams::Settings;
use crate::effects::{StreamsHeartbeat, text};
use crate::group_kind::GroupKind;
use crate::modern::GroupContext;
use crate::topics::Topics;

/// From this version on a client knows the status of missing tags, and gets the acceptable lag.
const TAGS_AND_LAG_VERSION: i16 = 1;

impl StreamsHeartbeat {
    /// Tells the client why the missing topics are not created.
    pub fn explain_missing_topics(&mut self, reason: &str) {
        let statuses = self.response.status.iter_mut().flatten();
        for status in statuses.filter(|status| status.status_code == StatusCode::MissingInternalTopics as i8) {
            status.status_detail = text(&format!("{}; {reason}.", status.status_detail.as_str()));
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

/// What a heartbeat has led to.
pub(super) struct Outcome {
    pub before: Member,
    pub after: Member,
    /// The member's id until the heartbeat's records are replayed.
    pub known_as: Arc<str>,
    pub owned: Option<Replicas>,
    pub topology: Arc<Topology>,
    pub configured: Arc<Configured>,
    pub settings: Settings,
    /// The setting that holds back a new target assignment.
    pub delay: Option<&'static str>,
}

impl Group {
    pub(super) fn respond(
        &mut self,
        version: i16,
        request: &StreamsGroupHeartbeatRequest,
        outcome: &Outcome,
        cx: &GroupContext<'_>,
    ) -> StreamsHeartbeat {
        let Outcome { before, after, settings, .. } = outcome;
        let mut response = StreamsGroupHeartbeatResponse::default()
            .with_member_id(text(&after.id))
            .with_member_epoch(after.epoch)
            .with_heartbeat_interval_ms(cx.config.heartbeat_interval_ms(
                GroupKind::Streams,
                cx.topics.image(),
                &self.id,
            ))
            .with_task_offset_interval_ms(settings.task_offset_interval_ms)
            .with_status(Some(self.statuses(version, outcome)));
        if version >= TAGS_AND_LAG_VERSION {
            response.acceptable_recovery_lag = settings.acceptable_recovery_lag;
        }

        let tasks_changed = before.assigned != after.assigned;
        // After a lost response the client reports its tasks. Kafka does not repeat the assignment then, which leaves
        // tasks unprocessed until the member's next change.
        let is_behind = outcome.owned.as_ref().is_some_and(|owned| !owned.iter().eq(after.assigned.keys()));
        if request.member_epoch == JOINING || tasks_changed || is_behind {
            let entry = |_, id: &Arc<str>, partitions| {
                TaskIds::default().with_subtopology_id(text(id)).with_partitions(partitions)
            };
            [response.active_tasks, response.standby_tasks, response.warmup_tasks] =
                lists(after.assigned.keys(), entry).map(Some);
        }

        let endpoint = &after.metadata.user_endpoint;
        if *endpoint != before.metadata.user_endpoint || (tasks_changed && endpoint.is_some()) {
            self.soft.endpoint_epoch = self.soft.endpoint_epoch.wrapping_add(1);
        }
        if request.endpoint_information_epoch != self.soft.endpoint_epoch {
            let others = self.members.values().filter(|member| member.id != outcome.known_as).map(|member| &**member);
            response.partitions_by_user_endpoint = Some(endpoints(others.chain([after]), &outcome.topology, cx.topics));
        }
        // A group that replay is yet to make counts from 0 again.
        if self.topology.is_some() {
            response.endpoint_information_epoch = self.soft.endpoint_epoch;
        }
        StreamsHeartbeat { response, missing_topics: outcome.configured.missing_topics.clone() }
    }

    fn statuses(&self, version: i16, outcome: &Outcome) -> Vec<Status> {
        let mut statuses = Vec::new();
        let mut add = |code: StatusCode, detail: &str| {
            statuses.push(Status::default().with_status_code(code as i8).with_status_detail(text(detail)));
        };
        let member = &outcome.after.metadata;
        let (own, current) = (member.topology_epoch, outcome.topology.epoch);
        if own < current {
            let detail = format!("The member's topology epoch {own} is behind the group's topology epoch {current}.");
            add(StatusCode::StaleTopology, &detail);
        }
        if let Some(setting) = outcome.delay {
            add(StatusCode::AssignmentDelayed, &format!("Assignment delayed due to the configured {setting}."));
        }
        if let Some((code, detail)) = &outcome.configured.obstacle {
            add(*code, detail);
        }
        if let Some(id) = &self.soft.shutdown_by {
            let detail = format!(
                "Streams group member {id} encountered a fatal error and requested a shutdown for the entire application."
            );
            add(StatusCode::ShutdownApplication, &detail);
        }
        let wanted = outcome.settings.tags.iter().map(String::as_str);
        let missing: Vec<&str> =
            wanted.filter(|wanted| member.client_tags.iter().all(|tag| tag.key != *wanted)).collect();
        if version >= TAGS_AND_LAG_VERSION && !missing.is_empty() {
            let detail = format!(
                "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via 'client.tag.<tagKey>' in your Streams config.",
                missing.join(", ")
            );
            add(StatusCode::MissingClientTags, &detail);
        }
        statuses
    }
}

/// For each member with an endpoint, the partitions that its tasks read.
fn endpoints<'a>(
    members: impl Iterator<Item = &'a Member>,
    topology: &Topology,
    topics: &Topics,
) -> Vec<EndpointToPartitions> {
    let subtopologies = topology.by_id();
    let partitions_of = |_, id: &Arc<str>, tasks: Vec<i32>| -> Vec<TopicPartition> {
        let inputs: BTreeSet<&str> = subtopologies.get(&**id).into_iter().flat_map(|found| found.inputs()).collect();
        let of_topic = |topic: &str| {
            let count = topics.partition_count(topics.id(topic)?)?;
            let partitions: Vec<i32> = tasks.iter().copied().filter(|partition| *partition < count).collect();
            (!partitions.is_empty())
                .then(|| TopicPartition::default().with_topic(text(topic).into()).with_partitions(partitions))
        };
        inputs.into_iter().filter_map(of_topic).collect()
    };
    let of_member = |member: &Member| {
        let endpoint = member.metadata.user_endpoint.as_ref()?;
        let [active, standby, warmup] = lists(member.assigned.keys(), partitions_of).map(|list| list.concat());
        let entry = EndpointToPartitions::default()
            .with_user_endpoint(Endpoint::default().with_host(text(&endpoint.host)).with_port(endpoint.port));
        Some(entry.with_active_partitions(active).with_standby_partitions([standby, warmup].concat()))
    };
    members.filter_map(of_member).collect()
}
