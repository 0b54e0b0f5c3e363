//! The names of Kafka's internal topics.

/// The topic of consumer groups and committed offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// The topic of the transaction coordinator.
pub const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";
/// The topic of the share coordinator.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";
/// The topic that lists the segments in tiered storage. Brokers write to it as clients, so it does not count as internal.
pub const REMOTE_LOG_METADATA_TOPIC: &str = "__remote_log_metadata";
/// The topic of Andiron's jobs. Nodes run the programs in it, so no client may write to it.
pub const JOBS_TOPIC: &str = "__andiron_jobs";

/// Whether the topic is internal, so that clients may not write to it (`Topic.isInternal`).
pub fn is_internal(name: &str) -> bool {
    [OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, SHARE_STATE_TOPIC, JOBS_TOPIC].contains(&name)
}
