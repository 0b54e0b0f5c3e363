//! Plans a micro-batch's offset ranges: rate limits, added and deleted partitions, and lag metrics.

use std::collections::BTreeSet;

use indexmap::IndexMap;

use super::loss::DataLoss;
use super::{Offsets, TopicPartition, offsets_to_json, set_text};

/// Admission control: a stream's rate limits and their state.
#[derive(Clone, Debug, Default)]
pub struct Admission {
    /// `maxOffsetsPerTrigger`.
    pub max: Option<i64>,
    /// `minOffsetsPerTrigger`.
    pub min: Option<i64>,
    /// `maxTriggerDelay` in ms.
    pub max_delay_ms: i64,
    /// When a batch was admitted last; 0 before the first, so that the first always runs.
    last_trigger: i64,
    /// With `availableNow`, the latest offsets at query start.
    available_now: Option<Offsets>,
}

impl Admission {
    /// Creates admission control from the source options.
    #[must_use]
    pub fn new(max: Option<i64>, min: Option<i64>, max_delay_ms: i64) -> Self {
        Self { max, min, max_delay_ms, last_trigger: 0, available_now: None }
    }

    /// Disables the limits, because `Trigger.Once` reads all available data.
    pub fn ignore_limits(&mut self) {
        self.max = None;
        self.min = None;
    }

    /// Records the latest offsets at the start of an `availableNow` query as its upper bound.
    pub fn prepare_available_now(&mut self, latest: Offsets) {
        self.available_now = Some(latest);
    }

    /// The upper bound of an `availableNow` query.
    #[must_use]
    pub fn available_now(&self) -> Option<&Offsets> {
        self.available_now.as_ref()
    }

    /// Computes the next batch's end offsets from its start and the latest offsets. `earliest` supplies the start of
    /// partitions missing from `from`. Returns `None` instead of an empty set of offsets.
    pub fn end_of_batch(&mut self, from: &Offsets, latest: &Offsets, earliest: &Offsets, now: i64) -> Option<Offsets> {
        let latest = self.available_now.as_ref().unwrap_or(latest);
        if latest.is_empty() {
            // An empty object would later be read as "all partitions were deleted".
            return None;
        }

        if let Some(min) = self.min {
            let backlog: i64 = latest
                .iter()
                .map(|(at, end)| end.saturating_sub(*from.get(at).or_else(|| earliest.get(at)).unwrap_or(&0)))
                .fold(0, i64::saturating_add);
            let is_overdue = now.saturating_sub(self.last_trigger) >= self.max_delay_ms;
            if backlog < min && !is_overdue {
                return (!from.is_empty()).then(|| from.clone());
            }
        }

        self.last_trigger = now;
        Some(match self.max {
            Some(max) => apportion(max, from, latest, earliest),
            None => latest.clone(),
        })
    }
}

/// Divides `limit` among partitions in proportion to their backlog. Shares are rounded down, but a positive share is at
/// least one.
fn apportion(limit: i64, from: &Offsets, latest: &Offsets, earliest: &Offsets) -> Offsets {
    let begin = |at: &TopicPartition| from.get(at).or_else(|| earliest.get(at)).copied();
    let size = |at: &TopicPartition, end: i64| begin(at).map(|b| (b, end.saturating_sub(b))).filter(|(_, s)| *s > 0);
    let total: f64 = latest.iter().filter_map(|(at, end)| size(at, *end)).map(|(_, s)| s as f64).sum();
    latest
        .iter()
        .map(|(at, end)| {
            let planned = size(at, *end).map_or(*end, |(begin, size)| {
                let share = limit as f64 * (size as f64 / total);
                let share = if share < 1.0 { share.ceil() } else { share.floor() };
                // A float beyond i64 saturates; the sum must not wrap either.
                begin.saturating_add(share as i64).min(*end)
            });
            (at.clone(), planned)
        })
        .collect()
}

/// One task's part of a batch: the records of a partition with `start <= offset < end`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct OffsetRange {
    pub at: TopicPartition,
    /// The first offset.
    pub start: i64,
    /// The offset after the last.
    pub end: i64,
}

impl OffsetRange {
    /// How many offsets the range spans.
    #[must_use]
    pub fn size(&self) -> i64 {
        self.end.saturating_sub(self.start)
    }
}

/// A batch's offset ranges and any data loss detected while planning them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangePlan {
    pub ranges: Vec<OffsetRange>,
    /// Data loss, which fails the query or is logged, depending on `failOnDataLoss`.
    pub losses: Vec<DataLoss>,
}

/// The partitions in `until` but not in `from`. [`ranges`] needs their earliest offsets.
#[must_use]
pub fn new_partitions(from: &Offsets, until: &Offsets) -> BTreeSet<TopicPartition> {
    until.keys().filter(|at| !from.contains_key(*at)).cloned().collect()
}

/// Plans the ranges between two sets of offsets. `earliest` holds the earliest offsets of [`new_partitions`].
#[must_use]
pub fn ranges(from: &Offsets, until: &Offsets, earliest: &Offsets) -> RangePlan {
    let mut losses = Vec::new();
    let added = new_partitions(from, until);
    let lost: BTreeSet<TopicPartition> = added.iter().filter(|at| !earliest.contains_key(*at)).cloned().collect();
    if !lost.is_empty() {
        losses.push(DataLoss::InitialOffsetNotFoundForPartitions(lost));
    }
    for at in &added {
        if let Some(start) = earliest.get(at).filter(|o| **o != 0) {
            losses.push(DataLoss::AddedPartitionDoesNotStartFromOffsetZero { at: at.clone(), start: *start });
        }
    }

    let deleted: BTreeSet<TopicPartition> = from.keys().filter(|at| !until.contains_key(*at)).cloned().collect();
    if !deleted.is_empty() {
        losses.push(DataLoss::PartitionsDeleted(deleted));
    }

    let mut ranges = Vec::new();
    for (at, end) in until {
        let Some(start) = from.get(at).or_else(|| earliest.get(at)) else {
            continue;
        };
        if end < start {
            losses.push(DataLoss::PartitionOffsetChanged { at: at.clone(), from: *start, to: *end });
        } else if end > start {
            ranges.push(OffsetRange { at: at.clone(), start: *start, end: *end });
        }
    }
    RangePlan { ranges, losses }
}

/// Splits ranges so that none has more than `max_records` and there are about `min_partitions` of them.
#[must_use]
pub fn divide(ranges: Vec<OffsetRange>, min_partitions: Option<i64>, max_records: Option<i64>) -> Vec<OffsetRange> {
    let mut out = ranges;
    if let Some(max) = max_records.filter(|m| *m > 0) {
        let parts = |size: i64| size / max + i64::from(size % max != 0);
        out = out.iter().flat_map(|range| split_range(range, parts(range.size()))).collect();
    }

    let Some(min) = min_partitions.filter(|m| *m > out.len() as i64) else {
        return out;
    };

    let total: f64 = out.iter().map(|r| r.size() as f64).sum();
    // Small ranges are not split; the remaining tasks are divided among the large ones in proportion to size.
    let (small, large): (Vec<_>, Vec<_>) =
        out.into_iter().partition(|r| ((r.size() as f64 / total) * min as f64).round() <= 1.0);
    let large_tasks = (min - small.len() as i64).max(1) as f64;
    let large_total: f64 = large.iter().map(|r| r.size() as f64).sum();

    let mut all = small;
    for range in large {
        let share = ((range.size() as f64 / large_total) * large_tasks).round().max(1.0) as i64;
        all.extend(split_range(&range, share));
    }
    all.sort();
    all
}

/// Splits a range evenly, into at most one part for each offset.
fn split_range(range: &OffsetRange, parts: i64) -> Vec<OffsetRange> {
    let mut out = Vec::new();
    let mut start = range.start;
    for left in (1..=parts.min(range.size()).max(1)).rev() {
        let end = if left == 1 { range.end } else { start + (range.end - start) / left };
        if end > start {
            out.push(OffsetRange { at: range.at.clone(), start, end });
        }
        start = end;
    }
    out
}

/// The end offsets planned by an `availableNow` query no longer exist. This is checked before each batch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AvailableNowError {
    /// Partitions were deleted while the query was running.
    #[error(
        "Some of partitions in Kafka topic(s) have been lost during running query with Trigger.AvailableNow. The error could be transient - restart your query, and report if you still see the same issue.\ntopic-partitions for latest offset: {latest}, topic-partitions for end offset: {end}"
    )]
    Lost {
        /// The current partitions.
        latest: String,
        /// The partitions in the batch's end offsets.
        end: String,
    },
    /// A partition's latest offset is below the batch's end offset.
    #[error(
        "Some of partitions in Kafka topic(s) report available offset which is less than end offset during running query with Trigger.AvailableNow. The error could be transient - restart your query, and report if you still see the same issue.\nlatest offset: {latest}, end offset: {end}"
    )]
    Shorter {
        /// The latest offsets.
        latest: String,
        /// The batch's end offsets.
        end: String,
    },
}

impl AvailableNowError {
    /// Spark's error class.
    #[must_use]
    pub fn class(&self) -> &'static str {
        match self {
            Self::Lost { .. } => "LOST_TOPIC_PARTITIONS_IN_END_OFFSET_WITH_TRIGGER_AVAILABLENOW",
            Self::Shorter { .. } => {
                "END_OFFSET_HAS_GREATER_OFFSET_FOR_TOPIC_PARTITION_THAN_LATEST_WITH_TRIGGER_AVAILABLENOW"
            }
        }
    }
}

/// See [`AvailableNowError`].
///
/// # Errors
/// If a partition in `end` was deleted or its latest offset is below the end offset.
pub fn verify_available_now(end: &Offsets, latest: &Offsets) -> Result<(), AvailableNowError> {
    if end.keys().any(|at| !latest.contains_key(at)) {
        return Err(AvailableNowError::Lost { latest: set_text(latest.keys()), end: set_text(end.keys()) });
    }
    if end.iter().any(|(at, offset)| latest.get(at).is_some_and(|l| l < offset)) {
        return Err(AvailableNowError::Shorter { latest: offsets_to_json(latest), end: offsets_to_json(end) });
    }
    Ok(())
}

/// Spark's `*OffsetsBehindLatest` metrics, as strings. Empty until offsets have been consumed.
#[must_use]
pub fn lag(consumed: Option<&Offsets>, latest: &Offsets) -> IndexMap<String, String> {
    let behind: Vec<i64> = consumed
        .map(|consumed| latest.iter().filter_map(|(at, end)| Some(end.saturating_sub(*consumed.get(at)?))).collect())
        .unwrap_or_default();
    let (Some(min), Some(max)) = (behind.iter().min(), behind.iter().max()) else {
        return IndexMap::new();
    };
    let average = behind.iter().map(|n| *n as f64).sum::<f64>() / behind.len() as f64;
    IndexMap::from([
        ("avgOffsetsBehindLatest".to_owned(), format!("{average:?}")),
        ("maxOffsetsBehindLatest".to_owned(), max.to_string()),
        ("minOffsetsBehindLatest".to_owned(), min.to_string()),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_huge_min_partitions_gives_one_range_per_offset() {
        let range = |start, end| OffsetRange { at: TopicPartition::new("t", 0), start, end };
        assert_eq!(divide(vec![range(3, 5)], Some(i64::MAX), None), [range(3, 4), range(4, 5)]);
    }
}
