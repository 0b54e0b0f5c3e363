//! Access control lists, and the rules by which Kafka's `StandardAuthorizer` reads them.

mod filter;
mod index;
mod subnet;

use std::fmt;
use std::net::IpAddr;

use andiron_protocol::ErrorCode;

pub use crate::records::AccessControlEntryRecord as Acl;
pub use filter::AclFilter;
pub use index::{AclIndex, Rule};
pub(crate) use subnet::Subnet;

/// The name of the cluster in ACLs.
pub const CLUSTER_NAME: &str = "kafka-cluster";

/// The prefix of a user's principal.
pub const USER_PREFIX: &str = "User:";

/// Stands for every resource name, user or host.
const WILDCARD: &str = "*";

/// Kafka's numbers in the fields of ACLs and filters.
pub(crate) mod code {
    use std::ops::RangeInclusive;

    /// Matches every value, in any numeric field of a filter.
    pub(crate) const ANY: i8 = 1;

    /// The pattern type of a filter for all ACLs that apply to a name.
    pub(crate) const MATCH: i8 = 2;
    pub(crate) const LITERAL: i8 = 3;
    pub(crate) const PREFIXED: i8 = 4;

    pub(crate) const ALL_OPERATIONS: i8 = 2;

    pub(crate) const ALLOW: i8 = 3;

    // These include the numbers for delegation tokens and two-phase commit, which are only stored.
    pub(crate) const RESOURCE_TYPES: RangeInclusive<i8> = ANY..=7;
    pub(crate) const OPERATIONS: RangeInclusive<i8> = ANY..=15;
    pub(crate) const PATTERN_TYPES: RangeInclusive<i8> = ANY..=PREFIXED;
    pub(crate) const PERMISSIONS: RangeInclusive<i8> = ANY..=ALLOW;
}

/// An operation, with Kafka's number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Read = 3,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
    IdempotentWrite,
}

impl Operation {
    /// The other operations whose permission includes this one.
    fn implied_by(self) -> &'static [Operation] {
        match self {
            Self::Describe => &[Self::Read, Self::Write, Self::Delete, Self::Alter],
            Self::DescribeConfigs => &[Self::AlterConfigs],
            _ => &[],
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Read => "READ",
            Self::Write => "WRITE",
            Self::Create => "CREATE",
            Self::Delete => "DELETE",
            Self::Alter => "ALTER",
            Self::Describe => "DESCRIBE",
            Self::ClusterAction => "CLUSTER_ACTION",
            Self::DescribeConfigs => "DESCRIBE_CONFIGS",
            Self::AlterConfigs => "ALTER_CONFIGS",
            Self::IdempotentWrite => "IDEMPOTENT_WRITE",
        })
    }
}

/// A resource type, with Kafka's number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResourceType {
    Topic = 2,
    Group,
    Cluster,
    TransactionalId,
}

impl ResourceType {
    /// The operations that responses list as `authorized_operations`.
    pub fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            Self::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            Self::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::Cluster => &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite],
            Self::TransactionalId => &[Write, Describe],
        }
    }
}

/// The object of an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource<'a> {
    Topic(&'a str),
    Group(&'a str),
    Cluster,
    TransactionalId(&'a str),
}

impl<'a> Resource<'a> {
    /// Its type.
    pub fn kind(self) -> ResourceType {
        match self {
            Self::Topic(_) => ResourceType::Topic,
            Self::Group(_) => ResourceType::Group,
            Self::Cluster => ResourceType::Cluster,
            Self::TransactionalId(_) => ResourceType::TransactionalId,
        }
    }

    /// Its name in ACLs.
    pub fn name(self) -> &'a str {
        match self {
            Self::Topic(name) | Self::Group(name) | Self::TransactionalId(name) => name,
            Self::Cluster => CLUSTER_NAME,
        }
    }

    /// The error of a denied operation on it.
    pub fn denial(self) -> ErrorCode {
        match self {
            Self::Topic(_) => ErrorCode::TopicAuthorizationFailed,
            Self::Group(_) => ErrorCode::GroupAuthorizationFailed,
            Self::Cluster => ErrorCode::ClusterAuthorizationFailed,
            Self::TransactionalId(_) => ErrorCode::TransactionalIdAuthorizationFailed,
        }
    }
}

/// An address as Java prints it, which is the text that an ACL's host must equal. IPv6 has all eight groups.
pub fn host_text(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|group| format!("{group:x}")).join(":"),
    }
}
