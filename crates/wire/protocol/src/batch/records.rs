//! Records as slices of the decompressed body of a batch. Headers are parsed lazily.

use super::varint::{read_i32, read_i64};
use super::{BatchError, BatchHeader, TimestampType};

/// A header of a record: its key and its value.
pub type RecordHeader<'a> = (&'a [u8], Option<&'a [u8]>);

/// For appending records without headers.
pub const NO_HEADERS: [RecordHeader<'static>; 0] = [];

/// One record.
#[derive(Clone, Debug)]
pub struct Record<'a> {
    /// Its offset.
    pub offset: i64,
    /// Its timestamp, of the batch's timestamp type.
    pub timestamp: i64,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value; None is a tombstone.
    pub value: Option<&'a [u8]>,
    /// Its headers.
    pub headers: Headers<'a>,
    /// Its size in the batch, with its length prefix.
    pub size: usize,
}

/// Iterates over the headers of a record. A malformed header ends the iteration with an error.
#[derive(Clone, Debug)]
pub struct Headers<'a> {
    bytes: &'a [u8],
    remaining: u32,
}

impl<'a> Headers<'a> {
    /// How many there are.
    pub fn count(&self) -> usize {
        self.remaining as usize
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.remaining == 0
    }
}

impl<'a> Iterator for Headers<'a> {
    type Item = Result<RecordHeader<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.remaining == 0 {
            return None;
        }
        self.remaining -= 1;
        let mut at = 0;
        let header = (|| {
            let key = read_nullable(self.bytes, &mut at)??;
            let value = read_nullable(self.bytes, &mut at)?;
            Some((key, value))
        })();
        match header {
            Some(header) => {
                self.bytes = &self.bytes[at..];
                Some(Ok(header))
            }
            None => {
                self.remaining = 0;
                Some(Err(BatchError::Records("Found invalid record structure: a header is cut short")))
            }
        }
    }
}

/// Reads length-prefixed bytes; a negative length is null.
#[inline(always)]
fn read_nullable<'a>(bytes: &'a [u8], at: &mut usize) -> Option<Option<&'a [u8]>> {
    let length = read_i32(bytes, at)?;
    let Ok(length) = usize::try_from(length) else { return Some(None) };
    let end = at.checked_add(length)?;
    let slice = bytes.get(*at..end)?;
    *at = end;
    Some(Some(slice))
}

/// Iterates over the records of a decompressed body, until the first error. More or fewer records than the header says
/// are an error.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    body: &'a [u8],
    at: usize,
    remaining: i32,
    base_offset: i64,
    base_timestamp: i64,
    append_time: Option<i64>,
}

impl<'a> Records<'a> {
    /// `body` is the decompressed bytes after `header`.
    pub fn new(header: &BatchHeader, body: &'a [u8]) -> Self {
        let append_time =
            (header.attributes.timestamp_type() == TimestampType::LogAppendTime).then_some(header.max_timestamp);
        Records {
            body,
            at: 0,
            remaining: header.record_count.max(0),
            base_offset: header.base_offset,
            base_timestamp: header.base_timestamp,
            append_time,
        }
    }

    fn read(&mut self) -> Result<Record<'a>, BatchError> {
        const MALFORMED: BatchError = BatchError::Records("Found invalid record structure");
        let start = self.at;
        let mut at = start;
        let length = read_i32(self.body, &mut at).and_then(|l| usize::try_from(l).ok()).ok_or(MALFORMED)?;
        let end = at.checked_add(length).ok_or(MALFORMED)?;
        let record = self.body.get(at..end).ok_or(MALFORMED)?;
        let mut at = 1; // the record's attributes have no bit in use
        let timestamp_delta = read_i64(record, &mut at).ok_or(MALFORMED)?;
        let offset_delta = read_i32(record, &mut at).ok_or(MALFORMED)?;
        let key = read_nullable(record, &mut at).ok_or(MALFORMED)?;
        let value = read_nullable(record, &mut at).ok_or(MALFORMED)?;
        let count = read_i32(record, &mut at).and_then(|c| u32::try_from(c).ok()).ok_or(MALFORMED)?;
        let rest = record.get(at..).ok_or(MALFORMED)?;
        // Each header takes two bytes or more.
        if count as usize > rest.len() / 2 || (count == 0 && !rest.is_empty()) {
            return Err(MALFORMED);
        }
        self.at = end;
        Ok(Record {
            offset: self.base_offset.wrapping_add(i64::from(offset_delta)),
            timestamp: self.append_time.unwrap_or(self.base_timestamp.wrapping_add(timestamp_delta)),
            key,
            value,
            headers: Headers { bytes: rest, remaining: count },
            size: end - start,
        })
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.remaining == 0 {
            if self.at < self.body.len() {
                self.at = self.body.len();
                return Some(Err(BatchError::Records(
                    "Incorrect declared batch size, records still remaining in file",
                )));
            }
            return None;
        }
        self.remaining -= 1;
        let record = self.read();
        if record.is_err() {
            self.remaining = 0;
            self.at = self.body.len();
        }
        Some(record)
    }
}
