//! Fetch answers, written by hand: file ranges become parts of the frame and are never copied into it.

use bytes::{BufMut, Bytes, BytesMut};
use uuid::Uuid;

use super::FramePart;
use crate::error::ErrorCode;
use crate::kafka::protocol::StrBytes;
use crate::messages::fetch_response::NodeEndpoint;

/// A Fetch answer.
#[derive(Debug, Clone)]
pub struct FetchResponseData<F> {
    /// For how many milliseconds the reader is to wait.
    pub throttle_time_ms: i32,
    /// An error of the whole request.
    pub error: ErrorCode,
    /// The session that this answer belongs to; 0 is none.
    pub session_id: i32,
    /// Topics in the order of the request.
    pub topics: Vec<FetchTopic<F>>,
    /// The leaders that partitions refer the reader to, from version 16 on.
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

/// What is said of one partition.
#[derive(Debug, Clone)]
pub struct FetchPartition<F> {
    /// Which one.
    pub partition: i32,
    /// Why nothing could be read.
    pub error: ErrorCode,
    /// The offset below which every record is committed; -1 with an error.
    pub high_watermark: i64,
    /// The offset below which no transaction is open; -1 with an error.
    pub last_stable_offset: i64,
    /// The first offset there is; -1 with an error.
    pub log_start_offset: i64,
    /// (producer id, first offset) of each aborted transaction in these records; none for read_uncommitted.
    pub aborted: Option<Vec<(i64, i64)>>,
    /// From where the reader's log differs from this one: (epoch, end offset).
    pub diverging: Option<(i32, i64)>,
    /// The id and epoch of the leader, for a reader that asked another broker (KIP-951).
    pub current_leader: Option<(i32, i32)>,
    /// The follower that the consumer should read from (KIP-392).
    pub preferred_read_replica: Option<i32>,
    /// Record batches as they lie on the disk.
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

/// Writes a Fetch answer of versions 4 to 18 as the parts of one frame, size included.
pub fn encode<F>(correlation_id: i32, version: i16, answer: FetchResponseData<F>) -> Vec<FramePart<F>> {
    let mut w = Writer { flexible: version >= 12, open: BytesMut::with_capacity(256), parts: Vec::new() };
    w.open.put_i32(0);
    w.open.put_i32(correlation_id);
    if w.flexible {
        w.open.put_u8(0);
    }
    w.open.put_i32(answer.throttle_time_ms);
    if version >= 7 {
        w.open.put_i16(answer.error.code());
        w.open.put_i32(answer.session_id);
    }
    w.count(answer.topics.len());
    for topic in answer.topics {
        if version >= 13 {
            w.open.put_slice(topic.id.as_bytes());
        } else {
            w.text(&topic.name);
        }
        w.count(topic.partitions.len());
        for partition in topic.partitions {
            w.partition(version, partition);
        }
        w.no_tags();
    }
    w.node_endpoints(if version >= 16 { &answer.node_endpoints } else { &[] });
    w.close();
    let Writer { open, mut parts, .. } = w;
    // Without other references to its buffer, the first part is changed in place.
    drop(open);
    let total: usize = parts.iter().map(FramePart::len).sum::<usize>().saturating_sub(4);
    if let Some(FramePart::Bytes(first)) = parts.first_mut() {
        let mut sized = BytesMut::from(std::mem::take(first));
        sized[..4].copy_from_slice(&(total as i32).to_be_bytes());
        *first = sized.freeze();
    }
    parts
}

struct Writer<F> {
    flexible: bool,
    open: BytesMut,
    parts: Vec<FramePart<F>>,
}

impl<F> Writer<F> {
    fn partition(&mut self, version: i16, partition: FetchPartition<F>) {
        self.open.put_i32(partition.partition);
        self.open.put_i16(partition.error.code());
        self.open.put_i64(partition.high_watermark);
        self.open.put_i64(partition.last_stable_offset);
        if version >= 5 {
            self.open.put_i64(partition.log_start_offset);
        }
        match &partition.aborted {
            None => self.null(),
            Some(aborted) => {
                self.count(aborted.len());
                for &(producer_id, first_offset) in aborted {
                    self.open.put_i64(producer_id);
                    self.open.put_i64(first_offset);
                    self.no_tags();
                }
            }
        }
        if version >= 11 {
            self.open.put_i32(partition.preferred_read_replica.unwrap_or(-1));
        }
        let bytes = partition.record_bytes();
        if self.flexible {
            self.varint(bytes as u32 + 1);
        } else {
            self.open.put_i32(bytes as i32);
        }
        for part in partition.records.into_iter().filter(|part| !part.is_empty()) {
            match part {
                // Every part costs a system call.
                FramePart::Bytes(records) => self.open.put_slice(&records),
                range => {
                    self.close();
                    self.parts.push(range);
                }
            }
        }
        if self.flexible {
            self.partition_tags(partition.diverging, partition.current_leader);
        }
    }

    fn partition_tags(&mut self, diverging: Option<(i32, i64)>, current_leader: Option<(i32, i32)>) {
        self.varint(u32::from(diverging.is_some()) + u32::from(current_leader.is_some()));
        if let Some((epoch, end_offset)) = diverging {
            self.varint(0); // the tag of diverging_epoch
            self.varint(13); // its size: epoch, end offset, no tagged fields
            self.open.put_i32(epoch);
            self.open.put_i64(end_offset);
            self.no_tags();
        }
        if let Some((leader, epoch)) = current_leader {
            self.varint(1); // the tag of current_leader
            self.varint(9); // its size: id, epoch, no tagged fields
            self.open.put_i32(leader);
            self.open.put_i32(epoch);
            self.no_tags();
        }
    }

    /// Writes the tagged fields of the response.
    fn node_endpoints(&mut self, endpoints: &[NodeEndpoint]) {
        if endpoints.is_empty() {
            return self.no_tags();
        }
        let mut field = Self { flexible: true, open: BytesMut::new(), parts: Vec::new() };
        field.count(endpoints.len());
        for endpoint in endpoints {
            field.open.put_i32(endpoint.node_id.0);
            field.text(&endpoint.host);
            field.open.put_i32(endpoint.port);
            match &endpoint.rack {
                Some(rack) => field.text(rack),
                None => field.null(),
            }
            field.no_tags();
        }
        self.varint(1);
        self.varint(0); // the tag of node_endpoints
        self.varint(field.open.len() as u32);
        self.open.put_slice(&field.open);
    }

    fn count(&mut self, count: usize) {
        if self.flexible {
            self.varint(count as u32 + 1);
        } else {
            self.open.put_i32(count as i32);
        }
    }

    fn null(&mut self) {
        if self.flexible {
            self.open.put_u8(0);
        } else {
            self.open.put_i32(-1);
        }
    }

    fn text(&mut self, text: &str) {
        if self.flexible {
            self.varint(text.len() as u32 + 1);
        } else {
            self.open.put_i16(text.len() as i16);
        }
        self.open.put_slice(text.as_bytes());
    }

    fn no_tags(&mut self) {
        if self.flexible {
            self.open.put_u8(0);
        }
    }

    fn varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.open.put_u8(value as u8 | 0x80);
            value >>= 7;
        }
        self.open.put_u8(value as u8);
    }

    fn close(&mut self) {
        if !self.open.is_empty() {
            let bytes: Bytes = self.open.split().freeze();
            self.parts.push(FramePart::Bytes(bytes));
        }
    }
}
