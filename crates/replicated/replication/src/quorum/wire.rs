//! Maps the quorum's messages to and from Kafka's RPCs.

use andiron_protocol::kafka::protocol::{self, StrBytes};
use andiron_protocol::messages::{
    BeginQuorumEpochRequest, BeginQuorumEpochResponse, BrokerId, EndQuorumEpochRequest, EndQuorumEpochResponse,
    FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, TopicName, UpdateRaftVoterRequest,
    UpdateRaftVoterResponse, VoteRequest, VoteResponse, begin_quorum_epoch_request, begin_quorum_epoch_response,
    end_quorum_epoch_request, end_quorum_epoch_response, fetch_request, fetch_response, fetch_snapshot_request,
    fetch_snapshot_response, update_raft_voter_request, update_raft_voter_response, vote_request, vote_response,
};
use andiron_protocol::{ErrorCode, Uuid};

use super::{Address, Body, Fetch, LogPosition, ReplicaKey, Request, Response, SnapshotId, Vote, Voter, VoterEndpoint};

/// The topic of the metadata log.
pub const TOPIC: &str = "__cluster_metadata";

/// Its id.
pub const TOPIC_ID: Uuid = Uuid::from_u128(1);

/// One of Kafka's RPCs between the replicas of the metadata log.
pub trait QuorumRpc: protocol::Request + Clone + Send + 'static {
    /// The newest version that is sent.
    const VERSION: i16;
    /// The sender's cluster id, if it gave one.
    fn cluster_id(&self) -> Option<&str>;
    /// Converts a request; `None` unless it is for the metadata log alone.
    fn read_request(&self) -> Option<Request>;
    /// Builds a response that every version can carry.
    fn write_response(response: Response) -> Self::Response;
    /// Converts a response.
    fn read_response(response: Self::Response) -> Response;
}

/// Takes a request as the RPC of its kind.
pub trait RpcSender {
    /// Sends the request.
    fn send<R: QuorumRpc>(self, request: R);
}

// The generated messages have distinct types with equal fields, which only macros can treat alike.

/// A message with these fields and defaults for the rest.
macro_rules! build {
    ($type:ty { $($field:ident: $value:expr),* $(,)? }) => {{
        let mut message = <$type>::default();
        $(message.$field = $value;)*
        message
    }};
}

macro_rules! write_endpoints {
    ($type:ty, $endpoints:expr) => {
        $endpoints
            .iter()
            .map(|at| build!($type { name: text(&at.name), host: text(&at.host), port: at.port }))
            .collect()
    };
}

macro_rules! read_endpoints {
    ($endpoints:expr) => {
        $endpoints
            .iter()
            .map(|at| VoterEndpoint { name: at.name.to_string(), host: at.host.to_string(), port: at.port })
            .collect()
    };
}

/// The `node_endpoints` of a response.
macro_rules! write_leader {
    ($module:ident, $response:expr) => {
        Vec::from_iter($response.leader_address.as_ref().map(|at| {
            build!($module::NodeEndpoint { node_id: leader_id(&$response), host: text(&at.host), port: at.port.into() })
        }))
    };
}

/// A [`Response`] from a message, its partition, and the part that has `leader_id` and `leader_epoch`.
macro_rules! read_response {
    ($message:expr, $partition:expr, $leader:expr, $body:expr) => {{
        let endpoint = $message.node_endpoints.iter().find(|node| node.node_id == $leader.leader_id);
        Response {
            error: error($partition.error_code),
            epoch: $leader.leader_epoch,
            leader: Some($leader.leader_id.0).filter(|id| *id >= 0),
            leader_address: endpoint.and_then(|node| address(&node.host, node.port)),
            body: $body,
        }
    }};
}

/// The only partition of a response; returns the top-level error from the function if there is none.
macro_rules! partition_or_return {
    ($message:ident . $topics:ident) => {
        match only(&$message.$topics).and_then(|topic| only(&topic.partitions)) {
            Some(partition) if $message.error_code == 0 => partition,
            _ if $message.error_code == 0 => return Response::refusal(ErrorCode::UnknownServerError),
            _ => return Response::refusal(error($message.error_code)),
        }
    };
}

/// The response to Vote, BeginQuorumEpoch or EndQuorumEpoch.
macro_rules! election_response {
    ($type:ty, $module:ident, $response:ident $(, $field:ident: $value:expr)?) => {{
        if $response.epoch < 0 {
            return build!($type { error_code: $response.error.code() });
        }
        let partition = build!($module::PartitionData {
            error_code: $response.error.code(),
            leader_id: leader_id(&$response),
            leader_epoch: $response.epoch,
            $($field: $value)?
        });
        let topic = build!($module::TopicData { topic_name: topic_name(), partitions: vec![partition] });
        build!($type { topics: vec![topic], node_endpoints: write_leader!($module, $response) })
    }};
}

/// The name of the metadata log's topic.
pub fn topic_name() -> TopicName {
    TopicName(StrBytes::from_static_str(TOPIC))
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn only<T>(items: &[T]) -> Option<&T> {
    items.first().filter(|_| items.len() == 1)
}

fn error(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}

fn leader_id(response: &Response) -> BrokerId {
    BrokerId(response.leader.unwrap_or(-1))
}

fn address(host: &str, port: impl TryInto<u16>) -> Option<Address> {
    let port = port.try_into().ok()?;
    (!host.is_empty()).then(|| Address { host: host.to_owned(), port })
}

fn key(id: BrokerId, directory: Uuid) -> ReplicaKey {
    ReplicaKey { id: id.0, directory }
}

/// Passes a request to `sender` as Kafka's RPC.
pub fn send(request: Request, cluster_id: &str, sender: impl RpcSender) {
    let cluster_id = Some(text(cluster_id));
    match request {
        Request::Vote(vote) => sender.send(write_vote(vote).with_cluster_id(cluster_id)),
        Request::BeginQuorumEpoch { epoch, leader, endpoints, voter } => {
            sender.send(write_begin_epoch(epoch, leader, &endpoints, voter).with_cluster_id(cluster_id));
        }
        Request::EndQuorumEpoch { epoch, leader, endpoints, successors } => {
            sender.send(write_end_epoch(epoch, leader, &endpoints, &successors).with_cluster_id(cluster_id));
        }
        Request::Fetch(fetch) => sender.send(write_fetch(fetch).with_cluster_id(cluster_id)),
        Request::FetchSnapshot { epoch, replica, id, position, bytes_max } => {
            let request = write_fetch_snapshot(epoch, replica, id, position);
            sender.send(request.with_max_bytes(bytes_max).with_cluster_id(cluster_id));
        }
        Request::UpdateVoter { epoch, voter } => {
            sender.send(write_update_voter(epoch, &voter).with_cluster_id(cluster_id))
        }
    }
}

fn write_vote(vote: Vote) -> VoteRequest {
    let partition = build!(vote_request::PartitionData {
        replica_epoch: vote.epoch,
        replica_id: BrokerId(vote.candidate.id),
        replica_directory_id: vote.candidate.directory,
        voter_directory_id: vote.voter.directory,
        last_offset_epoch: vote.log_end.epoch,
        last_offset: vote.log_end.offset,
        pre_vote: vote.pre_vote,
    });
    let topic = build!(vote_request::TopicData { topic_name: topic_name(), partitions: vec![partition] });
    build!(VoteRequest { voter_id: BrokerId(vote.voter.id), topics: vec![topic] })
}

impl QuorumRpc for VoteRequest {
    const VERSION: i16 = 2;

    fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    fn read_request(&self) -> Option<Request> {
        let topic = only(&self.topics).filter(|topic| topic.topic_name == topic_name())?;
        let partition = only(&topic.partitions).filter(|partition| partition.partition_index == 0)?;
        Some(Request::Vote(Vote {
            epoch: partition.replica_epoch,
            candidate: key(partition.replica_id, partition.replica_directory_id),
            voter: key(self.voter_id, partition.voter_directory_id),
            log_end: LogPosition { epoch: partition.last_offset_epoch, offset: partition.last_offset },
            pre_vote: partition.pre_vote,
        }))
    }

    fn write_response(response: Response) -> VoteResponse {
        election_response!(VoteResponse, vote_response, response, vote_granted: response.body == Body::Granted)
    }

    fn read_response(message: VoteResponse) -> Response {
        let partition = partition_or_return!(message.topics);
        read_response!(message, partition, partition, if partition.vote_granted { Body::Granted } else { Body::Empty })
    }
}

fn write_begin_epoch(
    epoch: i32,
    leader: i32,
    endpoints: &[VoterEndpoint],
    voter: ReplicaKey,
) -> BeginQuorumEpochRequest {
    use begin_quorum_epoch_request::{LeaderEndpoint, PartitionData, TopicData};
    let partition =
        build!(PartitionData { voter_directory_id: voter.directory, leader_id: BrokerId(leader), leader_epoch: epoch });
    build!(BeginQuorumEpochRequest {
        voter_id: BrokerId(voter.id),
        topics: vec![build!(TopicData { topic_name: topic_name(), partitions: vec![partition] })],
        leader_endpoints: write_endpoints!(LeaderEndpoint, endpoints),
    })
}

impl QuorumRpc for BeginQuorumEpochRequest {
    const VERSION: i16 = 1;

    fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    fn read_request(&self) -> Option<Request> {
        let topic = only(&self.topics).filter(|topic| topic.topic_name == topic_name())?;
        let partition = only(&topic.partitions).filter(|partition| partition.partition_index == 0)?;
        Some(Request::BeginQuorumEpoch {
            epoch: partition.leader_epoch,
            leader: partition.leader_id.0,
            endpoints: read_endpoints!(self.leader_endpoints),
            voter: key(self.voter_id, partition.voter_directory_id),
        })
    }

    fn write_response(response: Response) -> BeginQuorumEpochResponse {
        election_response!(BeginQuorumEpochResponse, begin_quorum_epoch_response, response)
    }

    fn read_response(message: BeginQuorumEpochResponse) -> Response {
        let partition = partition_or_return!(message.topics);
        read_response!(message, partition, partition, Body::Empty)
    }
}

fn write_end_epoch(
    epoch: i32,
    leader: i32,
    endpoints: &[VoterEndpoint],
    successors: &[ReplicaKey],
) -> EndQuorumEpochRequest {
    use end_quorum_epoch_request::{LeaderEndpoint, PartitionData, ReplicaInfo, TopicData};
    let candidate = |key: &ReplicaKey| {
        build!(ReplicaInfo { candidate_id: BrokerId(key.id), candidate_directory_id: key.directory })
    };
    let partition = build!(PartitionData {
        leader_id: BrokerId(leader),
        leader_epoch: epoch,
        preferred_candidates: successors.iter().map(candidate).collect(),
    });
    build!(EndQuorumEpochRequest {
        topics: vec![build!(TopicData { topic_name: topic_name(), partitions: vec![partition] })],
        leader_endpoints: write_endpoints!(LeaderEndpoint, endpoints),
    })
}

impl QuorumRpc for EndQuorumEpochRequest {
    const VERSION: i16 = 1;

    fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    fn read_request(&self) -> Option<Request> {
        let topic = only(&self.topics).filter(|topic| topic.topic_name == topic_name())?;
        let partition = only(&topic.partitions).filter(|partition| partition.partition_index == 0)?;
        let by_id = partition.preferred_successors.iter().map(|id| key(BrokerId(*id), Uuid::nil()));
        let by_key = partition.preferred_candidates.iter().map(|one| key(one.candidate_id, one.candidate_directory_id));
        Some(Request::EndQuorumEpoch {
            epoch: partition.leader_epoch,
            leader: partition.leader_id.0,
            endpoints: read_endpoints!(self.leader_endpoints),
            successors: by_id.chain(by_key).collect(),
        })
    }

    fn write_response(response: Response) -> EndQuorumEpochResponse {
        election_response!(EndQuorumEpochResponse, end_quorum_epoch_response, response)
    }

    fn read_response(message: EndQuorumEpochResponse) -> Response {
        let partition = partition_or_return!(message.topics);
        read_response!(message, partition, partition, Body::Empty)
    }
}

fn write_fetch(fetch: Fetch) -> FetchRequest {
    let partition = build!(fetch_request::FetchPartition {
        current_leader_epoch: fetch.epoch,
        fetch_offset: fetch.log_end.offset,
        last_fetched_epoch: fetch.log_end.epoch,
        partition_max_bytes: fetch.bytes_max,
        replica_directory_id: fetch.replica.directory,
        high_watermark: fetch.high_watermark,
    });
    build!(FetchRequest {
        replica_state: build!(fetch_request::ReplicaState { replica_id: BrokerId(fetch.replica.id) }),
        max_wait_ms: fetch.wait_ms,
        max_bytes: fetch.bytes_max,
        topics: vec![build!(fetch_request::FetchTopic { topic_id: TOPIC_ID, partitions: vec![partition] })],
    })
}

impl QuorumRpc for FetchRequest {
    const VERSION: i16 = 18;

    fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    fn read_request(&self) -> Option<Request> {
        let topic = only(&self.topics).filter(|topic| topic.topic_id == TOPIC_ID || topic.topic == topic_name())?;
        let partition = only(&topic.partitions).filter(|partition| partition.partition == 0)?;
        Some(Request::Fetch(Fetch {
            epoch: partition.current_leader_epoch,
            // The field that the version lacks is -1.
            replica: key(self.replica_id.max(self.replica_state.replica_id), partition.replica_directory_id),
            log_end: LogPosition { epoch: partition.last_fetched_epoch, offset: partition.fetch_offset },
            high_watermark: partition.high_watermark,
            wait_ms: self.max_wait_ms,
            bytes_max: self.max_bytes,
        }))
    }

    fn write_response(response: Response) -> FetchResponse {
        use fetch_response::{EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, PartitionData};
        if response.epoch < 0 {
            return build!(FetchResponse { error_code: response.error.code() });
        }
        let mut partition = build!(PartitionData {
            error_code: response.error.code(),
            high_watermark: -1,
            current_leader: build!(LeaderIdAndEpoch { leader_id: leader_id(&response), leader_epoch: response.epoch }),
        });
        match &response.body {
            Body::Records { high_watermark, batches } => {
                (partition.high_watermark, partition.records) = (*high_watermark, Some(batches.clone()));
            }
            Body::Diverging(end) => {
                partition.diverging_epoch = build!(EpochEndOffset { epoch: end.epoch, end_offset: end.offset });
            }
            Body::Snapshot(id) => {
                partition.snapshot_id =
                    build!(fetch_response::SnapshotId { end_offset: id.end_offset, epoch: id.epoch });
            }
            _ => {}
        }
        let topic =
            build!(FetchableTopicResponse { topic: topic_name(), topic_id: TOPIC_ID, partitions: vec![partition] });
        build!(FetchResponse { responses: vec![topic], node_endpoints: write_leader!(fetch_response, response) })
    }

    fn read_response(message: FetchResponse) -> Response {
        let partition = partition_or_return!(message.responses);
        let (diverging, snapshot) = (&partition.diverging_epoch, &partition.snapshot_id);
        let body = if partition.error_code != 0 {
            Body::Empty
        } else if diverging.epoch >= 0 {
            Body::Diverging(LogPosition { epoch: diverging.epoch, offset: diverging.end_offset })
        } else if snapshot.epoch >= 0 && snapshot.end_offset >= 0 {
            Body::Snapshot(SnapshotId { end_offset: snapshot.end_offset, epoch: snapshot.epoch })
        } else {
            let batches = partition.records.clone().unwrap_or_default();
            Body::Records { high_watermark: partition.high_watermark, batches }
        };
        read_response!(message, partition, partition.current_leader, body)
    }
}

fn write_fetch_snapshot(epoch: i32, replica: ReplicaKey, id: SnapshotId, from: i64) -> FetchSnapshotRequest {
    let partition = build!(fetch_snapshot_request::PartitionSnapshot {
        current_leader_epoch: epoch,
        snapshot_id: build!(fetch_snapshot_request::SnapshotId { end_offset: id.end_offset, epoch: id.epoch }),
        position: from,
        replica_directory_id: replica.directory,
    });
    let topic = build!(fetch_snapshot_request::TopicSnapshot { name: topic_name(), partitions: vec![partition] });
    build!(FetchSnapshotRequest { replica_id: BrokerId(replica.id), topics: vec![topic] })
}

impl QuorumRpc for FetchSnapshotRequest {
    const VERSION: i16 = 1;

    fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    fn read_request(&self) -> Option<Request> {
        let topic = only(&self.topics).filter(|topic| topic.name == topic_name())?;
        let partition = only(&topic.partitions).filter(|partition| partition.partition == 0)?;
        Some(Request::FetchSnapshot {
            epoch: partition.current_leader_epoch,
            replica: key(self.replica_id, partition.replica_directory_id),
            id: SnapshotId { end_offset: partition.snapshot_id.end_offset, epoch: partition.snapshot_id.epoch },
            position: partition.position,
            bytes_max: self.max_bytes,
        })
    }

    fn write_response(response: Response) -> FetchSnapshotResponse {
        use fetch_snapshot_response::{LeaderIdAndEpoch, PartitionSnapshot, SnapshotId, TopicSnapshot};
        if response.epoch < 0 {
            return build!(FetchSnapshotResponse { error_code: response.error.code() });
        }
        let mut partition = build!(PartitionSnapshot {
            error_code: response.error.code(),
            current_leader: build!(LeaderIdAndEpoch { leader_id: leader_id(&response), leader_epoch: response.epoch }),
        });
        if let Body::Chunk { id, size, position, bytes } = &response.body {
            partition.snapshot_id = build!(SnapshotId { end_offset: id.end_offset, epoch: id.epoch });
            (partition.size, partition.position, partition.unaligned_records) = (*size, *position, bytes.clone());
        }
        build!(FetchSnapshotResponse {
            topics: vec![build!(TopicSnapshot { name: topic_name(), partitions: vec![partition] })],
            node_endpoints: write_leader!(fetch_snapshot_response, response),
        })
    }

    fn read_response(message: FetchSnapshotResponse) -> Response {
        let partition = partition_or_return!(message.topics);
        let chunk = Body::Chunk {
            id: SnapshotId { end_offset: partition.snapshot_id.end_offset, epoch: partition.snapshot_id.epoch },
            size: partition.size,
            position: partition.position,
            bytes: partition.unaligned_records.clone(),
        };
        let body = if partition.error_code == 0 { chunk } else { Body::Empty };
        read_response!(message, partition, partition.current_leader, body)
    }
}

fn write_update_voter(epoch: i32, voter: &Voter) -> UpdateRaftVoterRequest {
    build!(UpdateRaftVoterRequest {
        current_leader_epoch: epoch,
        voter_id: voter.voter_id,
        voter_directory_id: voter.voter_directory_id,
        listeners: write_endpoints!(update_raft_voter_request::Listener, voter.endpoints),
        k_raft_version_feature: build!(update_raft_voter_request::KRaftVersionFeature {
            min_supported_version: voter.k_raft_version_feature.min_supported_version,
            max_supported_version: voter.k_raft_version_feature.max_supported_version,
        }),
    })
}

impl QuorumRpc for UpdateRaftVoterRequest {
    const VERSION: i16 = 0;

    fn cluster_id(&self) -> Option<&str> {
        self.cluster_id.as_deref()
    }

    fn read_request(&self) -> Option<Request> {
        let mut voter = Voter::new(self.voter_id, self.voter_directory_id, read_endpoints!(self.listeners));
        voter.k_raft_version_feature.min_supported_version = self.k_raft_version_feature.min_supported_version;
        voter.k_raft_version_feature.max_supported_version = self.k_raft_version_feature.max_supported_version;
        Some(Request::UpdateVoter { epoch: self.current_leader_epoch, voter })
    }

    fn write_response(response: Response) -> UpdateRaftVoterResponse {
        use update_raft_voter_response::CurrentLeader;
        let mut leader = build!(CurrentLeader { leader_id: leader_id(&response), leader_epoch: response.epoch });
        if let Some(address) = &response.leader_address {
            (leader.host, leader.port) = (text(&address.host), i32::from(address.port));
        }
        build!(UpdateRaftVoterResponse { error_code: response.error.code(), current_leader: leader })
    }

    fn read_response(message: UpdateRaftVoterResponse) -> Response {
        let leader = message.current_leader;
        Response {
            error: error(message.error_code),
            epoch: leader.leader_epoch,
            leader: Some(leader.leader_id.0).filter(|id| *id >= 0),
            leader_address: address(&leader.host, leader.port),
            body: Body::Empty,
        }
    }
}
