//! AlterPartition: a leader shrinks or expands its ISR, or reports that it has recovered from an unclean election.

use std::collections::BTreeSet;

use andiron_protocol::ErrorCode;
use andiron_protocol::messages::alter_partition_request::PartitionData as Proposal;
use andiron_protocol::messages::alter_partition_response::{PartitionData, TopicData};
use andiron_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse, BrokerId};

use super::brokers::registered;
use super::partition_change::PartitionChangeBuilder;
use crate::config::BrokerConfig;
use crate::image::{Image, Partition, RECOVERED, RECOVERING};
use crate::records::Record;

/// A broker epoch that the leader does not know, and that is not checked.
const UNKNOWN_EPOCH: i64 = -1;

pub(super) fn alter(
    image: &Image,
    config: &BrokerConfig,
    request: &AlterPartitionRequest,
) -> (Vec<Record>, AlterPartitionResponse) {
    let (leader, mut records, mut response) = (request.broker_id.0, Vec::new(), AlterPartitionResponse::default());
    if registered(image, leader, request.broker_epoch).is_err() {
        return (records, response.with_error_code(ErrorCode::StaleBrokerEpoch.code()));
    }
    let mut seen = BTreeSet::new();
    for asked in &request.topics {
        let topic = image.topic_by_id(asked.topic_id);
        let found = topic.map(|topic| (topic, PartitionChangeBuilder::new(image, config, topic)));
        let mut alter_one = |proposal: &Proposal| {
            let (topic, builder) = found.as_ref().ok_or(ErrorCode::UnknownTopicId)?;
            let index = proposal.partition_index;
            let mut partition = topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?.clone();
            check_epochs(&partition, leader, proposal)?;
            let isr = proposed_isr(image, &partition, proposal)?;
            if !seen.insert((topic.id, index)) {
                return Err(ErrorCode::InvalidUpdateVersion);
            }
            let change = builder.build(index, |target| {
                target.isr = isr;
                target.leader_recovery_state = proposal.leader_recovery_state;
            });
            // An unchanged ISR raises the partition epoch too, which fences delayed copies of the leader's earlier proposals.
            let change = change.unwrap_or_else(|| Partition::no_change(topic.id, index));
            partition.change(&change);
            records.push(change.into());
            // The new ISR may lack the leader, or complete a reassignment that removes it.
            if partition.leader == leader { Ok(partition) } else { Err(ErrorCode::NewLeaderElected) }
        };
        let partitions = asked.partitions.iter().map(|proposal| result(proposal.partition_index, alter_one(proposal)));
        response.topics.push(TopicData::default().with_topic_id(asked.topic_id).with_partitions(partitions.collect()));
    }
    (records, response)
}

fn check_epochs(partition: &Partition, sender: i32, proposal: &Proposal) -> Result<(), ErrorCode> {
    if proposal.leader_epoch > partition.leader_epoch || proposal.partition_epoch > partition.partition_epoch {
        // The leader has seen a newer controller.
        Err(ErrorCode::NotController)
    } else if proposal.leader_epoch < partition.leader_epoch {
        Err(ErrorCode::FencedLeaderEpoch)
    } else if sender != partition.leader {
        Err(ErrorCode::InvalidRequest)
    } else if proposal.partition_epoch < partition.partition_epoch {
        Err(ErrorCode::InvalidUpdateVersion)
    } else {
        Ok(())
    }
}

fn proposed_isr(image: &Image, partition: &Partition, proposal: &Proposal) -> Result<Vec<i32>, ErrorCode> {
    // Version 2 has no broker epochs.
    let with_epochs = proposal.new_isr_with_epochs.iter().map(|member| (member.broker_id.0, member.broker_epoch));
    let mut members = proposal.new_isr.iter().map(|id| (id.0, UNKNOWN_EPOCH)).chain(with_epochs);
    let isr: Vec<i32> = members.clone().map(|(id, _)| id).collect();
    let has_distinct_replicas = partition.replicas.iter().filter(|id| isr.contains(id)).count() == isr.len();
    let has_valid_state = match proposal.leader_recovery_state {
        RECOVERED => true,
        RECOVERING => partition.leader_recovery_state == RECOVERING && isr.len() == 1,
        _ => false,
    };
    // A leader with a full disk steps down by leaving the ISR to followers that are in it.
    let has_leader =
        isr.contains(&partition.leader) || (isr.len() > 1 && isr.iter().all(|id| partition.isr.contains(id)));
    if !has_distinct_replicas || !has_valid_state || !has_leader {
        return Err(ErrorCode::InvalidRequest);
    }
    // A follower that restarted since its last fetch may have lost what it had fetched (KIP-903).
    let is_eligible = |(id, epoch): (i32, i64)| {
        image.broker(id).is_some_and(|broker| broker.is_active() && [UNKNOWN_EPOCH, broker.epoch].contains(&epoch))
    };
    if members.all(is_eligible) { Ok(isr) } else { Err(ErrorCode::IneligibleReplica) }
}

fn result(index: i32, outcome: Result<Partition, ErrorCode>) -> PartitionData {
    let result = PartitionData::default().with_partition_index(index);
    match outcome {
        Ok(partition) => result
            .with_leader_id(BrokerId(partition.leader))
            .with_leader_epoch(partition.leader_epoch)
            .with_partition_epoch(partition.partition_epoch)
            .with_leader_recovery_state(partition.leader_recovery_state)
            .with_isr(partition.isr.into_iter().map(BrokerId).collect()),
        Err(error) => result.with_error_code(error.code()),
    }
}
