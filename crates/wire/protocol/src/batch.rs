//! Record batches of magic 2, as views of their bytes. The broker patches a header and never changes a record, a reader
//! iterates over records as slices, and only a producer builds a batch.

mod builder;
mod control;
mod header;
pub mod legacy;
mod records;
#[cfg(test)]
mod tests;
pub mod varint;
mod walk;

pub use builder::{BatchBuilder, BatchOptions};
pub use control::{ControlType, END_TXN_MARKER_VERSION_MAX, EndTxnMarker, control_key};
pub use header::{
    Attributes, BatchHeader, HEADER_BYTES, LOG_OVERHEAD_BYTES, TimestampType, increment_sequence, patch_crc,
    patch_max_timestamp, patch_offset, patch_producer,
};
pub use records::{Headers, NO_HEADERS, Record, RecordHeader, Records};
pub use walk::{FIELD_PREFIX_BYTES, RecordFacts, RecordField, walk_records, walk_records_with};

use crate::compression::CompressionError;

/// No timestamp.
pub const NO_TIMESTAMP: i64 = -1;
/// No idempotent producer.
pub const NO_PRODUCER_ID: i64 = -1;
/// No producer epoch.
pub const NO_PRODUCER_EPOCH: i16 = -1;
/// No sequence number.
pub const NO_SEQUENCE: i32 = -1;
/// No leader epoch.
pub const NO_PARTITION_LEADER_EPOCH: i32 = -1;

/// Why bytes are not a valid batch.
#[derive(Debug, thiserror::Error)]
pub enum BatchError {
    /// The bytes end before the header or the batch does.
    #[error("the batch is cut short: {have} bytes of {need}")]
    Short {
        /// Bytes available.
        have: usize,
        /// Bytes needed.
        need: usize,
    },
    /// The length is below that of an empty batch.
    #[error("Record batch is corrupted (the size {0} is smaller than the minimum allowed overhead 49)")]
    Length(i32),
    /// Not magic 2.
    #[error("unsupported record batch magic {0}")]
    Magic(i8),
    /// The checksum does not match.
    #[error("Record is corrupt (stored crc = {stored}, computed crc = {computed})")]
    Crc {
        /// The checksum in the header.
        stored: u32,
        /// The checksum of the bytes.
        computed: u32,
    },
    /// The records are malformed or contradict the header.
    #[error("{0}")]
    Records(&'static str),
    /// The records cannot be decompressed.
    #[error(transparent)]
    Compression(#[from] CompressionError),
}

/// One whole batch: its header and all its bytes (header included).
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    /// The parsed header.
    pub header: BatchHeader,
    /// All bytes of the batch.
    pub bytes: &'a [u8],
}

impl<'a> Batch<'a> {
    /// The first batch of `bytes`, which must be complete. Its checksum is not verified.
    pub fn first(bytes: &'a [u8]) -> Result<Batch<'a>, BatchError> {
        let header = BatchHeader::read(bytes)?;
        let size = header.size();
        match bytes.get(..size) {
            Some(bytes) => Ok(Batch { header, bytes }),
            None => Err(BatchError::Short { have: bytes.len(), need: size }),
        }
    }

    /// The bytes after the header: the records, compressed as the attributes say.
    pub fn body(&self) -> &'a [u8] {
        &self.bytes[HEADER_BYTES..]
    }

    /// Verifies the checksum.
    pub fn check_crc(&self) -> Result<(), BatchError> {
        let computed = header::compute_crc(self.bytes);
        if computed == self.header.crc { Ok(()) } else { Err(BatchError::Crc { stored: self.header.crc, computed }) }
    }

    /// Iterates over the records. Compressed ones are decompressed into `scratch`, which is cleared first and can be
    /// reused for the next batch; uncompressed ones are slices of the batch.
    pub fn records<'b>(&self, scratch: &'b mut Vec<u8>) -> Result<Records<'b>, BatchError>
    where
        'a: 'b,
    {
        let codec = self.header.attributes.codec()?;
        if codec == crate::compression::Codec::None {
            return Ok(Records::new(&self.header, self.body()));
        }
        scratch.clear();
        codec.decompress(self.body(), scratch, crate::compression::DECOMPRESSED_BATCH_BYTES_MAX)?;
        Ok(Records::new(&self.header, scratch))
    }
}

/// Iterates over the batches of a buffer. A truncated last batch, as in a Fetch response, ends the iteration without an
/// error; `position` is then its start. An error also ends the iteration.
#[derive(Clone, Debug)]
pub struct Batches<'a> {
    bytes: &'a [u8],
    at: usize,
    failed: bool,
}

impl<'a> Batches<'a> {
    /// `bytes` must begin with a batch.
    pub fn new(bytes: &'a [u8]) -> Self {
        Batches { bytes, at: 0, failed: false }
    }

    /// The start of the next batch in the buffer.
    pub fn position(&self) -> usize {
        self.at
    }

    /// The remaining bytes.
    pub fn rest(&self) -> &'a [u8] {
        &self.bytes[self.at..]
    }
}

impl<'a> Iterator for Batches<'a> {
    type Item = Result<Batch<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        match Batch::first(self.rest()) {
            Ok(batch) => {
                self.at += batch.bytes.len();
                Some(Ok(batch))
            }
            Err(BatchError::Short { .. }) => None,
            Err(error) => {
                self.failed = true;
                Some(Err(error))
            }
        }
    }
}
