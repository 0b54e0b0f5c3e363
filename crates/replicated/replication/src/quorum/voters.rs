//! The identity and the address of a replica of the metadata log.

use std::fmt;

use andiron_protocol::{KafkaUuid as _, Uuid};

use super::{Voter, VoterEndpoint};

/// Identifies a replica. With a new disk a node is another replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaKey {
    /// The node id.
    pub id: i32,
    /// The id of the metadata log directory; nil if unknown, as for static voters.
    pub directory: Uuid,
}

impl ReplicaKey {
    /// Whether this key names `replica`. A nil directory stands for any.
    pub fn matches(self, replica: ReplicaKey) -> bool {
        self.id == replica.id && (self.directory.is_nil() || self.directory == replica.directory)
    }
}

impl fmt::Display for ReplicaKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReplicaKey(id={}, directoryId={})", self.id, self.directory.to_kafka())
    }
}

/// The address of a controller listener.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// A host name or an IP address, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl Address {
    /// The address of the named listener, or else of the first.
    pub fn of(endpoints: &[VoterEndpoint], listener: &str) -> Option<Address> {
        let named = endpoints.iter().find(|endpoint| endpoint.name.eq_ignore_ascii_case(listener));
        named.or(endpoints.first()).map(|endpoint| Address { host: endpoint.host.clone(), port: endpoint.port })
    }
}

impl Voter {
    /// The voter's node id and directory id.
    pub fn key(&self) -> ReplicaKey {
        ReplicaKey { id: self.voter_id, directory: self.voter_directory_id }
    }
}

/// The greatest value that a majority has reached, given one value for each voter.
pub(super) fn reached_by_majority(values: impl Iterator<Item = i64>) -> Option<i64> {
    let mut values: Vec<i64> = values.collect();
    values.sort_unstable_by(|a, b| b.cmp(a));
    values.get(values.len() / 2).copied()
}
