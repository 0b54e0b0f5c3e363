//! Encodes subscriptions and assignments of classic groups ([`consumer_protocol`]) and the sticky assignors' user data.

use std::sync::Arc;

use andiron_protocol::consumer_protocol::{self, NEWEST};
pub(crate) use andiron_protocol::consumer_protocol::{Assignment, Subscription, TopicPartitions, read};
use andiron_protocol::message;
use andiron_protocol::schema::{Bytes, Message, SchemaError};

use crate::cluster::TopicPartition;

message! {
    /// `StickyAssignor`'s user data: the previous assignment, because an eager member owns nothing while it joins.
    pub struct StickyUserData(versions 1..=1) {
        /// The partitions.
        previous_assignment: Vec<TopicPartitions> [0..],
        /// The generation of that assignment.
        generation: i32 [1..] = -1,
    }
}

/// Cooperative user data are a bare generation.
const GENERATION_BYTES: usize = 4;

/// Partitions grouped by topic, each list in order.
pub(crate) fn by_topic(partitions: &[TopicPartition]) -> Vec<TopicPartitions> {
    let mut sorted: Vec<&TopicPartition> = partitions.iter().collect();
    sorted.sort();
    let mut topics: Vec<TopicPartitions> = Vec::new();
    for partition in sorted {
        match topics.last_mut() {
            Some(last) if last.topic == *partition.topic => last.partitions.push(partition.partition),
            _ => topics
                .push(TopicPartitions { topic: partition.topic.to_string(), partitions: vec![partition.partition] }),
        }
    }
    topics
}

/// The opposite of [`by_topic`].
pub(crate) fn flatten(topics: &[TopicPartitions]) -> Vec<TopicPartition> {
    let mut partitions = Vec::new();
    for of_topic in topics {
        let topic: Arc<str> = Arc::from(of_topic.topic.as_str());
        partitions.extend(of_topic.partitions.iter().map(|p| TopicPartition::new(topic.clone(), *p)));
    }
    partitions
}

/// Encodes a structure in the newest version.
pub(crate) fn write(message: &impl Message) -> Result<Bytes, SchemaError> {
    consumer_protocol::write(message, NEWEST)
}

/// Decodes an assignment. An empty one may have no bytes at all.
pub(crate) fn read_assignment(bytes: &[u8]) -> Result<Vec<TopicPartition>, SchemaError> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    Ok(flatten(&read::<Assignment>(bytes)?.assigned_partitions))
}

/// The user data of `StickyAssignor`.
pub(crate) fn write_sticky(owned: &[TopicPartition], generation: i32) -> Result<Bytes, SchemaError> {
    let data = StickyUserData { previous_assignment: by_topic(owned), generation };
    data.to_vec(1).map(Bytes::from)
}

/// Decodes the user data of `StickyAssignor`; empty if they are invalid or of version 0, which has no generation.
pub(crate) fn read_sticky(user_data: &[u8]) -> (Vec<TopicPartition>, i32) {
    let mut from = user_data;
    if let Ok(data) = StickyUserData::decode(1, &mut from) {
        return (flatten(&data.previous_assignment), data.generation);
    }
    (Vec::new(), -1)
}

/// The user data of `CooperativeStickyAssignor`.
pub(crate) fn write_generation(generation: i32) -> Bytes {
    Bytes::copy_from_slice(&generation.to_be_bytes())
}

/// The generation in the user data of `CooperativeStickyAssignor`, from members whose subscription has no field for it.
pub(crate) fn read_generation(user_data: &[u8]) -> Option<i32> {
    user_data.first_chunk::<GENERATION_BYTES>().map(|bytes| i32::from_be_bytes(*bytes))
}

#[cfg(test)]
mod tests;
