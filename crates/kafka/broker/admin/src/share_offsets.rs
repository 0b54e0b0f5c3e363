//! The APIs that describe, alter and delete the start offsets of share groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::gather::Gather;
use andiron_broker_context::response::Responder;
use andiron_broker_coordinators::groups::{CoordinatorResult, Groups, ShareProgress};
use andiron_broker_handlers::call::Call;
use andiron_broker_handlers::groups::check_share_groups_enabled;
use andiron_coordinator::{Request, Response};
use andiron_metadata::image::Image;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as AlteredPartition, AlterShareGroupOffsetsResponseTopic as AlteredTopic,
};
use andiron_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as DeletedTopic;
use andiron_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup as RequestedGroup, DescribeShareGroupOffsetsRequestTopic as RequestedTopic,
};
use andiron_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as GroupOffsets,
    DescribeShareGroupOffsetsResponsePartition as PartitionOffsets,
    DescribeShareGroupOffsetsResponseTopic as TopicOffsets,
};
use andiron_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, GroupId,
};
use andiron_protocol::{ErrorCode, Uuid};

fn message(error: ErrorCode) -> Option<StrBytes> {
    Some(error.message().into())
}

fn check_group(call: &Call<'_>, operation: Operation, group: &str) -> Result<(), ErrorCode> {
    check_share_groups_enabled(call)?;
    call.permissions.check(operation, Resource::Group(group))
}

fn check_named_group(call: &Call<'_>, operation: Operation, group: &str) -> Result<(), ErrorCode> {
    check_group(call, operation, group)?;
    if group.is_empty() { Err(ErrorCode::InvalidGroupId) } else { Ok(()) }
}

pub(crate) fn describe_offsets(call: &Call<'_>, request: DescribeShareGroupOffsetsRequest, responder: Responder) {
    let gather = Gather::new(request.groups.len(), move |groups| {
        responder.send(&DescribeShareGroupOffsetsResponse::default().with_groups(groups));
    });
    for (slot, RequestedGroup { group_id, topics, .. }) in request.groups.into_iter().enumerate() {
        let (gather, group) = (gather.clone(), GroupOffsets::default().with_group_id(group_id.clone()));
        if let Err(error) = check_group(call, Operation::Describe, &group_id) {
            gather.put(slot, group.with_error_code(error.code()));
            continue;
        }
        let done = move |result: Result<Vec<TopicOffsets>, ErrorCode>| match result {
            Ok(topics) => gather.put(slot, group.with_topics(topics)),
            Err(error) => gather.put(slot, group.with_error_code(error.code()).with_error_message(message(error))),
        };
        match topics {
            Some(topics) => describe_named_topics(call, &group_id, topics, done),
            None => describe_all_topics(call, &group_id, done),
        }
    }
}

/// Only the group's coordinator knows its topics. Those that the client may not describe are left out.
fn describe_all_topics(
    call: &Call<'_>,
    group: &GroupId,
    done: impl FnOnce(Result<Vec<TopicOffsets>, ErrorCode>) + Send + 'static,
) {
    let (groups, permissions, name) = (Arc::downgrade(call.groups()), call.permissions.clone(), group.clone());
    let on_response = move |result: CoordinatorResult| match (result, groups.upgrade()) {
        (Ok(Response::SharePartitions(partitions)), Some(groups)) => {
            let image = groups.replicas.image();
            let topics = partitions.into_iter().filter_map(|(id, indexes)| {
                let name = StrBytes::from_string(image.topic_by_id(id)?.name.to_string());
                permissions.check(Operation::Describe, Resource::Topic(&name)).ok()?;
                Some(
                    RequestedTopic::default()
                        .with_topic_name(name.into())
                        .with_partitions(indexes.into_iter().collect()),
                )
            });
            find_offsets(&groups, &image, &name, topics.collect(), done);
        }
        (result, _) => done(Err(result.err().unwrap_or(ErrorCode::UnknownServerError))),
    };
    call.submit_to_group(group, Request::SharePartitions(group.clone()), Box::new(on_response));
}

fn describe_named_topics(
    call: &Call<'_>,
    group: &str,
    topics: Vec<RequestedTopic>,
    done: impl FnOnce(Result<Vec<TopicOffsets>, ErrorCode>) + Send + 'static,
) {
    let may_describe = |topic: &RequestedTopic| {
        call.permissions.check(Operation::Describe, Resource::Topic(&topic.topic_name)).is_ok()
    };
    let (allowed, denied): (Vec<_>, Vec<_>) = topics.into_iter().partition(may_describe);
    let denied = denied.into_iter().map(|topic| {
        topic_offsets(topic, Uuid::nil(), |_| {
            failed_partition(ErrorCode::TopicAuthorizationFailed).with_start_offset(-1)
        })
    });
    let done = move |result: Result<Vec<_>, _>| done(result.map(|found| found.into_iter().chain(denied).collect()));
    find_offsets(call.groups(), &call.snapshot().image, group, allowed, done);
}

/// Partitions that do not exist have no offsets, and no error.
fn find_offsets(
    groups: &Groups,
    image: &Image,
    group: &str,
    topics: Vec<RequestedTopic>,
    done: impl FnOnce(Result<Vec<TopicOffsets>, ErrorCode>) + Send + 'static,
) {
    let (mut partitions, mut identified) = (Vec::new(), Vec::new());
    for topic in topics {
        let known = image.topic(&topic.topic_name);
        let id = known.map_or(Uuid::nil(), |known| known.id);
        let existing =
            topic.partitions.iter().filter(|index| known.is_some_and(|known| known.partition(**index).is_some()));
        partitions.extend(existing.map(|index| (id, *index)));
        identified.push((topic, id));
    }
    identified.sort_by_key(|(_, id)| id.is_nil());
    partitions.sort_unstable();
    partitions.dedup();

    groups.share_progress(group, partitions, move |result| {
        done(result.map(|found| {
            let partition = |id| match found.get(&id).copied().unwrap_or(Ok(ShareProgress::NONE)) {
                Ok(ShareProgress { start_offset, leader_epoch, lag }) => PartitionOffsets::default()
                    .with_start_offset(start_offset)
                    .with_leader_epoch(leader_epoch)
                    .with_lag(lag),
                Err(error) => failed_partition(error),
            };
            identified.into_iter().map(|(topic, id)| topic_offsets(topic, id, |index| partition((id, index)))).collect()
        }));
    });
}

fn topic_offsets(topic: RequestedTopic, id: Uuid, partition: impl Fn(i32) -> PartitionOffsets) -> TopicOffsets {
    let partitions = topic.partitions.into_iter().map(|index| partition(index).with_partition_index(index));
    TopicOffsets::default().with_topic_name(topic.topic_name).with_topic_id(id).with_partitions(partitions.collect())
}

fn failed_partition(error: ErrorCode) -> PartitionOffsets {
    PartitionOffsets::default().with_error_code(error.code()).with_error_message(message(error))
}

pub(crate) fn alter_offsets(call: &Call<'_>, mut request: AlterShareGroupOffsetsRequest, responder: Responder) {
    let refuse = |error: ErrorCode| {
        AlterShareGroupOffsetsResponse::default().with_error_code(error.code()).with_error_message(message(error))
    };
    let group = request.group_id.clone();
    if let Err(error) = check_named_group(call, Operation::Read, &group) {
        return responder.send(&refuse(error));
    }
    let (snapshot, mut refused) = (call.snapshot(), Vec::new());
    request.topics.retain(|topic| {
        let id = snapshot.topic(&topic.topic_name).map(|known| known.id);
        let allowed = call.permissions.check(Operation::Read, Resource::Topic(&topic.topic_name));
        let Err(error) = allowed.and(id.ok_or(ErrorCode::UnknownTopicOrPartition)) else { return true };
        let partition = AlteredPartition::default().with_error_code(error.code()).with_error_message(message(error));
        let partitions = topic.partitions.iter().map(|one| partition.clone().with_partition_index(one.partition_index));
        let result =
            AlteredTopic::default().with_topic_name(topic.topic_name.clone()).with_topic_id(id.unwrap_or_default());
        refused.extend((!topic.partitions.is_empty()).then(|| result.with_partitions(partitions.collect())));
        false
    });

    let on_response = move |result: CoordinatorResult| match result {
        Ok(Response::AlterShareGroupOffsets(response)) if response.error_code != 0 => responder.send(&response),
        Ok(Response::AlterShareGroupOffsets(mut response)) => {
            response.responses = merge_topics(refused.into_iter().chain(response.responses));
            responder.send(&response);
        }
        result => responder.send(&refuse(result.err().unwrap_or(ErrorCode::UnknownServerError))),
    };
    call.submit_to_group(&group, Request::AlterShareGroupOffsets(request), Box::new(on_response));
}

/// One entry for each name, in the order in which the names first occur.
fn merge_topics(topics: impl Iterator<Item = AlteredTopic>) -> Vec<AlteredTopic> {
    let (mut merged, mut positions) = (Vec::new(), BTreeMap::new());
    for mut topic in topics {
        let position = *positions.entry(topic.topic_name.clone()).or_insert(merged.len());
        match merged.get_mut(position) {
            Some(AlteredTopic { partitions, .. }) => partitions.append(&mut topic.partitions),
            None => merged.push(topic),
        }
    }
    merged
}

pub(crate) fn delete_offsets(call: &Call<'_>, mut request: DeleteShareGroupOffsetsRequest, responder: Responder) {
    let refuse = |error: ErrorCode| {
        DeleteShareGroupOffsetsResponse::default().with_error_code(error.code()).with_error_message(message(error))
    };
    let group = request.group_id.clone();
    if let Err(error) = check_named_group(call, Operation::Delete, &group) {
        return responder.send(&refuse(error));
    }
    let mut denied = Vec::new();
    request.topics.retain(|topic| {
        let Err(error) = call.permissions.check(Operation::Read, Resource::Topic(&topic.topic_name)) else {
            return true;
        };
        let result = DeletedTopic::default().with_topic_name(topic.topic_name.clone());
        denied.push(result.with_error_code(error.code()).with_error_message(message(error)));
        false
    });

    let on_response = move |result: CoordinatorResult| match result {
        Ok(Response::DeleteShareGroupOffsets(response)) if response.error_code != 0 => responder.send(&response),
        Ok(Response::DeleteShareGroupOffsets(mut response)) => {
            response.responses.splice(..0, denied);
            responder.send(&response);
        }
        result => responder.send(&refuse(result.err().unwrap_or(ErrorCode::UnknownServerError))),
    };
    call.submit_to_group(&group, Request::DeleteShareGroupOffsets(request), Box::new(on_response));
}
