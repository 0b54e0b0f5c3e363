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
    /// Gives each partition its greatest size, but at most a segment more than it has. An empty one begins again.
    pub fn apply(&mut self, layout: &mut Layout, effective: &Effective<'_>) {
        let earlier = std::mem::take(&mut self.0);
        for partitions in layout.partitions.chunk_by_mut(|a, b| a.topic == b.topic) {
            let segment = effective.topic_long(&partitions[0].topic, "segment.bytes").unsigned_abs();
            for partition in partitions.iter_mut().filter(|partition| partition.bytes > 0) {
                let key = (Arc::clone(&partition.topic), partition.index);
                let peak = earlier.get(&key).copied().unwrap_or(0);
                partition.bytes = peak.clamp(partition.bytes, partition.bytes.saturating_add(segment));
                self.0.insert(key, partition.bytes);
            }
        }
    }
}
