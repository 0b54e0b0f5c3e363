//! Validates a batch's record count and offsets in one pass, without allocating records, and collects what an append
//! needs. A compressed batch streams through a small window.

use std::io::Read;

use super::varint::{read_i32, read_i64};
use super::{Batch, BatchError, NO_TIMESTAMP};
use crate::compression::{Codec, CompressionError, DECOMPRESSED_BATCH_BYTES_MAX};

/// Bytes of the window a compressed batch streams through; a record's fixed part always fits.
const WINDOW_BYTES: usize = 16 << 10;
/// The longest encoding of a record's length, attributes, timestamp delta, offset delta and key length.
const RECORD_FIXED_BYTES_MAX: usize = 5 + 1 + 10 + 5 + 5;
/// The longest encoding of a length or count.
const VARINT_BYTES_MAX: usize = 5;

/// The least prefix of a key or value that [`walk_records_with`] shows: enough for a schema's id or GUID.
pub const FIELD_PREFIX_BYTES: usize = 17;

/// A field of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordField {
    /// The key.
    Key,
    /// The value.
    Value,
}

/// What an append needs to know of a batch's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordFacts {
    /// How many there are.
    pub count: i32,
    /// Greatest timestamp (-1 when none has one).
    pub max_timestamp: i64,
    /// Least timestamp other than -1 (-1 when none has one).
    pub min_timestamp: i64,
    /// The first record without a key, counted from 0.
    pub first_without_key: Option<i32>,
    /// Bytes of the decompressed records.
    pub decompressed_bytes: usize,
    /// The greatest length of a record that had to be decompressed; 0 if the batch is not compressed.
    pub decompressed_record_bytes_max: usize,
}

/// Validates the records of `batch` in one pass, as Apache Kafka does before an append: their lengths fill the body
/// exactly; the key, value and headers of each fill its length exactly; their offsets count up by one from the base
/// offset; and their number is the header's.
pub fn walk_records(batch: &Batch<'_>) -> Result<RecordFacts, BatchError> {
    walk_records_with(batch, &mut |_, _| {})
}

/// As [`walk_records`], and calls `visit` with every key and value that is not null: all of it, or a prefix of at least
/// [`FIELD_PREFIX_BYTES`].
pub fn walk_records_with(
    batch: &Batch<'_>,
    visit: &mut impl FnMut(RecordField, &[u8]),
) -> Result<RecordFacts, BatchError> {
    let header = &batch.header;
    let mut facts = RecordFacts {
        count: 0,
        max_timestamp: NO_TIMESTAMP,
        min_timestamp: i64::MAX,
        first_without_key: None,
        decompressed_bytes: 0,
        decompressed_record_bytes_max: 0,
    };

    let codec = header.attributes.codec()?;
    if codec == Codec::None {
        let body = batch.body();
        let mut at = 0;
        while at < body.len() {
            let prefix = facts.add_record(header.base_timestamp, body, at)?;
            let record = body.get(..prefix.end).ok_or(MALFORMED)?;
            if skip_fields(record, prefix.at, prefix.key, visit).ok_or(MALFORMED)? != prefix.end {
                return Err(SIZE_MISMATCH);
            }
            at = prefix.end;
        }
        facts.decompressed_bytes = body.len();
    } else {
        walk_compressed(batch, codec, &mut facts, visit)?;
    }

    if facts.count != header.record_count {
        return Err(BatchError::Records("the batch holds another number of records than its header says"));
    }
    if i64::from(header.last_offset_delta) + 1 != i64::from(header.record_count) {
        return Err(BatchError::Records(
            "Inconsistent batch offset range: the last offset delta is not the record count less one",
        ));
    }

    if facts.min_timestamp == i64::MAX {
        facts.min_timestamp = NO_TIMESTAMP;
    }
    Ok(facts)
}

const MALFORMED: BatchError = BatchError::Records("Found invalid record structure");
const SIZE_MISMATCH: BatchError =
    BatchError::Records("Invalid record size: key, value and headers do not fill the record");

/// The result of reading a record up to its key.
struct RecordPrefix {
    /// Where the key begins.
    at: usize,
    /// Its length; negative when there is none.
    key: i32,
    /// The length that the record states.
    length: usize,
    /// Where the record ends.
    end: usize,
}

impl RecordFacts {
    /// Reads the record at `at` up to its key, and adds it to the facts. The rest need not be in `bytes`.
    #[inline]
    fn add_record(&mut self, base_timestamp: i64, bytes: &[u8], mut at: usize) -> Result<RecordPrefix, BatchError> {
        let length = read_i32(bytes, &mut at).ok_or(MALFORMED)?;
        let body = at;
        let length = usize::try_from(length).map_err(|_| MALFORMED)?;
        at += 1;
        let timestamp_delta = read_i64(bytes, &mut at).ok_or(MALFORMED)?;
        let offset_delta = read_i32(bytes, &mut at).ok_or(MALFORMED)?;
        let key = read_i32(bytes, &mut at).ok_or(MALFORMED)?;
        if at - body > length {
            return Err(MALFORMED);
        }
        if offset_delta != self.count {
            return Err(BatchError::Records("the offsets of the batch's records do not count up by one"));
        }
        if key < 0 && self.first_without_key.is_none() {
            self.first_without_key = Some(self.count);
        }
        let timestamp = base_timestamp.wrapping_add(timestamp_delta);
        self.max_timestamp = self.max_timestamp.max(timestamp);
        if timestamp != NO_TIMESTAMP {
            self.min_timestamp = self.min_timestamp.min(timestamp);
        }
        self.count = self.count.checked_add(1).ok_or(MALFORMED)?;
        Ok(RecordPrefix { at, key, length, end: body.checked_add(length).ok_or(MALFORMED)? })
    }
}

/// The end of a field of this length; a negative length is null.
#[inline]
fn field_end(at: usize, length: i32) -> Option<usize> {
    at.checked_add(usize::try_from(length).unwrap_or(0))
}

/// Skips the key, value and headers of a complete record, and returns their end. `key` is the length of the key at
/// `key_at`.
#[inline]
fn skip_fields(record: &[u8], key_at: usize, key: i32, visit: &mut impl FnMut(RecordField, &[u8])) -> Option<usize> {
    let mut at = field_end(key_at, key)?;
    if key >= 0 {
        visit(RecordField::Key, record.get(key_at..at)?);
    }
    let value = read_i32(record, &mut at)?;
    let value_at = at;
    at = field_end(value_at, value)?;
    if value >= 0 {
        visit(RecordField::Value, record.get(value_at..at)?);
    }
    let mut headers = read_i32(record, &mut at)?;
    if headers < 0 {
        return None;
    }
    while headers > 0 {
        // A header's key cannot be null.
        let key = read_i32(record, &mut at)?;
        at = field_end(at, key).filter(|_| key >= 0)?;
        let value = read_i32(record, &mut at)?;
        at = field_end(at, value)?;
        headers -= 1;
    }
    Some(at)
}

fn walk_compressed(
    batch: &Batch<'_>,
    codec: Codec,
    facts: &mut RecordFacts,
    visit: &mut impl FnMut(RecordField, &[u8]),
) -> Result<(), BatchError> {
    let reader = codec.reader(batch.body())?;
    let mut window =
        DecompressionWindow { reader, codec, window: [0; WINDOW_BYTES], start: 0, end: 0, total: 0, ended: false };
    while window.fill(RECORD_FIXED_BYTES_MAX)? {
        // Stop decompressing as soon as there are more records than the header says.
        if facts.count >= batch.header.record_count {
            return Err(BatchError::Records("the batch holds another number of records than its header says"));
        }
        let prefix = facts.add_record(batch.header.base_timestamp, window.unread(), 0)?;
        facts.decompressed_record_bytes_max = facts.decompressed_record_bytes_max.max(prefix.length);
        if let Some(record) = window.unread().get(..prefix.end) {
            if skip_fields(record, prefix.at, prefix.key, visit).ok_or(MALFORMED)? != prefix.end {
                return Err(SIZE_MISMATCH);
            }
            window.start += prefix.end;
        } else {
            window.start += prefix.at;
            window.skip_long_record(prefix.end - prefix.at, prefix.key, visit)?;
        }
    }
    facts.decompressed_bytes = window.total;
    Ok(())
}

/// Decompresses a batch's records through a small window.
struct DecompressionWindow<R> {
    reader: R,
    codec: Codec,
    window: [u8; WINDOW_BYTES],
    /// The unread part of the window is `start..end`.
    start: usize,
    end: usize,
    /// Bytes decompressed so far.
    total: usize,
    ended: bool,
}

impl<R: Read> DecompressionWindow<R> {
    fn unread(&self) -> &[u8] {
        &self.window[self.start..self.end]
    }

    /// Decompresses until `bytes` are unread or the input ends. Returns whether any are unread.
    #[inline]
    fn fill(&mut self, bytes: usize) -> Result<bool, BatchError> {
        while !self.ended && self.end - self.start < bytes {
            self.window.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
            self.read_more()?;
        }
        Ok(self.start < self.end)
    }

    fn read_more(&mut self) -> Result<(), BatchError> {
        let read = self.reader.read(&mut self.window[self.end..]);
        let n = read.map_err(|source| self.codec.corrupt(source))?;
        self.ended = n == 0;
        self.end += n;
        self.total += n;
        if self.total > DECOMPRESSED_BATCH_BYTES_MAX {
            return Err(CompressionError::TooLarge { limit: DECOMPRESSED_BATCH_BYTES_MAX }.into());
        }
        Ok(())
    }

    /// Skips a record that does not fit the window, from its key on; `left` of its bytes remain.
    fn skip_long_record(
        &mut self,
        mut left: usize,
        key: i32,
        visit: &mut impl FnMut(RecordField, &[u8]),
    ) -> Result<(), BatchError> {
        if let Some(prefix) = self.prefix(key)? {
            visit(RecordField::Key, prefix);
        }
        self.skip(key, &mut left)?;
        let value = self.read_varint(&mut left)?;
        if let Some(prefix) = self.prefix(value)? {
            visit(RecordField::Value, prefix);
        }
        self.skip(value, &mut left)?;
        let headers = self.read_varint(&mut left)?;
        if headers < 0 {
            return Err(MALFORMED);
        }
        for _ in 0..headers {
            if self.skip_field(&mut left)? < 0 {
                return Err(MALFORMED);
            }
            self.skip_field(&mut left)?;
        }
        if left == 0 { Ok(()) } else { Err(SIZE_MISMATCH) }
    }

    /// The first bytes of the next field, which has this length; `None` if it is null.
    fn prefix(&mut self, length: i32) -> Result<Option<&[u8]>, BatchError> {
        let Ok(length) = usize::try_from(length) else { return Ok(None) };
        let length = length.min(FIELD_PREFIX_BYTES);
        self.fill(length)?;
        self.unread().get(..length).ok_or(MALFORMED).map(Some)
    }

    fn skip_field(&mut self, left: &mut usize) -> Result<i32, BatchError> {
        let length = self.read_varint(left)?;
        self.skip(length, left)?;
        Ok(length)
    }

    fn read_varint(&mut self, left: &mut usize) -> Result<i32, BatchError> {
        self.fill(VARINT_BYTES_MAX)?;
        let mut at = 0;
        let number = read_i32(self.unread(), &mut at).ok_or(MALFORMED)?;
        *left = left.checked_sub(at).ok_or(MALFORMED)?;
        self.start += at;
        Ok(number)
    }

    fn skip(&mut self, length: i32, left: &mut usize) -> Result<(), BatchError> {
        let mut skip = usize::try_from(length).unwrap_or(0);
        *left = left.checked_sub(skip).ok_or(MALFORMED)?;
        loop {
            let n = skip.min(self.end - self.start);
            self.start += n;
            skip -= n;
            if skip == 0 {
                return Ok(());
            }
            if self.ended {
                return Err(MALFORMED);
            }
            (self.start, self.end) = (0, 0);
            self.read_more()?;
        }
    }
}
