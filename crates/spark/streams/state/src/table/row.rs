//! The bytes of a row, in memory and in the spill file: the length of the key with a flag for the expiry, the length of
//! the value, the expiry unless it is [`NEVER`], the key and the value.

use crate::codec::{read_number, write_number};

/// The expiry of a row that stays until it is removed.
pub const NEVER: i64 = i64::MAX;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Row<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub expiry: i64,
}

impl<'a> Row<'a> {
    /// A row without a value or an expiry.
    pub fn of_key(key: &'a [u8]) -> Self {
        Self { key, value: &[], expiry: NEVER }
    }

    #[inline]
    pub(super) fn write(self, out: &mut Vec<u8>) {
        let expires = self.expiry != NEVER;
        write_number(self.key.len() << 1 | usize::from(expires), out);
        write_number(self.value.len(), out);
        if expires {
            out.extend_from_slice(&self.expiry.to_le_bytes());
        }
        out.extend_from_slice(self.key);
        out.extend_from_slice(self.value);
    }

    /// Takes a row from the front of the bytes.
    #[inline]
    pub(super) fn read(bytes: &mut &'a [u8]) -> Option<Self> {
        let (header, value_length) = (read_number(bytes)?, read_number(bytes)?);
        let expiry = if header & 1 == 0 { NEVER } else { i64::from_le_bytes(*bytes.split_off(..8)?.first_chunk()?) };
        Some(Self { key: bytes.split_off(..header >> 1)?, value: bytes.split_off(..value_length)?, expiry })
    }

    /// The size of the written row, if each of its lengths takes one byte.
    #[inline]
    pub(super) fn bytes(self) -> usize {
        2 + self.key.len() + self.value.len() + if self.expiry == NEVER { 0 } else { size_of::<i64>() }
    }
}

/// Copies of some rows of a table.
#[derive(Debug, Default)]
pub struct Chunk {
    bytes: Vec<u8>,
    starts: Vec<usize>,
}

impl Chunk {
    /// A chunk ends with the bucket that brings it to this size.
    const BYTES: usize = 4 << 20;

    pub fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        self.starts.iter().filter_map(|start| Row::read(&mut &self.bytes[*start..]))
    }

    pub fn len(&self) -> usize {
        self.starts.len()
    }

    pub fn is_empty(&self) -> bool {
        self.starts.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes.len() >= Self::BYTES
    }

    pub(super) fn push(&mut self, row: Row<'_>) {
        self.starts.push(self.bytes.len());
        row.write(&mut self.bytes);
    }

    pub(super) fn sort_by_key<K: Ord>(&mut self, key: impl Fn(Row<'_>) -> K) {
        self.starts.sort_by_cached_key(|start| Row::read(&mut &self.bytes[*start..]).map(&key));
    }
}
