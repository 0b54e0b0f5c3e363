//! The topic to which a query writes dead letters.

use std::fmt::Display;

use andiron_client::dead_letter::{BYTES_MAX, DeadLetter};
use andiron_client::{Client, ConsumerRecord, Isolation, MetadataError, OffsetSpec, ReadRange, TopicPartition};
use andiron_streaming::kafka::Subscription;
use andiron_values::{Exception, SparkError};

use crate::create::OwnTopic;

/// The largest `max.message.bytes` that all clusters of Confluent Cloud allow.
const HOSTED_BYTES_MAX: &str = "8388608";

pub(super) fn failed(action: &str, name: &str, error: &dyn Display) -> SparkError {
    SparkError::plain(Exception::Spark, format!("cannot {action} the dead-letter topic '{name}': {error}"))
}

/// A source that read its own letters would reject them again, without end.
pub(super) fn refuse_loop(name: &str, subscription: &Subscription) -> Result<(), SparkError> {
    let is_read = match subscription {
        Subscription::Topics(names) => names.iter().any(|read| read == name),
        Subscription::Assign(partitions) => partitions.iter().any(|at| &*at.topic == name),
        Subscription::Pattern(pattern) => {
            andiron_java::regex::Pattern::new(pattern).is_ok_and(|regex| regex.is_match(name).unwrap_or(false))
        }
    };
    if is_read {
        return Err(SparkError::illegal_argument(format!(
            "the query reads its own dead-letter topic '{name}'; choose another name"
        )));
    }
    Ok(())
}

/// Creates the topic if it is missing.
pub(super) async fn create(client: &Client, name: &str) -> Result<(), SparkError> {
    let (delete, bytes_max) = (("cleanup.policy", "delete"), BYTES_MAX.to_string());
    let [full, hosted] = [bytes_max.as_str(), HOSTED_BYTES_MAX].map(|bytes| [delete, ("max.message.bytes", bytes)]);
    let topic = OwnTopic { name, partitions: None, replicas: None, configs: &[&full, &hosted, &[delete]] };
    topic.create_if_missing(client).await.map_err(|error| failed("create", name, &error))
}

/// Visits at least the letters that were written since a time.
pub async fn read_dead_letters(
    client: &Client,
    name: &str,
    since_ms: i64,
    mut visit: impl FnMut(DeadLetter, &ConsumerRecord),
) -> Result<(), SparkError> {
    let read = async {
        let topic = match client.topic(name).await {
            // Not every broker knows yet a topic that was just created.
            Err(MetadataError::UnknownTopic { .. }) => return Ok(()),
            topic => topic?,
        };
        let partitions: Vec<_> = topic.partitions.iter().map(|it| TopicPartition::new(name, it.partition)).collect();
        let (isolation, since) = (Isolation::ReadUncommitted, OffsetSpec::Timestamp(since_ms.max(0)));
        let starts = client.offsets_or_ends(&partitions, since, isolation).await?;
        let ends = client.offsets_or_ends(&partitions, OffsetSpec::Latest, isolation).await?;

        let ranges = partitions.into_iter().zip(starts).zip(ends);
        let ranges = ranges.map(|((partition, (start, _)), (end, _))| ReadRange { partition, start, end }).collect();
        let mut records = client.read_records(ranges, isolation);
        while let Some(record) = records.next().await? {
            if let Some(letter) = DeadLetter::of(&record) {
                visit(letter, &record);
            }
        }
        Ok::<_, Box<dyn std::error::Error + Send + Sync>>(())
    };
    read.await.map_err(|error| failed("read", name, &error))
}
