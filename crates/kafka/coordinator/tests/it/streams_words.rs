//! The words of scenarios about streams groups. Tasks are written `0:0.1,1:2`: subtopologies with their partitions.

use andiron_coordinator::StreamsHeartbeat;
use andiron_coordinator::record::streams::{Change, GroupChange};
use andiron_protocol::messages::streams_group_describe_response::{Assignment, TopicInfo as DescribedTopic};
use andiron_protocol::messages::streams_group_heartbeat_request::{
    CopartitionGroup, Endpoint, KeyValue, Subtopology, TaskIds, TopicInfo, Topology,
};
use andiron_protocol::messages::streams_group_heartbeat_response::TopicPartition;
use andiron_protocol::messages::{StreamsGroupDescribeResponse, StreamsGroupHeartbeatRequest};

use crate::stage::{Words, code, group, text};

/// The words for a list of any of the types that have a subtopology and partitions.
macro_rules! tasks {
    ($list:expr) => {
        places($list.iter().map(|entry| (entry.subtopology_id.as_str(), &*entry.partitions)))
    };
}

fn places<'a>(entries: impl Iterator<Item = (&'a str, &'a [i32])>) -> String {
    let entry = |(name, partitions): (&str, &[i32])| {
        format!("{name}:{}", partitions.iter().map(i32::to_string).collect::<Vec<_>>().join("."))
    };
    let entries: Vec<String> = entries.map(entry).collect();
    if entries.is_empty() { "-".to_owned() } else { entries.join(",") }
}

/// Active tasks, and standbys in brackets if there are any.
fn roles(active: String, standby: String) -> String {
    if standby == "-" { active } else { format!("{active}[{standby}]") }
}

/// `ID:PART,PART`. A part is a source topic, `>sink`, `<repartition`, `+changelog`, `~pattern`, or `&` to copartition
/// all inputs. `*4` after an internal topic fixes its partitions.
fn subtopology(words: &str) -> Subtopology {
    let (id, parts) = words.split_once(':').unwrap();
    let internal = |words: &str| {
        let (name, partitions) = words.split_once('*').unwrap_or((words, "0"));
        TopicInfo::default().with_name(text(name).into()).with_partitions(partitions.parse().unwrap())
    };
    let mut made = Subtopology::default().with_subtopology_id(text(id));
    for part in parts.split(',').filter(|part| !part.is_empty()) {
        match part.split_at(1) {
            (">", name) => made.repartition_sink_topics.push(text(name).into()),
            ("<", topic) => made.repartition_source_topics.push(internal(topic)),
            ("+", topic) => made.state_changelog_topics.push(internal(topic)),
            ("~", pattern) => made.source_topic_regex.push(text(pattern)),
            ("&", _) => made.copartition_groups.push(
                CopartitionGroup::default()
                    .with_source_topics((0..made.source_topics.len() as i16).collect())
                    .with_repartition_source_topics((0..made.repartition_source_topics.len() as i16).collect()),
            ),
            _ => made.source_topics.push(text(part).into()),
        }
    }
    made
}

/// A heartbeat: `epoch=0` joins with what a first request must say. `topology=` has subtopologies between semicolons.
pub fn heartbeat(words: &Words<'_>) -> StreamsGroupHeartbeatRequest {
    let epoch = words.number("epoch", 0);
    let reports = epoch == 0 || words.named.contains_key("owns");
    let tasks = |key| {
        let entries = words.list(key).into_iter().filter_map(|entry| entry.split_once(':')).map(|(id, partitions)| {
            let partitions = partitions.split('.').map(|partition| partition.parse().unwrap());
            TaskIds::default().with_subtopology_id(text(id)).with_partitions(partitions.collect())
        });
        reports.then(|| entries.collect())
    };
    let topology = words.named.get("topology").map(|topology| {
        let subtopologies = topology.split(';').map(subtopology).collect();
        Topology::default().with_epoch(words.number("topology-epoch", 0)).with_subtopologies(subtopologies)
    });
    let member = words.text("as").unwrap_or_default();
    StreamsGroupHeartbeatRequest::default()
        .with_group_id(group(words))
        .with_member_id(member.clone())
        .with_member_epoch(epoch)
        .with_endpoint_information_epoch(words.number("endpoints", 0))
        .with_instance_id(words.text("instance"))
        .with_rebalance_timeout_ms(words.number("rebalance", if epoch == 0 { 60_000 } else { -1 }))
        .with_topology(topology)
        .with_active_tasks(tasks("owns"))
        .with_standby_tasks(tasks("standby"))
        .with_warmup_tasks(tasks("warmup"))
        .with_process_id(words.text("process").or((epoch == 0).then_some(member)))
        .with_user_endpoint(words.text("host").map(|host| Endpoint::default().with_host(host).with_port(80)))
        .with_client_tags(words.text("tag").map(|key| vec![KeyValue::default().with_key(key)]))
        .with_shutdown_application(words.named.contains_key("shutdown"))
}

pub fn heartbeat_response(StreamsHeartbeat { response: a, missing_topics }: &StreamsHeartbeat) -> Vec<String> {
    if a.error_code != 0 {
        return vec![format!("stream {} \"{}\"", code(a.error_code), a.error_message.as_deref().unwrap_or("null"))];
    }
    let tasks = a.active_tasks.as_ref().zip(a.standby_tasks.as_ref());
    let has = tasks.map(|(active, standby)| format!(" has={}", roles(tasks!(active), tasks!(standby))));
    let mut lines = vec![format!("stream ok epoch={}{}", a.member_epoch, has.unwrap_or_default())];
    lines.extend(
        a.status
            .iter()
            .flatten()
            .map(|status| format!("  status {} \"{}\"", status.status_code, &*status.status_detail)),
    );
    lines.extend(
        missing_topics.iter().map(|topic| format!("  create {}/{}", topic.name.as_str(), topic.num_partitions)),
    );
    lines.extend(a.partitions_by_user_endpoint.iter().flatten().map(|entry| {
        let read =
            |list: &[TopicPartition]| places(list.iter().map(|topic| (topic.topic.as_str(), &*topic.partitions)));
        let partitions = roles(read(&entry.active_partitions), read(&entry.standby_partitions));
        format!("  endpoints={} {} {partitions}", a.endpoint_information_epoch, &*entry.user_endpoint.host)
    }));
    lines
}

pub fn described(a: &StreamsGroupDescribeResponse) -> Vec<String> {
    let mut lines = Vec::new();
    let say = |tasks: &Assignment| roles(tasks!(tasks.active_tasks), tasks!(tasks.standby_tasks));
    for g in &a.groups {
        let Some(topology) = &g.topology else {
            let message = g.error_message.as_deref().unwrap_or("null");
            lines.push(format!("describe-streams {} {} \"{message}\"", g.group_id.as_str(), code(g.error_code)));
            continue;
        };
        let (id, state) = (g.group_id.as_str(), &*g.group_state);
        lines.push(format!("describe-streams {id} {state} epoch={} target={}", g.group_epoch, g.assignment_epoch));
        let internal = topology.subtopologies.iter().flatten();
        let internal =
            internal.flat_map(|part| part.repartition_source_topics.iter().chain(&part.state_changelog_topics));
        lines.extend(
            internal.map(|topic: &DescribedTopic| format!("  topic {}/{}", topic.name.as_str(), topic.partitions)),
        );
        lines.extend(g.members.iter().map(|m| {
            let (has, target) = (say(&m.assignment), say(&m.target_assignment));
            format!("  {} process={} epoch={} has={has} target={target}", &*m.member_id, &*m.process_id, m.member_epoch)
        }));
    }
    lines
}

pub fn record(said: &GroupChange) -> String {
    let what = match &said.change {
        Change::Epoch(Some(value)) if value.validated_topology_epoch < 0 => format!("epoch={} not-ready", value.epoch),
        Change::Epoch(Some(value)) => format!("epoch={}", value.epoch),
        Change::Topology(Some(value)) => format!("topology epoch={}", value.epoch),
        Change::Member(id, Some(value)) => format!("member {id} process={}", value.process_id),
        Change::TargetEpoch(Some(value)) => format!("target epoch={}", value.assignment_epoch),
        Change::Target(id, Some(value)) => {
            format!("target {id} {}", roles(tasks!(value.active_tasks), tasks!(value.standby_tasks)))
        }
        Change::Current(id, Some(value)) => {
            let state = ["", "stable", "unrevoked", "unreleased"][value.state as usize];
            let has = roles(tasks!(value.active_tasks), tasks!(value.standby_tasks));
            let gives =
                roles(tasks!(value.active_tasks_pending_revocation), tasks!(value.standby_tasks_pending_revocation));
            format!(
                "current {id} {state} {}->{} has={has} gives={gives}",
                value.previous_member_epoch, value.member_epoch
            )
        }
        Change::Epoch(None) => "epoch gone".to_owned(),
        Change::Topology(None) => "topology gone".to_owned(),
        Change::Member(id, None) => format!("member {id} gone"),
        Change::TargetEpoch(None) => "target epoch gone".to_owned(),
        Change::Target(id, None) => format!("target {id} gone"),
        Change::Current(id, None) => format!("current {id} gone"),
    };
    format!("{} {what}", said.group)
}
