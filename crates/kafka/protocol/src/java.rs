//! Java's hash codes and `HashMap` order, on which Kafka's coordinator routing, assignors and tool output depend.

/// `String.hashCode`, computed over UTF-16 code units.
pub fn string_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

/// Returns the number of buckets of a `HashMap` with an initial `capacity` after `count` insertions.
pub fn table_size(capacity: usize, count: usize) -> usize {
    let mut buckets = capacity.max(1).next_power_of_two();
    while count * 4 > buckets * 3 {
        buckets *= 2;
    }
    buckets
}

/// Sorts items into the iteration order of a table with `buckets` buckets. Items of one bucket keep their order.
pub fn sort<T>(items: &mut [T], buckets: usize, hash: impl Fn(&T) -> i32) {
    let mask = u32::try_from(buckets - 1).unwrap_or(u32::MAX);
    items.sort_by_key(|item| {
        let hash = hash(item).cast_unsigned();
        (hash ^ (hash >> 16)) & mask
    });
}
