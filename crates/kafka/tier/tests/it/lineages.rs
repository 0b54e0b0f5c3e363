//! Segments that overlap, from logs that unclean elections have made diverge, against a model with one entry for each record.

use std::ops::Range;

use andiron_protocol::Uuid;
use andiron_tier::records::{Author, LogStart, Record};
use andiron_tier::retention::{self, LocalSegment, Retention, Sizes};
use andiron_tier::{Lineage, RemoteSegment, RemoteSegments, SegmentState};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;

const AUTHOR: Author = Author { broker_id: 1, timestamp: 0 };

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

/// The id and the metadata offset of a segment are its place in `copies`. Every third has aborted transactions.
fn tier(copies: &[(&Records, Range<usize>)]) -> RemoteSegments {
    tier_with_unfinished(copies, 0)
}

/// The first `unfinished` copies have only started.
fn tier_with_unfinished(copies: &[(&Records, Range<usize>)], unfinished: u128) -> RemoteSegments {
    let (mut segments, author) = (RemoteSegments::default(), AUTHOR);
    for (id, (log, offsets)) in (0..).zip(copies) {
        let segment = RemoteSegment {
            id: Uuid::from_u128(id),
            topic: "t".into(),
            partition: (Uuid::max(), 0),
            offsets: offsets.start as i64..offsets.end as i64,
            max_timestamp: 0,
            epochs: epochs(log, offsets.clone()),
            bytes: bytes(log, offsets.clone()),
            has_aborted: id % 3 == 0,
            summary: None,
            metadata_offset: Some(id as i64),
        };
        let finished = Record::update(&segment, SegmentState::CopyFinished, None, author);
        for record in
            [Record::copy_started(&segment, author), finished].into_iter().take(if id < unfinished { 1 } else { 2 })
        {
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
        let lineage = Lineage { start: 0, local_start: end, end, epochs: epochs(log, 0..log.len()), tier_epoch: 0 };

        for offset in 0..log.len() {
            let is_copied = copies.iter().any(|(from, offsets)| offsets.contains(&offset) && from[offset] == log[offset]);
            let piece = segments.piece_at(offset as i64, &lineage);
            prop_assert_eq!(piece.is_some(), is_copied);
            if let Some(piece) = piece {
                let (from, read) = (copies[piece.segment.id.as_u128() as usize].0, offset..piece.end as usize);
                prop_assert_eq!(&from[read.clone()], &log[read]);
            }
        }
        let limits = Retention { ms: -1, bytes: limit as i64 };
        let start = retention::log_start(&segments, &lineage, &[], limits, &mut Sizes::default(), 0).all;
        prop_assert!(start == 0 || bytes(log, start as usize..log.len()) >= limit);

        let mut sizes = Sizes::default();
        let mut lineage = lineage;
        for count in [copies.len() / 3, copies.len() / 2, copies.len()] {
            lineage.start = retention::log_start(&tier(&copies[..count]), &lineage, &[], limits, &mut sizes, 0).all;
            prop_assert!(lineage.start == 0 || bytes(log, lineage.start as usize..log.len()) >= limit);
        }
    }

    #[test]
    fn the_indexes_follow_copies_and_deletions(copies in vec((0..40_usize, 1..24_usize, any::<bool>()), 0..10)) {
        let log = vec![0; 64];
        let mut segments = tier(&copies.iter().map(|(start, count, _)| (&log, *start..start + count)).collect::<Vec<_>>());
        let (deleted, kept): (Vec<_>, Vec<_>) = segments.finished().cloned().partition(|it| copies[it.id.as_u128() as usize].2);
        deleted.iter().for_each(|segment| assert!(segments.apply(&Record::ended(segment, AUTHOR))));

        let containing = |offset: i64| kept.iter().filter(move |segment| segment.offsets.contains(&offset));
        let is_stop = |offset: &i64| containing(*offset).next().is_none() || containing(*offset).any(|it| it.has_aborted);
        for offset in 0..64 {
            let mut found: Vec<_> = segments.containing(offset).collect();
            found.sort_by_key(|segment| (segment.offsets.end, segment.id));
            prop_assert_eq!(found, containing(offset).collect::<Vec<_>>());
            prop_assert_eq!(Some(segments.next_aborted_or_gap(offset)), (offset..=64).find(is_stop));
        }
    }
}

fn lineage(local_start: i64, tier_epoch: i64) -> Lineage {
    Lineage { start: 0, local_start, end: 50, epochs: vec![(0, 0)], tier_epoch }
}

#[test]
fn copies_of_an_earlier_tier_epoch_do_not_count_and_only_their_records_are_given_up() {
    let log = vec![0; 50];
    let mut segments = tier(&[(&log, 0..10), (&log, 10..20), (&log, 20..30), (&log, 20..25), (&log, 25..40)]);
    assert_eq!(segments.covered_to(0, &lineage(20, 0)), 40);
    assert_eq!(retention::start_after_ended(&segments, &lineage(45, 0)), 0);

    for _ in ["before their deletion", "after it"] {
        assert_eq!((segments.covered_to(0, &lineage(20, 3)), segments.covered_to(20, &lineage(20, 5))), (0, 20));
        let starts =
            [0, 10, 20, 40, 45].map(|local_start| retention::start_after_ended(&segments, &lineage(local_start, 3)));
        assert_eq!(starts, [0, 10, 20, 20, 20]);
        let ended: Vec<_> = segments.copied_at(0..3).map(|(_, segment)| segment.clone()).collect();
        for segment in ended {
            assert!(segments.apply(&Record::ended(&segment, AUTHOR)));
            assert!(segments.apply(&Record::update(&segment, SegmentState::DeleteFinished, None, AUTHOR)));
        }
    }
}

#[test]
fn retention_goes_on_into_the_closed_segments_that_the_tier_lacks() {
    let log = vec![0; 50];
    let segments = tier(&[(&log, 0..10), (&log, 30..40)]);
    let local = [(10..20, Some(5)), (20..30, Some(9)), (30..40, Some(9)), (40..50, None)]
        .map(|(offsets, max_timestamp)| LocalSegment { offsets, bytes: 100, max_timestamp });
    let mut sizes = Sizes::default();
    for (ms, bytes, expected) in [
        (20, -1, (0, 0)),
        (7, -1, (10, 10)),
        (3, -1, (10, 20)),
        (0, -1, (10, 40)),
        (-1, 401, (0, 0)),
        (-1, 400, (10, 10)),
        (-1, 200, (10, 30)),
        (-1, 0, (10, 40)),
    ] {
        let expiry = retention::log_start(&segments, &lineage(10, 0), &local, Retention { ms, bytes }, &mut sizes, 10);
        assert_eq!((expiry.tiered, expiry.all), expected, "{ms} ms, {bytes} bytes");
    }
}

#[test]
fn kept_sizes_give_the_same_start_as_a_new_count() {
    let log = vec![0; 50];
    let copies: Vec<_> = (0..16).map(|at| (&log, 3 * at..3 * at + 3)).collect();
    let limits = Retention { ms: -1, bytes: 100 };
    let mut lineage = lineage(0, 0);
    let mut sizes = Sizes::default();
    for count in 1..=copies.len() {
        let segments = tier(&copies[..count]);
        let active = [LocalSegment { offsets: 3 * count as i64..50, bytes: 10, max_timestamp: None }];
        let expiry = retention::log_start(&segments, &lineage, &active, limits, &mut sizes, 0);
        assert_eq!(expiry, retention::log_start(&segments, &lineage, &active, limits, &mut Sizes::default(), 0));
        lineage.start = expiry.all;
    }
    assert_eq!(Some(lineage.start as usize), (0..48).step_by(3).rfind(|start| bytes(&log, *start..48) >= 90));
}

#[test]
fn a_log_starts_behind_missing_records_only_if_they_were_given_up() {
    let log = vec![0; 50];
    for (case, copy, epochs, recorded, expected) in [
        ("lost metadata", 20..30, vec![(0, 0)], None, 0),
        ("lost epochs", 0..30, vec![(0, 30)], None, 0),
        ("a lost log start offset", 20..30, vec![(0, 20)], None, 20),
        ("an unclean leader ends before the start", 40..50, vec![(0, 0)], Some(60), 30),
        ("and has written on", 40..50, vec![(0, 0), (1, 25)], Some(40), 25),
        ("an unclean leader had no record", 40..50, vec![(1, 0)], Some(40), 0),
    ] {
        let mut segments = tier(&[(&log, copy)]);
        segments.log_start = recorded.map(|offset| LogStart { offset, leader_epoch: 0 });
        assert_eq!(
            retention::start_after_deleted(&segments, &Lineage { epochs, ..lineage(30, 0) }),
            expected,
            "{case}"
        );
    }
}

/// A log, and what a replica takes for it that was filled after a compaction had removed all records of epoch 1.
fn with_and_without_an_epoch() -> (Records, Records) {
    ([vec![0; 10], vec![1; 10], vec![2; 30]].concat(), [vec![0; 20], vec![2; 30]].concat())
}

#[test]
fn a_follower_copies_only_what_the_leaders_have_passed_over() {
    let (whole, filled) = with_and_without_an_epoch();
    for (case, leader, follower, copied_to, recorded_start, expected) in [
        ("the same epochs", &whole, &whole, 3, 0, false),
        ("the follower lacks an epoch", &whole, &filled, 3, 0, true),
        ("the leader lacks an epoch", &filled, &whole, 3, 0, true),
        ("the leader has not come so far", &whole, &filled, 2, 0, false),
        ("the records are given up", &whole, &filled, 3, 20, false),
    ] {
        let mut segments = tier(&[(leader, 0..10), (leader, 10..20), (leader, 20..30)][..copied_to]);
        segments.log_start = Some(LogStart { offset: recorded_start, leader_epoch: 2 });
        let log = Lineage { epochs: epochs(follower, 0..50), ..lineage(0, 0) };
        assert_eq!(segments.has_passed_over(&(5..25), &log), expected, "{case}");
    }
}

#[test]
fn an_unfinished_copy_is_superseded_by_those_with_its_own_epochs() {
    let (whole, filled) = with_and_without_an_epoch();
    for leader in [&whole, &filled] {
        let log = Lineage { epochs: epochs(leader, 0..50), ..lineage(30, 0) };
        for (unfinished, finished) in [(&whole, &whole), (&whole, &filled), (&filled, &whole), (&filled, &filled)] {
            let segments = tier_with_unfinished(&[(unfinished, 5..15), (finished, 0..10), (finished, 10..20)], 1);
            assert_eq!(retention::superseded(&segments, &log, 2).count(), usize::from(unfinished == finished));
        }
    }
}
