//! Requests of streams groups with something in every array.

use super::text;
use crate::messages::StreamsGroupDescribeRequest;
use crate::messages::streams_group_heartbeat_request::*;

pub(super) fn heartbeat() -> StreamsGroupHeartbeatRequest {
    let pairs = vec![KeyValue::default().with_key(text("key")).with_value(text("value"))];
    let topics = vec![TopicInfo::default().with_name(text("internal").into()).with_topic_configs(pairs.clone())];
    let joined = CopartitionGroup::default()
        .with_source_topics(vec![1])
        .with_source_topic_regex(vec![2, 3])
        .with_repartition_source_topics(vec![4]);
    let subtopology = Subtopology::default()
        .with_source_topics(vec![text("in").into()])
        .with_source_topic_regex(vec![text("in.*")])
        .with_state_changelog_topics(topics.clone())
        .with_repartition_sink_topics(vec![text("out").into()])
        .with_repartition_source_topics(topics)
        .with_copartition_groups(vec![joined]);
    let tasks = Some(vec![TaskIds::default().with_partitions(vec![1, 2])]);
    let offsets = Some(vec![TaskOffset::default().with_offset(7)]);
    StreamsGroupHeartbeatRequest::default()
        .with_topology(Some(Topology::default().with_subtopologies(vec![subtopology])))
        .with_active_tasks(tasks.clone())
        .with_standby_tasks(tasks.clone())
        .with_warmup_tasks(tasks)
        .with_user_endpoint(Some(Endpoint::default().with_host(text("host"))))
        .with_client_tags(Some(pairs))
        .with_task_offsets(offsets.clone())
        .with_task_end_offsets(offsets)
}

pub(super) fn describe() -> StreamsGroupDescribeRequest {
    StreamsGroupDescribeRequest::default().with_group_ids(vec![text("app").into()])
}
