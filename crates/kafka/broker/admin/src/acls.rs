//! DescribeAcls, which reads this node's image, and CreateAcls and DeleteAcls, which the controller decides.

use std::collections::BTreeMap;

use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_broker_handlers::error_response::ErrorResponse;
use andiron_metadata::acl::AclFilter;
use andiron_metadata::controller::{Request, Response};
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use andiron_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, DescribeAclsResponse};

use crate::forward::forward_whole;

const NO_AUTHORIZER: &str = "No Authorizer is configured.";

fn disabled(request: &impl ErrorResponse, message: &'static str, responder: Responder) {
    let response = request.error_response(responder.version, ErrorCode::SecurityDisabled, Some(message.into()));
    responder.send(&response);
}

pub(crate) fn describe(call: &Call<'_>, request: DescribeAclsRequest, responder: Responder) {
    if call.context().authorizer.is_none() {
        return disabled(&request, "No Authorizer is configured on the broker", responder);
    }

    let filter = AclFilter {
        resource_type: request.resource_type_filter,
        resource_name: request.resource_name_filter.as_deref(),
        pattern_type: request.pattern_type_filter,
        principal: request.principal_filter.as_deref(),
        host: request.host_filter.as_deref(),
        operation: request.operation,
        permission_type: request.permission_type,
    };
    let snapshot = call.snapshot();
    let mut by_pattern = BTreeMap::<_, Vec<_>>::new();
    for acl in snapshot.image.acls().filter(|acl| filter.matches(acl)) {
        let description = AclDescription::default()
            .with_principal(acl.principal.clone().into())
            .with_host(acl.host.clone().into())
            .with_operation(acl.operation)
            .with_permission_type(acl.permission_type);
        by_pattern.entry((acl.resource_type, &acl.resource_name, acl.pattern_type)).or_default().push(description);
    }

    let resources = by_pattern.into_iter().map(|((resource_type, name, pattern_type), acls)| {
        DescribeAclsResource::default()
            .with_resource_type(resource_type)
            .with_resource_name(name.clone().into())
            .with_pattern_type(pattern_type)
            .with_acls(acls)
    });
    responder.send(&DescribeAclsResponse::default().with_resources(resources.collect()));
}

pub(crate) fn create(call: &Call<'_>, request: CreateAclsRequest, responder: Responder) {
    if call.context().authorizer.is_none() {
        return disabled(&request, NO_AUTHORIZER, responder);
    }

    let ids = request.creations.iter().map(|_| call.context().random.uuid()).collect();
    let convert = |result| match result {
        Response::CreateAcls(response) => Some(response),
        _ => None,
    };
    forward_whole(call, request, |request| Request::CreateAcls { request, ids }, responder, convert);
}

pub(crate) fn delete(call: &Call<'_>, request: DeleteAclsRequest, responder: Responder) {
    if call.context().authorizer.is_none() {
        return disabled(&request, NO_AUTHORIZER, responder);
    }

    let convert = |result| match result {
        Response::DeleteAcls(response) => Some(response),
        _ => None,
    };
    forward_whole(call, request, Request::DeleteAcls, responder, convert);
}
