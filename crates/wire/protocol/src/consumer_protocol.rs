//! Kafka's ConsumerProtocolSubscription and ConsumerProtocolAssignment, which members of classic groups exchange. Each
//! is prefixed with its version.
//!
//! They come from other members, so every length is checked against the remaining bytes. A newer version is read as the
//! newest known one, because fields are only added at the end.

use crate::message;
use crate::schema::{Bytes, Message, SchemaError, take};

message! {
    /// A member's metadata in JoinGroup.
    pub struct Subscription(versions 0..=3) {
        /// The subscribed topics.
        topics: Vec<String> [0..],
        /// Bytes that only its assignor understands.
        user_data: Option<Bytes> [0..],
        /// The partitions that it owns (cooperative rebalancing).
        owned_partitions: Vec<TopicPartitions> [1..],
        /// The generation in which it got them.
        generation_id: i32 [2..] = -1,
        /// `client.rack`.
        rack_id: Option<String> [3..],
    }
    /// A member's assignment in SyncGroup.
    pub struct Assignment(versions 0..=3) {
        /// The partitions.
        assigned_partitions: Vec<TopicPartitions> [0..],
        /// Bytes that only its assignor understands.
        user_data: Option<Bytes> [0..],
    }
    /// Partitions of one topic.
    pub struct TopicPartitions(part) {
        /// The topic.
        topic: String [0..],
        /// Its partitions.
        partitions: Vec<i32> [0..],
    }
}

/// The newest version that is known.
pub const NEWEST: i16 = 3;

/// The version prefix, at most [`NEWEST`]; `None` if it is missing or negative.
pub fn version(bytes: &[u8]) -> Option<i16> {
    let version = i16::from_be_bytes(*bytes.first_chunk()?);
    (version >= 0).then(|| version.min(NEWEST))
}

/// Encodes a structure after its version.
pub fn write(message: &impl Message, version: i16) -> Result<Bytes, SchemaError> {
    message.to_vec_with_version(version).map(Bytes::from)
}

/// Decodes a structure after its version.
pub fn read<M: Message>(bytes: &[u8]) -> Result<M, SchemaError> {
    let mut from = bytes;
    let prefix = i16::from_be_bytes(take(&mut from)?);
    let version = version(bytes).ok_or(SchemaError::Version { name: M::NAME, version: i32::from(prefix) })?;
    M::decode(version, &mut from)
}

#[cfg(test)]
mod tests;
