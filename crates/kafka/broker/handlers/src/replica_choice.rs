//! Refers clients to another broker: to the current leader after an error (KIP-951), or to a follower in their rack (KIP-392).

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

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

/// The in-sync followers in `rack` with the offsets that they have, unless the leader is in that rack or is not this node.
pub(crate) fn followers_in_rack(image: &Image, partition: &Partition, rack: &str) -> Vec<(i32, RangeInclusive<i64>)> {
    let in_rack = |id: &i32| image.broker(*id).is_some_and(|broker| broker.rack.as_deref() == Some(rack));
    let registration = image.partition(&partition.topic, partition.index).filter(|it| !in_rack(&it.leader));
    let ids = registration.into_iter().flat_map(|registration| registration.isr.iter().copied()).filter(in_rack);
    let followers = ids.filter_map(|id| Some((id, partition.follower(id)?)));
    followers.map(|(id, position)| (id, position.log_start.max(0)..=position.log_end)).collect()
}

/// The most advanced of these followers that has `offset`.
pub(crate) fn preferred_follower(followers: &[(i32, RangeInclusive<i64>)], offset: i64) -> Option<i32> {
    let usable = followers.iter().filter(|(_, offsets)| offsets.contains(&offset));
    usable.max_by_key(|(_, offsets)| *offsets.end()).map(|(id, _)| *id)
}
