//! The objects of a segment. Three are those of Aiven's plug-in, without compression and encryption; the fourth is Andiron's.

use std::ops::Range;

use andiron_protocol::KafkaUuid as _;
use serde_json::{Value, json};

use crate::RemoteSegment;
use crate::records::Author;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Object {
    /// The batches, unchanged.
    Log,
    /// Each [`Index`], one after the other.
    Indexes,
    /// JSON with the places of the indexes.
    Manifest,
    /// For each block of batches the offset after it and its minimum timestamp, as two big-endian 64-bit numbers.
    Timestamps,
}

/// Files of Kafka's log directory, in their order in [`Object::Indexes`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Index {
    Offset,
    Time,
    ProducerSnapshot,
    LeaderEpoch,
    Transaction,
}

/// The manifest's names of the indexes.
const INDEX_NAMES: [&str; 5] = ["offset", "timestamp", "producerSnapshot", "leaderEpoch", "transaction"];

impl RemoteSegment {
    pub fn key(&self, object: Object) -> String {
        let suffix = match object {
            Object::Log => "log",
            Object::Indexes => "indexes",
            Object::Manifest => "rsm-manifest",
            Object::Timestamps => "timestamps",
        };
        let (topic_id, index) = self.partition;
        format!(
            "{}-{}/{index}/{:020}-{}.{suffix}",
            self.topic,
            topic_id.to_kafka(),
            self.offsets.start,
            self.id.to_kafka()
        )
    }

    pub fn keys(&self) -> [String; 4] {
        [Object::Log, Object::Indexes, Object::Manifest, Object::Timestamps].map(|object| self.key(object))
    }
}

pub(crate) fn manifest(segment: &RemoteSegment, index_sizes: [usize; 5], chunk_bytes: u32, author: Author) -> Vec<u8> {
    let (mut indexes, mut position) = (serde_json::Map::new(), 0);
    for (name, size) in INDEX_NAMES.into_iter().zip(index_sizes) {
        let is_absent = name == INDEX_NAMES[Index::Transaction as usize] && size == 0;
        indexes
            .insert(name.to_owned(), if is_absent { Value::Null } else { json!({"position": position, "size": size}) });
        position += size;
    }
    let (topic_id, partition) = segment.partition;
    let epochs = segment.epochs.iter().map(|(epoch, offset)| (epoch.to_string(), json!(offset)));
    let last_chunk_bytes = segment.bytes.checked_sub(1).map_or(0, |last| last % u64::from(chunk_bytes) + 1);
    let manifest = json!({
        "version": "1",
        "chunkIndex": {
            "type": "fixed",
            "originalChunkSize": chunk_bytes,
            "originalFileSize": segment.bytes,
            "transformedChunkSize": chunk_bytes,
            "finalTransformedChunkSize": last_chunk_bytes,
        },
        "segmentIndexes": indexes,
        "compression": false,
        "remoteLogSegmentMetadata": {
            "remoteLogSegmentId": {
                "topicIdPartition": {
                    "topicId": topic_id.to_kafka(),
                    "topicPartition": {"topic": &*segment.topic, "partition": partition},
                },
                "id": segment.id.to_kafka(),
            },
            "startOffset": segment.offsets.start,
            "endOffset": segment.offsets.end - 1,
            "maxTimestampMs": segment.max_timestamp,
            "brokerId": author.broker_id,
            "eventTimestampMs": author.timestamp,
            "segmentLeaderEpochs": epochs.collect::<serde_json::Map<_, _>>(),
        },
    });
    manifest.to_string().into_bytes()
}

/// The place of an index in [`Object::Indexes`]. The error says why the segment cannot be read.
pub(crate) fn find_index(manifest: &[u8], index: Index) -> Result<Range<u64>, String> {
    let manifest: Value = serde_json::from_slice(manifest).map_err(|error| format!("it is not JSON: {error}"))?;
    if manifest["version"] != "1" {
        return Err("its version is not 1".to_owned());
    } else if manifest["compression"] != false || !manifest["encryption"].is_null() {
        return Err("the segment is compressed or encrypted, which is not supported".to_owned());
    }
    let name = INDEX_NAMES[index as usize];
    let place = &manifest["segmentIndexes"][name];
    match (place["position"].as_u64(), place["size"].as_u64()) {
        (Some(position), Some(size)) if position.max(size) <= i32::MAX as u64 => Ok(position..position + size),
        _ if index == Index::Transaction && place.is_null() => Ok(0..0),
        _ => Err(format!("it has no place for the index {name}")),
    }
}
