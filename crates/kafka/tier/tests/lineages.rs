//! Segments that overlap, from logs that unclean elections have made diverge, against a model with one entry for each record.

use std::ops::Range;

use andiron_protocol::Uuid;
use andiron_tier::records::{Author, Record};
use andiron_tier::retention::{self, Retention};
use andiron_tier::{Lineage, RemoteSegment, RemoteSegments, SegmentState};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;

/// The leader epoch of each offset.
type Records = Vec<i32>;

/// The log of each leader, which has continued a prefix of an earlier one.
fn logs(elections: &[(Index, Index, usize)]) -> Vec<Records> {
    let mut logs = vec![vec![0; 6]];
    for (epoch, (parent, kept, added)) in (1..).zip(elections) {
        let parent = parent.get(&logs);
        logs.push([&parent[..kept.index(parent.len() + 1)], &vec![epoch; *added]].concat());
    }
    logs
}

fn epochs(log: &Records, offsets: Range<usize>) -> Vec<(i32, i64)> {
    let mut epochs: Vec<_> = offsets.map(|offset| (log[offset], offset as i64)).collect();
    epochs.dedup_by_key(|(epoch, _)| *epoch);
    epochs
}

fn bytes(log: &Records, offsets: Range<usize>) -> u64 {
    offsets.map(|offset| 1 + (offset as u64 * 7 + log[offset] as u64 * 13) % 20).sum()
}

/// The id of a segment is its place in `copies`.
fn tier(copies: &[(&Records, Range<usize>)]) -> RemoteSegments {
    let (mut segments, author) = (RemoteSegments::default(), Author { broker_id: 1, timestamp: 0 });
    for (id, (log, offsets)) in (0..).zip(copies) {
        let segment = RemoteSegment {
            id: Uuid::from_u128(id),
            topic: "t".into(),
            partition: (Uuid::max(), 0),
            offsets: offsets.start as i64..offsets.end as i64,
            max_timestamp: 0,
            epochs: epochs(log, offsets.clone()),
            bytes: bytes(log, offsets.clone()),
            has_aborted: false,
            summary: None,
        };
        let finished = Record::update(&segment, SegmentState::CopyFinished, None, author);
        for record in [Record::copy_started(&segment, 0, author), finished] {
            assert!(record.encode().is_ok_and(|bytes| Record::decode(&bytes).is_ok_and(|it| segments.apply(&it))));
        }
    }
    segments
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3_000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_log_gets_only_its_own_records_and_retention_keeps_its_bytes(
        elections in vec((any::<Index>(), any::<Index>(), 1..8_usize), 0..5),
        copies in vec((any::<Index>(), any::<Index>(), 1..6_usize), 0..16),
        reader: Index,
        limit in 0..150_u64,
    ) {
        let logs = logs(&elections);
        let copies = copies.iter().map(|(log, start, count)| {
            let (log, start) = (log.get(&logs), start.index(log.get(&logs).len()));
            (log, start..log.len().min(start + count))
        });
        let (copies, log): (Vec<_>, _) = (copies.collect(), reader.get(&logs));
        let (segments, end) = (tier(&copies), log.len() as i64);
        let lineage = Lineage { start: 0, local_start: end, end, epochs: epochs(log, 0..log.len()) };

        for offset in 0..log.len() {
            let is_copied = copies.iter().any(|(from, offsets)| offsets.contains(&offset) && from[offset] == log[offset]);
            let piece = segments.piece_at(offset as i64, &lineage);
            prop_assert_eq!(piece.is_some(), is_copied);
            if let Some(piece) = piece {
                let (from, read) = (copies[piece.segment.id.as_u128() as usize].0, offset..piece.end as usize);
                prop_assert_eq!(&from[read.clone()], &log[read]);
            }
        }
        let start = retention::log_start(&segments, &lineage, &[], Retention { ms: -1, bytes: limit as i64 }, 0);
        prop_assert!(start == 0 || bytes(log, start as usize..log.len()) >= limit);
    }
}
