//! The messages between the replicas of the metadata log, independent of API versions.

use bytes::Bytes;

use andiron_protocol::ErrorCode;

use super::{Address, LogPosition, ReplicaKey, SnapshotId, Voter, VoterEndpoint};

/// A request to a replica. `epoch` is the sender's; `voter` is the replica that the sender expects to reach or to change.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    Vote(Vote),
    BeginQuorumEpoch { epoch: i32, leader: i32, endpoints: Vec<VoterEndpoint>, voter: ReplicaKey },
    EndQuorumEpoch { epoch: i32, leader: i32, endpoints: Vec<VoterEndpoint>, successors: Vec<ReplicaKey> },
    Fetch(Fetch),
    FetchSnapshot { epoch: i32, replica: ReplicaKey, id: SnapshotId, position: i64, bytes_max: i32 },
    UpdateVoter { epoch: i32, voter: Voter },
}

/// A request for a vote.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Vote {
    /// The candidate's epoch.
    pub epoch: i32,
    /// The sender.
    pub candidate: ReplicaKey,
    /// The receiver; its id is -1 in version 0.
    pub voter: ReplicaKey,
    /// The end of the candidate's log.
    pub log_end: LogPosition,
    /// A pre-vote binds neither side (KIP-996).
    pub pre_vote: bool,
}

/// A request for records, which also acknowledges all before them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Fetch {
    /// The sender's epoch.
    pub epoch: i32,
    /// The sender.
    pub replica: ReplicaKey,
    /// The end of the sender's log, all of which is durable.
    pub log_end: LogPosition,
    /// The sender's high watermark. A leader with a greater one responds at once (KIP-1166).
    pub high_watermark: i64,
    /// How long the leader may wait for records.
    pub wait_ms: i32,
    /// The size limit of the response, which the first batch may exceed.
    pub bytes_max: i32,
}

/// A response, with what the responder knows of the leader.
#[derive(Clone, Debug, PartialEq)]
pub struct Response {
    /// The error, if any.
    pub error: ErrorCode,
    /// The responder's epoch, or -1.
    pub epoch: i32,
    /// The leader of that epoch.
    pub leader: Option<i32>,
    /// The leader's address.
    pub leader_address: Option<Address>,
    /// The result.
    pub body: Body,
}

impl Response {
    /// Refuses a request that is malformed or meant for another quorum, and tells nothing of this one.
    pub fn refusal(error: ErrorCode) -> Response {
        Response { error, epoch: -1, leader: None, leader_address: None, body: Body::Empty }
    }
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Body {
    /// An acknowledgement, an error or a rejected vote.
    Empty,
    /// A granted vote.
    Granted,
    /// Batches that continue the fetcher's log. The high watermark is -1 until the leader has committed in its epoch.
    Records { high_watermark: i64, batches: Bytes },
    /// The logs differ, at the latest from the end of this epoch on.
    Diverging(LogPosition),
    /// The fetcher needs this snapshot.
    Snapshot(SnapshotId),
    /// A part of a snapshot.
    Chunk { id: SnapshotId, size: i64, position: i64, bytes: Bytes },
}
