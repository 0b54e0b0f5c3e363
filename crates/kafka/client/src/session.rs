//! The client side of a fetch session (KIP-227): requests name only the partitions that changed. Pure.

use std::collections::{HashMap, HashSet};

use uuid::Uuid;

use crate::cluster::TopicPartition;
use crate::fetch::PartitionFetch;

/// The epoch that opens a new session.
const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request outside of any session.
const FINAL_EPOCH: i32 = -1;

/// What the broker remembers of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
struct CachedPartition {
    offset: i64,
    leader_epoch: i32,
    topic_id: Uuid,
}

/// The session's fields of one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SessionRequest {
    pub(crate) id: i32,
    pub(crate) epoch: i32,
    /// The indices of the partitions that the request names.
    pub(crate) named: Vec<usize>,
    /// The partitions to remove from the session.
    pub(crate) forgotten: Vec<(TopicPartition, Uuid)>,
}

impl SessionRequest {
    /// A full fetch of `wanted` partitions without a session.
    pub(crate) fn without_session(wanted: usize) -> SessionRequest {
        SessionRequest { id: 0, epoch: FINAL_EPOCH, named: (0..wanted).collect(), forgotten: Vec::new() }
    }
}

/// One session.
#[derive(Debug, Default)]
pub(crate) struct FetchSession {
    id: i32,
    epoch: i32,
    partitions: HashMap<TopicPartition, CachedPartition>,
}

impl FetchSession {
    /// The next request, after which the session has exactly the partitions `wanted`.
    pub(crate) fn next(&mut self, wanted: &[PartitionFetch]) -> SessionRequest {
        let cached = |want: &PartitionFetch| CachedPartition {
            offset: want.offset,
            leader_epoch: want.leader_epoch,
            topic_id: want.leader.topic_id,
        };
        let is_recreated = |want: &&PartitionFetch| {
            self.partitions.get(&want.partition).is_some_and(|before| before.topic_id != want.leader.topic_id)
        };
        if self.epoch != INITIAL_EPOCH && wanted.iter().find(is_recreated).is_some() {
            // A topic was re-created under the same name; start a new session to keep the two apart.
            self.epoch = INITIAL_EPOCH;
        }

        if self.epoch == INITIAL_EPOCH {
            self.partitions = wanted.iter().map(|want| (want.partition.clone(), cached(want))).collect();
            return SessionRequest {
                id: self.id,
                epoch: INITIAL_EPOCH,
                named: (0..wanted.len()).collect(),
                forgotten: Vec::new(),
            };
        }

        let mut named = Vec::new();
        for (at, want) in wanted.iter().enumerate() {
            let current = cached(want);
            if self.partitions.get(&want.partition) != Some(&current) {
                self.partitions.insert(want.partition.clone(), current);
                named.push(at);
            }
        }

        let kept: HashSet<&TopicPartition> = wanted.iter().map(|want| &want.partition).collect();
        let mut forgotten = Vec::new();
        self.partitions.retain(|partition, cached| {
            let keep = kept.contains(partition);
            if !keep {
                forgotten.push((partition.clone(), cached.topic_id));
            }
            keep
        });
        forgotten.sort();
        SessionRequest { id: self.id, epoch: self.epoch, named, forgotten }
    }

    /// Advances the epoch after a response without a session error. An id of 0 means that the broker created no
    /// session.
    pub(crate) fn accepted(&mut self, id: i32) {
        self.id = id;
        self.epoch = match self.epoch {
            _ if id == 0 => INITIAL_EPOCH,
            i32::MAX => 1,
            epoch => epoch + 1,
        };
    }

    /// Forgets a session that the broker does not know. The next request opens a new one.
    pub(crate) fn reset(&mut self) {
        self.id = 0;
        self.epoch = INITIAL_EPOCH;
    }

    /// Marks the broker's session state as unknown, so that the next request replaces the session.
    pub(crate) fn restart(&mut self) {
        self.epoch = INITIAL_EPOCH;
    }
}

#[cfg(test)]
mod tests;
