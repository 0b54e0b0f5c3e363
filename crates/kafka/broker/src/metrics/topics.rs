//! The traffic of each topic: Kafka's `BrokerTopicMetrics`.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use andiron_protocol::frame::fetch::FetchPartition;
use andiron_protocol::{ErrorCode, Uuid};
use andiron_storage::AppendInfo;

use super::instruments::Counter;
use super::{Exposition, Labels};
use crate::errors;
use crate::partition::{Partition, PartitionAppendError};
use crate::topics::MetadataCache;

/// Shared by a topic's replicas on this node, so that no counter falls when one of them is moved away.
#[derive(Default)]
pub(crate) struct TopicCounters {
    messages_in: Counter,
    bytes_in: Counter,
    bytes_out: Counter,
    appends: Counter,
    failed_appends: Counter,
    fetches: Counter,
    failed_fetches: Counter,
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
    pub(crate) fn record_fetch<F>(&self, response: &FetchPartition<F>) {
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
pub(crate) struct Topics(Mutex<HashMap<Uuid, Weak<TopicCounters>>>);

impl Topics {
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

/// The bytes in and out of all topics.
pub(super) fn bytes(snapshot: &MetadataCache) -> (u64, u64) {
    let sum = |select: fn(&TopicCounters) -> &Counter| {
        one_replica_each(snapshot).map(|replica| select(&replica.traffic).get()).sum()
    };
    (sum(|topic| &topic.bytes_in), sum(|topic| &topic.bytes_out))
}

fn one_replica_each(snapshot: &MetadataCache) -> impl Iterator<Item = &Arc<Partition>> {
    snapshot.topics.values().filter_map(|topic| topic.partitions.iter().flatten().next())
}

pub(super) fn write(snapshot: &MetadataCache, out: &mut Exposition) {
    let replicas = one_replica_each(snapshot);
    let topics: Vec<_> = replicas.map(|replica| (Labels::of("topic", &replica.topic), &replica.traffic)).collect();
    let mut family = |name: &str, help: &str, select: fn(&TopicCounters) -> &Counter| {
        out.counter(&format!("kafka_server_brokertopicmetrics_{name}_total"), help)
            .series(topics.iter().map(|(labels, counters)| (labels, select(counters).get())));
    };

    family("messagesin", "Records appended as leader.", |topic| &topic.messages_in);
    family("bytesin", "Bytes appended as leader.", |topic| &topic.bytes_in);
    family("bytesout", "Bytes sent to consumers.", |topic| &topic.bytes_out);
    family("totalproducerequests", "Appends to a partition.", |topic| &topic.appends);
    family("failedproducerequests", "Appends that failed.", |topic| &topic.failed_appends);
    family("totalfetchrequests", "Reads of a partition by consumers.", |topic| &topic.fetches);
    family("failedfetchrequests", "Reads by consumers that failed in the log.", |topic| &topic.failed_fetches);
}
