//! Sends the ISR proposals of all partitions to the controller, with one AlterPartition request in flight. A proposal is
//! repeated until the controller decides it or newer metadata supersedes it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

use andiron_metadata::controller::{Request, Response};
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use andiron_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse, BrokerId};
use andiron_replication::partition::{Event, IsrProposal};

use super::by_topic;
use crate::limits::{PARTITION_CHANGES_MAX, REPLICATION_RETRY_MS};
use crate::node::Node;
use crate::partition::{Partition, PartitionId};

/// The partitions whose proposals are to be sent.
#[derive(Default)]
pub(super) struct Proposals(Mutex<Queue>);

#[derive(Default)]
struct Queue {
    partitions: BTreeSet<PartitionId>,
    /// A request is scheduled or in flight.
    busy: bool,
}

type Batch = BTreeMap<PartitionId, (Arc<Partition>, IsrProposal)>;

pub(super) fn enqueue(node: &Node, id: PartitionId) {
    let mut queue = node.replication().proposals.0.lock();
    queue.partitions.insert(id);
    if !std::mem::replace(&mut queue.busy, true) {
        node.schedule(node.now(), send);
    }
}

fn next_batch(node: &Node) -> Batch {
    let mut queue = node.replication().proposals.0.lock();
    let snapshot = node.snapshot();
    let proposals = std::iter::from_fn(|| queue.partitions.pop_first()).filter_map(|id| {
        let partition = snapshot.partition(id)?;
        Some((id, (Arc::clone(partition), partition.isr_proposal()?)))
    });
    let batch: Batch = proposals.take(PARTITION_CHANGES_MAX).collect();
    queue.busy = !batch.is_empty();
    batch
}

fn send(node: &Arc<Node>, now: i64) {
    let mut batch = next_batch(node);
    if batch.is_empty() {
        return;
    }
    let request = Request::AlterPartition(request(node, &batch));
    let weak = node.weak();
    let done = move |response| {
        let Some(node) = weak.upgrade() else { return };
        if let Ok(Response::AlterPartition(response)) = response {
            apply_decisions(&mut batch, response, node.now());
        }
        let delay = if batch.is_empty() { 0 } else { REPLICATION_RETRY_MS };
        node.replication().proposals.0.lock().partitions.extend(batch.into_keys());
        node.schedule(node.now() + delay, send);
    };
    node.submit_to_controller(now, request, Box::new(done));
}

fn request(node: &Node, batch: &Batch) -> AlterPartitionRequest {
    let (leader, leader_broker_epoch) = (node.config().node_id, node.broker_epoch());
    let member = |&(id, epoch): &(i32, i64)| {
        let epoch = if id == leader { leader_broker_epoch } else { epoch };
        BrokerState::default().with_broker_id(BrokerId(id)).with_broker_epoch(epoch)
    };
    let partitions = batch.iter().map(|(&(topic, index), (_, proposal))| {
        let data = PartitionData::default()
            .with_partition_index(index)
            .with_leader_epoch(proposal.leader_epoch)
            .with_partition_epoch(proposal.partition_epoch)
            .with_new_isr_with_epochs(proposal.isr.iter().map(member).collect());
        (topic, data)
    });
    let topics = by_topic(partitions).map(|(id, all)| TopicData::default().with_topic_id(id).with_partitions(all));
    AlterPartitionRequest::default()
        .with_broker_id(BrokerId(leader))
        .with_broker_epoch(leader_broker_epoch)
        .with_topics(topics.collect())
}

/// Removes the decided proposals from `batch`.
fn apply_decisions(batch: &mut Batch, response: AlterPartitionResponse, now: i64) {
    for topic in response.topics {
        for result in topic.partitions {
            let decision = match ErrorCode::from_code(result.error_code) {
                Some(ErrorCode::None) => {
                    let isr = result.isr.iter().map(|id| id.0).collect();
                    Event::IsrAccepted { isr, partition_epoch: result.partition_epoch }
                }
                // Apache Kafka's controller does not let a leader step down.
                Some(ErrorCode::IneligibleReplica | ErrorCode::InvalidRequest) => Event::IsrRefused,
                // A stale epoch may mean that an earlier attempt succeeded; the metadata will tell.
                _ => continue,
            };
            if let Some((partition, proposal)) = batch.remove(&(topic.topic_id, result.partition_index)) {
                partition.isr_decided(&proposal, decision, now);
            }
        }
    }
}
