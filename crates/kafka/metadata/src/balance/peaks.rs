//! Retention and compaction delete whole segments, so the size of a log with steady traffic rises and falls. A balancer that
//! followed it would never come to rest.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::planner::Layout;
use crate::config::Effective;

/// The greatest sizes that earlier rounds have seen, by topic and partition.
#[derive(Debug, Default)]
pub struct Peaks(BTreeMap<(Arc<str>, i32), u64>);

impl Peaks {
    /// Gives each partition its greatest size, as far as retention and compaction explain that. An empty one begins again.
    pub fn apply(&mut self, layout: &mut Layout, effective: &Effective<'_>) {
        let earlier = std::mem::take(&mut self.0);
        for partitions in layout.partitions.chunk_by_mut(|a, b| a.topic == b.topic) {
            let topic = Arc::clone(&partitions[0].topic);
            let segment = effective.topic_long(&topic, "segment.bytes").unsigned_abs();
            let dirty_share = dirty_share(&topic, effective);
            for partition in partitions.iter_mut().filter(|partition| partition.bytes > 0) {
                let key = (Arc::clone(&partition.topic), partition.index);
                let peak = earlier.get(&key).copied().unwrap_or(0);
                let before_cleaning = (partition.bytes as f64 / (1.0 - dirty_share)) as u64;
                partition.bytes = peak.min(before_cleaning.saturating_add(segment)).max(partition.bytes);
                self.0.insert(key, partition.bytes);
            }
        }
    }
}

/// How much of a log its cleaning may remove at once.
fn dirty_share(topic: &str, effective: &Effective<'_>) -> f64 {
    let is_compacted = effective.topic(topic, "cleanup.policy").is_some_and(|policy| policy.contains("compact"));
    let share = effective.topic(topic, "min.cleanable.dirty.ratio").filter(|_| is_compacted);
    share.and_then(|share| share.parse().ok()).unwrap_or(0.0)
}
