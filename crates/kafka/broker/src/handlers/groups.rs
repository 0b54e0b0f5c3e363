//! The APIs of groups, of both protocols. Each finds the coordinator that keeps the group and hands the request to it; the
//! answer comes when the coordinator gives it, which for a join may be when the last member has come.

use std::collections::HashSet;

use andiron_coordinator::{Request, Response, routing};
use andiron_metadata::features;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, OffsetDeleteRequest, OffsetDeleteResponse, consumer_group_describe_response,
};
use andiron_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse, GroupId,
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    ListGroupsRequest, ListGroupsResponse, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest,
    SyncGroupRequest, SyncGroupResponse,
};
use andiron_protocol::messages::{delete_groups_response, describe_groups_response};
use andiron_storage::TransactionProof;

use super::named::Order;
use super::{Call, Responder};
use crate::authorize::{NO_OPERATIONS, Operation, Permissions, Resource};
use crate::gather::Gather;
use crate::groups::{self, CoordinatorResult};

/// The first version of JoinGroup in which the name of a protocol may be null.
const NULLABLE_PROTOCOL_NAME_FROM: i16 = 7;
/// The first version of SyncGroup that must name the protocol.
const SYNC_NAMES_PROTOCOL_FROM: i16 = 5;

fn authorized_operations(permissions: &Permissions, group: &str, requested: bool, error_code: i16) -> i32 {
    if requested && error_code == 0 { permissions.operations(Resource::Group(group)) } else { NO_OPERATIONS }
}

/// Hands a request about one group to its coordinator; `refuse` makes the answer when there is none.
fn forward<A>(
    call: &Call<'_>,
    group: &GroupId,
    request: Request,
    responder: Responder,
    pick: fn(Response) -> Option<A>,
    refuse: impl Fn(ErrorCode) -> A + Send + 'static,
) where
    A: andiron_protocol::kafka::protocol::Encodable + andiron_protocol::kafka::protocol::HeaderVersion + 'static,
{
    if let Err(error) = check_member_request(call, group, &request) {
        return responder.send(&refuse(error));
    }
    let answer = move |asked: CoordinatorResult| match asked {
        Ok(response) => match pick(response) {
            Some(answer) => responder.send(&answer),
            None => tracing::error!("unexpected response type from the group coordinator"),
        },
        Err(error) => responder.send(&refuse(error)),
    };
    groups::submit(call, group, request, Box::new(answer));
}

/// The checks that need no coordinator, in Apache Kafka's order.
fn check_member_request(call: &Call<'_>, group: &str, request: &Request) -> Result<(), ErrorCode> {
    call.permissions.check(Operation::Read, Resource::Group(group))?;
    match request {
        Request::ConsumerGroupHeartbeat(heartbeat) => {
            let mut topics = heartbeat.subscribed_topic_names.iter().flatten();
            topics.try_for_each(|topic| call.permissions.check(Operation::Describe, Resource::Topic(topic)))
        }
        _ if group.is_empty() => Err(ErrorCode::InvalidGroupId),
        Request::JoinGroup(join) => {
            let config = call.node.config().group_config();
            let timeouts = config.min_session_timeout_ms..=config.max_session_timeout_ms;
            if timeouts.contains(&join.session_timeout_ms) { Ok(()) } else { Err(ErrorCode::InvalidSessionTimeout) }
        }
        _ => Ok(()),
    }
}

macro_rules! picked {
    ($kind:ident) => {
        |response| match response {
            Response::$kind(answer) => Some(answer),
            _ => None,
        }
    };
}

pub(super) fn join(call: &Call<'_>, request: JoinGroupRequest, responder: Responder) {
    let group = request.group_id.clone();
    let nullable = call.version >= NULLABLE_PROTOCOL_NAME_FROM;
    let member = request.member_id.clone();
    let refuse = move |error: ErrorCode| {
        let answer = JoinGroupResponse::default()
            .with_error_code(error.code())
            .with_generation_id(-1)
            .with_protocol_name((!nullable).then(StrBytes::default));
        let is_invalid = matches!(error, ErrorCode::InvalidGroupId | ErrorCode::InvalidSessionTimeout);
        if is_invalid { answer.with_member_id(member.clone()) } else { answer }
    };
    forward(call, &group, Request::JoinGroup(request), responder, picked!(JoinGroup), refuse);
}

pub(super) fn sync(call: &Call<'_>, request: SyncGroupRequest, responder: Responder) {
    let refuse = |error: ErrorCode| SyncGroupResponse::default().with_error_code(error.code());
    if call.version >= SYNC_NAMES_PROTOCOL_FROM && (request.protocol_type.is_none() || request.protocol_name.is_none())
    {
        responder.send(&refuse(ErrorCode::InconsistentGroupProtocol));
        return;
    }
    let group = request.group_id.clone();
    forward(call, &group, Request::SyncGroup(request), responder, picked!(SyncGroup), refuse);
}

pub(super) fn heartbeat(call: &Call<'_>, request: HeartbeatRequest, responder: Responder) {
    let group = request.group_id.clone();
    forward(call, &group, Request::Heartbeat(request), responder, picked!(Heartbeat), |error| {
        // The Java consumer takes this error of a heartbeat for fatal. Sessions begin again when the load ends.
        let error = if error == ErrorCode::CoordinatorLoadInProgress { ErrorCode::None } else { error };
        HeartbeatResponse::default().with_error_code(error.code())
    });
}

pub(super) fn leave(call: &Call<'_>, request: LeaveGroupRequest, responder: Responder) {
    let group = request.group_id.clone();
    forward(call, &group, Request::LeaveGroup(request), responder, picked!(LeaveGroup), |error| {
        LeaveGroupResponse::default().with_error_code(error.code())
    });
}

pub(super) fn offset_commit(call: &Call<'_>, mut request: OffsetCommitRequest, responder: Responder) {
    let snapshot = call.node.snapshot();
    for topic in &mut request.topics {
        // The id is stored with the offset, as Apache Kafka 4.3 does, though no version offered here carries it.
        topic.topic_id = snapshot.topic(&topic.name).map(|known| known.id).unwrap_or_default();
    }
    let mut order = Order::of(&request.topics);
    let answer = |topics| OffsetCommitResponse::default().with_topics(topics);
    let group = request.group_id.clone();
    if let Err(error) = call.permissions.check(Operation::Read, Resource::Group(&group)) {
        responder.send(&answer(order.all(error)));
        return;
    }
    order.sort(call, &snapshot, &mut request.topics);
    if request.topics.is_empty() {
        responder.send(&answer(order.all(ErrorCode::None)));
        return;
    }
    let answered = move |asked: CoordinatorResult| match asked {
        Ok(Response::OffsetCommit(told)) => responder.send(&answer(order.merged(&told.topics))),
        Ok(_) => tracing::error!("unexpected response type from the group coordinator"),
        Err(error) => responder.send(&answer(order.all(error))),
    };
    groups::submit(call, &group, Request::OffsetCommit(request), Box::new(answered));
}

pub(super) fn offset_fetch(call: &Call<'_>, request: OffsetFetchRequest, responder: Responder) {
    let version = call.version;
    let requests = routing::offset_fetch_groups(version, &request);
    let gather =
        Gather::new(requests.len(), move |groups| responder.send(&routing::offset_fetch_response(version, groups)));
    for (slot, offsets) in requests.into_iter().enumerate() {
        let (id, gather) = (offsets.group.group_id.clone(), gather.clone());
        let mut allowed = offsets.clone();
        let refused = move |error| routing::offset_fetch_error(version, &offsets, error);
        if let Err(error) = call.permissions.check(Operation::Describe, Resource::Group(&id)) {
            gather.put(slot, refused(error));
            continue;
        }

        let permissions = call.permissions.clone();
        let denied = allowed.group.topics.iter_mut().flat_map(|topics| {
            topics.extract_if(.., |topic| permissions.check(Operation::Describe, Resource::Topic(&topic.name)).is_err())
        });
        let denied: Vec<_> = denied
            .map(|topic| routing::offset_fetch_topic_error(&topic, ErrorCode::TopicAuthorizationFailed))
            .collect();

        let respond = move |result: CoordinatorResult| {
            let response = match result {
                Ok(Response::OffsetFetch(mut response)) => match ErrorCode::from_code(response.error_code) {
                    Some(error) if !error.is_none() => refused(error),
                    _ => {
                        // A request without topics asks for all.
                        response
                            .topics
                            .retain(|topic| permissions.allows(Operation::Describe, Resource::Topic(&topic.name)));
                        response.topics.extend(denied);
                        response
                    }
                },
                Ok(_) => refused(ErrorCode::UnknownServerError),
                Err(error) => refused(error),
            };
            gather.put(slot, response);
        };
        groups::submit(call, &id, Request::OffsetFetch(allowed), Box::new(respond));
    }
}

pub(super) fn describe(call: &Call<'_>, request: DescribeGroupsRequest, responder: Responder) {
    let operations = request.include_authorized_operations;
    let gather = Gather::new(request.groups.len(), move |groups: Vec<describe_groups_response::DescribedGroup>| {
        responder.send(&DescribeGroupsResponse::default().with_groups(groups));
    });
    for (place, group) in request.groups.into_iter().enumerate() {
        let (gather, name) = (gather.clone(), group.clone());
        let refused = move |error: ErrorCode| {
            describe_groups_response::DescribedGroup::default().with_group_id(name).with_error_code(error.code())
        };
        if let Err(error) = call.permissions.check(Operation::Describe, Resource::Group(&group)) {
            gather.put(place, refused(error));
            continue;
        }
        let permissions = call.permissions.clone();
        let answer = move |asked: CoordinatorResult| match asked {
            Ok(Response::DescribeGroups(mut answer)) => {
                let described = answer.groups.pop().unwrap_or_else(|| refused(ErrorCode::UnknownServerError));
                let operations =
                    authorized_operations(&permissions, &described.group_id, operations, described.error_code);
                gather.put(place, described.with_authorized_operations(operations));
            }
            Ok(_) => gather.put(place, refused(ErrorCode::UnknownServerError)),
            Err(error) => gather.put(place, refused(error)),
        };
        let one = DescribeGroupsRequest::default()
            .with_groups(vec![group.clone()])
            .with_include_authorized_operations(operations);
        groups::submit(call, &group, Request::DescribeGroups(one), Box::new(answer));
    }
}

pub(super) fn delete(call: &Call<'_>, mut request: DeleteGroupsRequest, responder: Responder) {
    let mut seen = HashSet::new();
    request.groups_names.retain(|group| seen.insert(group.clone()));
    let gather =
        Gather::new(request.groups_names.len(), move |results: Vec<delete_groups_response::DeletableGroupResult>| {
            responder.send(&DeleteGroupsResponse::default().with_results(results));
        });
    for (place, group) in request.groups_names.into_iter().enumerate() {
        let (gather, name) = (gather.clone(), group.clone());
        let refused = move |error: ErrorCode| {
            delete_groups_response::DeletableGroupResult::default().with_group_id(name).with_error_code(error.code())
        };
        if let Err(error) = call.permissions.check(Operation::Delete, Resource::Group(&group)) {
            gather.put(place, refused(error));
            continue;
        }
        let answer = move |asked: CoordinatorResult| match asked {
            Ok(Response::DeleteGroups(mut answer)) => {
                let result = answer.results.pop().unwrap_or_else(|| refused(ErrorCode::UnknownServerError));
                gather.put(place, result);
            }
            Ok(_) => gather.put(place, refused(ErrorCode::UnknownServerError)),
            Err(error) => gather.put(place, refused(error)),
        };
        let one = DeleteGroupsRequest::default().with_groups_names(vec![group.clone()]);
        groups::submit(call, &group, Request::DeleteGroups(one), Box::new(answer));
    }
}

/// Whether groups of KIP-848 may be kept: the cluster has agreed on it, and this broker is set to.
fn consumer_groups_on(call: &Call<'_>) -> bool {
    let settings = &call.node.config().settings;
    call.node.snapshot().image.feature(features::GROUP_VERSION) >= 1
        && settings.list("group.coordinator.rebalance.protocols").iter().any(|protocol| protocol == "consumer")
}

pub(super) fn consumer_heartbeat(call: &Call<'_>, request: ConsumerGroupHeartbeatRequest, responder: Responder) {
    let refuse = |error: ErrorCode| ConsumerGroupHeartbeatResponse::default().with_error_code(error.code());
    if !consumer_groups_on(call) {
        responder.send(&refuse(ErrorCode::UnsupportedVersion));
        return;
    }
    let group = request.group_id.clone();
    forward(call, &group, Request::ConsumerGroupHeartbeat(request), responder, picked!(ConsumerGroupHeartbeat), refuse);
}

pub(super) fn consumer_describe(call: &Call<'_>, request: ConsumerGroupDescribeRequest, responder: Responder) {
    type ConsumerGroupDescription = consumer_group_describe_response::DescribedGroup;
    let (on, operations) = (consumer_groups_on(call), request.include_authorized_operations);
    let gather = Gather::new(request.group_ids.len(), move |groups: Vec<ConsumerGroupDescription>| {
        responder.send(&ConsumerGroupDescribeResponse::default().with_groups(groups));
    });
    for (place, group) in request.group_ids.into_iter().enumerate() {
        let (gather, name) = (gather.clone(), group.clone());
        let refused = move |error: ErrorCode| {
            ConsumerGroupDescription::default().with_group_id(name).with_error_code(error.code())
        };
        let checked = if on {
            call.permissions.check(Operation::Describe, Resource::Group(&group))
        } else {
            Err(ErrorCode::UnsupportedVersion)
        };
        if let Some(error) = checked.err().or(group.is_empty().then_some(ErrorCode::InvalidGroupId)) {
            gather.put(place, refused(error));
            continue;
        }

        let permissions = call.permissions.clone();
        let answer = move |asked: CoordinatorResult| match asked {
            Ok(Response::ConsumerGroupDescribe(answer)) if has_denied_topic(&answer, &permissions) => {
                let message = "The group has described topic(s) that the client is not authorized to describe.";
                gather
                    .put(place, refused(ErrorCode::TopicAuthorizationFailed).with_error_message(Some(message.into())));
            }
            Ok(Response::ConsumerGroupDescribe(mut answer)) => {
                let described = answer.groups.pop().unwrap_or_else(|| refused(ErrorCode::UnknownServerError));
                let operations =
                    authorized_operations(&permissions, &described.group_id, operations, described.error_code);
                gather.put(place, described.with_authorized_operations(operations));
            }
            Ok(_) => gather.put(place, refused(ErrorCode::UnknownServerError)),
            Err(error) => gather.put(place, refused(error)),
        };
        let one = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group.clone()]);
        groups::submit(call, &group, Request::ConsumerGroupDescribe(one), Box::new(answer));
    }
}

fn has_denied_topic(response: &ConsumerGroupDescribeResponse, permissions: &Permissions) -> bool {
    let members = response.groups.iter().flat_map(|group| &group.members);
    let assignments = members.flat_map(|member| [&member.assignment, &member.target_assignment]);
    let mut topics = assignments.flat_map(|assignment| &assignment.topic_partitions);
    topics.any(|topic| permissions.check(Operation::Describe, Resource::Topic(&topic.topic_name)).is_err())
}

pub(super) fn offset_delete(call: &Call<'_>, mut request: OffsetDeleteRequest, responder: Responder) {
    let refuse = |error: ErrorCode| OffsetDeleteResponse::default().with_error_code(error.code());
    let group = request.group_id.clone();
    if let Err(error) = call.permissions.check(Operation::Delete, Resource::Group(&group)) {
        responder.send(&refuse(error));
        return;
    }
    let mut order = Order::of(&request.topics);
    order.sort(call, &call.node.snapshot(), &mut request.topics);
    let answered = move |asked: CoordinatorResult| match asked {
        Ok(Response::OffsetDelete(told)) if told.error_code != 0 => responder.send(&told),
        Ok(Response::OffsetDelete(told)) => {
            responder.send(&OffsetDeleteResponse::default().with_topics(order.merged(&told.topics)));
        }
        Ok(_) => tracing::error!("unexpected response type from the group coordinator"),
        Err(error) => responder.send(&refuse(error)),
    };
    groups::submit(call, &group, Request::OffsetDelete(request), Box::new(answered));
}

/// Every coordinator lists its own groups.
pub(super) fn list(call: &Call<'_>, request: ListGroupsRequest, responder: Responder) {
    if call.node.coordinators().is_loading() {
        return responder
            .send(&ListGroupsResponse::default().with_error_code(ErrorCode::CoordinatorLoadInProgress.code()));
    }
    let (coordinators, permissions) = (call.node.coordinators().all(), call.permissions.clone());
    let gather = Gather::new(coordinators.len(), move |answers: Vec<ListGroupsResponse>| {
        let error = answers.iter().map(|a| a.error_code).find(|code| *code != 0).unwrap_or(0);
        let mut groups: Vec<_> = answers.into_iter().flat_map(|a| a.groups).collect();
        if !permissions.allows(Operation::Describe, Resource::Cluster) {
            groups.retain(|group| permissions.allows(Operation::Describe, Resource::Group(&group.group_id)));
        }
        groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
        responder.send(&ListGroupsResponse::default().with_error_code(error).with_groups(groups));
    });
    for (place, partition) in coordinators.into_keys().enumerate() {
        let gather = gather.clone();
        let answer = move |asked: CoordinatorResult| match asked {
            Ok(Response::ListGroups(answer)) => gather.put(place, answer),
            // The new coordinator lists the groups that have moved.
            Ok(_) | Err(ErrorCode::NotCoordinator) => gather.put(place, ListGroupsResponse::default()),
            Err(error) => gather.put(place, ListGroupsResponse::default().with_error_code(error.code())),
        };
        let list = groups::call(call, Request::ListGroups(request.clone()));
        groups::submit_to(call.node, partition, call.now, list, TransactionProof::None, Box::new(answer));
    }
}
