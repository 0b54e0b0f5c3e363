//! The requests that the client sends. Their encoders and decoders are instantiated here, once, and not in each crate
//! that awaits a call.

use andiron_protocol::kafka::protocol::{Decodable, Encodable, HeaderVersion, Message, Request};
use andiron_protocol::messages::*;
use bytes::{Bytes, BytesMut};

/// An API with the versions in which this client can encode its request and decode its response.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Api {
    pub(crate) key: i16,
    pub(crate) min: i16,
    pub(crate) max: i16,
}

impl Api {
    pub(crate) fn of<R: Request>() -> Api {
        let (request, response) = (R::VERSIONS, <R::Response as Message>::VERSIONS);
        let max = request.max.min(response.max).min(newest_sent(R::KEY));
        Api { key: R::KEY, min: request.min.max(response.min), max }
    }
}

/// The newest version that is sent of the APIs whose later versions need more than this client gives.
fn newest_sent(key: i16) -> i16 {
    match ApiKey::try_from(key) {
        // These name topics by id from the next version on, and the client keeps offsets by name.
        Ok(ApiKey::OffsetCommit | ApiKey::OffsetFetch) => 9,
        Ok(ApiKey::TxnOffsetCommit) => 5,
        // The next version only adds the ids of the expected cluster and node.
        Ok(ApiKey::ApiVersions) => 4,
        _ => i16::MAX,
    }
}

/// A request of any API.
pub(crate) trait RequestBody: Send + Sync + 'static {
    fn api_key(&self) -> i16;

    fn request_header_version(&self, version: i16) -> i16;

    fn encode_body(&self, version: i16, out: &mut BytesMut) -> Result<(), String>;
}

/// A request with the type of its response.
pub(crate) trait Call: Request + RequestBody {
    /// Returns the response and its `throttle_time_ms` (KIP-219), which is 0 if the API has none.
    fn decode_response(version: i16, body: &mut Bytes) -> Result<(Self::Response, i32), String>;
}

macro_rules! calls {
    ($($request:ident)*; without throttle time: $($unthrottled:ident)*) => {
        $(calls!(@one $request, |response| response.throttle_time_ms);)*
        $(calls!(@one $unthrottled, |_| 0);)*
    };
    (@one $request:ident, |$response:pat_param| $throttle_time_ms:expr) => {
        impl RequestBody for $request {
            fn api_key(&self) -> i16 {
                Self::KEY
            }

            fn request_header_version(&self, version: i16) -> i16 {
                Self::header_version(version)
            }

            fn encode_body(&self, version: i16, out: &mut BytesMut) -> Result<(), String> {
                self.encode(out, version).map_err(|error| error.to_string())
            }
        }

        impl Call for $request {
            fn decode_response(version: i16, body: &mut Bytes) -> Result<(Self::Response, i32), String> {
                let decoded = Self::Response::decode(body, version).map_err(|error| error.to_string())?;
                let $response = &decoded;
                let throttle_time_ms = $throttle_time_ms;
                Ok((decoded, throttle_time_ms))
            }
        }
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
    UnregisterBrokerRequest UpdateFeaturesRequest
    AlterShareGroupOffsetsRequest DeleteShareGroupOffsetsRequest DescribeShareGroupOffsetsRequest
    ShareAcknowledgeRequest ShareFetchRequest ShareGroupDescribeRequest ShareGroupHeartbeatRequest
    StreamsGroupDescribeRequest UnregisterControllerRequest;
    without throttle time: DescribeQuorumRequest SaslAuthenticateRequest SaslHandshakeRequest WriteTxnMarkersRequest
}
