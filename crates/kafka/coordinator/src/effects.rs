//! The requests, responses and effects of the state machine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::create_topics_request::CreatableTopic;
use andiron_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use andiron_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use andiron_protocol::messages::share_group_describe_response::DescribedGroup as DescribedShareGroup;
use andiron_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, ConsumerGroupDescribeRequest,
    ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, DeleteGroupsRequest,
    DeleteGroupsResponse, DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, DescribeGroupsRequest,
    DescribeGroupsResponse, GroupId, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse,
    LeaveGroupRequest, LeaveGroupResponse, ListGroupsRequest, ListGroupsResponse, OffsetCommitRequest,
    OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, SyncGroupRequest, SyncGroupResponse,
    TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use andiron_replication::machine::{Decision, Ticket};
use uuid::Uuid;

use crate::events::GroupEvent;
use crate::record::{EndOfTransaction, Record};
use crate::topic_filter::TopicFilter;

/// Who asks, and how.
#[derive(Clone, Debug, Default)]
pub struct RequestContext {
    /// The version the client speaks; answers differ by it.
    pub api_version: i16,
    /// `client.id` of the request's header, empty if it has none.
    pub client_id: Arc<str>,
    /// The peer as Java prints an address: `/127.0.0.1`.
    pub client_host: Arc<str>,
    /// Random bits drawn by the caller: the id of a member that has none yet is made of them.
    pub random: Uuid,
    /// The topics that the client may describe.
    pub visible_topics: TopicFilter,
}

/// The state machine's input: a request and its context.
#[derive(Clone, Debug)]
pub struct Call {
    /// Who asks, and how.
    pub context: RequestContext,
    /// What is asked.
    pub request: Request,
}

/// The offsets that are asked of one group. OffsetFetch before version 8 asks for one group at the top of the request;
/// `routing::offset_fetch_groups` gives both forms this shape.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GroupOffsets {
    /// The group, and its topics, or none for all of them.
    pub group: OffsetFetchRequestGroup,
    /// Whether offsets of an open transaction are to be answered with UNSTABLE_OFFSET_COMMIT.
    pub require_stable: bool,
}

/// What the share coordinator is to do with the state of one partition of a share group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateChange {
    Initialize { state_epoch: i32, start_offset: i64 },
    Delete,
}

/// By topic id and partition.
pub type StateChanges = BTreeMap<(Uuid, i32), StateChange>;

/// Changes that the broker is to carry out, and then to report by `GroupCoordinator::state_work_done`.
#[derive(Clone, Debug, PartialEq)]
pub struct StateWork {
    pub group: Arc<str>,
    pub changes: StateChanges,
}

/// A request to the coordinator. The broker splits requests that name several groups, so each holds only groups of this
/// coordinator's partition.
#[derive(Clone, Debug)]
pub enum Request {
    JoinGroup(JoinGroupRequest),
    SyncGroup(SyncGroupRequest),
    Heartbeat(HeartbeatRequest),
    LeaveGroup(LeaveGroupRequest),
    /// With the partitions that exist only, and at every version with the topics' ids: they are stored with the offsets.
    /// The answer names those partitions; the broker adds the others.
    OffsetCommit(OffsetCommitRequest),
    OffsetFetch(GroupOffsets),
    OffsetDelete(OffsetDeleteRequest),
    /// As OffsetCommit with the partitions that exist only. Its records are one batch of the producer's transaction.
    TxnOffsetCommit(TxnOffsetCommitRequest),
    /// WriteTxnMarkers for this coordinator's partition.
    EndOfTransaction(EndOfTransaction),
    StreamsGroupHeartbeat(Box<StreamsGroupHeartbeatRequest>),
    StreamsGroupDescribe(StreamsGroupDescribeRequest),
    DescribeGroups(DescribeGroupsRequest),
    ListGroups(ListGroupsRequest),
    /// A share group must be the only group of its request.
    DeleteGroups(DeleteGroupsRequest),
    ShareGroupHeartbeat(ShareGroupHeartbeatRequest),
    ShareGroupDescribe(GroupId),
    /// The partitions for which a share group has share state.
    SharePartitions(GroupId),
    AlterShareGroupOffsets(AlterShareGroupOffsetsRequest),
    DeleteShareGroupOffsets(DeleteShareGroupOffsetsRequest),
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest),
    ConsumerGroupDescribe(ConsumerGroupDescribeRequest),
}

/// The answer to the request of the same name, shaped for the version that the client speaks.
#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    JoinGroup(JoinGroupResponse),
    SyncGroup(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    LeaveGroup(LeaveGroupResponse),
    OffsetCommit(OffsetCommitResponse),
    OffsetFetch(OffsetFetchResponseGroup),
    OffsetDelete(OffsetDeleteResponse),
    TxnOffsetCommit(TxnOffsetCommitResponse),
    EndOfTransaction,
    StreamsGroupHeartbeat(Box<StreamsHeartbeat>),
    StreamsGroupDescribe(StreamsGroupDescribeResponse),
    DescribeGroups(DescribeGroupsResponse),
    ListGroups(ListGroupsResponse),
    DeleteGroups(DeleteGroupsResponse),
    ShareGroupHeartbeat(ShareGroupHeartbeatResponse),
    ShareGroupDescribe(DescribedShareGroup),
    SharePartitions(Partitions),
    AlterShareGroupOffsets(AlterShareGroupOffsetsResponse),
    DeleteShareGroupOffsets(DeleteShareGroupOffsetsResponse),
    /// Belongs to no request.
    StateWork(StateWork),
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse),
    ConsumerGroupDescribe(ConsumerGroupDescribeResponse),
}

impl Response {
    /// Converts the response to an error response.
    pub(crate) fn failed(self, error: ErrorCode) -> Self {
        let code = error.code();
        match self {
            Self::JoinGroup(answer) => Self::JoinGroup(
                JoinGroupResponse::default()
                    .with_error_code(code)
                    .with_generation_id(answer.generation_id)
                    .with_protocol_type(answer.protocol_type)
                    .with_protocol_name(answer.protocol_name)
                    .with_leader(answer.leader),
            ),
            Self::SyncGroup(_) => Self::SyncGroup(SyncGroupResponse::default().with_error_code(code)),
            Self::Heartbeat(answer) => Self::Heartbeat(answer.with_error_code(code)),
            Self::LeaveGroup(_) => Self::LeaveGroup(LeaveGroupResponse::default().with_error_code(code)),
            Self::OffsetCommit(mut answer) => {
                let partitions = answer.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
                partitions
                    .filter(|partition| partition.error_code == 0)
                    .for_each(|partition| partition.error_code = code);
                Self::OffsetCommit(answer)
            }
            Self::OffsetFetch(answer) => Self::OffsetFetch(answer.with_topics(Vec::new()).with_error_code(code)),
            Self::OffsetDelete(_) => Self::OffsetDelete(OffsetDeleteResponse::default().with_error_code(code)),
            Self::TxnOffsetCommit(mut answer) => {
                let partitions = answer.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
                partitions
                    .filter(|partition| partition.error_code == 0)
                    .for_each(|partition| partition.error_code = code);
                Self::TxnOffsetCommit(answer)
            }
            Self::EndOfTransaction | Self::ShareGroupDescribe(_) | Self::SharePartitions(_) | Self::StateWork(_) => {
                self
            }
            Self::StreamsGroupHeartbeat(_) => {
                Self::StreamsGroupHeartbeat(Box::new(StreamsHeartbeat::failed(error, None)))
            }
            Self::StreamsGroupDescribe(mut answer) => {
                answer.groups.iter_mut().for_each(|group| group.error_code = code);
                Self::StreamsGroupDescribe(answer)
            }
            Self::DescribeGroups(mut answer) => {
                answer.groups.iter_mut().for_each(|group| group.error_code = code);
                Self::DescribeGroups(answer)
            }
            Self::ListGroups(answer) => Self::ListGroups(answer.with_groups(Vec::new()).with_error_code(code)),
            Self::DeleteGroups(mut answer) => {
                let deleted = answer.results.iter_mut().filter(|result| result.error_code == 0);
                deleted.for_each(|result| result.error_code = code);
                Self::DeleteGroups(answer)
            }
            Self::ShareGroupHeartbeat(_) => {
                Self::ShareGroupHeartbeat(ShareGroupHeartbeatResponse::default().with_error_code(code))
            }
            Self::AlterShareGroupOffsets(_) => Self::AlterShareGroupOffsets(
                AlterShareGroupOffsetsResponse::default()
                    .with_error_code(code)
                    .with_error_message(Some(text(&error.message()))),
            ),
            Self::DeleteShareGroupOffsets(_) => Self::DeleteShareGroupOffsets(
                DeleteShareGroupOffsetsResponse::default()
                    .with_error_code(code)
                    .with_error_message(Some(text(&error.message()))),
            ),
            Self::ConsumerGroupHeartbeat(_) => {
                Self::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse::default().with_error_code(code))
            }
            Self::ConsumerGroupDescribe(mut answer) => {
                answer.groups.iter_mut().for_each(|group| group.error_code = code);
                Self::ConsumerGroupDescribe(answer)
            }
        }
    }
}

/// A response, and the internal topics that the broker is to create with the client's rights before it sends it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamsHeartbeat {
    pub response: StreamsGroupHeartbeatResponse,
    pub missing_topics: Vec<CreatableTopic>,
}

impl StreamsHeartbeat {
    pub fn failed(error: ErrorCode, message: Option<&str>) -> Self {
        let response = StreamsGroupHeartbeatResponse::default().with_error_code(error.code());
        Self { response: response.with_error_message(message.map(text)), missing_topics: Vec::new() }
    }
}

/// Partitions by topic id.
pub type Partitions = BTreeMap<Uuid, BTreeSet<i32>>;

/// An answer and whom it is for.
pub type Reply = (Ticket, Response);

/// The records to append and the responses to send.
pub type Effects = Decision<Record, Response, GroupEvent>;

/// Text of ours on its way to the wire.
pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
