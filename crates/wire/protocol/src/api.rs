//! The APIs that this broker offers, in the versions whose request and response can both be decoded and encoded.
//! `ApiKey::valid_versions` claims more versions than the messages have, so it is not used.

use crate::kafka::protocol::{Message, Request};
use crate::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddRaftVoterRequest, AllocateProducerIdsRequest,
    AlterClientQuotasRequest, AlterConfigsRequest, AlterPartitionReassignmentsRequest, AlterPartitionRequest,
    AlterReplicaLogDirsRequest, AlterUserScramCredentialsRequest, ApiKey, ApiVersionsRequest,
    AssignReplicasToDirsRequest, BeginQuorumEpochRequest, BrokerHeartbeatRequest, BrokerRegistrationRequest,
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, ControllerRegistrationRequest, CreateAclsRequest,
    CreatePartitionsRequest, CreateTopicsRequest, DeleteAclsRequest, DeleteGroupsRequest, DeleteRecordsRequest,
    DeleteTopicsRequest, DescribeAclsRequest, DescribeClientQuotasRequest, DescribeClusterRequest,
    DescribeConfigsRequest, DescribeGroupsRequest, DescribeLogDirsRequest, DescribeProducersRequest,
    DescribeQuorumRequest, DescribeTopicPartitionsRequest, DescribeTransactionsRequest,
    DescribeUserScramCredentialsRequest, ElectLeadersRequest, EndQuorumEpochRequest, EndTxnRequest, EnvelopeRequest,
    FetchRequest, FetchSnapshotRequest, FindCoordinatorRequest, HeartbeatRequest, IncrementalAlterConfigsRequest,
    InitProducerIdRequest, JoinGroupRequest, LeaveGroupRequest, ListConfigResourcesRequest, ListGroupsRequest,
    ListOffsetsRequest, ListPartitionReassignmentsRequest, ListTransactionsRequest, MetadataRequest,
    OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, OffsetForLeaderEpochRequest, ProduceRequest,
    RemoveRaftVoterRequest, SaslAuthenticateRequest, SaslHandshakeRequest, ShareAcknowledgeRequest, ShareFetchRequest,
    StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, SyncGroupRequest, TxnOffsetCommitRequest,
    UnregisterBrokerRequest, UnregisterControllerRequest, UpdateFeaturesRequest, UpdateRaftVoterRequest, VoteRequest,
    WriteTxnMarkersRequest,
};

/// An API and the versions of it that are offered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SupportedApi {
    /// The API.
    pub key: ApiKey,
    /// The oldest version whose request is decoded.
    pub min: i16,
    /// The newest version.
    pub max: i16,
}

impl SupportedApi {
    const fn of<R: Request>(key: ApiKey) -> SupportedApi {
        let (request, response) = (R::VERSIONS, <R::Response as Message>::VERSIONS);
        SupportedApi {
            key,
            min: if request.min > response.min { request.min } else { response.min },
            max: if request.max < response.max { request.max } else { response.max },
        }
    }

    /// The oldest version in an ApiVersions response. librdkafka takes a broker for very old unless Produce starts at
    /// 0, so this broker advertises 0 as Kafka does, though neither decodes a Produce below 3.
    pub const fn advertised_min(&self) -> i16 {
        if matches!(self.key, ApiKey::Produce) { 0 } else { self.min }
    }

    /// Whether this version is supported.
    pub const fn has(&self, version: i16) -> bool {
        self.min <= version && version <= self.max
    }
}

/// Every API of the broker's listener, by key.
pub const BROKER: &[SupportedApi] = &[
    SupportedApi::of::<ProduceRequest>(ApiKey::Produce),
    SupportedApi::of::<FetchRequest>(ApiKey::Fetch),
    SupportedApi::of::<ListOffsetsRequest>(ApiKey::ListOffsets),
    SupportedApi::of::<MetadataRequest>(ApiKey::Metadata),
    SupportedApi::of::<OffsetCommitRequest>(ApiKey::OffsetCommit),
    SupportedApi::of::<OffsetFetchRequest>(ApiKey::OffsetFetch),
    SupportedApi::of::<FindCoordinatorRequest>(ApiKey::FindCoordinator),
    SupportedApi::of::<JoinGroupRequest>(ApiKey::JoinGroup),
    SupportedApi::of::<HeartbeatRequest>(ApiKey::Heartbeat),
    SupportedApi::of::<LeaveGroupRequest>(ApiKey::LeaveGroup),
    SupportedApi::of::<SyncGroupRequest>(ApiKey::SyncGroup),
    SupportedApi::of::<DescribeGroupsRequest>(ApiKey::DescribeGroups),
    SupportedApi::of::<ListGroupsRequest>(ApiKey::ListGroups),
    SupportedApi::of::<SaslHandshakeRequest>(ApiKey::SaslHandshake),
    SupportedApi::of::<ApiVersionsRequest>(ApiKey::ApiVersions),
    SupportedApi::of::<CreateTopicsRequest>(ApiKey::CreateTopics),
    SupportedApi::of::<DeleteTopicsRequest>(ApiKey::DeleteTopics),
    SupportedApi::of::<DeleteRecordsRequest>(ApiKey::DeleteRecords),
    SupportedApi::of::<InitProducerIdRequest>(ApiKey::InitProducerId),
    SupportedApi::of::<OffsetForLeaderEpochRequest>(ApiKey::OffsetForLeaderEpoch),
    SupportedApi::of::<AddPartitionsToTxnRequest>(ApiKey::AddPartitionsToTxn),
    SupportedApi::of::<AddOffsetsToTxnRequest>(ApiKey::AddOffsetsToTxn),
    SupportedApi::of::<EndTxnRequest>(ApiKey::EndTxn),
    SupportedApi::of::<WriteTxnMarkersRequest>(ApiKey::WriteTxnMarkers),
    SupportedApi::of::<TxnOffsetCommitRequest>(ApiKey::TxnOffsetCommit),
    SupportedApi::of::<DescribeAclsRequest>(ApiKey::DescribeAcls),
    SupportedApi::of::<CreateAclsRequest>(ApiKey::CreateAcls),
    SupportedApi::of::<DeleteAclsRequest>(ApiKey::DeleteAcls),
    SupportedApi::of::<DescribeConfigsRequest>(ApiKey::DescribeConfigs),
    SupportedApi::of::<AlterConfigsRequest>(ApiKey::AlterConfigs),
    SupportedApi::of::<AlterReplicaLogDirsRequest>(ApiKey::AlterReplicaLogDirs),
    SupportedApi::of::<DescribeLogDirsRequest>(ApiKey::DescribeLogDirs),
    SupportedApi::of::<SaslAuthenticateRequest>(ApiKey::SaslAuthenticate),
    SupportedApi::of::<CreatePartitionsRequest>(ApiKey::CreatePartitions),
    SupportedApi::of::<DeleteGroupsRequest>(ApiKey::DeleteGroups),
    SupportedApi::of::<ElectLeadersRequest>(ApiKey::ElectLeaders),
    SupportedApi::of::<IncrementalAlterConfigsRequest>(ApiKey::IncrementalAlterConfigs),
    SupportedApi::of::<AlterPartitionReassignmentsRequest>(ApiKey::AlterPartitionReassignments),
    SupportedApi::of::<ListPartitionReassignmentsRequest>(ApiKey::ListPartitionReassignments),
    SupportedApi::of::<OffsetDeleteRequest>(ApiKey::OffsetDelete),
    SupportedApi::of::<DescribeClientQuotasRequest>(ApiKey::DescribeClientQuotas),
    SupportedApi::of::<AlterClientQuotasRequest>(ApiKey::AlterClientQuotas),
    SupportedApi::of::<DescribeUserScramCredentialsRequest>(ApiKey::DescribeUserScramCredentials),
    SupportedApi::of::<AlterUserScramCredentialsRequest>(ApiKey::AlterUserScramCredentials),
    SupportedApi::of::<DescribeQuorumRequest>(ApiKey::DescribeQuorum),
    SupportedApi::of::<UpdateFeaturesRequest>(ApiKey::UpdateFeatures),
    SupportedApi::of::<DescribeClusterRequest>(ApiKey::DescribeCluster),
    SupportedApi::of::<DescribeProducersRequest>(ApiKey::DescribeProducers),
    SupportedApi::of::<UnregisterBrokerRequest>(ApiKey::UnregisterBroker),
    SupportedApi::of::<DescribeTransactionsRequest>(ApiKey::DescribeTransactions),
    SupportedApi::of::<ListTransactionsRequest>(ApiKey::ListTransactions),
    SupportedApi::of::<ConsumerGroupHeartbeatRequest>(ApiKey::ConsumerGroupHeartbeat),
    SupportedApi::of::<ConsumerGroupDescribeRequest>(ApiKey::ConsumerGroupDescribe),
    SupportedApi::of::<crate::messages::GetTelemetrySubscriptionsRequest>(ApiKey::GetTelemetrySubscriptions),
    SupportedApi::of::<crate::messages::PushTelemetryRequest>(ApiKey::PushTelemetry),
    SupportedApi::of::<ListConfigResourcesRequest>(ApiKey::ListConfigResources),
    SupportedApi::of::<DescribeTopicPartitionsRequest>(ApiKey::DescribeTopicPartitions),
    SupportedApi::of::<crate::messages::ShareGroupHeartbeatRequest>(ApiKey::ShareGroupHeartbeat),
    SupportedApi::of::<crate::messages::ShareGroupDescribeRequest>(ApiKey::ShareGroupDescribe),
    SupportedApi::of::<ShareFetchRequest>(ApiKey::ShareFetch),
    SupportedApi::of::<ShareAcknowledgeRequest>(ApiKey::ShareAcknowledge),
    SupportedApi::of::<AddRaftVoterRequest>(ApiKey::AddRaftVoter),
    SupportedApi::of::<RemoveRaftVoterRequest>(ApiKey::RemoveRaftVoter),
    SupportedApi::of::<crate::messages::InitializeShareGroupStateRequest>(ApiKey::InitializeShareGroupState),
    SupportedApi::of::<crate::messages::ReadShareGroupStateRequest>(ApiKey::ReadShareGroupState),
    SupportedApi::of::<crate::messages::WriteShareGroupStateRequest>(ApiKey::WriteShareGroupState),
    SupportedApi::of::<crate::messages::DeleteShareGroupStateRequest>(ApiKey::DeleteShareGroupState),
    SupportedApi::of::<crate::messages::ReadShareGroupStateSummaryRequest>(ApiKey::ReadShareGroupStateSummary),
    SupportedApi::of::<StreamsGroupHeartbeatRequest>(ApiKey::StreamsGroupHeartbeat),
    SupportedApi::of::<StreamsGroupDescribeRequest>(ApiKey::StreamsGroupDescribe),
    SupportedApi::of::<crate::messages::DescribeShareGroupOffsetsRequest>(ApiKey::DescribeShareGroupOffsets),
    SupportedApi::of::<crate::messages::AlterShareGroupOffsetsRequest>(ApiKey::AlterShareGroupOffsets),
    SupportedApi::of::<crate::messages::DeleteShareGroupOffsetsRequest>(ApiKey::DeleteShareGroupOffsets),
    SupportedApi::of::<UnregisterControllerRequest>(ApiKey::UnregisterController),
];

/// Every API of the controller's listener, by key.
pub const CONTROLLER: &[SupportedApi] = &[
    SupportedApi::of::<FetchRequest>(ApiKey::Fetch),
    SupportedApi::of::<SaslHandshakeRequest>(ApiKey::SaslHandshake),
    SupportedApi::of::<ApiVersionsRequest>(ApiKey::ApiVersions),
    SupportedApi::of::<CreateTopicsRequest>(ApiKey::CreateTopics),
    SupportedApi::of::<DeleteTopicsRequest>(ApiKey::DeleteTopics),
    SupportedApi::of::<DescribeAclsRequest>(ApiKey::DescribeAcls),
    SupportedApi::of::<CreateAclsRequest>(ApiKey::CreateAcls),
    SupportedApi::of::<DeleteAclsRequest>(ApiKey::DeleteAcls),
    SupportedApi::of::<DescribeConfigsRequest>(ApiKey::DescribeConfigs),
    SupportedApi::of::<AlterConfigsRequest>(ApiKey::AlterConfigs),
    SupportedApi::of::<SaslAuthenticateRequest>(ApiKey::SaslAuthenticate),
    SupportedApi::of::<CreatePartitionsRequest>(ApiKey::CreatePartitions),
    SupportedApi::of::<ElectLeadersRequest>(ApiKey::ElectLeaders),
    SupportedApi::of::<IncrementalAlterConfigsRequest>(ApiKey::IncrementalAlterConfigs),
    SupportedApi::of::<AlterPartitionReassignmentsRequest>(ApiKey::AlterPartitionReassignments),
    SupportedApi::of::<ListPartitionReassignmentsRequest>(ApiKey::ListPartitionReassignments),
    SupportedApi::of::<AlterClientQuotasRequest>(ApiKey::AlterClientQuotas),
    SupportedApi::of::<DescribeUserScramCredentialsRequest>(ApiKey::DescribeUserScramCredentials),
    SupportedApi::of::<AlterUserScramCredentialsRequest>(ApiKey::AlterUserScramCredentials),
    SupportedApi::of::<VoteRequest>(ApiKey::Vote),
    SupportedApi::of::<BeginQuorumEpochRequest>(ApiKey::BeginQuorumEpoch),
    SupportedApi::of::<EndQuorumEpochRequest>(ApiKey::EndQuorumEpoch),
    SupportedApi::of::<DescribeQuorumRequest>(ApiKey::DescribeQuorum),
    SupportedApi::of::<AlterPartitionRequest>(ApiKey::AlterPartition),
    SupportedApi::of::<UpdateFeaturesRequest>(ApiKey::UpdateFeatures),
    SupportedApi::of::<EnvelopeRequest>(ApiKey::Envelope),
    SupportedApi::of::<FetchSnapshotRequest>(ApiKey::FetchSnapshot),
    SupportedApi::of::<DescribeClusterRequest>(ApiKey::DescribeCluster),
    SupportedApi::of::<BrokerRegistrationRequest>(ApiKey::BrokerRegistration),
    SupportedApi::of::<BrokerHeartbeatRequest>(ApiKey::BrokerHeartbeat),
    SupportedApi::of::<UnregisterBrokerRequest>(ApiKey::UnregisterBroker),
    SupportedApi::of::<AllocateProducerIdsRequest>(ApiKey::AllocateProducerIds),
    SupportedApi::of::<ControllerRegistrationRequest>(ApiKey::ControllerRegistration),
    SupportedApi::of::<AssignReplicasToDirsRequest>(ApiKey::AssignReplicasToDirs),
    SupportedApi::of::<AddRaftVoterRequest>(ApiKey::AddRaftVoter),
    SupportedApi::of::<RemoveRaftVoterRequest>(ApiKey::RemoveRaftVoter),
    SupportedApi::of::<UpdateRaftVoterRequest>(ApiKey::UpdateRaftVoter),
    SupportedApi::of::<UnregisterControllerRequest>(ApiKey::UnregisterController),
];

/// The entry of an API in a listener's table.
pub fn find(table: &'static [SupportedApi], key: i16) -> Option<&'static SupportedApi> {
    table.iter().find(|offered| offered.key as i16 == key)
}

#[cfg(test)]
mod tests;
