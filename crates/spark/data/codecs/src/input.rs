//! A cursor over the bytes of one binary record.

use std::fmt;

use andiron_registry_client::dead_letter::Reason;
use andiron_values::SparkError;
use arrow::array::{Array as _, ArrayRef, AsArray as _, BinaryViewArray, ByteView, MAX_INLINE_VIEW_LEN};
use arrow::datatypes::DataType;

/// Converts a column of records to binary views.
pub(crate) fn records(values: &ArrayRef) -> Result<BinaryViewArray, SparkError> {
    if let Some(views) = values.as_binary_view_opt() {
        return Ok(views.clone());
    }
    if values.data_type() == &DataType::Null {
        return Ok(BinaryViewArray::new_null(values.len()));
    }
    Ok(arrow::compute::cast(values, &DataType::BinaryView)?.as_binary_view().clone())
}

/// Why a record cannot be read.
#[derive(Debug)]
pub struct DecodeError(Box<(Cause, String)>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    Malformed,
    NoSchemaId,
    UnknownSchema,
    /// The record is valid, but the reader's schema cannot hold it. Spark treats it as malformed.
    Unresolved,
    /// The same for a record whose schema came from a registry, which fails the query in every mode.
    UnresolvedVersion,
}

impl DecodeError {
    #[cold]
    pub fn new(why: impl Into<String>) -> Self {
        Self(Box::new((Cause::Malformed, why.into())))
    }

    #[cold]
    pub(crate) fn no_schema_id(why: impl Into<String>) -> Self {
        Self(Box::new((Cause::NoSchemaId, why.into())))
    }

    #[cold]
    pub(crate) fn unknown_schema(why: &str) -> Self {
        Self(Box::new((Cause::UnknownSchema, why.to_owned())))
    }

    /// The error for a decoder whose plan does not match the column that it was given.
    #[cold]
    pub(crate) fn wrong_column() -> Self {
        Self::new("a value that does not fit its column")
    }

    /// The error for a valid record that the reader's schema cannot hold.
    #[cold]
    pub(crate) fn unresolved(why: impl Into<String>) -> Self {
        Self(Box::new((Cause::Unresolved, why.into())))
    }

    /// Marks the error as that of a record with this schema id.
    #[cold]
    pub(crate) fn with_schema_id(self, id: i32) -> Self {
        if self.0.0 != Cause::Unresolved {
            return self;
        }
        let why = format!("a record with the schema id {id} cannot be read with the query's schema: {self}");
        Self(Box::new((Cause::UnresolvedVersion, why)))
    }

    pub(crate) fn reason(&self) -> Reason {
        match self.0.0 {
            Cause::Malformed => Reason::Malformed,
            Cause::NoSchemaId => Reason::NoSchemaId,
            Cause::UnknownSchema => Reason::UnknownSchema,
            Cause::Unresolved | Cause::UnresolvedVersion => Reason::IncompatibleSchema,
        }
    }

    /// Whether the query fails even in PERMISSIVE mode.
    pub fn fails_query(&self) -> bool {
        self.0.0 == Cause::UnresolvedVersion
    }
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.1)
    }
}

pub type Read<T> = Result<T, DecodeError>;

/// The buffer index of bytes that are in no Arrow buffer, and so must be copied.
const NO_BUFFER: u32 = u32::MAX;

/// The maximum number of zero-byte list elements in one batch. Otherwise a few bytes could declare any number of them.
const FREE_ELEMENTS_MAX: usize = 1 << 16;

/// Bytes of a record, with their position in the buffers of the input column.
#[derive(Debug, Clone, Copy)]
pub struct Slice<'a> {
    pub bytes: &'a [u8],
    pub buffer: u32,
    pub offset: u32,
}

impl<'a> Slice<'a> {
    /// Wraps bytes that are in no Arrow buffer.
    pub(crate) fn unbuffered(bytes: &'a [u8]) -> Self {
        Self { bytes, buffer: NO_BUFFER, offset: 0 }
    }

    pub fn part(&self, start: usize, len: usize) -> Self {
        let offset = if self.is_buffered() { self.offset + u32::try_from(start).unwrap_or_default() } else { 0 };
        Self { bytes: &self.bytes[start..start + len], buffer: self.buffer, offset }
    }

    /// Whether the bytes are in a buffer of the input column.
    pub(crate) fn is_buffered(&self) -> bool {
        self.buffer != NO_BUFFER
    }
}

/// The unread part of a record.
#[derive(Debug)]
pub struct Input<'a> {
    rest: &'a [u8],
    len: usize,
    buffer: u32,
    offset: u32,
    /// The remaining budget of zero-byte elements; see [`FREE_ELEMENTS_MAX`].
    pub free: usize,
}

impl<'a> Input<'a> {
    pub fn free_elements() -> usize {
        FREE_ELEMENTS_MAX
    }

    /// Reads one row of a column.
    pub(crate) fn of_row(records: &'a BinaryViewArray, row: usize, free: usize) -> Self {
        let rest = records.value(row);
        let view = ByteView::from(records.views()[row]);
        let is_inline = view.length <= MAX_INLINE_VIEW_LEN;
        let (buffer, offset) = if is_inline { (NO_BUFFER, 0) } else { (view.buffer_index, view.offset) };
        Self { rest, len: rest.len(), buffer, offset, free }
    }

    /// Reads bytes that are in no Arrow buffer.
    pub fn of_bytes(rest: &'a [u8], free: usize) -> Self {
        Self { rest, len: rest.len(), buffer: NO_BUFFER, offset: 0, free }
    }

    pub fn left(&self) -> usize {
        self.rest.len()
    }

    /// Reads a block of records that will be buffer 0 of the result.
    pub fn of_buffer(rest: &'a [u8], free: usize) -> Self {
        Self { rest, len: rest.len(), buffer: 0, offset: 0, free }
    }

    /// Reads a part of a record, such as a nested message.
    pub(crate) fn of_slice(slice: Slice<'a>) -> Self {
        let Slice { bytes, buffer, offset } = slice;
        Self { rest: bytes, len: bytes.len(), buffer, offset, free: 0 }
    }

    /// The number of bytes read so far.
    #[inline]
    pub fn at(&self) -> usize {
        self.len - self.rest.len()
    }

    /// Consumes `count` bytes.
    #[inline]
    pub fn take(&mut self, count: usize) -> Read<Slice<'a>> {
        let Some((bytes, rest)) = self.rest.split_at_checked(count) else { return Err(self.truncated(count)) };
        let offset = self.offset + u32::try_from(self.at()).unwrap_or_default();
        self.rest = rest;
        Ok(Slice { bytes, buffer: self.buffer, offset: if self.buffer == NO_BUFFER { 0 } else { offset } })
    }

    #[cold]
    fn truncated(&self, count: usize) -> DecodeError {
        DecodeError::new(format!("{count} bytes are wanted where {} are left", self.rest.len()))
    }

    #[inline]
    pub fn array<const N: usize>(&mut self) -> Read<[u8; N]> {
        let Some((bytes, rest)) = self.rest.split_first_chunk::<N>() else { return Err(self.truncated(N)) };
        self.rest = rest;
        Ok(*bytes)
    }

    /// Reads an unsigned LEB128 integer.
    #[inline]
    pub(crate) fn varint(&mut self) -> Read<u64> {
        if let [byte, rest @ ..] = self.rest
            && *byte < 0x80
        {
            self.rest = rest;
            return Ok(u64::from(*byte));
        }
        self.long_varint()
    }

    fn long_varint(&mut self) -> Read<u64> {
        let mut value = 0u64;
        for (index, byte) in self.rest.iter().take(10).enumerate() {
            let bits = u64::from(byte & 0x7F);
            if index == 9 && bits > 1 {
                break;
            }
            value |= bits << (7 * index);
            if byte & 0x80 == 0 {
                self.rest = &self.rest[index + 1..];
                return Ok(value);
            }
        }
        Err(if self.rest.len() < 10 {
            self.truncated(self.rest.len() + 1)
        } else {
            DecodeError::new("a number is too long")
        })
    }

    /// Reads a zigzag-encoded varint.
    #[inline]
    pub fn zigzag(&mut self) -> Read<i64> {
        let value = self.varint()?;
        Ok((value >> 1).cast_signed() ^ -(value & 1).cast_signed())
    }

    /// Charges a zero-byte element to the budget.
    pub fn free_element(&mut self) -> Read<()> {
        self.free = self.free.checked_sub(1).ok_or_else(|| DecodeError::new("too many elements without data"))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncated_and_overlong_varints_are_errors() {
        let number = |bytes: &[u8]| Input::of_bytes(bytes, 0).zigzag().map_err(|error| error.to_string());
        assert_eq!(number(&[1]), Ok(-1));
        assert_eq!(number(&[0xFE, 0xFF, 0xFF, 0xFF, 0x0F]), Ok(i64::from(i32::MAX)));
        let mut lowest = [0xFF; 10];
        lowest[9] = 1;
        assert_eq!(number(&lowest), Ok(i64::MIN));
        assert!(number(&[0xFF; 20]).unwrap_err().contains("too long"));
        assert!(number(&[0x80, 0x80]).unwrap_err().contains("2 are left"));
        assert!(number(&[]).is_err());
    }

    #[test]
    fn slices_point_into_the_buffers_of_the_column() {
        let long = b"a record of more than twelve bytes".as_slice();
        let records = BinaryViewArray::from_iter_values([b"short".as_slice(), long]);
        let mut input = Input::of_row(&records, 1, 0);
        input.take(2).unwrap();
        let slice = input.take(16).unwrap();
        let at = slice.offset as usize;
        assert_eq!(&records.data_buffers()[slice.buffer as usize][at..at + 16], slice.bytes);
        assert!(slice.is_buffered() && !Input::of_row(&records, 0, 0).take(3).unwrap().is_buffered());
    }
}
