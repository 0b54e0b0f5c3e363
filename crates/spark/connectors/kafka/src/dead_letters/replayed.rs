//! The records whose dead letters were replayed. After a rewind a query skips them as it did before, and reads their copies.
//!
//! A copy is in its record's partition, and was written in a transaction of another producer. It equals the record also in the
//! timestamp and the headers, except for [`REPLAYED_FROM`], which earlier builds did not add. The first batch after a rewind
//! searches for copies and stores the result, so that a batch which runs again has the same rows.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::error::Error;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use andiron_client::dead_letter::{DeadLetter, REPLAYED_FROM, own_header_count};
use andiron_client::{BatchRun, Client, ConsumerRecord, Isolation, ReadRange};
use andiron_connector_api::checkpoint::{CheckpointStore, unreadable};
use andiron_connector_api::connector::BoundedRows;
use andiron_connector_api::connector::rewind::dead_letter_topics;
use andiron_protocol::KafkaUuid as _;
use andiron_protocol::batch::{BatchHeader, Batches};
use andiron_streaming::kafka::TopicPartition;
use andiron_values::{Exception, SparkError};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::topic::read_dead_letters;
use crate::scan::{KafkaTable, Skipped};

/// In the folder of a source, followed by the batch with which a rewind has closed the logs.
const REPLAYED: &str = "replayed.";

/// It is stored as JSON.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Originals {
    topic: String,
    topic_id: Option<String>,
    partition: i32,
    offsets: BTreeSet<i64>,
}

pub(crate) struct Replayed {
    checkpoint: CheckpointStore,
    source: usize,
    closing_batch: i64,
    letter_topics: Vec<String>,
    /// None before the run's first batch.
    originals: Option<Vec<Originals>>,
}

impl Replayed {
    /// None unless the source has had dead-letter topics before a rewind.
    pub async fn open(checkpoint: &CheckpointStore, source: usize) -> Result<Option<Self>, SparkError> {
        let Some((closing_batch, letter_topics)) = dead_letter_topics(checkpoint, source).await? else {
            return Ok(None);
        };
        Ok(Some(Self { checkpoint: checkpoint.clone(), source, closing_batch, letter_topics, originals: None }))
    }

    /// Returns the rows without the records whose copies take their place.
    pub async fn skip(&mut self, rows: BoundedRows) -> Result<BoundedRows, SparkError> {
        let table = super::table_of(&rows)?;
        if self.originals.is_none() {
            self.originals = Some(self.load(table).await?);
        }
        let mut skipped = Skipped::new();
        for originals in self.originals.iter().flatten().filter(|it| it.topic_id == topic_id(table, &it.topic)) {
            let at = TopicPartition::new(&*originals.topic, originals.partition);
            for range in table.ranges().iter().filter(|range| range.at == at) {
                skipped.entry(at.clone()).or_default().extend(originals.offsets.range(range.start..range.end));
            }
        }
        Ok(BoundedRows { table: Arc::new(table.skipping(skipped)), ..rows })
    }

    async fn load(&self, table: &KafkaTable) -> Result<Vec<Originals>, SparkError> {
        let (store, folder) = self.checkpoint.source_folder(self.source);
        let key = format!("{folder}/{REPLAYED}{}", self.closing_batch);
        if store.file(&key).await?.is_none() {
            let found = self.search(table).await?;
            store.put_if_absent(&key, json!(found).to_string().into_bytes(), &[]).await?;
        }
        // Another run may have been faster.
        let content = store.get(&key).await?.unwrap_or_default();
        serde_json::from_slice(&content).map_err(|error| unreadable(&format!("{key} is malformed: {error}")))
    }

    async fn search(&self, table: &KafkaTable) -> Result<Vec<Originals>, SparkError> {
        let Some(network) = &table.settings().network else { return Ok(Vec::new()) };
        let mut rejected = BTreeMap::<TopicPartition, HashMap<u64, EqualRecords>>::new();
        for name in &self.letter_topics {
            let add = |letter: DeadLetter, record: &ConsumerRecord| {
                let digest = digest(record, letter.timestamp, own_header_count(record));
                let of_partition = rejected.entry(TopicPartition::new(letter.topic, letter.partition)).or_default();
                of_partition.entry(digest).or_default().rejected.insert(letter.offset);
            };
            read_dead_letters(&network.client, name, 0, add).await?;
        }

        let mut found = Vec::new();
        for (at, mut groups) in rejected {
            let starts = table.ranges().iter().filter(|range| range.at == at).map(|range| range.start);
            let topic_id = topic_id(table, &at.topic);
            // Other queries may use the same dead-letter topic.
            let Some(start) = starts.min().or(topic_id.as_ref().map(|_| 0)) else { continue };
            groups.retain(|_, group| group.rejected.last().is_some_and(|last| *last >= start));
            let offsets = find_copied(&network.client, &at, groups).await.map_err(|error| {
                SparkError::plain(Exception::Spark, format!("cannot search {at} for replayed dead letters: {error}"))
            })?;
            if !offsets.is_empty() {
                found.push(Originals { topic: at.topic.to_string(), topic_id, partition: at.partition, offsets });
            }
        }
        Ok(found)
    }
}

fn topic_id(table: &KafkaTable, topic: &str) -> Option<String> {
    table.settings().topic_ids.get(topic).map(|id| id.to_kafka())
}

fn digest(record: &ConsumerRecord, timestamp: i64, header_count: usize) -> u64 {
    let mut hasher = DefaultHasher::new();
    let headers = Vec::from_iter(record.headers[..header_count].iter().filter(|(key, _)| key != REPLAYED_FROM));
    (timestamp, &record.key, &record.value, headers).hash(&mut hasher);
    hasher.finish()
}

/// The records of a partition that have the same digest. A copy may have been rejected and replayed again.
#[derive(Default)]
struct EqualRecords {
    /// The offsets that dead letters name.
    rejected: BTreeSet<i64>,
    /// Those that the search has passed, and for which it has found no copy.
    uncopied: BTreeSet<i64>,
    /// The producer of the first.
    producer_id: Option<i64>,
}

impl EqualRecords {
    /// Takes the next record. Returns the offset of its original if it is a copy.
    fn add(&mut self, offset: i64, batch: &BatchHeader) -> Option<i64> {
        let first_producer_id = *self.producer_id.get_or_insert(batch.producer_id);
        let is_copy = batch.attributes.is_transactional() && batch.producer_id != first_producer_id;
        let original = if is_copy { self.uncopied.pop_first() } else { None };
        if self.rejected.contains(&offset) {
            self.uncopied.insert(offset);
        }
        original
    }
}

/// Reads a partition from its first rejected record on. Returns the offsets of those that have a committed copy.
async fn find_copied(
    client: &Client,
    at: &TopicPartition,
    mut groups: HashMap<u64, EqualRecords>,
) -> Result<BTreeSet<i64>, Box<dyn Error + Send + Sync>> {
    let mut copied = BTreeSet::new();
    let rejected = BTreeSet::from_iter(groups.values().flat_map(|group| &group.rejected).copied());
    let Some(&first) = rejected.first() else { return Ok(copied) };
    // The letters may be of an earlier topic of this name.
    let Some(topic) = crate::lookup::find(client, &at.topic).await? else { return Ok(copied) };
    if topic.partitions.iter().all(|it| it.partition != at.partition) {
        return Ok(copied);
    }
    let partition = andiron_client::TopicPartition::new(&*at.topic, at.partition);
    let stored = client.offset_ranges(std::slice::from_ref(&partition), Isolation::ReadCommitted).await?;
    let Some(stored) = stored.first().filter(|stored| first < stored.end) else { return Ok(copied) };

    let range = ReadRange { partition: partition.clone(), start: first.max(stored.start), end: stored.end };
    let Some(mut reader) = client.read(vec![range], Isolation::ReadCommitted).pop() else { return Ok(copied) };
    while let Some(run) = reader.next().await.transpose()? {
        for batch in Batches::new(&run.records) {
            let batch = batch?;
            let header = &batch.header;
            let next_rejected = rejected.range(header.base_offset..).next();
            if !header.attributes.is_transactional() && next_rejected.is_none_or(|next| *next > header.last_offset()) {
                continue;
            }
            let single = BatchRun { records: run.records.slice_ref(batch.bytes), ..run.clone() };
            for record in single.decode(&partition) {
                let record = record?;
                let group = groups.get_mut(&digest(&record, record.timestamp, record.headers.len()));
                copied.extend(group.and_then(|group| group.add(record.offset, header)));
            }
        }
    }
    Ok(copied)
}
