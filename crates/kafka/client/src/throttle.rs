//! The requests that the client sends, and the `throttle_time_ms` of their responses (KIP-219).

use andiron_protocol::kafka::protocol::Request;
use andiron_protocol::messages::*;

/// A request that this client sends.
pub(crate) trait Call: Request {
    /// The throttle time in its response; 0 where the response has none.
    fn throttle_time_ms(response: &Self::Response) -> i32;
}

macro_rules! calls {
    ($($request:ident)*; without throttle time: $($silent:ident)*) => {
        $(impl Call for $request {
            fn throttle_time_ms(response: &Self::Response) -> i32 {
                response.throttle_time_ms
            }
        })*
        $(impl Call for $silent {
            fn throttle_time_ms(_: &Self::Response) -> i32 {
                0
            }
        })*
    };
}

calls! {
    AddOffsetsToTxnRequest AddPartitionsToTxnRequest AddRaftVoterRequest AlterClientQuotasRequest
    AlterPartitionReassignmentsRequest AlterReplicaLogDirsRequest AlterUserScramCredentialsRequest ApiVersionsRequest
    ConsumerGroupDescribeRequest ConsumerGroupHeartbeatRequest CreateAclsRequest CreatePartitionsRequest
    CreateTopicsRequest DeleteAclsRequest DeleteGroupsRequest DeleteRecordsRequest DeleteTopicsRequest
    DescribeAclsRequest DescribeClientQuotasRequest DescribeClusterRequest DescribeConfigsRequest DescribeGroupsRequest
    DescribeLogDirsRequest DescribeProducersRequest DescribeTopicPartitionsRequest DescribeTransactionsRequest
    DescribeUserScramCredentialsRequest ElectLeadersRequest EndTxnRequest FetchRequest FindCoordinatorRequest
    HeartbeatRequest IncrementalAlterConfigsRequest InitProducerIdRequest JoinGroupRequest LeaveGroupRequest
    ListConfigResourcesRequest ListGroupsRequest ListOffsetsRequest ListPartitionReassignmentsRequest
    ListTransactionsRequest MetadataRequest OffsetCommitRequest OffsetDeleteRequest OffsetFetchRequest
    OffsetForLeaderEpochRequest ProduceRequest RemoveRaftVoterRequest SyncGroupRequest TxnOffsetCommitRequest
    UnregisterBrokerRequest UpdateFeaturesRequest;
    without throttle time: DescribeQuorumRequest SaslAuthenticateRequest SaslHandshakeRequest WriteTxnMarkersRequest
}
