//! The KRaft quorum. [`Replica`] is one node's state machine, [`wire`] maps its messages to Kafka's RPCs, and this file has the
//! control records for leader changes, voter sets and snapshot headers and footers.

mod log_index;
mod messages;
mod replica;
mod snapshot;
mod state;
mod voters;
pub mod wire;

#[cfg(test)]
mod tests;

use andiron_protocol::batch::{BatchBuilder, BatchError, BatchOptions, ControlType, control_key};
use andiron_protocol::message;
use andiron_protocol::schema::{Bytes, Json, Message, SchemaError, ToJson as _, Uuid};

pub use log_index::{InvalidBatch, LogIndex, LogPosition};
pub use messages::{Body, Fetch, Request, Response, Vote};
pub use replica::{
    Effect, Event, Fault, QuorumConfig, QuorumStorage, Replica, ReplicaProgress, RequestId, SendError, StorageError,
};
pub use snapshot::{SnapshotError, SnapshotId, SnapshotReader, SnapshotWriter};
pub use state::{QuorumState, QuorumStateError};
pub use voters::{Address, ReplicaKey};

message! {
    /// A leader's first record in its epoch.
    pub struct LeaderChangeMessage(versions 0..=1, flexible 0..) {
        /// The version of this structure.
        version: i16 [0..],
        /// The leader.
        leader_id: i32 [0..],
        /// All voters.
        voters: Vec<LeaderVoter> [0..],
        /// The voters that voted for the leader.
        granting_voters: Vec<LeaderVoter> [0..],
    }
    /// A voter in a `LeaderChangeMessage`.
    pub struct LeaderVoter(part) {
        /// The node id.
        voter_id: i32 [0..],
        /// The metadata log directory id.
        voter_directory_id: Uuid [1..],
    }
    /// The quorum's `kraft.version`. Level 1 enables dynamic voter changes.
    pub struct KRaftVersionRecord(versions 0..=0, flexible 0..) {
        /// The version of this structure.
        version: i16 [0..],
        /// The `kraft.version` feature level.
        k_raft_version: i16 [0..],
    }
    /// The voters.
    pub struct VotersRecord(versions 0..=0, flexible 0..) {
        /// The version of this structure.
        version: i16 [0..],
        /// The voters.
        voters: Vec<Voter> [0..],
    }
    /// A voter.
    pub struct Voter(part) {
        /// The node id.
        voter_id: i32 [0..],
        /// The metadata log directory id.
        voter_directory_id: Uuid [0..],
        /// The listener endpoints.
        endpoints: Vec<VoterEndpoint> [0..],
        /// The supported `kraft.version` range.
        k_raft_version_feature: KRaftVersionFeature [0..],
    }
    /// A voter's listener endpoint.
    pub struct VoterEndpoint(part) {
        /// The listener.
        name: String [0..],
        /// The host.
        host: String [0..],
        /// The port.
        port: u16 [0..],
    }
    /// The `kraft.version` range that a voter supports.
    pub struct KRaftVersionFeature(part) {
        /// The minimum supported version.
        min_supported_version: i16 [0..],
        /// The maximum supported version.
        max_supported_version: i16 [0..],
    }
    /// The first record of a snapshot.
    pub struct SnapshotHeaderRecord(versions 0..=0, flexible 0..) {
        /// The version of this structure.
        version: i16 [0..],
        /// The timestamp of the last log record included in the snapshot.
        last_contained_log_timestamp: i64 [0..],
    }
    /// The last record of a snapshot.
    pub struct SnapshotFooterRecord(versions 0..=0, flexible 0..) {
        /// The version of this structure.
        version: i16 [0..],
    }
}

impl Voter {
    /// Creates a voter with the `kraft.version` range that Kafka 4.3 advertises.
    pub fn new(id: i32, directory: Uuid, endpoints: Vec<VoterEndpoint>) -> Self {
        let k_raft_version_feature = KRaftVersionFeature { min_supported_version: 0, max_supported_version: 1 };
        Self { voter_id: id, voter_directory_id: directory, endpoints, k_raft_version_feature }
    }
}

/// An error in building a control batch.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    /// A record does not fit its schema.
    #[error(transparent)]
    Schema(#[from] SchemaError),
    /// The batch could not be built.
    #[error("a control batch: {0}")]
    Batch(#[from] BatchError),
}

/// A control record that the quorum reads.
#[derive(Clone, Debug, PartialEq)]
pub enum ControlRecord {
    LeaderChange(LeaderChangeMessage),
    SnapshotHeader(SnapshotHeaderRecord),
    SnapshotFooter(SnapshotFooterRecord),
    KRaftVersion(KRaftVersionRecord),
    Voters(VotersRecord),
    /// A control record type that KRaft does not use.
    Other,
}

impl ControlRecord {
    /// Encodes the record's key and value.
    pub fn encode(&self) -> Result<([u8; 4], Vec<u8>), SchemaError> {
        Ok(match self {
            Self::LeaderChange(record) => (control_key(ControlType::LeaderChange), record.to_vec(record.version)?),
            Self::SnapshotHeader(record) => (control_key(ControlType::SnapshotHeader), record.to_vec(0)?),
            Self::SnapshotFooter(record) => (control_key(ControlType::SnapshotFooter), record.to_vec(0)?),
            Self::KRaftVersion(record) => (control_key(ControlType::KRaftVersion), record.to_vec(0)?),
            Self::Voters(record) => (control_key(ControlType::KRaftVoters), record.to_vec(0)?),
            Self::Other => (control_key(ControlType::Unknown(0)), Vec::new()),
        })
    }

    /// Converts the record to JSON, using the schema version in its `version` field.
    pub fn to_json(&self) -> Json {
        match self {
            Self::LeaderChange(record) => record.to_json(record.version),
            Self::SnapshotHeader(record) => record.to_json(record.version),
            Self::SnapshotFooter(record) => record.to_json(record.version),
            Self::KRaftVersion(record) => record.to_json(record.version),
            Self::Voters(record) => record.to_json(record.version),
            Self::Other => Json::Object(Vec::new()),
        }
    }

    /// Reads a record of a control batch. The value begins with its own version.
    pub fn decode(key: Option<&[u8]>, value: Option<&[u8]>) -> Result<Self, SchemaError> {
        let Some(kind) = key.and_then(ControlType::from_key) else { return Ok(Self::Other) };
        let from = &mut value.unwrap_or_default();
        let version = from.first_chunk().map_or(0, |bytes| i16::from_be_bytes(*bytes));
        Ok(match kind {
            ControlType::LeaderChange => Self::LeaderChange(Message::decode(version, from)?),
            ControlType::SnapshotHeader => Self::SnapshotHeader(Message::decode(version, from)?),
            ControlType::SnapshotFooter => Self::SnapshotFooter(Message::decode(version, from)?),
            ControlType::KRaftVersion => Self::KRaftVersion(Message::decode(version, from)?),
            ControlType::KRaftVoters => Self::Voters(Message::decode(version, from)?),
            ControlType::Abort | ControlType::Commit | ControlType::Unknown(_) => Self::Other,
        })
    }
}

/// A batch of control records.
pub fn control_batch(
    base_offset: i64,
    epoch: i32,
    timestamp: i64,
    records: &[ControlRecord],
) -> Result<Bytes, ControlError> {
    let options = BatchOptions { base_offset, partition_leader_epoch: epoch, control: true, ..BatchOptions::default() };
    let mut builder = BatchBuilder::new(options);
    for record in records {
        let (key, value) = record.encode()?;
        builder.append(timestamp, Some(&key), Some(&value));
    }
    Ok(builder.build()?)
}

/// The first record of an epoch.
fn leader_change(leader_id: i32, voters: &[Voter], granting: impl IntoIterator<Item = i32>) -> ControlRecord {
    let entry = |voter_id| LeaderVoter { voter_id, voter_directory_id: Uuid::nil() };
    ControlRecord::LeaderChange(LeaderChangeMessage {
        version: 0,
        leader_id,
        voters: voters.iter().map(|voter| entry(voter.voter_id)).collect(),
        granting_voters: granting.into_iter().map(entry).collect(),
    })
}

/// The control records that define a dynamic quorum's voter set.
pub fn dynamic_voters(voters: &[Voter]) -> [ControlRecord; 2] {
    let version = KRaftVersionRecord { version: 0, k_raft_version: 1 };
    let voters = VotersRecord { version: 0, voters: voters.to_vec() };
    [ControlRecord::KRaftVersion(version), ControlRecord::Voters(voters)]
}
