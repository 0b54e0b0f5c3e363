//! What a partition of the metadata topic says up to one of its batches, as the bytes of a local file. It only saves time: a
//! broker that cannot use it reads the partition from its start.

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_protocol::batch::BatchHeader;
use andiron_protocol::crc::crc32c;
use andiron_protocol::schema::{Bytes, Message as _, SchemaError};
use andiron_protocol::{Uuid, message};

use crate::records::{Author, LogStart, Record};
use crate::{FOREIGN, RemoteSegments, SegmentState};

const VERSION: u8 = 0;

/// By topic id and index.
pub type Partitions = BTreeMap<(Uuid, i32), Arc<RemoteSegments>>;

message! {
    /// Follows a CRC-32C and a byte with the version.
    pub struct Snapshot(versions 0..=0, flexible 0..) {
        topic_id: Uuid [0..],
        partition: i32 [0..],
        last_batch: BatchId [0..],
        partitions: Vec<PartitionSnapshot> [0..],
    }
    /// Tells a batch from another that has its offset after an unclean election.
    pub struct BatchId(part) {
        base_offset: i64 [0..],
        leader_epoch: i32 [0..],
        crc: i32 [0..],
    }
    pub struct PartitionSnapshot(part) {
        topic_id: Uuid [0..],
        partition: i32 [0..],
        existed_at: i64 [0..],
        log_start_offset: i64 [0..],
        leader_epoch: i32 [0..],
        ended_offset: i64 [0..],
        /// Those that bring each segment into its state.
        records: Vec<Bytes> [0..],
    }
}

impl BatchId {
    pub fn of(header: &BatchHeader) -> BatchId {
        BatchId {
            base_offset: header.base_offset,
            leader_epoch: header.partition_leader_epoch,
            crc: header.crc.cast_signed(),
        }
    }
}

/// `source` is the partition of the metadata topic.
pub fn encode(source: (Uuid, i32), last_batch: BatchId, partitions: &Partitions) -> Result<Vec<u8>, SchemaError> {
    let partitions =
        partitions.iter().map(|(id, segments)| encode_partition(*id, segments)).collect::<Result<_, _>>()?;
    let mut content = vec![VERSION];
    Snapshot { topic_id: source.0, partition: source.1, last_batch, partitions }
        .encode(VERSION.into(), &mut content)?;
    Ok([&crc32c(&content).to_be_bytes()[..], &content].concat())
}

fn encode_partition(
    (topic_id, partition): (Uuid, i32),
    segments: &RemoteSegments,
) -> Result<PartitionSnapshot, SchemaError> {
    let author = Author { broker_id: -1, timestamp: -1 };
    let mut records = Vec::new();
    for (state, segment) in segments.copied_at(FOREIGN..i64::MAX) {
        records.push(Record::copy_started(segment, author).encode()?.into());
        if state != SegmentState::CopyStarted {
            records.push(Record::update(segment, state, None, author).encode()?.into());
        }
    }
    Ok(PartitionSnapshot {
        topic_id,
        partition,
        existed_at: segments.existed_at.unwrap_or(-1),
        log_start_offset: segments.log_start.map_or(-1, |start| start.offset),
        leader_epoch: segments.log_start.map_or(-1, |start| start.leader_epoch),
        ended_offset: segments.ended_offset,
        records,
    })
}

/// `None` if the bytes are damaged, of a later version, or from another topic or partition than `source`.
pub fn decode(source: (Uuid, i32), bytes: &[u8]) -> Option<(BatchId, Partitions)> {
    let (_, content) =
        bytes.split_first_chunk().filter(|(crc, content)| u32::from_be_bytes(**crc) == crc32c(content))?;
    let (version, mut body) = content.split_first()?;
    let snapshot =
        Snapshot::decode((*version).into(), &mut body).ok().filter(|it| (it.topic_id, it.partition) == source)?;
    let decoded = |it: &PartitionSnapshot| Some(((it.topic_id, it.partition), Arc::new(decode_partition(it)?)));
    Some((snapshot.last_batch, snapshot.partitions.iter().map(decoded).collect::<Option<_>>()?))
}

fn decode_partition(snapshot: &PartitionSnapshot) -> Option<RemoteSegments> {
    let mut segments = RemoteSegments::default();
    let is_whole =
        snapshot.records.iter().all(|bytes| Record::decode(bytes).is_ok_and(|record| segments.apply(&record)));
    let start = LogStart { offset: snapshot.log_start_offset, leader_epoch: snapshot.leader_epoch };
    segments.log_start = Some(start).filter(|start| start.offset > 0);
    segments.existed_at = Some(snapshot.existed_at).filter(|offset| *offset >= 0);
    segments.ended_offset = snapshot.ended_offset;
    is_whole.then_some(segments)
}
