//! The records of `__remote_log_metadata`. The tagged fields from 32,000 on are Andiron's; Apache Kafka skips them.

use andiron_protocol::murmur::murmur2;
use andiron_protocol::schema::{Bytes, Json, Message as _, SchemaError, ToJson as _, get_uvarint, put_uvarint};
use andiron_protocol::{Uuid, message};

use crate::{RemoteSegment, SegmentState};

const FRAME_VERSION: u32 = 1;

message! {
    /// A copy has started.
    pub struct RemoteLogSegmentMetadataRecord(versions 0..=0, flexible 0..) {
        remote_log_segment_id: SegmentId [0..],
        start_offset: i64 [0..],
        /// Inclusive.
        end_offset: i64 [0..],
        broker_id: i32 [0..],
        max_timestamp_ms: i64 [0..],
        event_timestamp_ms: i64 [0..],
        segment_leader_epochs: Vec<EpochEntry> [0..],
        segment_size_in_bytes: i32 [0..],
        custom_metadata: Option<Bytes> [0..],
        remote_log_segment_state: i8 [0..],
        txn_index_empty: bool [0.., tag 0],
        /// An offset of the cluster's metadata log at which the topic existed, from before the records were taken.
        metadata_offset: i64 [0.., tag 32_000] = -1,
    }
    /// A segment has a new state.
    pub struct RemoteLogSegmentMetadataUpdateRecord(versions 0..=0, flexible 0..) {
        remote_log_segment_id: SegmentId [0..],
        broker_id: i32 [0..],
        event_timestamp_ms: i64 [0..],
        custom_metadata: Option<Bytes> [0..],
        remote_log_segment_state: i8 [0..],
        /// The log start offset from this record on.
        log_start_offset: i64 [0.., tag 32_000] = -1,
        /// The epoch of the leader that has decided on it.
        leader_epoch: i32 [0.., tag 32_001] = -1,
        /// Of a finished copy.
        min_timestamp_ms: i64 [0.., tag 32_002] = -1,
        /// Of a finished copy: the CRC-32C of its five indexes and of its minimum timestamps.
        checksums: Vec<i32> [0.., tag 32_003],
        /// Of a segment that goes because its tier was turned off: the offset after it.
        ended_offset: i64 [0.., tag 32_004],
    }
    /// Kafka defines it, but writes none.
    pub struct RemotePartitionDeleteMetadataRecord(versions 0..=0, flexible 0..) {
        topic_id_partition: TopicIdPartition [0..],
        broker_id: i32 [0..],
        event_timestamp_ms: i64 [0..],
        remote_partition_delete_state: i8 [0..],
    }
    pub struct SegmentId(part) {
        topic_id_partition: TopicIdPartition [0..],
        id: Uuid [0..],
    }
    pub struct TopicIdPartition(part) {
        name: String [0..],
        id: Uuid [0..],
        partition: i32 [0..],
    }
    pub struct EpochEntry(part) {
        leader_epoch: i32 [0..],
        offset: i64 [0..],
    }
}

/// The value of a record; there is no key.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    Segment(RemoteLogSegmentMetadataRecord),
    Update(RemoteLogSegmentMetadataUpdateRecord),
    PartitionDelete(RemotePartitionDeleteMetadataRecord),
}

/// The broker that writes a record, and its time.
#[derive(Clone, Copy, Debug)]
pub struct Author {
    pub broker_id: i32,
    pub timestamp: i64,
}

/// A log start offset, and the epoch of the leader that has decided on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogStart {
    pub offset: i64,
    pub leader_epoch: i32,
}

impl Record {
    pub fn copy_started(segment: &RemoteSegment, author: Author) -> Record {
        let epochs = segment.epochs.iter().map(|&(leader_epoch, offset)| EpochEntry { leader_epoch, offset });
        Record::Segment(RemoteLogSegmentMetadataRecord {
            remote_log_segment_id: segment_id(segment),
            start_offset: segment.offsets.start,
            end_offset: segment.offsets.end - 1,
            broker_id: author.broker_id,
            max_timestamp_ms: segment.max_timestamp,
            event_timestamp_ms: author.timestamp,
            segment_leader_epochs: epochs.collect(),
            segment_size_in_bytes: segment.bytes as i32,
            custom_metadata: None,
            remote_log_segment_state: SegmentState::CopyStarted as i8,
            txn_index_empty: !segment.has_aborted,
            metadata_offset: segment.metadata_offset.unwrap_or(-1),
        })
    }

    pub fn update(segment: &RemoteSegment, state: SegmentState, start: Option<LogStart>, author: Author) -> Record {
        Record::Update(Self::new_state(segment, state, start, author))
    }

    /// Starts the deletion of a segment whose topic or tier has ended.
    pub fn ended(segment: &RemoteSegment, author: Author) -> Record {
        let update = Self::new_state(segment, SegmentState::DeleteStarted, None, author);
        Record::Update(RemoteLogSegmentMetadataUpdateRecord { ended_offset: segment.offsets.end, ..update })
    }

    fn new_state(
        segment: &RemoteSegment,
        state: SegmentState,
        start: Option<LogStart>,
        author: Author,
    ) -> RemoteLogSegmentMetadataUpdateRecord {
        let summary = segment.summary.filter(|_| state == SegmentState::CopyFinished);
        RemoteLogSegmentMetadataUpdateRecord {
            remote_log_segment_id: segment_id(segment),
            broker_id: author.broker_id,
            event_timestamp_ms: author.timestamp,
            custom_metadata: None,
            remote_log_segment_state: state as i8,
            log_start_offset: start.map_or(-1, |start| start.offset),
            leader_epoch: start.map_or(-1, |start| start.leader_epoch),
            min_timestamp_ms: summary.map_or(-1, |summary| summary.min_timestamp),
            checksums: summary.iter().flat_map(|summary| summary.checksums).map(u32::cast_signed).collect(),
            ended_offset: 0,
        }
    }

    /// The topic id and the index of the partition that it concerns.
    pub fn partition(&self) -> (Uuid, i32) {
        let named = match self {
            Record::Segment(record) => &record.remote_log_segment_id.topic_id_partition,
            Record::Update(record) => &record.remote_log_segment_id.topic_id_partition,
            Record::PartitionDelete(record) => &record.topic_id_partition,
        };
        (named.id, named.partition)
    }

    pub fn encode(&self) -> Result<Vec<u8>, SchemaError> {
        let (key, body) = match self {
            Record::Segment(record) => (0, record.to_vec(0)?),
            Record::Update(record) => (1, record.to_vec(0)?),
            Record::PartitionDelete(record) => (2, record.to_vec(0)?),
        };
        let mut out = Vec::new();
        [FRAME_VERSION, key, 0].into_iter().for_each(|number| put_uvarint(number, &mut out));
        out.extend(body);
        Ok(out)
    }

    pub fn decode(mut value: &[u8]) -> Result<Record, SchemaError> {
        let from = &mut value;
        let (frame, key, version) = (get_uvarint(from)?, get_uvarint(from)?, get_uvarint(from)?);
        let version = i16::try_from(version).unwrap_or(i16::MAX);
        match (frame, key) {
            (FRAME_VERSION, 0) => RemoteLogSegmentMetadataRecord::decode(version, from).map(Record::Segment),
            (FRAME_VERSION, 1) => RemoteLogSegmentMetadataUpdateRecord::decode(version, from).map(Record::Update),
            (FRAME_VERSION, 2) => {
                RemotePartitionDeleteMetadataRecord::decode(version, from).map(Record::PartitionDelete)
            }
            _ => Err(SchemaError::Version { name: "a record of this type", version: version.into() }),
        }
    }

    pub fn to_json(&self) -> Json {
        match self {
            Record::Segment(record) => record.to_json(0),
            Record::Update(record) => record.to_json(0),
            Record::PartitionDelete(record) => record.to_json(0),
        }
    }
}

fn segment_id(segment: &RemoteSegment) -> SegmentId {
    let (id, partition) = segment.partition;
    SegmentId {
        topic_id_partition: TopicIdPartition { name: segment.topic.to_string(), id, partition },
        id: segment.id,
    }
}

/// Which of the metadata topic's `count` partitions has the records of a partition (`RemoteLogMetadataTopicPartitioner`).
pub fn metadata_partition((topic_id, index): (Uuid, i32), count: i32) -> i32 {
    let (high, low) = topic_id.as_u64_pair();
    let parts = [(low ^ (low >> 32)) as i32, (high ^ (high >> 32)) as i32, index];
    let hash = parts.into_iter().fold(1_i32, |hash, part| hash.wrapping_mul(31).wrapping_add(part));
    (murmur2(&hash.to_be_bytes()) & i32::MAX) % count.max(1)
}
