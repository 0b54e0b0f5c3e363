//! AlterPartitionReassignments: starts, redirects and cancels reassignments. One completes with the partition change
//! that brings its last added replica into the ISR.

use std::collections::BTreeSet;

use andiron_protocol::ErrorCode;
use andiron_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;
use andiron_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use andiron_protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};

use super::partition_change::{Election, PartitionChangeBuilder};
use super::topics::{check_manual_replicas, check_replicas};
use super::{Refusal, words};
use crate::config::BrokerConfig;
use crate::image::{Image, Partition};
use crate::records::{PartitionChangeRecord, Record};

/// The origin of a reassignment.
#[derive(Clone, Copy)]
pub(super) enum Requester {
    Client {
        may_change_factor: bool,
    },
    /// Adds no replica to a cordoned broker, but must be able to move the other replicas of that broker's partitions.
    Balancer,
}

pub(super) fn alter(
    image: &Image,
    config: &BrokerConfig,
    request: &AlterPartitionReassignmentsRequest,
) -> (Vec<Record>, AlterPartitionReassignmentsResponse) {
    let mut records = Vec::new();
    let mut responses = Vec::new();
    let mut changed = BTreeSet::new();
    let requester = Requester::Client { may_change_factor: request.allow_replication_factor_change };
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for asked in &topic.partitions {
            let outcome = alter_one(image, config, &topic.name, asked, requester);
            let (code, message) = match outcome {
                // Each record is a difference from the same image, so two of them cannot be combined.
                Ok(Some(change)) if !changed.insert((change.topic_id, change.partition_id)) => {
                    (ErrorCode::InvalidRequest, Some("Duplicate partition.".into()))
                }
                Ok(change) => {
                    records.extend(change.map(Record::from));
                    (ErrorCode::None, None)
                }
                Err(refusal) => refusal,
            };
            let response = ReassignablePartitionResponse::default()
                .with_partition_index(asked.partition_index)
                .with_error_code(code.code())
                .with_error_message(words(message));
            partitions.push(response);
        }
        responses.push(ReassignableTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions));
    }
    let response = AlterPartitionReassignmentsResponse::default()
        .with_allow_replication_factor_change(request.allow_replication_factor_change)
        .with_responses(responses);
    (records, response)
}

pub(super) fn alter_one(
    image: &Image,
    config: &BrokerConfig,
    name: &str,
    asked: &ReassignablePartition,
    requester: Requester,
) -> Result<Option<PartitionChangeRecord>, Refusal> {
    let unknown = |message: String| (ErrorCode::UnknownTopicOrPartition, Some(message));
    let number = asked.partition_index;
    let topic = image.topic(name).ok_or_else(|| unknown(format!("Unable to find a topic named {name}.")))?;
    let partition =
        topic.partition(number).ok_or_else(|| unknown(format!("Unable to find partition {name}:{number}.")))?;
    let builder = PartitionChangeBuilder::new(image, config, topic);
    let Some(replicas) = &asked.replicas else {
        if !partition.is_reassigning() {
            return Err((ErrorCode::NoReassignmentInProgress, None));
        }
        if without(&partition.isr, &partition.adding_replicas).is_empty() && !builder.allows_unclean_election() {
            let message = format!(
                "Unable to revert partition assignment for {name}:{number} because it would require an unclean leader election."
            );
            return Err((ErrorCode::InvalidReplicaAssignment, Some(message)));
        }
        if needs_added_replicas(partition, builder.min_isr()) && !builder.allows_unclean_election() {
            let original = without(&partition.replicas, &partition.adding_replicas);
            return Ok(builder.build(number, |target| start(target, &original)));
        }
        return Ok(builder.build(number, cancel));
    };
    let wanted: Vec<i32> = replicas.iter().map(|id| id.0).collect();
    match requester {
        Requester::Balancer => check_replicas(image, &wanted)?,
        Requester::Client { may_change_factor } => {
            check_manual_replicas(image, &wanted, None)?;
            let before = without(&partition.replicas, &partition.removing_replicas).len();
            if !may_change_factor && wanted.len() != before {
                let message = format!("The replication factor is changed from {before} to {}", wanted.len());
                return Err((ErrorCode::InvalidReplicationFactor, Some(message)));
            }
        }
    }
    Ok(builder.with_election(Election::Online).build(number, |target| start(target, &wanted)))
}

/// All current replicas stay until the wanted ones are in sync. A replica that an unfinished reassignment added and that
/// is no longer wanted is both adding and removing: completion and cancellation both remove it.
fn start(target: &mut Partition, wanted: &[i32]) {
    let original = without(&target.replicas, &target.adding_replicas);
    target.removing_replicas = without(&target.replicas, wanted);
    target.removing_replicas.sort_unstable();
    target.replicas = [wanted, &target.removing_replicas].concat();
    target.adding_replicas = without(&target.replicas, &original);
    target.adding_replicas.sort_unstable();
}

/// Completes a reassignment once the added replicas are in sync; one that was there before may be down. If more replicas go than
/// come, that could shrink the ISR, so all that stay must be in sync. A cancellation needs only `min_isr` of them.
pub(super) fn complete_if_ready(target: &mut Partition, min_isr: usize) {
    if !target.is_reassigning() {
        return;
    }

    let removing = &target.removing_replicas;
    let (replicas, isr) = (without(&target.replicas, removing), without(&target.isr, removing));
    let added = without(&target.adding_replicas, removing);
    let is_cancellation = added.is_empty() && without(removing, &target.adding_replicas).is_empty();
    let in_sync_min = match added.len() < removing.len() {
        true if is_cancellation => min_isr.min(replicas.len()),
        true => replicas.len(),
        false => added.len(),
    };

    if isr.len() >= in_sync_min.max(1) && added.iter().all(|id| isr.contains(id)) {
        (target.replicas, target.isr) = (replicas, isr);
        target.adding_replicas.clear();
        target.removing_replicas.clear();
    }
}

/// Whether removing the added replicas now would leave the committed records on fewer than `min.insync.replicas` brokers.
fn needs_added_replicas(partition: &Partition, min_isr: usize) -> bool {
    let copies = [&partition.isr[..], &partition.elr, &partition.last_known_elr].concat();
    let original = without(&partition.replicas, &partition.adding_replicas);
    without(&copies, &partition.adding_replicas).len() < min_isr.min(original.len()).min(copies.len())
}

fn cancel(target: &mut Partition) {
    let added = std::mem::take(&mut target.adding_replicas);
    target.replicas = without(&target.replicas, &added);
    target.isr = without(&target.isr, &added);
    target.removing_replicas.clear();
}

fn without(ids: &[i32], excluded: &[i32]) -> Vec<i32> {
    ids.iter().copied().filter(|id| !excluded.contains(id)).collect()
}
