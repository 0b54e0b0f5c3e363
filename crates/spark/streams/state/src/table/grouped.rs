//! Rows in the order in which a table handles them fastest.

use super::hash::{BUCKETS, KeyHash};
use super::row::Row;
use crate::codec::{read_number, write_number};

/// Copies of rows, grouped by the buckets of their keys. Looking up or putting many rows in this order keeps a bucket's
/// indexes in the CPU's cache.
#[derive(Debug)]
pub struct Grouped {
    /// Each row follows its position.
    buckets: Vec<Vec<u8>>,
}

impl Default for Grouped {
    fn default() -> Self {
        Self { buckets: vec![Vec::new(); BUCKETS] }
    }
}

impl Grouped {
    /// `position` is any number by which the caller knows the row.
    pub fn push(&mut self, position: usize, row: Row<'_>) {
        let bytes = &mut self.buckets[KeyHash::of(row.key).bucket()];
        write_number(position, bytes);
        row.write(bytes);
    }

    /// The rows with their positions. Those of one key are in the order in which they were pushed.
    #[inline]
    pub fn rows(&self) -> impl Iterator<Item = (usize, Row<'_>)> {
        self.buckets.iter().flat_map(|bytes| {
            let mut rest = bytes.as_slice();
            std::iter::from_fn(move || Some((read_number(&mut rest)?, Row::read(&mut rest)?)))
        })
    }
}

impl<'a> FromIterator<Row<'a>> for Grouped {
    /// The positions count from 0.
    fn from_iter<T: IntoIterator<Item = Row<'a>>>(rows: T) -> Self {
        let mut grouped = Self::default();
        rows.into_iter().enumerate().for_each(|(position, row)| grouped.push(position, row));
        grouped
    }
}
