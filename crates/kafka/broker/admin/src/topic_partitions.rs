//! DescribeTopicPartitions: topics and their partitions page by page, in the order of names.

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_broker_handlers::metadata::{ids, offline, reachable_leader};
use andiron_broker_partitions::topics::MetadataCache;
use andiron_metadata::controller::invalid_topic_name;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use andiron_protocol::messages::{
    BrokerId, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicName,
};
use andiron_protocol::topic::is_internal;

pub(crate) fn handle(call: &Call<'_>, request: DescribeTopicPartitionsRequest, responder: Responder) {
    let snapshot = call.snapshot();
    let limit = request.response_partition_limit.min(call.config().settings.int("max.request.partition.size.limit"));
    let limit = usize::try_from(limit).unwrap_or(0).max(1);
    let (first_name, first_partition) = match &request.cursor {
        Some(cursor) => (cursor.topic_name.to_string(), cursor.partition_index),
        None => (String::new(), 0),
    };
    let is_listed = request.topics.is_empty() || request.topics.iter().any(|topic| topic.name.as_str() == first_name);
    if request.cursor.is_some() && (first_partition < 0 || !is_listed) {
        let topics = request.topics.iter().map(|topic| refused(&topic.name, ErrorCode::InvalidRequest));
        return responder.send(&DescribeTopicPartitionsResponse::default().with_topics(topics.collect()));
    }
    let mut names: Vec<String> = if request.topics.is_empty() {
        let all = snapshot.image.topics().map(|topic| topic.name.to_string());
        all.filter(|name| call.permissions.allows(Operation::Describe, Resource::Topic(name))).collect()
    } else {
        request.topics.iter().map(|topic| topic.name.to_string()).collect()
    };
    names.sort_unstable();
    names.dedup();
    names.retain(|name| *name >= first_name);
    // Removed before paging, so that no cursor names them.
    let denied =
        names.extract_if(.., |name| call.permissions.check(Operation::Describe, Resource::Topic(name)).is_err());
    let denied: Vec<_> = denied.map(|name| refused(&name, ErrorCode::TopicAuthorizationFailed)).collect();

    let mut response = DescribeTopicPartitionsResponse::default();
    let mut left = limit;
    for name in names {
        if left == 0 {
            response.next_cursor = Some(cursor(&name, 0));
            break;
        }
        let operations = call.permissions.operations(Resource::Topic(&name));
        let from = if name == first_name { first_partition } else { 0 };
        let Some((topic, rest)) = described(&snapshot, &call.session.listener, &name, from, left) else {
            let error = invalid_topic_name(&name)
                .map_or(ErrorCode::UnknownTopicOrPartition, |_| ErrorCode::InvalidTopicException);
            response.topics.push(refused(&name, error).with_topic_authorized_operations(operations));
            continue;
        };
        left -= topic.partitions.len();
        response.topics.push(topic.with_topic_authorized_operations(operations));
        if let Some(next) = rest {
            response.next_cursor = Some(cursor(&name, next));
            break;
        }
    }
    response.topics.extend(denied);
    responder.send(&response);
}

fn cursor(name: &str, partition: i32) -> Cursor {
    Cursor::default().with_topic_name(TopicName(StrBytes::from_string(name.to_owned()))).with_partition_index(partition)
}

fn refused(name: &str, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default()
        .with_error_code(error.code())
        .with_name(Some(TopicName(StrBytes::from_string(name.to_owned()))))
        .with_is_internal(is_internal(name))
}

/// Describes at most `limit` partitions from `from` on. Also returns the first partition of the next page.
fn described(
    snapshot: &MetadataCache,
    listener: &str,
    name: &str,
    from: i32,
    limit: usize,
) -> Option<(DescribeTopicPartitionsResponseTopic, Option<i32>)> {
    let topic = snapshot.image.topic(name)?;
    let skipped = usize::try_from(from).unwrap_or(0);
    let partitions: Vec<_> = (0..)
        .zip(&topic.partitions)
        .skip(skipped)
        .take(limit)
        .map(|(index, partition)| {
            DescribeTopicPartitionsResponsePartition::default()
                .with_partition_index(index)
                .with_leader_id(BrokerId(reachable_leader(&snapshot.image, partition, listener)))
                .with_leader_epoch(partition.leader_epoch)
                .with_replica_nodes(ids(&partition.replicas))
                .with_isr_nodes(ids(&partition.isr))
                .with_eligible_leader_replicas(Some(ids(&partition.elr)))
                .with_last_known_elr(Some(ids(&partition.last_known_elr)))
                .with_offline_replicas(offline(&snapshot.image, partition, listener))
        })
        .collect();

    let next = skipped + partitions.len();
    let rest = (next < topic.partitions.len()).then(|| i32::try_from(next).unwrap_or(i32::MAX));
    let response = DescribeTopicPartitionsResponseTopic::default()
        .with_name(Some(TopicName(StrBytes::from_string(topic.name.to_string()))))
        .with_topic_id(topic.id)
        .with_is_internal(is_internal(name))
        .with_partitions(partitions);
    Some((response, rest))
}
