//! Java's hash codes and `HashMap` order, on which Kafka's coordinator routing, assignors and tool output depend.

/// `String.hashCode`, computed over UTF-16 code units.
pub fn string_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

/// `TopicPartition.hashCode`.
pub fn partition_hash(topic: &str, partition: i32) -> i32 {
    31i32.wrapping_add(partition).wrapping_mul(31).wrapping_add(string_hash(topic))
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

/// Returns the items in the iteration order of a `HashMap` or `HashSet` into which they were inserted one by one.
pub fn hash_order<T>(items: Vec<T>, hash: impl Fn(&T) -> i32) -> Vec<T> {
    hash_order_with_capacity(16, items, hash)
}

/// Like [`hash_order`], for a map with an initial capacity.
pub fn hash_order_with_capacity<T>(capacity: usize, mut items: Vec<T>, hash: impl Fn(&T) -> i32) -> Vec<T> {
    let buckets = table_size(capacity, items.len());
    sort(&mut items, buckets, hash);
    items
}

/// [`hash_order`] for strings.
pub fn in_hash_order<T: AsRef<str>>(texts: Vec<T>) -> Vec<T> {
    hash_order(texts, |text| string_hash(text.as_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_codes_and_orders_match_java() {
        assert_eq!(string_hash("orders"), -1_008_770_331);
        assert_eq!(in_hash_order(vec!["a.b", "orders", "placed"]), ["placed", "a.b", "orders"]);
    }
}
