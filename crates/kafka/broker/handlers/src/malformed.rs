//! Requests that can be decoded but that Apache Kafka's parser rejects, which closes the connection.

use std::any::Any;

use andiron_protocol::frame::FrameError;
use andiron_protocol::messages::{
    ApiKey, CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, MetadataRequest, OffsetFetchRequest,
};

const NULL_TOPICS: &str = "the list of topics is null";

pub(crate) fn check(key: ApiKey, version: i16, request: &dyn Any) -> Result<(), FrameError> {
    defect(request, version).map_or(Ok(()), |reason| Err(FrameError::Body { key, version, reason: reason.to_owned() }))
}

/// Returns what is wrong with a request. `kafka-protocol` accepts null in every version of a field that is nullable in one.
fn defect(request: &dyn Any, version: i16) -> Option<&'static str> {
    if let Some(MetadataRequest { topics, .. }) = request.downcast_ref() {
        match topics {
            None => (version < 1).then_some(NULL_TOPICS),
            Some(topics) => (version < 10 && topics.iter().any(|t| t.name.is_none())).then_some("a topic name is null"),
        }
    } else if let Some(OffsetFetchRequest { topics, .. }) = request.downcast_ref() {
        (version < 2 && topics.is_none()).then_some(NULL_TOPICS)
    } else if let Some(acl) = request.downcast_ref::<DescribeAclsRequest>() {
        unknown_acl_element([acl.resource_type_filter, acl.pattern_type_filter, acl.operation, acl.permission_type])
    } else if let Some(CreateAclsRequest { creations, .. }) = request.downcast_ref() {
        creations.iter().find_map(|acl| {
            unknown_acl_element([acl.resource_type, acl.resource_pattern_type, acl.operation, acl.permission_type])
        })
    } else if let Some(DeleteAclsRequest { filters, .. }) = request.downcast_ref() {
        filters.iter().find_map(|acl| {
            unknown_acl_element([acl.resource_type_filter, acl.pattern_type_filter, acl.operation, acl.permission_type])
        })
    } else {
        None
    }
}

/// 0 is UNKNOWN in all enumerations of an ACL.
fn unknown_acl_element(codes: [i8; 4]) -> Option<&'static str> {
    codes.contains(&0).then_some("an ACL has an element UNKNOWN")
}
