//! The client side of a fetch session (KIP-227): requests name only the partitions that changed. Pure.

use std::collections::{HashMap, HashSet};

use uuid::Uuid;

use crate::cluster::TopicPartition;
use crate::fetch::PartitionFetch;

/// The epoch that asks for a new session.
const FIRST: i32 = 0;
/// The epoch of a request outside of any session.
const NONE: i32 = -1;

/// What the broker remembers of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
struct CachedPartition {
    offset: i64,
    leader_epoch: i32,
    topic_id: Uuid,
}

/// One request's part in a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SessionRequest {
    pub(crate) id: i32,
    pub(crate) epoch: i32,
    /// Which of the wanted partitions the request names.
    pub(crate) named: Vec<usize>,
    /// What the session is to forget.
    pub(crate) forgotten: Vec<(TopicPartition, Uuid)>,
}

impl SessionRequest {
    /// A request outside of any session, for all that is wanted.
    pub(crate) fn without_session(wanted: usize) -> SessionRequest {
        SessionRequest { id: 0, epoch: NONE, named: (0..wanted).collect(), forgotten: Vec::new() }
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
    /// What the next request holds, when all of `wanted` is to be read and nothing else.
    pub(crate) fn next(&mut self, wanted: &[PartitionFetch]) -> SessionRequest {
        let asked = |want: &PartitionFetch| CachedPartition {
            offset: want.offset,
            leader_epoch: want.leader_epoch,
            topic_id: want.leader.topic_id,
        };
        let renamed = |want: &&PartitionFetch| {
            self.partitions.get(&want.partition).is_some_and(|before| before.topic_id != want.leader.topic_id)
        };
        if self.epoch != FIRST && wanted.iter().find(renamed).is_some() {
            // A topic was re-created under the same name; start a new session to keep the two apart.
            self.epoch = FIRST;
        }
        if self.epoch == FIRST {
            self.partitions = wanted.iter().map(|want| (want.partition.clone(), asked(want))).collect();
            return SessionRequest {
                id: self.id,
                epoch: FIRST,
                named: (0..wanted.len()).collect(),
                forgotten: Vec::new(),
            };
        }
        let mut named = Vec::new();
        for (at, want) in wanted.iter().enumerate() {
            let now = asked(want);
            if self.partitions.get(&want.partition) != Some(&now) {
                self.partitions.insert(want.partition.clone(), now);
                named.push(at);
            }
        }
        let kept: HashSet<&TopicPartition> = wanted.iter().map(|want| &want.partition).collect();
        let mut forgotten = Vec::new();
        self.partitions.retain(|partition, asked| {
            let keep = kept.contains(partition);
            if !keep {
                forgotten.push((partition.clone(), asked.topic_id));
            }
            keep
        });
        forgotten.sort();
        SessionRequest { id: self.id, epoch: self.epoch, named, forgotten }
    }

    /// The broker answered without an error of the session. An id of 0 says that it has no room for one.
    pub(crate) fn accepted(&mut self, id: i32) {
        self.id = id;
        self.epoch = match self.epoch {
            _ if id == 0 => FIRST,
            i32::MAX => 1,
            epoch => epoch + 1,
        };
    }

    /// The broker does not know the session: the next request begins one.
    pub(crate) fn unknown(&mut self) {
        self.id = 0;
        self.epoch = FIRST;
    }

    /// Marks the broker's session state as unknown, so that the next request replaces the session.
    pub(crate) fn broken(&mut self) {
        self.epoch = FIRST;
    }
}

#[cfg(test)]
mod tests;
