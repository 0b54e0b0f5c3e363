//! The handler of each API of producers and consumers, and the rights that it requires. docs/operations/acls.md has the
//! same for operators.

use andiron_broker_context::authorize::Operation::{
    Alter, ClusterAction, Create, Describe, IdempotentWrite, Read, Write,
};
use andiron_broker_context::authorize::ResourceType::{Cluster, Group, Topic, TransactionalId};
use andiron_protocol::messages::{ApiKey, SaslAuthenticateRequest, SaslHandshakeRequest};

use crate::call::Refusal;
use crate::incoming::{Incoming, Route};
use crate::{
    add_offsets_to_txn, add_partitions_to_txn, api_versions, client_metrics, end_txn, fetch, find_coordinator, groups,
    init_producer_id, list_offsets, metadata, offset_for_leader_epoch, produce, sasl, share_acknowledge, share_fetch,
    streams_heartbeat, txn_offset_commit, write_txn_markers,
};

/// The APIs of a broker's listeners.
pub(crate) fn broker(key: ApiKey, request: Incoming<'_, '_>, admin: Route) -> Result<(), Refusal> {
    match key {
        ApiKey::Produce => request.per_resource(&[(Write, Topic), (Write, TransactionalId)], produce::handle),
        ApiKey::Fetch => request.per_resource(&[(Read, Topic), (ClusterAction, Cluster)], fetch::handle),
        ApiKey::ShareFetch => request.per_resource(&[(Read, Group), (Read, Topic)], share_fetch::handle),
        ApiKey::ShareAcknowledge => request.per_resource(&[(Read, Group), (Read, Topic)], share_acknowledge::handle),
        ApiKey::ListOffsets => request
            .per_resource(&[(Describe, Topic), (Describe, Group), (ClusterAction, Cluster)], list_offsets::handle),
        ApiKey::Metadata => {
            request.per_resource(&[(Describe, Topic), (Create, Topic), (Create, Cluster)], metadata::handle)
        }
        ApiKey::OffsetForLeaderEpoch => {
            request.per_resource(&[(Describe, Topic), (ClusterAction, Cluster)], offset_for_leader_epoch::handle)
        }
        ApiKey::GetTelemetrySubscriptions => request.unrestricted(client_metrics::get_subscriptions),
        ApiKey::PushTelemetry => request.unrestricted(client_metrics::push),

        _ => coordinators(key, request, admin),
    }
}

/// The APIs of groups and transactions.
fn coordinators(key: ApiKey, request: Incoming<'_, '_>, admin: Route) -> Result<(), Refusal> {
    match key {
        ApiKey::FindCoordinator => request.per_resource(
            &[(Describe, Group), (Describe, TransactionalId), (ClusterAction, Cluster)],
            find_coordinator::handle,
        ),
        ApiKey::JoinGroup => request.per_resource(&[(Read, Group)], groups::join),
        ApiKey::SyncGroup => request.per_resource(&[(Read, Group)], groups::sync),
        ApiKey::Heartbeat => request.per_resource(&[(Read, Group)], groups::heartbeat),
        ApiKey::LeaveGroup => request.per_resource(&[(Read, Group)], groups::leave),
        ApiKey::ShareGroupHeartbeat => {
            request.per_resource(&[(Read, Group), (Describe, Topic)], groups::share_heartbeat)
        }
        ApiKey::ConsumerGroupHeartbeat => {
            request.per_resource(&[(Read, Group), (Describe, Topic)], groups::consumer_heartbeat)
        }
        ApiKey::StreamsGroupHeartbeat => request.per_resource(
            &[(Read, Group), (Describe, Topic), (Create, Topic), (Create, Cluster)],
            streams_heartbeat::handle,
        ),
        ApiKey::OffsetCommit => request.per_resource(&[(Read, Group), (Read, Topic)], groups::offset_commit),
        ApiKey::OffsetFetch => request.per_resource(&[(Describe, Group), (Describe, Topic)], groups::offset_fetch),

        ApiKey::InitProducerId => request.per_resource(
            &[(Write, TransactionalId), (Write, Topic), (IdempotentWrite, Cluster)],
            init_producer_id::handle,
        ),
        ApiKey::AddPartitionsToTxn => request.per_resource(
            &[(Write, TransactionalId), (Write, Topic), (ClusterAction, Cluster)],
            add_partitions_to_txn::handle,
        ),
        ApiKey::AddOffsetsToTxn => {
            request.per_resource(&[(Write, TransactionalId), (Read, Group)], add_offsets_to_txn::handle)
        }
        ApiKey::TxnOffsetCommit => {
            request.per_resource(&[(Write, TransactionalId), (Read, Group), (Read, Topic)], txn_offset_commit::handle)
        }
        ApiKey::EndTxn => request.per_resource(&[(Write, TransactionalId)], end_txn::handle),
        ApiKey::WriteTxnMarkers => {
            request.per_resource(&[(ClusterAction, Cluster), (Alter, Cluster)], write_txn_markers::handle)
        }
        _ => share_coordinator(key, request, admin),
    }
}

/// The APIs with which brokers keep the state of share partitions.
fn share_coordinator(key: ApiKey, request: Incoming<'_, '_>, admin: Route) -> Result<(), Refusal> {
    use andiron_protocol::messages as m;

    use crate::share_state::handle;
    match key {
        ApiKey::InitializeShareGroupState => {
            request.on_cluster(ClusterAction, handle::<m::InitializeShareGroupStateRequest>)
        }
        ApiKey::ReadShareGroupState => request.on_cluster(ClusterAction, handle::<m::ReadShareGroupStateRequest>),
        ApiKey::WriteShareGroupState => request.on_cluster(ClusterAction, handle::<m::WriteShareGroupStateRequest>),
        ApiKey::DeleteShareGroupState => request.on_cluster(ClusterAction, handle::<m::DeleteShareGroupStateRequest>),
        ApiKey::ReadShareGroupStateSummary => {
            request.on_cluster(ClusterAction, handle::<m::ReadShareGroupStateSummaryRequest>)
        }
        _ => any_listener(key, request, admin),
    }
}

/// The APIs with which a connection begins.
pub(crate) fn any_listener(key: ApiKey, request: Incoming<'_, '_>, admin: Route) -> Result<(), Refusal> {
    match key {
        ApiKey::ApiVersions => request.unrestricted(api_versions::handle),
        ApiKey::SaslHandshake => request.unrestricted(|_, _: SaslHandshakeRequest, to| sasl::handshake(to)),
        ApiKey::SaslAuthenticate => request.unrestricted(|_, _: SaslAuthenticateRequest, to| sasl::authenticate(to)),
        _ => admin(key, request),
    }
}
