//! The filters of DescribeAcls and DeleteAcls.

use super::code::{ANY, LITERAL, MATCH, PREFIXED};
use super::{Acl, WILDCARD};

/// Selects ACLs by their fields. `None` and the number 1 match every value.
#[derive(Debug)]
pub struct AclFilter<'a> {
    pub resource_type: i8,
    pub resource_name: Option<&'a str>,
    pub pattern_type: i8,
    pub principal: Option<&'a str>,
    pub host: Option<&'a str>,
    pub operation: i8,
    pub permission_type: i8,
}

impl AclFilter<'_> {
    /// Whether the filter selects this ACL.
    pub fn matches(&self, acl: &Acl) -> bool {
        [ANY, acl.resource_type].contains(&self.resource_type)
            && [ANY, MATCH, acl.pattern_type].contains(&self.pattern_type)
            && [ANY, acl.operation].contains(&self.operation)
            && [ANY, acl.permission_type].contains(&self.permission_type)
            && self.principal.is_none_or(|principal| principal == acl.principal)
            && self.host.is_none_or(|host| host == acl.host)
            && self.resource_name.is_none_or(|name| match (self.pattern_type, acl.pattern_type) {
                (MATCH, PREFIXED) => name.starts_with(&acl.resource_name),
                (MATCH, LITERAL) if acl.resource_name == WILDCARD => true,
                _ => name == acl.resource_name,
            })
    }
}
