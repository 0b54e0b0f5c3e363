//! The parts into which the state of an operator is divided for workers.

use serde::{Deserialize, Serialize};

use crate::table::{BUCKETS, KeyHash};

/// For each table of an operator, the key columns whose bucket decides the shard of a row. They are part of the format.
pub type ShardKeys = Vec<Vec<usize>>;

/// One of `count` ranges of buckets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Shard {
    pub index: usize,
    pub count: usize,
}

impl Shard {
    pub(crate) const WHOLE: Self = Self { index: 0, count: 1 };

    /// The shard for the encoded columns of [`ShardKeys`].
    #[inline]
    pub fn of_key(key: &[u8], count: usize) -> Self {
        Self { index: KeyHash::of(key).bucket() * count / BUCKETS, count }
    }

    pub(crate) fn overlaps(self, other: Self) -> bool {
        let starts_before_end = |a: Self, b: Self| a.index * b.count < (b.index + 1) * a.count;
        starts_before_end(self, other) && starts_before_end(other, self)
    }
}

/// The file that a task has written for a version of its shard. The names of the fields are part of the format.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct ShardFile {
    pub(crate) attempt: u64,
    pub(crate) checksum: u64,
    /// As in the file's manifest.
    pub(crate) oldest: i64,
}
