//! Narrows the ranges of a batch read to what its filters can match. Timestamps may be in any order. A lookup that fails
//! leaves its range as it is.

use std::collections::{HashMap, HashSet};

use andiron_client::{Isolation, ListedOffset, OffsetSpec, ReadRange, TopicPartition};
use andiron_connector_api::kafka_access::KafkaAccess;
use andiron_streaming::kafka::OffsetRange;
use datafusion::logical_expr::Expr;

use super::bounds::Bounds;
use super::read_range;

/// A range with the first and the last millisecond that are wanted of it.
struct Seek {
    range: ReadRange,
    from_ms: Option<i64>,
    to_ms: Option<i64>,
}

/// Empty ranges are kept, so that a filter does not change `spark_partition_id` or seeded random numbers.
pub(super) async fn narrowed(access: &dyn KafkaAccess, ranges: &[OffsetRange], filters: &[Expr]) -> Vec<OffsetRange> {
    let mut seeks: Vec<Seek> = ranges.iter().map(|range| Seek::new(read_range(range), filters)).collect();
    seek_starts(access, &mut seeks).await;
    seek_ends(access, &mut seeks).await;
    let narrowed = ranges.iter().zip(seeks);
    narrowed
        .map(|(of, Seek { range, .. })| OffsetRange { at: of.at.clone(), start: range.start, end: range.end })
        .collect()
}

impl Seek {
    fn new(mut range: ReadRange, filters: &[Expr]) -> Self {
        let Some(Bounds { offset, timestamp_us }) = Bounds::of(filters, range.partition.partition) else {
            return Self { range: ReadRange { end: range.start, ..range }, from_ms: None, to_ms: None };
        };
        range.start = offset.min.max(range.start).min(range.end);
        range.end = offset.max.saturating_add(1).clamp(range.start, range.end);
        // Negative timestamps have other meanings in ListOffsets.
        let milliseconds = |us: i64| (0..i64::MAX).contains(&us).then_some(us / 1000);
        Self { range, from_ms: milliseconds(timestamp_us.min), to_ms: milliseconds(timestamp_us.max) }
    }
}

async fn seek_starts(access: &dyn KafkaAccess, seeks: &mut [Seek]) {
    let first = look_up(access, seeks, |seek| seek.from_ms.map(OffsetSpec::Timestamp)).await;
    let earliest = look_up(access, seeks, |seek| seek.from_ms.and(Some(OffsetSpec::Earliest))).await;
    // Apache Kafka also finds nothing if the matches of one segment were deleted, whatever later segments have.
    let unmatched =
        |seek: &Seek| first.get(&seek.range.partition)?.offset.is_none().then_some(OffsetSpec::MaxTimestamp);
    let newest = look_up(access, seeks, unmatched).await;

    for Seek { range, from_ms, .. } in seeks {
        let at = &range.partition;
        // The read has to report the records that it has lost.
        if earliest.get(at).and_then(|listed| listed.offset).is_none_or(|log_start| range.start < log_start) {
            continue;
        }
        if let Some(offset) = first.get(at).and_then(|listed| listed.offset) {
            range.start = offset.clamp(range.start, range.end);
        } else if newest.get(at).is_some_and(|newest| newest.offset.is_some() && Some(newest.timestamp) < *from_ms) {
            range.start = range.end;
        }
    }
}

async fn seek_ends(access: &dyn KafkaAccess, seeks: &mut [Seek]) {
    let first_later = look_up(access, seeks, |seek| Some(OffsetSpec::Timestamp(seek.to_ms? + 1))).await;
    for Seek { range, to_ms, .. } in seeks {
        if let Some((to_ms, later)) = to_ms.zip(first_later.get(&range.partition).and_then(|listed| listed.offset)) {
            let rest = ReadRange { start: later.clamp(range.start, range.end), ..range.clone() };
            range.end = access.end_of_time(&rest, to_ms).await;
        }
    }
}

/// One lookup for each partition that has records left to read, and for which `spec` names one.
async fn look_up(
    access: &dyn KafkaAccess,
    seeks: &[Seek],
    spec: impl Fn(&Seek) -> Option<OffsetSpec>,
) -> HashMap<TopicPartition, ListedOffset> {
    let mut seen = HashSet::new();
    let open = seeks.iter().filter(|seek| seek.range.start < seek.range.end && seen.insert(&seek.range.partition));
    let requests: Vec<_> = open.filter_map(|seek| Some((seek.range.partition.clone(), spec(seek)?))).collect();
    if requests.is_empty() {
        return HashMap::new();
    }
    let listed = access.list_offsets(&requests, Isolation::ReadUncommitted).await.unwrap_or_default();
    requests.into_iter().map(|(at, _)| at).zip(listed).collect()
}
