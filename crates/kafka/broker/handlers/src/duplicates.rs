//! Requests that name a topic or a partition more than once.

use std::collections::HashSet;
use std::hash::Hash;

use indexmap::IndexMap;

pub const DUPLICATE_NAME: &str = "Duplicate topic name.";

/// Keeps only the last entry of each partition and removes topics without partitions, as Apache Kafka does by reading a
/// request into a map. `split` returns a topic's identity and its partitions.
pub fn keep_last<T, P, K: Hash + Eq + Clone>(
    topics: &mut Vec<T>,
    split: impl Fn(&mut T) -> (K, &mut Vec<P>),
    index: impl Fn(&P) -> i32,
) {
    let mut seen = HashSet::new();
    for topic in topics.iter_mut().rev() {
        let (key, partitions) = split(topic);
        partitions.reverse();
        partitions.retain(|partition| seen.insert((key.clone(), index(partition))));
        partitions.reverse();
    }
    topics.retain_mut(|topic| !split(topic).1.is_empty());
}

/// Returns each key once, and whether it was repeated. Apache Kafka reports a repeated topic even if it is denied.
pub fn distinct<K: Hash + Eq>(keys: impl Iterator<Item = K>) -> impl Iterator<Item = (K, bool)> {
    let mut seen = IndexMap::new();
    for key in keys {
        seen.entry(key).and_modify(|is_repeated| *is_repeated = true).or_insert(false);
    }
    seen.into_iter()
}
