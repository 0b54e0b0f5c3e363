//! A key, its value and its expiry in one allocation.

use super::{Entry, NEVER};
use crate::codec::{read_number, write_number};

/// The most that a row with a short key takes beyond its key and value.
pub(super) const OVERHEAD_MAX: usize = 17;

const HAS_EXPIRY: u8 = 1;
const STATUS_SHIFT: u8 = 1;

/// How a row relates to the last version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    Unchanged = 0,
    Updated = 1,
    /// Its removal need not be written: the last version lacks the key, or its removal is already noted.
    Added = 2,
}

/// A byte of flags, the expiry unless it is [`NEVER`], the length of the key, the key and the value.
#[derive(Debug)]
pub(super) struct Row(Box<[u8]>);

impl Row {
    pub(super) fn new(key: &[u8], entry: Entry<'_>, status: Status) -> Self {
        let expiry = entry.expiry.to_le_bytes();
        let (flags, expiry) = if entry.expiry == NEVER { (0, &[][..]) } else { (HAS_EXPIRY, &expiry[..]) };
        let length_bytes = key.len().max(1).ilog2() as usize / 7 + 1;

        let mut bytes = Vec::with_capacity(1 + expiry.len() + length_bytes + key.len() + entry.value.len());
        bytes.push(flags | (status as u8) << STATUS_SHIFT);
        bytes.extend_from_slice(expiry);
        write_number(key.len(), &mut bytes);
        bytes.extend_from_slice(key);
        bytes.extend_from_slice(entry.value);
        Self(bytes.into_boxed_slice())
    }

    pub(super) fn parts(&self) -> (&[u8], Entry<'_>) {
        let (expiry, mut rest) = match self.0[1..].split_first_chunk() {
            Some((expiry, rest)) if self.0[0] & HAS_EXPIRY != 0 => (i64::from_le_bytes(*expiry), rest),
            _ => (NEVER, &self.0[1..]),
        };
        let length = read_number(&mut rest).unwrap_or_default();
        let (key, value) = rest.split_at(length);
        (key, Entry { value, expiry })
    }

    pub(super) fn key(&self) -> &[u8] {
        self.parts().0
    }

    pub(super) fn entry(&self) -> Entry<'_> {
        self.parts().1
    }

    pub(super) fn status(&self) -> Status {
        match self.0[0] >> STATUS_SHIFT {
            0 => Status::Unchanged,
            1 => Status::Updated,
            _ => Status::Added,
        }
    }

    pub(super) fn mark_unchanged(&mut self) {
        self.0[0] &= HAS_EXPIRY;
    }

    /// The size of the allocation, which allocators round up.
    pub(super) fn bytes(&self) -> usize {
        self.0.len().next_multiple_of(size_of::<usize>())
    }
}
