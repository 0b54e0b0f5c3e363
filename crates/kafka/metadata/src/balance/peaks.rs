//! Retention and compaction delete whole segments, so the size of a log with steady traffic rises and falls. A balancer that
//! followed it would never come to rest.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::planner::Layout;
use super::settings::Settings;
use crate::config::Effective;

/// A swing takes at most `segment.ms`. Where that is short, the checks of retention and the cleaner decide.
const PERIOD_MS_MIN: i64 = 3_600_000;

/// The greatest sizes that earlier rounds have seen since the last command, by topic and partition.
#[derive(Debug, Default)]
pub struct Peaks {
    requests: i64,
    by_partition: BTreeMap<(Arc<str>, i32), Peak>,
}

#[derive(Clone, Copy, Debug)]
struct Peak {
    period_began: i64,
    bytes: u64,
    earlier_period_bytes: u64,
}

impl Peaks {
    /// Gives each partition its greatest size, as far as retention and compaction explain that. An empty one begins again,
    /// and so do all after a command, which has shown a plan for the present sizes.
    pub fn apply(&mut self, layout: &mut Layout, effective: &Effective<'_>, settings: &Settings, now: i64) {
        let mut earlier = std::mem::take(&mut self.by_partition);
        if std::mem::replace(&mut self.requests, settings.requests) != settings.requests {
            earlier.clear();
        }
        for partitions in layout.partitions.chunk_by_mut(|a, b| a.topic == b.topic) {
            let topic = Arc::clone(&partitions[0].topic);
            let segment = effective.topic_long(&topic, "segment.bytes").unsigned_abs();
            let period_ms = effective.topic_long(&topic, "segment.ms").max(PERIOD_MS_MIN);
            let dirty_share = dirty_share(&topic, effective);
            for partition in partitions.iter_mut().filter(|partition| partition.bytes > 0) {
                let key = (Arc::clone(&partition.topic), partition.index);
                let new_period = |earlier_period_bytes| Peak { period_began: now, bytes: 0, earlier_period_bytes };
                let mut peak = earlier.get(&key).copied().unwrap_or(new_period(0));
                if now - peak.period_began >= period_ms {
                    peak = new_period(peak.bytes);
                }
                let before_cleaning = (partition.bytes as f64 / (1.0 - dirty_share)) as u64;
                let explained = before_cleaning.saturating_add(segment);
                peak.bytes = peak.bytes.min(explained).max(partition.bytes);
                peak.earlier_period_bytes = peak.earlier_period_bytes.min(explained);
                partition.bytes = peak.bytes.max(peak.earlier_period_bytes);
                self.by_partition.insert(key, peak);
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
