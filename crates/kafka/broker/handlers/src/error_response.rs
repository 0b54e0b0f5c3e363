//! Responses to requests that fail as a whole, in the shapes that Apache Kafka gives them.

use std::collections::BTreeSet;

use andiron_protocol::kafka::protocol::{Request, StrBytes};
use andiron_protocol::messages::alter_client_quotas_response::{EntityData, EntryData};
use andiron_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use andiron_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use andiron_protocol::messages::create_acls_response::AclCreationResult;
use andiron_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use andiron_protocol::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
use andiron_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use andiron_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use andiron_protocol::{ErrorCode, messages};

pub trait ErrorResponse: Request {
    /// Some APIs omit the message, or have the error's standard text in its place.
    fn error_response(&self, version: i16, error: ErrorCode, message: Option<StrBytes>) -> Self::Response;
}

fn standard_text(error: ErrorCode) -> Option<StrBytes> {
    Some(error.message().into())
}

/// Implements the trait for APIs whose response has an error code at its top, and applies `$finish` to that response.
macro_rules! top_level {
    ([$($request:ident),+], $finish:expr) => {$(
        impl ErrorResponse for messages::$request {
            fn error_response(&self, _: i16, error: ErrorCode, message: Option<StrBytes>) -> Self::Response {
                let finish: fn(Self::Response, ErrorCode, Option<StrBytes>) -> Self::Response = $finish;
                finish(Self::Response::default().with_error_code(error.code()), error, message)
            }
        }
    )+};
}

top_level!(
    [
        VoteRequest,
        BeginQuorumEpochRequest,
        EndQuorumEpochRequest,
        FetchRequest,
        FetchSnapshotRequest,
        UpdateRaftVoterRequest,
        BrokerRegistrationRequest,
        BrokerHeartbeatRequest,
        AlterPartitionRequest,
        AllocateProducerIdsRequest,
        AssignReplicasToDirsRequest,
        EnvelopeRequest,
        DescribeLogDirsRequest,
        ListConfigResourcesRequest
    ],
    |response, _, _| response
);

top_level!(
    [ControllerRegistrationRequest, DescribeQuorumRequest, AddRaftVoterRequest, RemoveRaftVoterRequest],
    |response, error, _| response.with_error_message(standard_text(error))
);

top_level!(
    [
        DescribeAclsRequest,
        DescribeClusterRequest,
        UpdateFeaturesRequest,
        UnregisterBrokerRequest,
        UnregisterControllerRequest
    ],
    |response, _, message| response.with_error_message(message)
);

top_level!([DescribeClientQuotasRequest], |response, _, _| response.with_error_message(None).with_entries(None));

impl ErrorResponse for messages::CreateAclsRequest {
    fn error_response(&self, _: i16, error: ErrorCode, message: Option<StrBytes>) -> Self::Response {
        let result = AclCreationResult::default().with_error_code(error.code()).with_error_message(message);
        Self::Response::default().with_results(vec![result; self.creations.len()])
    }
}

impl ErrorResponse for messages::DeleteAclsRequest {
    fn error_response(&self, _: i16, error: ErrorCode, message: Option<StrBytes>) -> Self::Response {
        let result = DeleteAclsFilterResult::default().with_error_code(error.code()).with_error_message(message);
        Self::Response::default().with_filter_results(vec![result; self.filters.len()])
    }
}

impl ErrorResponse for messages::DescribeUserScramCredentialsRequest {
    fn error_response(&self, _: i16, error: ErrorCode, _: Option<StrBytes>) -> Self::Response {
        let result =
            DescribeUserScramCredentialsResult::default().with_error_code(error.code()).with_error_message(None);
        let results = vec![result; self.users.as_ref().map_or(0, Vec::len)];
        Self::Response::default().with_error_code(error.code()).with_error_message(None).with_results(results)
    }
}

impl ErrorResponse for messages::AlterUserScramCredentialsRequest {
    fn error_response(&self, _: i16, error: ErrorCode, message: Option<StrBytes>) -> Self::Response {
        let deleted = self.deletions.iter().map(|deletion| &deletion.name);
        let users: BTreeSet<_> = deleted.chain(self.upsertions.iter().map(|upsertion| &upsertion.name)).collect();
        let result =
            AlterUserScramCredentialsResult::default().with_error_code(error.code()).with_error_message(message);
        let results = users.into_iter().map(|user| result.clone().with_user(user.clone()));
        Self::Response::default().with_results(results.collect())
    }
}

impl ErrorResponse for messages::AlterClientQuotasRequest {
    fn error_response(&self, _: i16, error: ErrorCode, _: Option<StrBytes>) -> Self::Response {
        let result = EntryData::default().with_error_code(error.code()).with_error_message(standard_text(error));
        let entries = self.entries.iter().map(|entry| {
            let parts = entry.entity.iter().cloned();
            let parts = parts.map(|part| {
                EntityData::default().with_entity_type(part.entity_type).with_entity_name(part.entity_name)
            });
            result.clone().with_entity(parts.collect())
        });
        Self::Response::default().with_entries(entries.collect())
    }
}

impl ErrorResponse for messages::ElectLeadersRequest {
    fn error_response(&self, version: i16, error: ErrorCode, message: Option<StrBytes>) -> Self::Response {
        let result = PartitionResult::default().with_error_code(error.code()).with_error_message(message);
        let topics = self.topic_partitions.iter().flatten().map(|topic| {
            let partitions = topic.partitions.iter().map(|index| result.clone().with_partition_id(*index));
            ReplicaElectionResult::default().with_topic(topic.topic.clone()).with_partition_result(partitions.collect())
        });
        let response = Self::Response::default().with_replica_election_results(topics.collect());
        if version >= 1 { response.with_error_code(error.code()) } else { response }
    }
}

impl ErrorResponse for messages::AlterPartitionReassignmentsRequest {
    fn error_response(&self, _: i16, error: ErrorCode, message: Option<StrBytes>) -> Self::Response {
        let result =
            ReassignablePartitionResponse::default().with_error_code(error.code()).with_error_message(message.clone());
        let topics = self.topics.iter().map(|topic| {
            let partitions =
                topic.partitions.iter().map(|one| result.clone().with_partition_index(one.partition_index));
            ReassignableTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
        });
        Self::Response::default()
            .with_error_code(error.code())
            .with_error_message(message)
            .with_responses(topics.collect())
    }
}

impl ErrorResponse for messages::ListPartitionReassignmentsRequest {
    fn error_response(&self, _: i16, error: ErrorCode, message: Option<StrBytes>) -> Self::Response {
        let partition = |index: &i32| OngoingPartitionReassignment::default().with_partition_index(*index);
        let topics = self.topics.iter().flatten().map(|topic| {
            let partitions = topic.partition_indexes.iter().map(partition).collect();
            OngoingTopicReassignment::default().with_name(topic.name.clone()).with_partitions(partitions)
        });
        Self::Response::default()
            .with_error_code(error.code())
            .with_error_message(message)
            .with_topics(topics.collect())
    }
}
