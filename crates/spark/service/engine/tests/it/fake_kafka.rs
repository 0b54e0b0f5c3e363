//! An in-memory Kafka for tests. Records can be appended to a partition and deleted from its start.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use andiron_client::cluster::PartitionInfo;
use andiron_client::{
    BatchRun, FetchError, Isolation, ListOffsetsError, ListedOffset, MetadataError, OffsetSpec, Producer, ReadRange,
    TopicIds, TopicInfo, TopicPartition, Topics,
};
use andiron_connector_api::kafka_access::{KafkaAccess, KafkaConnector, RunStream};
use andiron_protocol::batch::{BatchBuilder, BatchOptions};
use andiron_protocol::compression::Codec;
use andiron_values::SparkError;
use async_trait::async_trait;
use futures::StreamExt;
use indexmap::IndexMap;
use parking_lot::Mutex;

/// Timestamp, key, value.
type StoredRecord = (i64, Option<Vec<u8>>, Option<Vec<u8>>);

/// Records of a partition, the first of them at `start`.
#[derive(Debug, Default, Clone)]
struct Partition {
    start: i64,
    records: Vec<StoredRecord>,
}

impl Partition {
    fn end(&self) -> i64 {
        self.start + self.records.len() as i64
    }
}

/// The faults to inject, and the settings that the engine passed.
#[derive(Debug, Default)]
pub(crate) struct Faults {
    /// The number of metadata requests that fail with an unknown topic.
    pub(crate) unknown_topics: u32,
    /// The number of offset requests that report a log end seven records too early.
    pub(crate) earlier_ends: u32,
    pub(crate) properties: IndexMap<String, String>,
    pub(crate) poll_timeout: Option<Duration>,
}

#[derive(Debug, Default, Clone)]
pub(crate) struct FakeKafka {
    topics: Arc<Mutex<BTreeMap<String, Vec<Partition>>>>,
    faults: Arc<Mutex<Faults>>,
}

/// Decrements a counter; true unless it was zero.
fn take_fault(left: &mut u32) -> bool {
    let is_due = *left > 0;
    *left = left.saturating_sub(1);
    is_due
}

/// The number of records in a batch. It is small, so that ranges begin and end within batches.
const BATCH_RECORDS: usize = 7;

impl FakeKafka {
    pub(crate) fn faults<T>(&self, act: impl FnOnce(&mut Faults) -> T) -> T {
        act(&mut self.faults.lock())
    }

    pub(crate) fn topic(&self, name: &str, partitions: usize) {
        self.topics.lock().entry(name.to_owned()).or_default().resize(partitions, Partition::default());
    }

    pub(crate) fn append(&self, topic: &str, partition: usize, values: impl IntoIterator<Item = String>) {
        let mut topics = self.topics.lock();
        let partition = &mut topics.get_mut(topic).unwrap()[partition];
        for value in values {
            let time = 1_700_000_000_000 + partition.end();
            partition.records.push((time, Some(b"k".to_vec()), Some(value.into_bytes())));
        }
    }

    pub(crate) fn delete_before(&self, topic: &str, partition: usize, offset: i64) {
        let mut topics = self.topics.lock();
        let partition = &mut topics.get_mut(topic).unwrap()[partition];
        partition.records.drain(..(offset - partition.start) as usize);
        partition.start = offset;
    }

    fn runs(&self, range: &ReadRange) -> Vec<Result<BatchRun, FetchError>> {
        let topics = self.topics.lock();
        let at = &range.partition;
        let Some(partition) = topics.get(at.topic.as_ref()).and_then(|p| p.get(at.partition as usize)) else {
            let topic = at.topic.to_string();
            return vec![Err(FetchError::Metadata(MetadataError::UnknownTopic { topic }))];
        };

        if range.start < partition.start || range.end > partition.end() {
            return vec![Err(FetchError::OffsetOutOfRange {
                partition: at.clone(),
                offset: range.start,
                log_start_offset: partition.start,
                high_watermark: partition.end(),
            })];
        }

        let mut runs = Vec::new();
        for (number, records) in partition.records.chunks(BATCH_RECORDS).enumerate() {
            let base = partition.start + (number * BATCH_RECORDS) as i64;
            let next = base + records.len() as i64;
            if next <= range.start || base >= range.end {
                continue;
            }
            let codec = if number % 2 == 0 { Codec::None } else { Codec::Zstd };
            let mut batch = BatchBuilder::new(BatchOptions { codec, base_offset: base, ..BatchOptions::default() });
            for (time, key, value) in records {
                batch.append(*time, key.as_deref(), value.as_deref());
            }
            runs.push(Ok(BatchRun {
                records: batch.build().unwrap(),
                from: range.start.max(base),
                until: range.end.min(next),
                high_watermark: partition.end(),
            }));
        }
        runs
    }
}

#[async_trait]
impl KafkaAccess for FakeKafka {
    async fn topics(&self, selection: &Topics) -> Result<Vec<Arc<TopicInfo>>, MetadataError> {
        let topics = self.topics.lock();
        let names: Vec<String> = match selection {
            Topics::Names(names) => names.clone(),
            Topics::Pattern(pattern) => {
                let pattern = regex::Regex::new(&format!("^(?:{pattern})$")).unwrap();
                topics.keys().filter(|t| pattern.is_match(t)).cloned().collect()
            }
            Topics::All => topics.keys().cloned().collect(),
        };
        if let Some(topic) = names.first().filter(|_| self.faults(|faults| take_fault(&mut faults.unknown_topics))) {
            return Err(MetadataError::UnknownTopic { topic: topic.clone() });
        }

        names
            .into_iter()
            .map(|name| {
                let Some(partitions) = topics.get(&name) else {
                    return Err(MetadataError::UnknownTopic { topic: name });
                };
                let partitions = (0..partitions.len() as i32).map(|partition| PartitionInfo {
                    partition,
                    leader: 1,
                    leader_epoch: 0,
                    replicas: vec![1],
                    in_sync: vec![1],
                    offline: Vec::new(),
                });
                Ok(Arc::new(TopicInfo {
                    name: name.into(),
                    id: uuid::Uuid::nil(),
                    internal: false,
                    partitions: partitions.collect(),
                }))
            })
            .collect()
    }

    async fn list_offsets(
        &self,
        requests: &[(TopicPartition, OffsetSpec)],
        _isolation: Isolation,
    ) -> Result<Vec<ListedOffset>, ListOffsetsError> {
        let topics = self.topics.lock();
        let latest = requests.iter().any(|(_, spec)| *spec == OffsetSpec::Latest);
        let behind = if latest && self.faults(|faults| take_fault(&mut faults.earlier_ends)) { 7 } else { 0 };
        requests
            .iter()
            .map(|(at, spec)| {
                let partition =
                    topics.get(at.topic.as_ref()).and_then(|p| p.get(at.partition as usize)).ok_or_else(|| {
                        ListOffsetsError::Metadata(MetadataError::UnknownTopic { topic: at.topic.to_string() })
                    })?;
                let offset = match spec {
                    OffsetSpec::Earliest => Some(partition.start),
                    OffsetSpec::Latest | OffsetSpec::MaxTimestamp => Some(partition.end() - behind),
                    OffsetSpec::Timestamp(time) => partition
                        .records
                        .iter()
                        .position(|(at, _, _)| at >= time)
                        .map(|index| partition.start + index as i64),
                };
                Ok(ListedOffset { offset, timestamp: -1, leader_epoch: -1 })
            })
            .collect()
    }

    fn read(
        &self,
        ranges: Vec<ReadRange>,
        _ids: &TopicIds,
        _isolation: Isolation,
        poll_timeout: Duration,
    ) -> Vec<RunStream> {
        self.faults(|faults| faults.poll_timeout = Some(poll_timeout));
        ranges.iter().map(|range| futures::stream::iter(self.runs(range)).boxed()).collect()
    }
}

impl KafkaConnector for FakeKafka {
    fn access(&self, properties: &IndexMap<String, String>) -> Result<Arc<dyn KafkaAccess>, SparkError> {
        self.faults(|faults| faults.properties.clone_from(properties));
        Ok(Arc::new(self.clone()))
    }

    fn producer(&self, _properties: &IndexMap<String, String>) -> Result<Producer, SparkError> {
        Err(SparkError::unsupported("producing to Kafka in memory"))
    }
}
