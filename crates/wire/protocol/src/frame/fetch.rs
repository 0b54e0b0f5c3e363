//! Encodes Fetch responses by hand, so that file ranges become parts of the frame and are not copied.

use bytes::{BufMut, BytesMut};
use uuid::Uuid;

use super::FramePart;
use super::writer::Writer;
use crate::error::ErrorCode;
use crate::kafka::protocol::StrBytes;
use crate::messages::fetch_response::NodeEndpoint;

/// A Fetch response.
#[derive(Debug, Clone)]
pub struct FetchResponseData<F> {
    /// The client's throttle time.
    pub throttle_time_ms: i32,
    /// The top-level error.
    pub error: ErrorCode,
    /// The fetch session's id; 0 is none.
    pub session_id: i32,
    /// Topics in the order of the request.
    pub topics: Vec<FetchTopic<F>>,
    /// The endpoints of the partitions' `current_leader`, from version 16 on.
    pub node_endpoints: Vec<NodeEndpoint>,
}

/// The partitions of one topic.
#[derive(Debug, Clone)]
pub struct FetchTopic<F> {
    /// Its name, for versions up to 12.
    pub name: StrBytes,
    /// Its id, from version 13 on.
    pub id: Uuid,
    /// Its partitions.
    pub partitions: Vec<FetchPartition<F>>,
}

/// One partition of a response.
#[derive(Debug, Clone)]
pub struct FetchPartition<F> {
    /// The partition's index.
    pub partition: i32,
    /// Why nothing could be read.
    pub error: ErrorCode,
    /// The offset below which every record is committed; -1 with an error.
    pub high_watermark: i64,
    /// The offset below which no transaction is open; -1 with an error.
    pub last_stable_offset: i64,
    /// The first offset of the log; -1 with an error.
    pub log_start_offset: i64,
    /// (producer id, first offset) of each aborted transaction in these records; none for read_uncommitted.
    pub aborted: Option<Vec<(i64, i64)>>,
    /// The (epoch, end offset) from which the follower's log diverges from this one.
    pub diverging: Option<(i32, i64)>,
    /// The leader's id and epoch, if the request went to another broker (KIP-951).
    pub current_leader: Option<(i32, i32)>,
    /// The follower that the consumer should read from (KIP-392).
    pub preferred_read_replica: Option<i32>,
    /// Record batches as they are stored.
    pub records: Vec<FramePart<F>>,
}

impl<F> FetchPartition<F> {
    /// A partition from which nothing can be read.
    pub fn refused(partition: i32, error: ErrorCode) -> Self {
        FetchPartition {
            partition,
            error,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            aborted: None,
            diverging: None,
            current_leader: None,
            preferred_read_replica: None,
            records: Vec::new(),
        }
    }

    /// How many bytes of records it carries.
    pub fn record_bytes(&self) -> usize {
        self.records.iter().map(FramePart::len).sum()
    }
}

/// Encodes a Fetch response of versions 4 to 18 as the parts of one frame, with its size prefix.
pub fn encode<F>(correlation_id: i32, version: i16, response: FetchResponseData<F>) -> Vec<FramePart<F>> {
    let mut writer = Writer::begin(correlation_id, version >= 12);
    writer.buffer.put_i32(response.throttle_time_ms);
    if version >= 7 {
        writer.buffer.put_i16(response.error.code());
        writer.buffer.put_i32(response.session_id);
    }

    writer.count(response.topics.len());
    for topic in response.topics {
        if version >= 13 {
            writer.buffer.put_slice(topic.id.as_bytes());
        } else {
            writer.text(&topic.name);
        }
        writer.count(topic.partitions.len());
        for partition in topic.partitions {
            writer.partition(version, partition);
        }
        writer.no_tags();
    }

    writer.node_endpoints(if version >= 16 { &response.node_endpoints } else { &[] });
    writer.finish()
}

impl<F> Writer<F> {
    fn partition(&mut self, version: i16, partition: FetchPartition<F>) {
        self.buffer.put_i32(partition.partition);
        self.buffer.put_i16(partition.error.code());
        self.buffer.put_i64(partition.high_watermark);
        self.buffer.put_i64(partition.last_stable_offset);
        if version >= 5 {
            self.buffer.put_i64(partition.log_start_offset);
        }

        match &partition.aborted {
            None => self.null(),
            Some(aborted) => {
                self.count(aborted.len());
                for &(producer_id, first_offset) in aborted {
                    self.buffer.put_i64(producer_id);
                    self.buffer.put_i64(first_offset);
                    self.no_tags();
                }
            }
        }

        if version >= 11 {
            self.buffer.put_i32(partition.preferred_read_replica.unwrap_or(-1));
        }
        self.records(partition.records);
        if self.flexible {
            self.partition_tags(partition.diverging, partition.current_leader);
        }
    }

    fn partition_tags(&mut self, diverging: Option<(i32, i64)>, current_leader: Option<(i32, i32)>) {
        self.varint(u32::from(diverging.is_some()) + u32::from(current_leader.is_some()));
        if let Some((epoch, end_offset)) = diverging {
            self.varint(0); // the tag of diverging_epoch
            self.varint(13); // its size: epoch, end offset, no tagged fields
            self.buffer.put_i32(epoch);
            self.buffer.put_i64(end_offset);
            self.no_tags();
        }
        if let Some((leader, epoch)) = current_leader {
            self.varint(1); // the tag of current_leader
            self.varint(9); // its size: id, epoch, no tagged fields
            self.buffer.put_i32(leader);
            self.buffer.put_i32(epoch);
            self.no_tags();
        }
    }

    /// Writes the tagged fields of the response.
    fn node_endpoints(&mut self, endpoints: &[NodeEndpoint]) {
        if endpoints.is_empty() {
            return self.no_tags();
        }
        let mut field = Self { flexible: true, buffer: BytesMut::new(), parts: Vec::new() };
        field.endpoints(endpoints);
        self.varint(1);
        self.varint(0); // the tag of node_endpoints
        self.varint(field.buffer.len() as u32);
        self.buffer.put_slice(&field.buffer);
    }
}
