//! Requests that name a partition more than once.

use std::collections::HashSet;
use std::hash::Hash;

/// Keeps only the last entry of each partition and removes topics without partitions, as Apache Kafka does by reading a
/// request into a map. `split` returns a topic's identity and its partitions.
pub(super) fn keep_last<T, P, K: Hash + Eq + Clone>(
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
