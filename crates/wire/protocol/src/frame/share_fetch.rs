//! Encodes ShareFetch responses by hand, so that file ranges become parts of the frame and are not copied.

use bytes::BufMut;
use uuid::Uuid;

use super::FramePart;
use super::writer::Writer;
use crate::error::ErrorCode;
use crate::messages::fetch_response::NodeEndpoint;

/// A ShareFetch response that does not fail as a whole.
#[derive(Debug, Clone)]
pub struct ShareFetchResponseData<F> {
    /// The client's throttle time.
    pub throttle_time_ms: i32,
    /// How long the member holds the acquired records.
    pub lock_duration_ms: i32,
    /// Those of one topic are adjacent.
    pub partitions: Vec<ShareFetchPartition<F>>,
    /// The endpoints of the partitions' `current_leader`.
    pub node_endpoints: Vec<NodeEndpoint>,
}

/// One partition of a response.
#[derive(Debug, Clone)]
pub struct ShareFetchPartition<F> {
    /// The topic's id and the partition's index.
    pub id: (Uuid, i32),
    /// Why nothing could be acquired.
    pub error: ErrorCode,
    /// Why the request's acknowledgements failed.
    pub acknowledge_error: ErrorCode,
    /// The text of that error.
    pub acknowledge_message: Option<String>,
    /// The leader's id and epoch, if the request went to another broker (KIP-951).
    pub current_leader: Option<(i32, i32)>,
    /// Record batches as they are stored.
    pub records: Vec<FramePart<F>>,
    /// The first offset, the last offset and the delivery count of each acquired range.
    pub acquired: Vec<(i64, i64, i16)>,
}

impl<F> ShareFetchPartition<F> {
    /// A partition without records.
    pub fn empty(id: (Uuid, i32), error: ErrorCode) -> Self {
        ShareFetchPartition {
            id,
            error,
            acknowledge_error: ErrorCode::None,
            acknowledge_message: None,
            current_leader: None,
            records: Vec::new(),
            acquired: Vec::new(),
        }
    }
}

/// Encodes a response of version 1 or 2 as the parts of one frame, with its size prefix.
pub fn encode<F>(correlation_id: i32, mut response: ShareFetchResponseData<F>) -> Vec<FramePart<F>> {
    let mut writer = Writer::begin(correlation_id, true);
    writer.buffer.put_i32(response.throttle_time_ms);
    writer.buffer.put_i16(ErrorCode::None.code());
    writer.nullable_text(None);
    writer.buffer.put_i32(response.lock_duration_ms);

    let topics: Vec<_> = response.partitions.chunk_by_mut(|a, b| a.id.0 == b.id.0).collect();
    writer.count(topics.len());
    for partitions in topics {
        writer.buffer.put_slice(partitions[0].id.0.as_bytes());
        writer.count(partitions.len());
        partitions.iter_mut().for_each(|partition| write_partition(&mut writer, partition));
        writer.no_tags();
    }

    writer.endpoints(&response.node_endpoints);
    writer.no_tags();
    writer.finish()
}

fn write_partition<F>(writer: &mut Writer<F>, partition: &mut ShareFetchPartition<F>) {
    writer.buffer.put_i32(partition.id.1);
    writer.buffer.put_i16(partition.error.code());
    writer.nullable_text(None);
    writer.buffer.put_i16(partition.acknowledge_error.code());
    writer.nullable_text(partition.acknowledge_message.as_deref());

    let (leader, epoch) = partition.current_leader.unwrap_or_default();
    writer.buffer.put_i32(leader);
    writer.buffer.put_i32(epoch);
    writer.no_tags();

    writer.records(std::mem::take(&mut partition.records));
    writer.count(partition.acquired.len());
    for &(first_offset, last_offset, delivery_count) in &partition.acquired {
        writer.buffer.put_i64(first_offset);
        writer.buffer.put_i64(last_offset);
        writer.buffer.put_i16(delivery_count);
        writer.no_tags();
    }
    writer.no_tags();
}
