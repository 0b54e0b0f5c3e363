//! The APIs that list, describe and delete groups, and delete their offsets. Each group is answered by its coordinator.

use std::collections::HashSet;

use andiron_broker_context::authorize::{NO_OPERATIONS, Operation, Permissions, Resource};
use andiron_broker_context::gather::Gather;
use andiron_broker_context::response::Responder;
use andiron_broker_coordinators::groups::CoordinatorResult;
use andiron_broker_handlers::call::Call;
use andiron_broker_handlers::groups::consumer_groups_on;
use andiron_broker_handlers::named::Order;
use andiron_coordinator::{Request, Response};
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DeleteGroupsRequest, DeleteGroupsResponse,
    DescribeGroupsRequest, DescribeGroupsResponse, ListGroupsRequest, ListGroupsResponse, OffsetDeleteRequest,
    OffsetDeleteResponse, consumer_group_describe_response, delete_groups_response, describe_groups_response,
};
use andiron_storage::TransactionProof;

/// Every coordinator lists its own groups.
pub(crate) fn list(call: &Call<'_>, request: ListGroupsRequest, responder: Responder) {
    if call.groups().runtimes.is_loading() {
        return responder
            .send(&ListGroupsResponse::default().with_error_code(ErrorCode::CoordinatorLoadInProgress.code()));
    }
    let (coordinators, permissions) = (call.groups().runtimes.all(), call.permissions.clone());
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
        let list = call.group_call(Request::ListGroups(request.clone()));
        call.groups().submit_to(partition, call.now, list, TransactionProof::None, Box::new(answer));
    }
}

pub(crate) fn describe(call: &Call<'_>, request: DescribeGroupsRequest, responder: Responder) {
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
        call.submit_to_group(&group, Request::DescribeGroups(one), Box::new(answer));
    }
}

pub(crate) fn consumer_describe(call: &Call<'_>, request: ConsumerGroupDescribeRequest, responder: Responder) {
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
        call.submit_to_group(&group, Request::ConsumerGroupDescribe(one), Box::new(answer));
    }
}

fn has_denied_topic(response: &ConsumerGroupDescribeResponse, permissions: &Permissions) -> bool {
    let members = response.groups.iter().flat_map(|group| &group.members);
    let assignments = members.flat_map(|member| [&member.assignment, &member.target_assignment]);
    let mut topics = assignments.flat_map(|assignment| &assignment.topic_partitions);
    topics.any(|topic| permissions.check(Operation::Describe, Resource::Topic(&topic.topic_name)).is_err())
}

fn authorized_operations(permissions: &Permissions, group: &str, requested: bool, error_code: i16) -> i32 {
    if requested && error_code == 0 { permissions.operations(Resource::Group(group)) } else { NO_OPERATIONS }
}

pub(crate) fn delete(call: &Call<'_>, mut request: DeleteGroupsRequest, responder: Responder) {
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
        call.submit_to_group(&group, Request::DeleteGroups(one), Box::new(answer));
    }
}

pub(crate) fn offset_delete(call: &Call<'_>, mut request: OffsetDeleteRequest, responder: Responder) {
    let refuse = |error: ErrorCode| OffsetDeleteResponse::default().with_error_code(error.code());
    let group = request.group_id.clone();
    if let Err(error) = call.permissions.check(Operation::Delete, Resource::Group(&group)) {
        responder.send(&refuse(error));
        return;
    }
    let mut order = Order::of(&request.topics);
    order.sort(call, &call.snapshot(), &mut request.topics);
    let answered = move |asked: CoordinatorResult| match asked {
        Ok(Response::OffsetDelete(told)) if told.error_code != 0 => responder.send(&told),
        Ok(Response::OffsetDelete(told)) => {
            responder.send(&OffsetDeleteResponse::default().with_topics(order.merged(&told.topics)));
        }
        Ok(_) => tracing::error!("unexpected response type from the group coordinator"),
        Err(error) => responder.send(&refuse(error)),
    };
    call.submit_to_group(&group, Request::OffsetDelete(request), Box::new(answered));
}
