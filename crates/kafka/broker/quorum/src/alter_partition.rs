//! Sends the ISR proposals of all partitions to the controller, with one AlterPartition request in flight. A proposal is
//! repeated until the controller decides it or newer metadata supersedes it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use andiron_broker_context::network::by_topic;
use andiron_broker_context::{Component, Context};
use andiron_broker_partitions::limits::{PARTITION_CHANGES_MAX, REPLICATION_RETRY_MS};
use andiron_broker_partitions::partition::{Partition, PartitionId};
use andiron_metadata::controller::{Request, Response};
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use andiron_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse, BrokerId};
use andiron_replication::partition::{Event, IsrProposal};

use crate::quorum::Quorum;

/// The partitions whose proposals are to be sent.
pub struct IsrProposals {
    me: Weak<IsrProposals>,
    quorum: Arc<Quorum>,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    partitions: BTreeSet<PartitionId>,
    /// A request is scheduled or in flight.
    busy: bool,
}

type Batch = BTreeMap<PartitionId, (Arc<Partition>, IsrProposal)>;

impl Component for IsrProposals {
    fn context(&self) -> &Context {
        self.quorum.context()
    }

    fn weak(&self) -> Weak<Self> {
        Weak::clone(&self.me)
    }
}

impl IsrProposals {
    pub fn new(quorum: Arc<Quorum>) -> Arc<IsrProposals> {
        Arc::new_cyclic(|me| IsrProposals { me: me.clone(), quorum, queue: Mutex::default() })
    }

    pub fn enqueue(&self, id: PartitionId) {
        let mut queue = self.queue.lock();
        queue.partitions.insert(id);
        if !std::mem::replace(&mut queue.busy, true) {
            self.schedule(self.now(), Self::submit);
        }
    }

    fn next_batch(&self) -> Batch {
        let mut queue = self.queue.lock();
        let snapshot = self.quorum.replicas.snapshot();
        let proposals = std::iter::from_fn(|| queue.partitions.pop_first()).filter_map(|id| {
            let partition = snapshot.partition(id)?;
            Some((id, (Arc::clone(partition), partition.isr_proposal()?)))
        });
        let batch: Batch = proposals.take(PARTITION_CHANGES_MAX).collect();
        queue.busy = !batch.is_empty();
        batch
    }

    fn submit(self: &Arc<Self>, now: i64) {
        let mut batch = self.next_batch();
        if batch.is_empty() {
            return;
        }
        let request = Request::AlterPartition(request(self.context(), &batch));
        let weak = self.weak();
        let done = move |response| {
            let Some(proposals) = weak.upgrade() else { return };
            if let Ok(Response::AlterPartition(response)) = response {
                apply_decisions(&mut batch, response, proposals.now());
            }
            let delay = if batch.is_empty() { 0 } else { REPLICATION_RETRY_MS };
            proposals.queue.lock().partitions.extend(batch.into_keys());
            proposals.schedule(proposals.now() + delay, Self::submit);
        };
        self.quorum.submit_to_controller(now, request, Box::new(done));
    }
}

fn request(context: &Context, batch: &Batch) -> AlterPartitionRequest {
    let (leader, leader_broker_epoch) = (context.config.node_id, context.broker_epoch());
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
