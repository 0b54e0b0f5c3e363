//! The APIs that list, describe and delete groups, and delete their offsets. Each group is answered by its coordinator.

use std::collections::HashSet;

use andiron_broker_context::authorize::{NO_OPERATIONS, Operation, Permissions, Resource};
use andiron_broker_context::gather::Gather;
use andiron_broker_context::response::Responder;
use andiron_broker_coordinators::groups::CoordinatorResult;
use andiron_broker_handlers::call::Call;
use andiron_broker_handlers::partition_results::PartitionResults;
use andiron_coordinator::{Request, Response};
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse, ListGroupsRequest,
    ListGroupsResponse, OffsetDeleteRequest, OffsetDeleteResponse, delete_groups_response, describe_groups_response,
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
    for (slot, partition) in coordinators.into_keys().enumerate() {
        let gather = gather.clone();
        let on_response = move |result: CoordinatorResult| match result {
            Ok(Response::ListGroups(response)) => gather.put(slot, response),
            // The new coordinator lists the groups that have moved.
            Ok(_) | Err(ErrorCode::NotCoordinator) => gather.put(slot, ListGroupsResponse::default()),
            Err(error) => gather.put(slot, ListGroupsResponse::default().with_error_code(error.code())),
        };
        let list = call.group_call(Request::ListGroups(request.clone()));
        call.groups().submit_to(partition, call.now, list, TransactionProof::None, Box::new(on_response));
    }
}

pub(crate) fn describe(call: &Call<'_>, request: DescribeGroupsRequest, responder: Responder) {
    let operations = request.include_authorized_operations;
    let gather = Gather::new(request.groups.len(), move |groups: Vec<describe_groups_response::DescribedGroup>| {
        responder.send(&DescribeGroupsResponse::default().with_groups(groups));
    });
    for (slot, group) in request.groups.into_iter().enumerate() {
        let (gather, name) = (gather.clone(), group.clone());
        let refused = move |error: ErrorCode| {
            describe_groups_response::DescribedGroup::default().with_group_id(name).with_error_code(error.code())
        };
        if let Err(error) = call.permissions.check(Operation::Describe, Resource::Group(&group)) {
            gather.put(slot, refused(error));
            continue;
        }
        let permissions = call.permissions.clone();
        let on_response = move |result: CoordinatorResult| match result {
            Ok(Response::DescribeGroups(mut response)) => {
                let described = response.groups.pop().unwrap_or_else(|| refused(ErrorCode::UnknownServerError));
                let operations =
                    authorized_operations(&permissions, &described.group_id, operations, described.error_code);
                gather.put(slot, described.with_authorized_operations(operations));
            }
            Ok(_) => gather.put(slot, refused(ErrorCode::UnknownServerError)),
            Err(error) => gather.put(slot, refused(error)),
        };
        let single = DescribeGroupsRequest::default()
            .with_groups(vec![group.clone()])
            .with_include_authorized_operations(operations);
        call.submit_to_group(&group, Request::DescribeGroups(single), Box::new(on_response));
    }
}

pub(crate) fn authorized_operations(permissions: &Permissions, group: &str, requested: bool, error_code: i16) -> i32 {
    if requested && error_code == 0 { permissions.operations(Resource::Group(group)) } else { NO_OPERATIONS }
}

pub(crate) fn delete(call: &Call<'_>, mut request: DeleteGroupsRequest, responder: Responder) {
    let mut seen = HashSet::new();
    request.groups_names.retain(|group| seen.insert(group.clone()));
    let gather =
        Gather::new(request.groups_names.len(), move |results: Vec<delete_groups_response::DeletableGroupResult>| {
            responder.send(&DeleteGroupsResponse::default().with_results(results));
        });
    for (slot, group) in request.groups_names.into_iter().enumerate() {
        let (gather, name) = (gather.clone(), group.clone());
        let refused = move |error: ErrorCode| {
            delete_groups_response::DeletableGroupResult::default().with_group_id(name).with_error_code(error.code())
        };
        if let Err(error) = call.permissions.check(Operation::Delete, Resource::Group(&group)) {
            gather.put(slot, refused(error));
            continue;
        }
        let on_response = move |result: CoordinatorResult| match result {
            Ok(Response::DeleteGroups(mut response)) => {
                let deleted = response.results.pop().unwrap_or_else(|| refused(ErrorCode::UnknownServerError));
                gather.put(slot, deleted);
            }
            Ok(_) => gather.put(slot, refused(ErrorCode::UnknownServerError)),
            Err(error) => gather.put(slot, refused(error)),
        };
        let single = DeleteGroupsRequest::default().with_groups_names(vec![group.clone()]);
        call.submit_to_group(&group, Request::DeleteGroups(single), Box::new(on_response));
    }
}

pub(crate) fn offset_delete(call: &Call<'_>, mut request: OffsetDeleteRequest, responder: Responder) {
    let refuse = |error: ErrorCode| OffsetDeleteResponse::default().with_error_code(error.code());
    let group = request.group_id.clone();
    if let Err(error) = call.permissions.check(Operation::Delete, Resource::Group(&group)) {
        responder.send(&refuse(error));
        return;
    }
    let mut results = PartitionResults::of(&request.topics);
    results.remove_refused(call, &call.snapshot(), &mut request.topics);
    let on_response = move |result: CoordinatorResult| match result {
        Ok(Response::OffsetDelete(response)) if response.error_code != 0 => responder.send(&response),
        Ok(Response::OffsetDelete(response)) => {
            responder.send(&OffsetDeleteResponse::default().with_topics(results.merged(&response.topics)));
        }
        Ok(_) => tracing::error!("unexpected response type from the group coordinator"),
        Err(error) => responder.send(&refuse(error)),
    };
    call.submit_to_group(&group, Request::OffsetDelete(request), Box::new(on_response));
}
