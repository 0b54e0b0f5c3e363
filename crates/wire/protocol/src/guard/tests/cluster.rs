//! Requests between nodes, with an element in every array and every tagged field set.

use uuid::Uuid;

use super::text;
use crate::messages::*;

/// The default value after a change.
fn with<T: Default>(change: impl FnOnce(&mut T)) -> T {
    let mut value = T::default();
    change(&mut value);
    value
}

/// Adds a default element and returns it.
fn add<T: Default>(array: &mut Vec<T>) -> &mut T {
    array.push(T::default());
    &mut array[0]
}

pub(super) fn sample(key: ApiKey, version: i16) -> Option<RequestKind> {
    use RequestKind as K;
    Some(match key {
        ApiKey::Vote => K::Vote(with(|r: &mut VoteRequest| _ = add(&mut add(&mut r.topics).partitions))),
        ApiKey::BeginQuorumEpoch => K::BeginQuorumEpoch(with(|r: &mut BeginQuorumEpochRequest| {
            add(&mut add(&mut r.topics).partitions);
            add(&mut r.leader_endpoints);
        })),
        ApiKey::EndQuorumEpoch => K::EndQuorumEpoch(with(|r: &mut EndQuorumEpochRequest| {
            let partition = add(&mut add(&mut r.topics).partitions);
            add(&mut partition.preferred_successors);
            add(&mut partition.preferred_candidates);
            add(&mut r.leader_endpoints);
        })),
        ApiKey::AlterPartition => K::AlterPartition(with(|r: &mut AlterPartitionRequest| {
            let partition = add(&mut add(&mut r.topics).partitions);
            if version < 3 { _ = add(&mut partition.new_isr) } else { _ = add(&mut partition.new_isr_with_epochs) }
        })),
        ApiKey::Envelope => K::Envelope(EnvelopeRequest::default().with_request_data("request".into())),
        ApiKey::FetchSnapshot => K::FetchSnapshot(with(|r: &mut FetchSnapshotRequest| {
            r.cluster_id = Some(text("cluster"));
            add(&mut add(&mut r.topics).partitions).replica_directory_id = Uuid::max();
        })),
        ApiKey::BrokerRegistration => K::BrokerRegistration(with(|r: &mut BrokerRegistrationRequest| {
            _ = (add(&mut r.listeners), add(&mut r.features), add(&mut r.log_dirs));
        })),
        ApiKey::BrokerHeartbeat => K::BrokerHeartbeat(with(|r: &mut BrokerHeartbeatRequest| {
            r.offline_log_dirs = vec![Uuid::max()];
            r.cordoned_log_dirs = (version >= 2).then(|| vec![Uuid::max()]);
        })),
        ApiKey::WriteTxnMarkers => {
            K::WriteTxnMarkers(with(|r: &mut WriteTxnMarkersRequest| _ = add(&mut add(&mut r.markers).topics)))
        }
        ApiKey::UnregisterController => K::UnregisterController(UnregisterControllerRequest::default()),
        ApiKey::AllocateProducerIds => K::AllocateProducerIds(AllocateProducerIdsRequest::default()),
        ApiKey::ControllerRegistration => K::ControllerRegistration(with(|r: &mut ControllerRegistrationRequest| {
            _ = (add(&mut r.listeners), add(&mut r.features));
        })),
        ApiKey::AssignReplicasToDirs => K::AssignReplicasToDirs(with(|r: &mut AssignReplicasToDirsRequest| {
            add(&mut add(&mut add(&mut r.directories).topics).partitions);
        })),
        ApiKey::AddRaftVoter => K::AddRaftVoter(with(|r: &mut AddRaftVoterRequest| _ = add(&mut r.listeners))),
        ApiKey::RemoveRaftVoter => K::RemoveRaftVoter(RemoveRaftVoterRequest::default()),
        ApiKey::UpdateRaftVoter => K::UpdateRaftVoter(with(|r: &mut UpdateRaftVoterRequest| _ = add(&mut r.listeners))),
        _ => return None,
    })
}
