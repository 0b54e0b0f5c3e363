//! DescribeAcls, CreateAcls, DeleteAcls: fail as in Apache Kafka without an authorizer.

use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::create_acls_response::AclCreationResult;
use andiron_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use andiron_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest,
    DescribeAclsResponse,
};

use super::{Call, Responder};
use crate::authorize::{Operation, Resource, authorize};

const DISABLED: ErrorCode = ErrorCode::SecurityDisabled;

fn why() -> Option<StrBytes> {
    Some(StrBytes::from_static_str("No Authorizer is configured."))
}

/// Returns the error code if the principal is not authorized.
fn refused(call: &Call<'_>, operation: Operation) -> Option<ErrorCode> {
    let allowed = authorize(&call.session.principal, operation, Resource::Cluster);
    (!allowed).then_some(ErrorCode::ClusterAuthorizationFailed)
}

pub(super) fn describe(call: &Call<'_>, _request: DescribeAclsRequest, responder: Responder) {
    let (error, message) = match refused(call, Operation::Describe) {
        Some(error) => (error, None),
        None => (DISABLED, Some(StrBytes::from_static_str("No Authorizer is configured on the broker"))),
    };
    responder.send(&DescribeAclsResponse::default().with_error_code(error.code()).with_error_message(message));
}

pub(super) fn create(call: &Call<'_>, request: CreateAclsRequest, responder: Responder) {
    let (error, message) = match refused(call, Operation::Alter) {
        Some(error) => (error, None),
        None => (DISABLED, why()),
    };
    let result = AclCreationResult::default().with_error_code(error.code()).with_error_message(message);
    responder.send(&CreateAclsResponse::default().with_results(vec![result; request.creations.len()]));
}

pub(super) fn delete(call: &Call<'_>, request: DeleteAclsRequest, responder: Responder) {
    let (error, message) = match refused(call, Operation::Alter) {
        Some(error) => (error, None),
        None => (DISABLED, why()),
    };
    let result = DeleteAclsFilterResult::default().with_error_code(error.code()).with_error_message(message);
    responder.send(&DeleteAclsResponse::default().with_filter_results(vec![result; request.filters.len()]));
}
