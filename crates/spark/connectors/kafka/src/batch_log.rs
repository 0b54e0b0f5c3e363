//! The compacted topic in which the transactional sink keeps the last batch of each query. The offsets of a consumer
//! group could be part of a transaction too, but they expire, and tools would show them as lag.

use std::ops::Range;

use andiron_client::{Client, Isolation, ProducerRecord, ReadRange, TopicPartition};
use andiron_values::SparkError;
use serde::{Deserialize, Serialize};

use crate::create::OwnTopic;
use crate::errors::client_failed;

pub(crate) const TOPIC_PREFIX: &str = "_andiron-sink-";
const TOPIC_LENGTH_MAX: usize = 249;
const REPLICAS: i16 = 3;
const COMPACT: (&str, &str) = ("cleanup.policy", "compact");
const MARKER_RETENTION: (&str, &str) = ("delete.retention.ms", "3600000");
/// Small segments and a short life of transaction markers keep the topic small. Confluent Cloud's segments have at least
/// 50 MiB.
const CONFIGS: &[&[(&str, &str)]] = &[
    &[COMPACT, MARKER_RETENTION, ("segment.bytes", "8388608")],
    &[COMPACT, MARKER_RETENTION, ("segment.bytes", "52428800")],
    &[COMPACT],
];
/// The last batch is nearly always within so many offsets of the end.
const TAIL_OFFSETS: i64 = 100;

/// The value of a record; its key is the id of the query.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct WrittenBatch {
    pub(crate) batch_id: i64,
    /// Tells the batch from one with the same id that a copy of the checkpoint has planned.
    pub(crate) batch_timestamp_ms: i64,
}

impl WrittenBatch {
    /// Stored before a query's first batch.
    pub(crate) const NONE: Self = Self { batch_id: -1, batch_timestamp_ms: 0 };
}

pub(crate) struct BatchLog {
    client: Client,
    partition: TopicPartition,
    query_id: String,
}

/// Ids that differ only in replaced characters share a topic, in which their queries have different keys.
pub(crate) fn topic_name(transactional_id: &str) -> String {
    let legal = transactional_id.chars().map(|c| if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' });
    TOPIC_PREFIX.chars().chain(legal).take(TOPIC_LENGTH_MAX).collect()
}

impl BatchLog {
    pub(crate) fn new(client: Client, transactional_id: &str, query_id: &str) -> Self {
        Self { client, partition: TopicPartition::new(topic_name(transactional_id), 0), query_id: query_id.to_owned() }
    }

    pub(crate) fn topic(&self) -> &str {
        &self.partition.topic
    }

    pub(crate) fn record<'a>(&'a self, value: &'a [u8]) -> ProducerRecord<'a> {
        ProducerRecord {
            topic: self.topic(),
            partition: Some(self.partition.partition),
            key: Some(self.query_id.as_bytes()),
            value: Some(value),
            ..ProducerRecord::default()
        }
    }

    pub(crate) async fn create_if_missing(&self) -> Result<(), SparkError> {
        let topic = OwnTopic { name: self.topic(), partitions: Some(1), replicas: Some(REPLICAS), configs: CONFIGS };
        let remedy = "Create it with one partition and cleanup.policy=compact.";
        topic.create_if_missing(&self.client).await.map_err(|e| self.failed("create", &format!("{e}\n{remedy}")))
    }

    /// The query's last committed record. Waits for the transactions that are open at the time of the call.
    pub(crate) async fn last(&self) -> Result<Option<WrittenBatch>, SparkError> {
        let ranges = self.client.offset_ranges(std::slice::from_ref(&self.partition), Isolation::ReadUncommitted).await;
        let Range { start, end } = ranges.map_err(|e| self.failed("read", &e))?.pop().unwrap_or_default();
        let tail = start.max(end - TAIL_OFFSETS);
        match self.last_within(tail..end).await? {
            None => self.last_within(start..tail).await,
            found => Ok(found),
        }
    }

    async fn last_within(&self, Range { start, end }: Range<i64>) -> Result<Option<WrittenBatch>, SparkError> {
        let range = (start < end).then(|| ReadRange { partition: self.partition.clone(), start, end });
        let mut last = None;
        let mut records = self.client.read_records(Vec::from_iter(range), Isolation::ReadCommitted);
        while let Some(record) = records.next().await.map_err(|e| self.failed("read", &e))? {
            if record.key.as_deref() == Some(self.query_id.as_bytes()) {
                last = record.value;
            }
        }
        last.map(|value| serde_json::from_slice(&value).map_err(|e| self.failed("read", &e))).transpose()
    }

    fn failed(&self, action: &str, error: &dyn std::fmt::Display) -> SparkError {
        let topic = self.topic();
        let message = format!("Cannot {action} the topic {topic}, in which the sink keeps its batch numbers: {error}");
        client_failed("org.apache.kafka.common.KafkaException", &message)
    }
}
