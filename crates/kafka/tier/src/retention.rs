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

/// The log start offset after retention. `local` has the offsets and sizes of the committed segments that the tier lacks.
pub fn log_start(
    segments: &RemoteSegments,
    log: &Lineage,
    local: &[(Range<i64>, u64)],
    limits: Retention,
    now: i64,
) -> i64 {
    let pieces = pieces(segments, log);
    // A piece that ends before its segment has an unknown share of the bytes.
    let size = |piece: &Piece<'_>| if piece.end == piece.segment.offsets.end { piece.segment.bytes } else { 0 };
    let mut parts: Vec<_> = pieces.iter().map(|piece| (piece.segment.offsets.start..piece.end, size(piece))).collect();
    parts.extend_from_slice(local);

    // No offset may count twice. An overlap has at most the size of the earlier segments that reach into it.
    let own_bytes = |at: usize| {
        let (offsets, bytes) = &parts[at];
        let earlier = (0..at).rev().take_while(|earlier| parts[*earlier].0.end > offsets.start);
        let whole = |earlier: usize| pieces.get(earlier).map_or(parts[earlier].1, |piece| piece.segment.bytes);
        bytes.saturating_sub(earlier.map(whole).sum())
    };
    let mut later_bytes: u64 = (0..parts.len()).map(own_bytes).sum();
    let mut start = log.start;
    for (at, piece) in pieces.iter().enumerate() {
        later_bytes -= own_bytes(at);
        let by_size = u64::try_from(limits.bytes).is_ok_and(|bytes| later_bytes >= bytes);
        let by_time = limits.ms >= 0 && now.saturating_sub(piece.segment.max_timestamp) > limits.ms;
        // The records of a gap may be local.
        if !(by_size || by_time) || piece.segment.offsets.start > start.max(log.local_start) {
            break;
        }
        start = piece.end;
    }
    start
}

/// The pieces from the log start offset on, across gaps.
fn pieces<'a>(segments: &'a RemoteSegments, log: &Lineage) -> Vec<Piece<'a>> {
    let (mut pieces, mut offset) = (Vec::new(), log.start);
    let after_gap = |offset: i64| {
        let later = segments.ending_after(offset).filter(|segment| segment.offsets.start > offset);
        later.filter_map(|segment| segments.piece_at(segment.offsets.start, log)).next()
    };
    while let Some(piece) = segments.piece_at(offset, log).or_else(|| after_gap(offset)) {
        pieces.push(piece);
        offset = piece.end;
    }
    pieces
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
