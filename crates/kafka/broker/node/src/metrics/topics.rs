//! The series of each topic: Kafka's `BrokerTopicMetrics`.

use std::sync::Arc;

use andiron_broker_context::metrics::{Counter, Exposition, Labels};
use andiron_broker_partitions::partition::Partition;
use andiron_broker_partitions::topics::MetadataCache;
use andiron_broker_partitions::traffic::TopicCounters;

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
    family(
        "totalfetchrequests",
        "Reads of a partition by consumers. A fetch session skips those without a change.",
        |topic| &topic.fetches,
    );
    family("failedfetchrequests", "Reads by consumers that failed in the log.", |topic| &topic.failed_fetches);
}
