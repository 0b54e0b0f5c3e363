//! Describes, creates and deletes ACLs. Resource types, operations and permissions are Kafka's codes.

use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::create_acls_request::AclCreation;
use andiron_protocol::messages::delete_acls_request::DeleteAclsFilter;
use andiron_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};

use super::routing::{Retry, call_any_broker, error_message, refuse, text};
use super::{Admin, Refusal};
use crate::error::AdminError;
use crate::wire::error_code;

/// An ACL entry: allows or denies a principal an operation on a resource.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Acl {
    /// `ResourceType.code`.
    pub resource_type: i8,
    /// The resource's name or its prefix.
    pub resource_name: String,
    /// `PatternType.code`: 3 literal, 4 prefixed.
    pub pattern_type: i8,
    /// `User:name`.
    pub principal: String,
    /// The client's host; `*` for any.
    pub host: String,
    /// `AclOperation.code`.
    pub operation: i8,
    /// `AclPermissionType.code`: 2 deny, 3 allow.
    pub permission: i8,
}

/// A filter of ACLs. A code of 1 matches any.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AclFilter {
    /// `ResourceType.code`.
    pub resource_type: i8,
    /// The resource's name; `None` for any.
    pub resource_name: Option<String>,
    /// `PatternType.code`: 1 any, 2 match, 3 literal, 4 prefixed.
    pub pattern_type: i8,
    /// The principal; `None` for any.
    pub principal: Option<String>,
    /// The host; `None` for any.
    pub host: Option<String>,
    /// `AclOperation.code`.
    pub operation: i8,
    /// `AclPermissionType.code`.
    pub permission: i8,
}

fn optional_text(value: &Option<String>) -> Option<StrBytes> {
    value.as_deref().map(text)
}

impl Admin {
    /// The ACLs that match a filter.
    pub async fn describe_acls(&self, filter: &AclFilter) -> Result<Vec<Acl>, AdminError> {
        let response = call_any_broker(&self.client, "describeAcls", Retry::Always, |version| {
            let request = DescribeAclsRequest::default()
                .with_resource_type_filter(filter.resource_type)
                .with_resource_name_filter(optional_text(&filter.resource_name))
                .with_principal_filter(optional_text(&filter.principal))
                .with_host_filter(optional_text(&filter.host))
                .with_operation(filter.operation)
                .with_permission_type(filter.permission);
            if version >= 1 { request.with_pattern_type_filter(filter.pattern_type) } else { request }
        })
        .await?;

        refuse(response.error_code, response.error_message)?;
        let mut all = Vec::new();
        for resource in response.resources {
            for acl in resource.acls {
                all.push(Acl {
                    resource_type: resource.resource_type,
                    resource_name: resource.resource_name.to_string(),
                    pattern_type: resource.pattern_type,
                    principal: acl.principal.to_string(),
                    host: acl.host.to_string(),
                    operation: acl.operation,
                    permission: acl.permission_type,
                });
            }
        }
        Ok(all)
    }

    /// Creates ACLs, and returns the result of each.
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<Vec<Result<(), Refusal>>, AdminError> {
        let response = call_any_broker(&self.client, "createAcls", Retry::IfUnsent, |version| {
            let creation = |acl: &Acl| {
                let creation = AclCreation::default()
                    .with_resource_type(acl.resource_type)
                    .with_resource_name(text(&acl.resource_name))
                    .with_principal(text(&acl.principal))
                    .with_host(text(&acl.host))
                    .with_operation(acl.operation)
                    .with_permission_type(acl.permission);
                if version >= 1 { creation.with_resource_pattern_type(acl.pattern_type) } else { creation }
            };
            CreateAclsRequest::default().with_creations(acls.iter().map(creation).collect())
        })
        .await?;
        let outcome = |result: andiron_protocol::messages::create_acls_response::AclCreationResult| {
            let code = error_code(result.error_code);
            if code.is_none() { Ok(()) } else { Err((code, error_message(result.error_message))) }
        };
        Ok(response.results.into_iter().map(outcome).collect())
    }

    /// Deletes the ACLs that match the filters, and returns their number for each filter.
    pub async fn delete_acls(&self, filters: &[AclFilter]) -> Result<Vec<Result<usize, Refusal>>, AdminError> {
        let response = call_any_broker(&self.client, "deleteAcls", Retry::IfUnsent, |version| {
            let delete_filter = |filter: &AclFilter| {
                let request = DeleteAclsFilter::default()
                    .with_resource_type_filter(filter.resource_type)
                    .with_resource_name_filter(optional_text(&filter.resource_name))
                    .with_principal_filter(optional_text(&filter.principal))
                    .with_host_filter(optional_text(&filter.host))
                    .with_operation(filter.operation)
                    .with_permission_type(filter.permission);
                if version >= 1 { request.with_pattern_type_filter(filter.pattern_type) } else { request }
            };
            DeleteAclsRequest::default().with_filters(filters.iter().map(delete_filter).collect())
        })
        .await?;
        let outcome = |result: andiron_protocol::messages::delete_acls_response::DeleteAclsFilterResult| {
            let code = error_code(result.error_code);
            if code.is_none() {
                Ok(result.matching_acls.len())
            } else {
                Err((code, error_message(result.error_message)))
            }
        };
        Ok(response.filter_results.into_iter().map(outcome).collect())
    }
}
