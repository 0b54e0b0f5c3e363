//! The admin client, one file per resource type. Errors of single resources are part of the result; `Err` means that
//! the whole call failed.

mod acls;
mod cluster;
mod configs;
mod groups;
mod in_flight;
mod nodes;
mod partitions;
mod quorum;
mod quotas;
mod records;
mod routing;
mod scram;
mod share_groups;
mod streams_groups;
mod topics;
mod transactions;

use andiron_protocol::error::ErrorCode;

use crate::client::Client;

pub use acls::{Acl, AclFilter};
pub use cluster::{ClusterDescription, Reassignment};
pub use configs::{ConfigEntry, ConfigKind, ConfigResource, ConfigSynonym, DescribedConfigs, config_source};
pub use groups::{CommittedOffset, GroupDescription, GroupListing, GroupMember};
pub use in_flight::RecordsInFlight;
pub use nodes::{FeatureUpdate, LogDir, LogDirSpace, NodeVersions, ReplicaInfo};
pub use partitions::Election;
pub use quorum::{NodeListener, Quorum, QuorumReplica};
pub use quotas::{QuotaEntity, QuotaMatch};
pub use scram::{ScramChange, ScramCredentials};
pub use share_groups::{ShareOffset, ShareOffsets};
pub use streams_groups::{
    StreamsGroupDescription, StreamsMember, Subtopology, Tasks, TopologyDescription, TopologyNode, TopologyNodeKind,
};
pub use topics::{NewPartitions, NewTopic, PartitionDescription, TopicDescription, TopicListing};
pub use transactions::{ActiveProducer, TransactionDescription, TransactionFilter, TransactionListing};

/// The result of a call for one resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome<T> {
    /// The resource: a topic's name, a group's id, a partition.
    pub resource: T,
    /// The error code and the broker's message, if it failed.
    pub result: Result<(), (ErrorCode, String)>,
}

/// The error code and the broker's message for one resource.
pub type Refusal = (ErrorCode, String);

/// Administrative calls over a client's connections.
#[derive(Debug, Clone)]
pub struct Admin {
    pub(crate) client: Client,
}

impl Admin {
    /// Its client.
    pub fn client(&self) -> &Client {
        &self.client
    }
}

impl Client {
    /// Administrative calls.
    pub fn admin(&self) -> Admin {
        let id = self.config().originals.get("client.id").map_or("adminclient-1", String::as_str);
        self.pool().set_log_context(|| format!("[AdminClient clientId={id}] "));
        Admin { client: self.clone() }
    }
}
