//! The handler of each API of admin clients and controllers, and the rights that it requires. docs/operations/acls.md
//! has the same for operators.

use andiron_broker_context::authorize::Operation::{
    Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, Read,
};
use andiron_broker_context::authorize::ResourceType::{Cluster, Group, Topic, TransactionalId};
use andiron_broker_context::session::ListenerType;
use andiron_broker_handlers::call::Refusal;
use andiron_broker_handlers::incoming::Incoming;
use andiron_metadata::controller::Request;
use andiron_protocol::messages::{
    ApiKey, BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest, FetchSnapshotRequest, UpdateRaftVoterRequest,
    VoteRequest,
};

use crate::to_controller::{self, decide};
use crate::{
    acls, alter_configs, client_quotas, cluster, configs, create_partitions, create_topics, delete_records,
    delete_topics, describe_modern_groups, describe_producers, describe_quorum, describe_transactions, elect_leaders,
    groups, list_config_resources, list_transactions, log_dirs, partition_reassignments, quorum, scram_credentials,
    share_offsets, topic_partitions, unregister, update_features,
};

/// Passes a request to its handler.
pub fn route(key: ApiKey, request: Incoming<'_, '_>) -> Result<(), Refusal> {
    match request.listener_type() {
        ListenerType::Broker => broker(key, request),
        ListenerType::Controller => controller(key, request),
    }
}

/// The APIs of a broker's listeners.
fn broker(key: ApiKey, request: Incoming<'_, '_>) -> Result<(), Refusal> {
    match key {
        ApiKey::DescribeTopicPartitions => request.per_resource(&[(Describe, Topic)], topic_partitions::handle),
        ApiKey::DeleteRecords => request.per_resource(&[(Delete, Topic)], delete_records::handle),
        ApiKey::DescribeProducers => request.per_resource(&[(Read, Topic)], describe_producers::handle),
        ApiKey::DescribeCluster => request.unrestricted(cluster::handle),
        ApiKey::DescribeLogDirs => request.on_cluster(Describe, log_dirs::describe),
        ApiKey::AlterReplicaLogDirs => request.per_resource(&[(Alter, Cluster)], log_dirs::alter),
        ApiKey::DescribeClientQuotas => request.on_cluster(DescribeConfigs, client_quotas::describe),
        ApiKey::ListConfigResources => request.on_cluster(DescribeConfigs, list_config_resources::handle),
        ApiKey::ConsumerGroupDescribe => {
            request.per_resource(&[(Describe, Group), (Describe, Topic)], describe_modern_groups::consumer)
        }
        ApiKey::StreamsGroupDescribe => {
            request.per_resource(&[(Describe, Group), (Describe, Topic)], describe_modern_groups::streams)
        }
        ApiKey::DescribeGroups => request.per_resource(&[(Describe, Group)], groups::describe),
        ApiKey::ListGroups => request.per_resource(&[(Describe, Group), (Describe, Cluster)], groups::list),
        ApiKey::DeleteGroups => request.per_resource(&[(Delete, Group)], groups::delete),
        ApiKey::OffsetDelete => request.per_resource(&[(Delete, Group), (Read, Topic)], groups::offset_delete),
        ApiKey::ShareGroupDescribe => {
            request.per_resource(&[(Describe, Group), (Describe, Topic)], describe_modern_groups::share)
        }
        ApiKey::DescribeShareGroupOffsets => {
            request.per_resource(&[(Describe, Group), (Describe, Topic)], share_offsets::describe_offsets)
        }
        ApiKey::AlterShareGroupOffsets => {
            request.per_resource(&[(Read, Group), (Read, Topic)], share_offsets::alter_offsets)
        }
        ApiKey::DeleteShareGroupOffsets => {
            request.per_resource(&[(Delete, Group), (Read, Topic)], share_offsets::delete_offsets)
        }
        ApiKey::DescribeTransactions => {
            request.per_resource(&[(Describe, TransactionalId), (Describe, Topic)], describe_transactions::handle)
        }
        ApiKey::ListTransactions => request.per_resource(&[(Describe, TransactionalId)], list_transactions::handle),
        _ => any_listener(key, request),
    }
}

/// The APIs of a controller's listeners.
fn controller(key: ApiKey, request: Incoming<'_, '_>) -> Result<(), Refusal> {
    match key {
        ApiKey::Vote => request.on_cluster(ClusterAction, quorum::handle::<VoteRequest>),
        ApiKey::BeginQuorumEpoch => request.on_cluster(ClusterAction, quorum::handle::<BeginQuorumEpochRequest>),
        ApiKey::EndQuorumEpoch => request.on_cluster(ClusterAction, quorum::handle::<EndQuorumEpochRequest>),
        ApiKey::Fetch => request.on_cluster(ClusterAction, quorum::handle::<FetchRequest>),
        ApiKey::FetchSnapshot => request.on_cluster(ClusterAction, quorum::handle::<FetchSnapshotRequest>),
        ApiKey::UpdateRaftVoter => request.on_cluster(ClusterAction, quorum::handle::<UpdateRaftVoterRequest>),

        ApiKey::ControllerRegistration => request.on_cluster(ClusterAction, decide(Request::RegisterController)),
        ApiKey::BrokerRegistration => request.on_cluster(ClusterAction, decide(Request::RegisterBroker)),
        ApiKey::BrokerHeartbeat => request.on_cluster(ClusterAction, decide(Request::Heartbeat)),
        ApiKey::AlterPartition => request.on_cluster(ClusterAction, decide(Request::AlterPartition)),
        ApiKey::AllocateProducerIds => request.on_cluster(ClusterAction, decide(Request::AllocateProducerIds)),
        ApiKey::AssignReplicasToDirs => request.on_cluster(ClusterAction, decide(Request::AssignReplicasToDirs)),
        ApiKey::Envelope => request.on_cluster(ClusterAction, |call, envelope, responder| {
            to_controller::envelope(call, envelope, responder, route)
        }),

        ApiKey::DescribeCluster => request.on_cluster(Alter, cluster::handle),
        _ => any_listener(key, request),
    }
}

/// The APIs that brokers and controllers handle alike.
fn any_listener(key: ApiKey, request: Incoming<'_, '_>) -> Result<(), Refusal> {
    match key {
        ApiKey::CreateTopics => {
            request.per_resource(&[(Create, Topic), (Create, Cluster), (DescribeConfigs, Topic)], create_topics::handle)
        }
        ApiKey::DeleteTopics => {
            request.per_resource(&[(Delete, Topic), (Describe, Topic), (Delete, Cluster)], delete_topics::handle)
        }
        ApiKey::CreatePartitions => request.per_resource(&[(Alter, Topic)], create_partitions::handle),
        ApiKey::DescribeConfigs => request.per_resource(
            &[(DescribeConfigs, Topic), (DescribeConfigs, Group), (DescribeConfigs, Cluster)],
            configs::handle,
        ),
        ApiKey::AlterConfigs => request.per_resource(
            &[(AlterConfigs, Topic), (AlterConfigs, Group), (AlterConfigs, Cluster)],
            alter_configs::replace,
        ),
        ApiKey::IncrementalAlterConfigs => request.per_resource(
            &[(AlterConfigs, Topic), (AlterConfigs, Group), (AlterConfigs, Cluster), (ClusterAction, Cluster)],
            alter_configs::incremental,
        ),

        ApiKey::DescribeAcls => request.on_cluster(Describe, acls::describe),
        ApiKey::CreateAcls => request.on_cluster(Alter, acls::create),
        ApiKey::DeleteAcls => request.on_cluster(Alter, acls::delete),
        ApiKey::DescribeUserScramCredentials => request.on_cluster(Describe, scram_credentials::describe),
        ApiKey::AlterUserScramCredentials => request.on_cluster(Alter, scram_credentials::alter),
        ApiKey::AlterClientQuotas => request.on_cluster(AlterConfigs, client_quotas::alter),

        ApiKey::ElectLeaders => request.on_cluster(Alter, elect_leaders::handle),
        ApiKey::AlterPartitionReassignments => request.on_cluster(Alter, partition_reassignments::alter),
        ApiKey::ListPartitionReassignments => request.on_cluster(Describe, partition_reassignments::list),
        ApiKey::UpdateFeatures => request.on_cluster(Alter, update_features::handle),
        ApiKey::UnregisterBroker => request.on_cluster(Alter, unregister::broker),
        ApiKey::UnregisterController => request.on_cluster(Alter, unregister::controller),
        ApiKey::DescribeQuorum => request.on_cluster(Describe, describe_quorum::handle),
        ApiKey::AddRaftVoter => request.on_cluster(Alter, quorum::add_voter),
        ApiKey::RemoveRaftVoter => request.on_cluster(Alter, quorum::remove_voter),
        _ => Err(Refusal::UnknownApi(key as i16)),
    }
}
