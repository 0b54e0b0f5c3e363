//! The iteration order of Java's hash maps, on which the results of Apache Kafka's assignors depend.

pub(crate) use andiron_java::hash::sort;
use andiron_java::hash::{string_hash, table_size};
use uuid::Uuid;

/// Something with a `hashCode`.
pub(crate) trait JavaHash {
    fn java_hash(&self) -> i32;
}

impl JavaHash for str {
    fn java_hash(&self) -> i32 {
        string_hash(self)
    }
}

impl JavaHash for Uuid {
    fn java_hash(&self) -> i32 {
        let (most, least) = self.as_u64_pair();
        let both = most ^ least;
        ((both >> 32) as u32 ^ both as u32).cast_signed()
    }
}

impl JavaHash for i32 {
    fn java_hash(&self) -> i32 {
        *self
    }
}

/// The table of a map that was filled one by one.
pub(crate) fn grown(count: usize) -> usize {
    table_size(16, count)
}

/// The table of a set that was made of a collection.
pub(crate) fn copied(count: usize) -> usize {
    (count * 4 / 3 + 1).max(16).next_power_of_two()
}

#[cfg(test)]
mod tests;
