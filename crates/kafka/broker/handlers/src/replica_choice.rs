//! Refers clients to another broker: to the current leader after an error (KIP-951), or to a follower in their rack (KIP-392).

use std::collections::BTreeSet;

use andiron_broker_partitions::partition::Partition;
use andiron_metadata::image::{Image, Topic};
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::{BrokerId, ProduceResponse, fetch_response, produce_response};

/// Collects the leaders that one response names.
#[derive(Default)]
pub(crate) struct LeaderHints(BTreeSet<i32>);

impl LeaderHints {
    /// The id and epoch of the partition's leader, if it has one.
    pub(crate) fn add(&mut self, topic: &Topic, partition: i32) -> Option<(i32, i32)> {
        let partition = topic.partition(partition).filter(|partition| partition.leader >= 0)?;
        self.0.insert(partition.leader);
        Some((partition.leader, partition.leader_epoch))
    }

    pub(crate) fn endpoints(self, image: &Image, listener: &str) -> Vec<fetch_response::NodeEndpoint> {
        let endpoint = |id| {
            let broker = image.broker(id)?;
            let endpoint = broker.endpoint(listener)?;
            let node =
                fetch_response::NodeEndpoint::default().with_node_id(BrokerId(id)).with_port(endpoint.port.into());
            Some(node.with_host(endpoint.host.clone().into()).with_rack(broker.rack.clone().map(StrBytes::from_string)))
        };
        self.0.into_iter().filter_map(endpoint).collect()
    }
}

/// Names the leader of each partition that failed with NOT_LEADER_OR_FOLLOWER.
pub(crate) fn add_produce_hints(response: &mut ProduceResponse, image: &Image, listener: &str) {
    let mut hints = LeaderHints::default();
    for topic in &mut response.responses {
        let Some(known) = image.topic_by_id(topic.topic_id).or_else(|| image.topic(&topic.name)) else { continue };
        for partition in &mut topic.partition_responses {
            if partition.error_code == ErrorCode::NotLeaderOrFollower.code()
                && let Some((leader, epoch)) = hints.add(known, partition.index)
            {
                partition.current_leader.leader_id = BrokerId(leader);
                partition.current_leader.leader_epoch = epoch;
            }
        }
    }
    let convert = |node: fetch_response::NodeEndpoint| {
        produce_response::NodeEndpoint::default()
            .with_node_id(node.node_id)
            .with_host(node.host)
            .with_port(node.port)
            .with_rack(node.rack)
    };
    response.node_endpoints = hints.endpoints(image, listener).into_iter().map(convert).collect();
}

/// The most advanced in-sync follower in `rack` that has `offset`, unless the leader is in that rack or is not this node.
pub(crate) fn follower_in_rack(image: &Image, partition: &Partition, rack: &str, offset: i64) -> Option<i32> {
    let registration = image.partition(&partition.topic, partition.index)?;
    let in_rack = |id: &i32| image.broker(*id).is_some_and(|broker| broker.rack.as_deref() == Some(rack));
    if in_rack(&registration.leader) {
        return None;
    }
    let followers =
        registration.isr.iter().copied().filter(in_rack).filter_map(|id| Some((id, partition.follower(id)?)));
    let usable = followers.filter(|(_, position)| (position.log_start.max(0)..=position.log_end).contains(&offset));
    usable.max_by_key(|(_, position)| position.log_end).map(|(id, _)| id)
}
