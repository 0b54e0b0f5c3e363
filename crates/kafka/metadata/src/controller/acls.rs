//! CreateAcls and DeleteAcls.

use std::collections::BTreeSet;

use andiron_protocol::messages::create_acls_request::AclCreation;
use andiron_protocol::messages::create_acls_response::AclCreationResult;
use andiron_protocol::messages::delete_acls_request::DeleteAclsFilter;
use andiron_protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use andiron_protocol::messages::{CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse};
use andiron_protocol::{ErrorCode, Uuid};

use super::words;
use crate::acl::code::{ANY, MATCH, OPERATIONS, PATTERN_TYPES, PERMISSIONS, RESOURCE_TYPES};
use crate::acl::{Acl, AclFilter, AclIndex, CLUSTER_NAME, ResourceType, Subnet};
use crate::features::ACL_SUBNETS_SINCE;
use crate::image::Image;
use crate::limits::ACLS_PER_REQUEST_MAX;
use crate::records::{Record, RemoveAccessControlEntryRecord};

pub(super) fn create(image: &Image, request: &CreateAclsRequest, ids: &[Uuid]) -> (Vec<Record>, CreateAclsResponse) {
    let failed = |error: ErrorCode, message| {
        AclCreationResult::default().with_error_code(error.code()).with_error_message(words(message))
    };
    let for_all =
        |result| (Vec::new(), CreateAclsResponse::default().with_results(vec![result; request.creations.len()]));
    if request.creations.iter().any(is_filter) {
        return for_all(failed(ErrorCode::UnknownServerError, None));
    }

    let (mut known, mut records, mut results) = (AclIndex::clone(image.acl_index()), Vec::new(), Vec::new());
    for (creation, id) in request.creations.iter().zip(ids) {
        let defect = defect(creation).map(|defect| (ErrorCode::InvalidRequest, defect));
        if let Some((error, message)) = defect.or_else(|| defect_of_host(image, &creation.host)) {
            results.push(failed(error, Some(message)));
            continue;
        }

        // Apache Kafka fails to replay a log with two equal ACLs.
        let acl = record(creation, *id);
        if !known.has_equal(&acl) {
            known.insert(acl.clone());
            records.push(acl.into());
        }
        if records.len() > ACLS_PER_REQUEST_MAX {
            let message = "Unable to perform excessively large batch operation.".to_owned();
            return for_all(failed(ErrorCode::PolicyViolation, Some(message)));
        }
        results.push(AclCreationResult::default());
    }
    (records, CreateAclsResponse::default().with_results(results))
}

/// Whether a field has a value that only filters may have.
fn is_filter(acl: &AclCreation) -> bool {
    [acl.resource_type, acl.resource_pattern_type, acl.operation, acl.permission_type].contains(&ANY)
        || acl.resource_pattern_type == MATCH
}

fn defect(acl: &AclCreation) -> Option<String> {
    let numbers = [
        ("resourceType", RESOURCE_TYPES, acl.resource_type),
        ("patternType", PATTERN_TYPES, acl.resource_pattern_type),
        ("operation", OPERATIONS, acl.operation),
        ("permissionType", PERMISSIONS, acl.permission_type),
    ];

    if acl.resource_type == ResourceType::Cluster as i8 && acl.resource_name.as_str() != CLUSTER_NAME {
        Some(format!("The only valid name for the CLUSTER resource is {CLUSTER_NAME}"))
    } else if acl.resource_name.is_empty() {
        Some("Invalid empty resource name".to_owned())
    } else if let Some((field, ..)) = numbers.iter().find(|(_, known, number)| !known.contains(number)) {
        Some(format!("Invalid {field} UNKNOWN"))
    } else if !acl.principal.contains(':') {
        let reason = "no colon is present separating the principal type from the principal name";
        Some(format!("Could not parse principal from `{}` ({reason})", acl.principal))
    } else {
        None
    }
}

fn defect_of_host(image: &Image, host: &str) -> Option<(ErrorCode, String)> {
    if host.is_empty() {
        Some((ErrorCode::InvalidRequest, "Host pattern cannot be null or empty".to_owned()))
    } else if !host.contains('/') {
        None
    } else if image.metadata_version() < ACL_SUBNETS_SINCE {
        let message = "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.";
        Some((ErrorCode::UnsupportedVersion, message.to_owned()))
    } else {
        let why = Subnet::parse(host).err()?;
        Some((ErrorCode::InvalidRequest, format!("Invalid CIDR notation '{host}': {why}")))
    }
}

fn record(creation: &AclCreation, id: Uuid) -> Acl {
    Acl {
        id,
        resource_type: creation.resource_type,
        resource_name: creation.resource_name.to_string(),
        pattern_type: creation.resource_pattern_type,
        principal: creation.principal.to_string(),
        host: creation.host.to_string(),
        operation: creation.operation,
        permission_type: creation.permission_type,
    }
}

pub(super) fn delete(image: &Image, request: &DeleteAclsRequest) -> (Vec<Record>, DeleteAclsResponse) {
    let invalid = |message: &str| {
        let result = DeleteAclsFilterResult::default().with_error_code(ErrorCode::InvalidRequest.code());
        result.with_error_message(Some(message.to_owned().into()))
    };

    let (mut ids, mut results) = (BTreeSet::new(), Vec::new());
    for filter in &request.filters {
        results.push(read_filter(filter).map_or_else(invalid, |filter| {
            let matching = image.acls().filter(|acl| filter.matches(acl)).inspect(|acl| _ = ids.insert(acl.id));
            let matching = matching.map(|acl| deleted(acl)).collect();
            DeleteAclsFilterResult::default().with_error_message(None).with_matching_acls(matching)
        }));
        if ids.len() > ACLS_PER_REQUEST_MAX {
            let message = format!("Cannot remove more than {ACLS_PER_REQUEST_MAX} acls in a single delete operation.");
            (ids, results) = (BTreeSet::new(), vec![invalid(&message); request.filters.len()]);
            break;
        }
    }

    let records = ids.into_iter().map(|id| RemoveAccessControlEntryRecord { id }.into());
    (records.collect(), DeleteAclsResponse::default().with_filter_results(results))
}

fn read_filter(filter: &DeleteAclsFilter) -> Result<AclFilter<'_>, &'static str> {
    if !RESOURCE_TYPES.contains(&filter.resource_type_filter) || !PATTERN_TYPES.contains(&filter.pattern_type_filter) {
        return Err("Unknown patternFilter.");
    }
    if !OPERATIONS.contains(&filter.operation) || !PERMISSIONS.contains(&filter.permission_type) {
        return Err("Unknown entryFilter.");
    }

    Ok(AclFilter {
        resource_type: filter.resource_type_filter,
        resource_name: filter.resource_name_filter.as_deref(),
        pattern_type: filter.pattern_type_filter,
        principal: filter.principal_filter.as_deref(),
        host: filter.host_filter.as_deref(),
        operation: filter.operation,
        permission_type: filter.permission_type,
    })
}

fn deleted(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(acl.resource_type)
        .with_resource_name(acl.resource_name.clone().into())
        .with_pattern_type(acl.pattern_type)
        .with_principal(acl.principal.clone().into())
        .with_host(acl.host.clone().into())
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acl::code::{ALLOW, LITERAL};
    use crate::acl::{Operation, Resource, Rule};

    fn read(topic: &str, principal: &'static str, host: &'static str) -> AclCreation {
        AclCreation::default()
            .with_resource_type(ResourceType::Topic as i8)
            .with_resource_name(topic.to_owned().into())
            .with_resource_pattern_type(LITERAL)
            .with_principal(principal.into())
            .with_host(host.into())
            .with_operation(Operation::Read as i8)
            .with_permission_type(ALLOW)
    }

    fn created(creations: Vec<AclCreation>) -> (Image, CreateAclsResponse) {
        let ids: Vec<_> = (1..).map(Uuid::from_u128).take(creations.len()).collect();
        let mut image = Image::new("");
        crate::features::fresh().iter().for_each(|record| image.apply(0, record).unwrap());
        let (records, response) = create(&image, &CreateAclsRequest::default().with_creations(creations), &ids);
        (0..).zip(&records).for_each(|(offset, record)| image.apply(offset, record).unwrap());
        (image, response)
    }

    #[test]
    fn a_request_over_the_limit_creates_nothing() {
        let (image, response) =
            created((0..=ACLS_PER_REQUEST_MAX).map(|n| read(&n.to_string(), "User:a", "*")).collect());
        assert_eq!(image.acls().count(), 0);
        assert_eq!(response.results[0].error_code, ErrorCode::PolicyViolation.code());
    }

    #[test]
    fn a_subnet_needs_its_metadata_version_and_then_matches_its_addresses() {
        let request = CreateAclsRequest::default().with_creations(vec![read("t", "User:a", "10.1.0.0/16")]);
        let (_, response) = create(&Image::new(""), &request, &[Uuid::from_u128(1)]);
        assert_eq!(response.results[0].error_code, ErrorCode::UnsupportedVersion.code());

        let (image, response) = created(["10.1.0.0/16", "10.2/16", ""].map(|host| read("t", "User:a", host)).to_vec());
        assert_eq!(response.results.iter().map(|result| result.error_code).collect::<Vec<_>>(), [0, 42, 42]);
        let rule = |at: &str| image.acl_index().rule("a", at.parse().unwrap(), Operation::Read, Resource::Topic("t"));
        assert_eq!([rule("10.1.2.3"), rule("10.2.0.0")], [Rule::Allow, Rule::NoMatch]);
    }

    #[test]
    fn a_stored_acl_with_an_empty_host_is_loaded_and_can_be_deleted() {
        let mut image = Image::new("");
        let stored = record(&read("t", "User:a", ""), Uuid::from_u128(1));
        image.apply(0, &stored.into()).unwrap();

        let filter = DeleteAclsFilter::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(ANY)
            .with_principal_filter(None)
            .with_host_filter(Some("".into()))
            .with_operation(ANY)
            .with_permission_type(ANY);
        let (records, _) = delete(&image, &DeleteAclsRequest::default().with_filters(vec![filter]));
        assert_eq!(records, [Record::from(RemoveAccessControlEntryRecord { id: Uuid::from_u128(1) })]);
    }

    #[test]
    fn hosts_and_principals_match_only_as_java_prints_them() {
        let acls = [("User:long", "0:0:0:0:0:0:0:1"), ("User:short", "::1"), ("Group:a", "*")];
        let (image, _) = created(acls.map(|(principal, host)| read("t", principal, host)).to_vec());
        let rule = |user| image.acl_index().rule(user, "::1".parse().unwrap(), Operation::Read, Resource::Topic("t"));

        assert_eq!(rule("long"), Rule::Allow);
        for user in ["short", "a", "Group:a"] {
            assert_eq!(rule(user), Rule::NoMatch, "{user}");
        }
    }
}
