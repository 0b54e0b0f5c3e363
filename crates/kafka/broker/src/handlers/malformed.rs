//! Requests that can be decoded but that Apache Kafka's parser rejects, which closes the connection.

use andiron_protocol::messages::{
    CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, MetadataRequest, OffsetFetchRequest,
};

/// Checks that `kafka-protocol` does not make. It accepts null in every version of a field that is nullable in one.
pub(super) trait Validate {
    /// Returns what is wrong with the request.
    fn defect(&self, version: i16) -> Option<&'static str>;
}

const NULL_TOPICS: &str = "the list of topics is null";

impl Validate for MetadataRequest {
    fn defect(&self, version: i16) -> Option<&'static str> {
        match &self.topics {
            None => (version < 1).then_some(NULL_TOPICS),
            Some(topics) => (version < 10 && topics.iter().any(|t| t.name.is_none())).then_some("a topic name is null"),
        }
    }
}

impl Validate for OffsetFetchRequest {
    fn defect(&self, version: i16) -> Option<&'static str> {
        (version < 2 && self.topics.is_none()).then_some(NULL_TOPICS)
    }
}

/// 0 is UNKNOWN in all enumerations of an ACL.
fn unknown_acl_element(codes: [i8; 4]) -> Option<&'static str> {
    codes.contains(&0).then_some("an ACL has an element UNKNOWN")
}

impl Validate for DescribeAclsRequest {
    fn defect(&self, _version: i16) -> Option<&'static str> {
        unknown_acl_element([self.resource_type_filter, self.pattern_type_filter, self.operation, self.permission_type])
    }
}

impl Validate for CreateAclsRequest {
    fn defect(&self, _version: i16) -> Option<&'static str> {
        self.creations.iter().find_map(|acl| {
            unknown_acl_element([acl.resource_type, acl.resource_pattern_type, acl.operation, acl.permission_type])
        })
    }
}

impl Validate for DeleteAclsRequest {
    fn defect(&self, _version: i16) -> Option<&'static str> {
        self.filters.iter().find_map(|acl| {
            unknown_acl_element([acl.resource_type_filter, acl.pattern_type_filter, acl.operation, acl.permission_type])
        })
    }
}
