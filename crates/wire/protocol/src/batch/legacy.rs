//! Converts messages from before Kafka 0.11 (magic 0 and 1) to batches of magic 2. Brokers return records as they are
//! stored, so an old topic still has such messages (KIP-724).

use super::{BatchBuilder, BatchError, BatchOptions, LOG_OVERHEAD_BYTES, NO_HEADERS, NO_TIMESTAMP, TimestampType};
use crate::compression::{Codec, DECOMPRESSED_BATCH_BYTES_MAX};

const MAGIC_AT: usize = 16;
/// Checksum, magic, attributes and the lengths of key and value.
const MESSAGE_BYTES_MIN: usize = 14;
const LOG_APPEND_TIME: u8 = 0x08;
/// A batch is closed at this size, because readers skip and verify whole batches.
const BATCH_BYTES: usize = 64 * 1024;

/// One message, or a wrapper whose value holds compressed ones.
#[derive(Clone, Copy, Debug)]
struct Message<'a> {
    offset: i64,
    magic: u8,
    attributes: u8,
    timestamp: i64,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

impl Message<'_> {
    fn codec(&self) -> Result<Codec, BatchError> {
        Ok(Codec::from_id(i16::from(self.attributes & 7))?)
    }

    fn timestamp_type(&self) -> TimestampType {
        if self.attributes & LOG_APPEND_TIME == 0 { TimestampType::CreateTime } else { TimestampType::LogAppendTime }
    }
}

/// Whether `records`, as a broker returns them, begin with a message of an old format.
pub fn is_legacy(records: &[u8]) -> bool {
    records.get(MAGIC_AT).is_some_and(|magic| *magic < 2)
}

/// Converts the records to batches of magic 2, with their offsets and timestamps. Batches after the old messages are
/// copied; a truncated last message is dropped.
pub fn upgrade(records: &[u8], check_crcs: bool) -> Result<Vec<u8>, BatchError> {
    let mut upgrade = Upgrade { batch: BatchBuilder::new(BatchOptions::default()), out: Vec::new() };
    let mut rest = records;
    while is_legacy(rest) {
        let Some((message, size)) = read(rest, check_crcs)? else {
            rest = &[];
            break;
        };
        rest = &rest[size..];
        match message.codec()? {
            Codec::None => upgrade.append(&message, message.offset, message.timestamp, message.timestamp_type())?,
            codec => upgrade.append_wrapped(&message, codec, check_crcs)?,
        }
    }
    upgrade.close()?;
    upgrade.out.extend_from_slice(rest);
    Ok(upgrade.out)
}

struct Upgrade {
    batch: BatchBuilder,
    out: Vec<u8>,
}

impl Upgrade {
    fn append(
        &mut self,
        message: &Message<'_>,
        offset: i64,
        timestamp: i64,
        timestamp_type: TimestampType,
    ) -> Result<(), BatchError> {
        // A batch has one log append time for all its records.
        let differs = self.batch.options.timestamp_type != timestamp_type
            || timestamp_type == TimestampType::LogAppendTime && self.batch.max_timestamp() != timestamp;
        let delta = i32::try_from(offset.wrapping_sub(self.batch.options.base_offset)).ok().filter(|delta| *delta >= 0);
        if differs || delta.is_none() || self.batch.uncompressed_size() >= BATCH_BYTES {
            self.close()?;
        }
        if self.batch.is_empty() {
            self.batch.options.base_offset = offset;
            self.batch.options.timestamp_type = timestamp_type;
        }
        let delta = delta.filter(|_| !self.batch.is_empty()).unwrap_or(0);
        self.batch.append_at(delta, timestamp, message.key, message.value, NO_HEADERS);
        Ok(())
    }

    /// Appends the messages within a wrapper.
    fn append_wrapped(&mut self, wrapper: &Message<'_>, codec: Codec, check_crcs: bool) -> Result<(), BatchError> {
        let value = wrapper.value.ok_or(BatchError::Records("a compressed message without a value"))?;
        let mut decompressed = Vec::new();
        if codec == Codec::Lz4 && wrapper.magic == 0 {
            codec.decompress(&repair_lz4_header(value), &mut decompressed, DECOMPRESSED_BATCH_BYTES_MAX)?;
        } else {
            codec.decompress(value, &mut decompressed, DECOMPRESSED_BATCH_BYTES_MAX)?;
        }
        let mut messages = Vec::new();
        let mut rest = decompressed.as_slice();
        while !rest.is_empty() {
            let truncated = BatchError::Records("a message within a compressed one is cut short");
            let (message, size) = read(rest, check_crcs)?.ok_or(truncated)?;
            messages.push(message);
            rest = &rest[size..];
        }
        // With magic 1 the inner offsets are relative, and the wrapper has the offset of the last message.
        let last = messages.last().map_or(0, |last| last.offset);
        let base = if wrapper.magic == 0 { 0 } else { wrapper.offset.wrapping_sub(last) };
        for message in &messages {
            let (timestamp, kind) = match wrapper.timestamp_type() {
                TimestampType::LogAppendTime => (wrapper.timestamp, TimestampType::LogAppendTime),
                kind => (message.timestamp, kind),
            };
            self.append(message, base.wrapping_add(message.offset), timestamp, kind)?;
        }
        Ok(())
    }

    fn close(&mut self) -> Result<(), BatchError> {
        if self.batch.is_empty() { Ok(()) } else { self.batch.build_into(&mut self.out) }
    }
}

/// The first message of `bytes` with its size; `None` if it is truncated.
fn read(bytes: &[u8], check_crc: bool) -> Result<Option<(Message<'_>, usize)>, BatchError> {
    let mut fields = Fields(bytes);
    let (Some(offset), Some(length)) = (fields.array().map(i64::from_be_bytes), fields.array().map(i32::from_be_bytes))
    else {
        return Ok(None);
    };
    let length = usize::try_from(length).ok().filter(|length| *length >= MESSAGE_BYTES_MIN);
    let length = length.ok_or(BatchError::Records("a message smaller than its own fields"))?;
    let Some(content) = fields.0.get(..length) else { return Ok(None) };
    let message = read_content(offset, content, check_crc)?;
    Ok(Some((message, LOG_OVERHEAD_BYTES + length)))
}

fn read_content(offset: i64, content: &[u8], check_crc: bool) -> Result<Message<'_>, BatchError> {
    let mut fields = Fields(content);
    let short = || BatchError::Records("a message whose key or value is longer than itself");
    let stored = u32::from_be_bytes(fields.array().ok_or_else(short)?);
    if check_crc {
        let computed = crc_fast::crc32_iso_hdlc(fields.0);
        if computed != stored {
            return Err(BatchError::Crc { stored, computed });
        }
    }
    let [magic, attributes] = fields.array().ok_or_else(short)?;
    let timestamp = match magic {
        0 => NO_TIMESTAMP,
        1 => i64::from_be_bytes(fields.array().ok_or_else(short)?),
        magic => return Err(BatchError::Magic(magic as i8)),
    };
    let key = fields.bytes().ok_or_else(short)?;
    let value = fields.bytes().ok_or_else(short)?;
    Ok(Message { offset, magic, attributes, timestamp, key, value })
}

struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (array, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*array)
    }

    /// Reads length-prefixed bytes; `Some(None)` for null.
    fn bytes(&mut self) -> Option<Option<&'a [u8]>> {
        let length = i32::from_be_bytes(self.array()?);
        let Ok(length) = usize::try_from(length) else { return Some(None) };
        let (bytes, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(Some(bytes))
    }
}

/// Repairs the checksum in an LZ4 frame's header, which producers of magic 0 computed wrongly (KAFKA-3160).
fn repair_lz4_header(frame: &[u8]) -> Vec<u8> {
    const MAGIC_BYTES: usize = 4;
    const CONTENT_SIZE: u8 = 0x08;
    let mut frame = frame.to_vec();
    let with_size = frame.get(MAGIC_BYTES).is_some_and(|flags| flags & CONTENT_SIZE != 0);
    let checksum_at = MAGIC_BYTES + if with_size { 10 } else { 2 };
    if let Some(descriptor) = frame.get(MAGIC_BYTES..checksum_at).map(xxh32_short)
        && let Some(checksum) = frame.get_mut(checksum_at)
    {
        *checksum = (descriptor >> 8) as u8;
    }
    frame
}

/// xxHash-32 with seed 0 of fewer than 16 bytes.
fn xxh32_short(bytes: &[u8]) -> u32 {
    const PRIMES: [u32; 5] = [0x9E37_79B1, 0x85EB_CA77, 0xC2B2_AE3D, 0x27D4_EB2F, 0x1656_67B1];
    let mut hash = PRIMES[4].wrapping_add(bytes.len() as u32);
    let (words, rest) = bytes.as_chunks::<4>();
    for word in words {
        hash = hash.wrapping_add(u32::from_le_bytes(*word).wrapping_mul(PRIMES[2]));
        hash = hash.rotate_left(17).wrapping_mul(PRIMES[3]);
    }
    for byte in rest {
        hash = hash.wrapping_add(u32::from(*byte).wrapping_mul(PRIMES[4]));
        hash = hash.rotate_left(11).wrapping_mul(PRIMES[0]);
    }
    hash = (hash ^ hash >> 15).wrapping_mul(PRIMES[1]);
    hash = (hash ^ hash >> 13).wrapping_mul(PRIMES[2]);
    hash ^ hash >> 16
}

#[cfg(test)]
mod tests;
