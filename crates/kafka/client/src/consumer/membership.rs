//! Types shared by the classic and the KIP-848 membership.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::cluster::TopicPartition;
use crate::config::ClientConfig;

/// A change of the assignment, which `poll` applies: first the revocation, then the new partitions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Change {
    /// True if the revoked partitions are lost (already reassigned), so their offsets can no longer be committed.
    pub(crate) lost: bool,
    pub(crate) revoked: Vec<TopicPartition>,
    /// The whole new assignment; `None` if partitions are only revoked.
    pub(crate) assigned: Option<Vec<TopicPartition>>,
    /// The partitions of `assigned` that are new.
    pub(crate) added: Vec<TopicPartition>,
}

/// The intervals of a member.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timeouts {
    pub(crate) heartbeat_interval: Duration,
    pub(crate) max_poll_interval: Duration,
}

impl Timeouts {
    pub(crate) fn of(config: &ClientConfig) -> Self {
        let ms = |ms: i32| Duration::from_millis(u64::from(ms.max(0).unsigned_abs()));
        Timeouts {
            heartbeat_interval: ms(config.consumer.heartbeat_interval_ms),
            max_poll_interval: ms(config.consumer.max_poll_interval_ms),
        }
    }
}

/// The partitions of `before` that are not in `after`, in their order.
pub(crate) fn difference(before: &[TopicPartition], after: &[TopicPartition]) -> Vec<TopicPartition> {
    let after: BTreeSet<&TopicPartition> = after.iter().collect();
    before.iter().filter(|partition| !after.contains(partition)).cloned().collect()
}
