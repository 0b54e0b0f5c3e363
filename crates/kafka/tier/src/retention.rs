//! Which segments a partition's leader removes from the tier. Each rule holds for any prefix of the committed metadata, so a leader
//! that has not read all of it only removes less.

use std::ops::Range;
use std::sync::Arc;

use crate::{Lineage, Piece, RemoteSegment, RemoteSegments, SegmentState};

/// `retention.ms` and `retention.bytes`; -1 is no limit.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    pub ms: i64,
    pub bytes: i64,
}

/// A committed segment that the tier lacks.
#[derive(Clone, Debug)]
pub struct LocalSegment {
    pub offsets: Range<i64>,
    pub bytes: u64,
    /// `None` if it must stay: it is active, or has an open transaction.
    pub max_timestamp: Option<i64>,
}

/// The log start offset after retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// If only tiered segments go.
    pub tiered: i64,
    /// If those that the tier lacks go too.
    pub all: i64,
}

/// A piece, or a local segment.
struct Part {
    offsets: Range<i64>,
    /// A piece that ends before its segment has an unknown share of the bytes, and counts none.
    bytes: u64,
    segment_bytes: u64,
    max_timestamp: Option<i64>,
    is_tiered: bool,
}

/// Applies retention to the pieces and the `local` segments after them. Visits all only if `retention.bytes` may be exceeded.
pub fn log_start(
    segments: &RemoteSegments,
    log: &Lineage,
    local: &[LocalSegment],
    limits: Retention,
    now: i64,
) -> Expiry {
    let stored_bytes = segments.finished_bytes() + local.iter().map(|segment| segment.bytes).sum::<u64>();
    let first_bytes = parts(segments, log, local).next().map_or(0, |part| part.segment_bytes);
    let limit = u64::try_from(limits.bytes).ok().filter(|limit| stored_bytes - first_bytes >= *limit);
    let beyond_size = limit.map_or(0, |limit| count_beyond(&parts(segments, log, local).collect::<Vec<_>>(), limit));

    let mut expiry = Expiry { tiered: log.start, all: log.start };
    for (at, part) in parts(segments, log, local).enumerate() {
        let Some(max_timestamp) = part.max_timestamp else { break };
        let by_time = limits.ms >= 0 && now.saturating_sub(max_timestamp) > limits.ms;
        // The records of a gap may be local.
        if !(at < beyond_size || by_time) || part.offsets.start > expiry.all.max(log.local_start) {
            break;
        }
        expiry.all = part.offsets.end;
        if part.is_tiered {
            expiry.tiered = part.offsets.end;
        }
    }
    expiry
}

/// The number of first parts that are followed by at least `limit` bytes.
fn count_beyond(parts: &[Part], limit: u64) -> usize {
    // No offset may count twice. An overlap has at most the size of the earlier segments that reach into it.
    let own_bytes = |at: usize| {
        let earlier = parts[..at].iter().rev().take_while(|earlier| earlier.offsets.end > parts[at].offsets.start);
        parts[at].bytes.saturating_sub(earlier.map(|earlier| earlier.segment_bytes).sum())
    };
    let mut later_bytes: u64 = (0..parts.len()).map(own_bytes).sum();
    let is_beyond = |at: &usize| {
        later_bytes -= own_bytes(*at);
        later_bytes >= limit
    };
    (0..parts.len()).take_while(is_beyond).count()
}

/// From the log start offset on, across gaps, with growing ends.
fn parts<'a>(segments: &'a RemoteSegments, log: &'a Lineage, local: &'a [LocalSegment]) -> impl Iterator<Item = Part> {
    let from = move |offset: i64| match segments.piece_at(offset, log) {
        None if offset < log.local_start => segments.piece_at(segments.after_gap(offset, log), log),
        found => found,
    };
    let pieces = std::iter::successors(from(log.start), move |piece| from(piece.end));
    let tiered = pieces.map(|Piece { segment, end }| Part {
        offsets: segment.offsets.start..end,
        bytes: if end == segment.offsets.end { segment.bytes } else { 0 },
        segment_bytes: segment.bytes,
        max_timestamp: Some(segment.max_timestamp),
        is_tiered: true,
    });
    let local = local.iter().cloned().map(|LocalSegment { offsets, bytes, max_timestamp }| Part {
        offsets,
        bytes,
        segment_bytes: bytes,
        max_timestamp,
        is_tiered: false,
    });
    let mut end = log.start;
    tiered.chain(local).filter(move |part| {
        let adds_records = part.offsets.end > end;
        end = end.max(part.offsets.end);
        adds_records
    })
}

/// The log start offset without the records that were only in copies of an earlier tier epoch. A replica that has seen its tier
/// off has given them up then, but one that was down, or has skipped that image, has not.
pub fn start_after_ended(segments: &RemoteSegments, log: &Lineage) -> i64 {
    let ends = segments.copied_at(0..log.tier_epoch).map(|(_, segment)| segment.offsets.end);
    let ended = ends.fold(segments.ended_offset, i64::max);
    let mut start = log.start;
    let mut offset = log.start;
    while ended > 0 && offset <= ended && offset < log.local_start {
        match segments.piece_at(offset, log) {
            Some(piece) => offset = piece.end,
            None => {
                offset = segments.after_gap(offset, log);
                start = offset;
            }
        }
    }
    start
}

/// The finished segments below `start`. One with a later epoch than the leader's belongs to a successor, whose offsets may differ.
pub fn expired(segments: &RemoteSegments, start: i64, leader_epoch: i32) -> impl Iterator<Item = &Arc<RemoteSegment>> {
    let below = segments.finished().take_while(move |segment| segment.offsets.end <= start);
    below.filter(move |segment| segment.last_epoch() <= leader_epoch)
}

/// The unfinished copies that no replica needs. A deposed leader may still finish one, and replicas may then delete their records.
/// So it must be below the log start offset, or segments that have finished before it must have all its records.
pub fn superseded<'a>(
    segments: &'a RemoteSegments,
    log: &'a Lineage,
    leader_epoch: i32,
) -> impl Iterator<Item = &'a Arc<RemoteSegment>> {
    segments.changing(SegmentState::CopyStarted).filter(move |segment| {
        let Range { start, end } = segment.offsets;
        let is_covered = || segment.agreed_end(log) == end && segments.covered_to(start.max(log.start), log) >= end;
        segment.last_epoch() <= leader_epoch && (end <= log.start || is_covered())
    })
}
