//! What the tier has done and what has failed, for the log, the metrics and the console.

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_broker_context::Component as _;
use andiron_protocol::topic::REMOTE_LOG_METADATA_TOPIC;
use andiron_protocol::{ErrorCode, Uuid};

use super::Tier;
use crate::limits::TIER_REPORT_MS;
use crate::partition::PartitionId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    Copy,
    Fetch,
    Delete,
    /// A read of the metadata topic.
    Metadata,
}

impl Operation {
    pub fn name(self) -> &'static str {
        match self {
            Operation::Copy => "copy",
            Operation::Fetch => "fetch",
            Operation::Delete => "delete",
            Operation::Metadata => "metadata",
        }
    }
}

/// What this broker has done for one topic.
#[derive(Clone, Copy, Debug, Default)]
pub struct TierCounters {
    pub copied_bytes: u64,
    pub fetched_bytes: u64,
    pub copy_errors: u64,
    pub fetch_errors: u64,
    pub delete_errors: u64,
}

/// The state of a tiered topic on this broker. The sizes are those of the partitions that it leads.
#[derive(Clone, Copy, Debug, Default)]
pub struct TopicTier {
    pub counters: TierCounters,
    pub segments: u64,
    pub bytes: u64,
    /// The closed segments that have not been copied yet.
    pub lag_segments: u64,
    pub lag_bytes: u64,
}

/// The last failure of an operation, as long as it recurs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TierFailure {
    /// `None` if the topic was deleted.
    pub topic: Option<Arc<str>>,
    pub partition: i32,
    pub operation: Operation,
    pub reason: String,
}

#[derive(Default)]
pub(super) struct Activity {
    counters: BTreeMap<Uuid, TierCounters>,
    failures: BTreeMap<(PartitionId, Operation), Failure>,
}

struct Failure {
    reason: String,
    first_at: i64,
    last_at: i64,
    logged_at: Option<i64>,
}

impl Tier {
    pub(super) fn count(&self, id: PartitionId, change: impl FnOnce(&mut TierCounters)) {
        change(self.activity.lock().counters.entry(id.0).or_default());
    }

    pub(super) fn note_outcome(&self, id: PartitionId, operation: Operation, result: Result<(), String>) {
        let Err(reason) = result else {
            self.activity.lock().failures.remove(&(id, operation));
            return;
        };
        self.count(id, |it| {
            *(if operation == Operation::Copy { &mut it.copy_errors } else { &mut it.delete_errors }) += 1
        });
        self.note_failure(id, operation, reason);
    }

    pub(super) fn note_round(&self, source: PartitionId, result: Result<(), ErrorCode>) {
        match result {
            Ok(()) => _ = self.activity.lock().failures.remove(&(source, Operation::Metadata)),
            Err(error) => {
                let reason = format!("cannot read {REMOTE_LOG_METADATA_TOPIC}: {}", error.name());
                self.note_failure(source, Operation::Metadata, reason);
            }
        }
    }

    pub(super) fn note_failure(&self, id: PartitionId, operation: Operation, reason: String) {
        let (now, mut activity) = (self.now(), self.activity.lock());
        let new = || Failure { reason: String::new(), first_at: now, last_at: now, logged_at: None };
        let failure = activity.failures.entry((id, operation)).or_insert_with(new);
        (failure.reason, failure.last_at) = (reason, now);
        if failure.is_lasting(operation) && failure.logged_at.is_none_or(|at| now - at >= TIER_REPORT_MS) {
            failure.logged_at = Some(now);
            let TierFailure { topic, partition, reason, .. } = self.describe(id, operation, failure);
            tracing::error!(
                topic = topic.as_deref(),
                partition,
                operation = operation.name(),
                reason,
                "tiered storage failed"
            );
        }
    }

    fn describe(&self, (topic_id, partition): PartitionId, operation: Operation, failure: &Failure) -> TierFailure {
        let topic = self.replicas.snapshot().topic_by_id(topic_id).map(|topic| Arc::clone(&topic.name));
        TierFailure { topic, partition, operation, reason: failure.reason.clone() }
    }

    /// Forgets the counters of deleted topics, and the failures that have not recurred.
    pub(super) fn forget_old_activity(&self, now: i64) {
        let (snapshot, mut activity) = (self.replicas.snapshot(), self.activity.lock());
        activity.counters.retain(|topic_id, _| snapshot.topic_by_id(*topic_id).is_some());
        activity
            .failures
            .retain(|_, failure| now - failure.last_at < TIER_REPORT_MS.max(self.interval_ms.saturating_mul(2)));
    }

    pub fn failures(&self) -> Vec<TierFailure> {
        let activity = self.activity.lock();
        let lasting = activity.failures.iter().filter(|((_, operation), failure)| failure.is_lasting(*operation));
        lasting.map(|((id, operation), failure)| self.describe(*id, *operation, failure)).collect()
    }

    /// By the names of the tiered topics with a replica here.
    pub fn topics(&self) -> BTreeMap<Arc<str>, TopicTier> {
        let mut topics = BTreeMap::<_, TopicTier>::new();
        for replica in self.replicas.snapshot().partitions().filter(|replica| replica.has_tier()) {
            let topic = topics.entry(Arc::clone(&replica.topic)).or_default();
            topic.counters = self.activity.lock().counters.get(&replica.id().0).copied().unwrap_or_default();
            if replica.bounds().is_some() {
                let (segments, (lag_segments, lag_bytes)) = (self.segments_of(replica.id()), replica.copy_lag());
                topic.segments += segments.finished().len() as u64;
                topic.bytes += segments.finished_bytes();
                topic.lag_segments += lag_segments;
                topic.lag_bytes += lag_bytes;
            }
        }
        topics
    }
}

impl Failure {
    /// Reads of the metadata fail briefly at each change of its leaders.
    fn is_lasting(&self, operation: Operation) -> bool {
        operation != Operation::Metadata || self.last_at - self.first_at >= TIER_REPORT_MS / 4
    }
}
