//! Counts the traffic of each topic.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use andiron_broker_context::metrics::Counter;
use andiron_protocol::frame::fetch::FetchPartition;
use andiron_protocol::{ErrorCode, Uuid};
use andiron_storage::AppendInfo;

use crate::errors::{self, PartitionAppendError};

/// Shared by a topic's replicas on this node, so that no counter falls when one of them is moved away.
#[derive(Default)]
pub struct TopicCounters {
    pub messages_in: Counter,
    pub bytes_in: Counter,
    pub bytes_out: Counter,
    pub appends: Counter,
    pub failed_appends: Counter,
    pub fetches: Counter,
    pub failed_fetches: Counter,
}

impl TopicCounters {
    pub(crate) fn record_append(&self, result: &Result<AppendInfo, PartitionAppendError>) {
        self.appends.add(1);
        match result {
            Ok(appended) => {
                self.messages_in.add(appended.records.into());
                self.bytes_in.add(appended.bytes);
            }
            // Kafka counts the same refusals as failures for which it reports the log start offset.
            Err(refused) => self.failed_appends.add(errors::tells_log_start(refused).into()),
        }
    }

    /// Counts one partition of a response to a consumer.
    pub fn record_fetch<F>(&self, response: &FetchPartition<F>) {
        self.fetches.add(1);
        if matches!(response.error, ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage) {
            self.failed_fetches.add(1);
        } else if !response.records.is_empty() {
            self.bytes_out.add(response.record_bytes() as u64);
        }
    }
}

/// Finds the counters for a replica that is opened.
#[derive(Default)]
pub(crate) struct Traffic(Mutex<HashMap<Uuid, Weak<TopicCounters>>>);

impl Traffic {
    pub(crate) fn counters(&self, topic: Uuid) -> Arc<TopicCounters> {
        let mut topics = self.0.lock();
        if let Some(counters) = topics.get(&topic).and_then(Weak::upgrade) {
            return counters;
        }

        // Deleted topics are removed before the table grows.
        if topics.len() == topics.capacity() {
            topics.retain(|_, counters| counters.strong_count() > 0);
        }
        let counters = Arc::default();
        topics.insert(topic, Arc::downgrade(&counters));
        counters
    }
}
