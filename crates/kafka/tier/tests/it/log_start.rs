//! Invariant 3: only retention, DeleteRecords and turning the tier off raise the log start offset. The record that
//! starts a deletion has the new offset, so that no later leader reports a lower one.

use andiron_tier::RemoteSegment;
use andiron_tier::SegmentState::CopyFinished;
use andiron_tier::records::LogStart;
use andiron_tier::replica::StartAdoption::{Raise, RaiseAndWait, Wait};
use andiron_tier::retention::LocalSegment;
use andiron_tier::task::{Decision, Outcome, Step};

use crate::scenario::{INTERVAL_MS, SHORT_RETENTION, Scenario, TIER_EPOCH, WALL_OFFSET_MS, segment, start};

#[test]
fn the_record_that_starts_a_deletion_carries_the_new_log_start_offset() {
    let mut scenario = Scenario::leader();
    scenario.replica.retention = Some(SHORT_RETENTION);
    let expired = scenario.add(segment(0..10), CopyFinished);
    scenario.add(RemoteSegment { max_timestamp: WALL_OFFSET_MS, ..segment(10..20) }, CopyFinished);

    let deletion = Step::StartDeletion(vec![expired], start(10));
    assert_eq!(scenario.decide(), Decision { step: Some(deletion), start_to_record: None });
}

#[test]
fn retention_stops_at_the_committed_offset() {
    let mut scenario = Scenario::leader();
    scenario.replica.retention = Some(SHORT_RETENTION);
    scenario.replica.committed = 7;
    scenario.add(segment(0..10), CopyFinished);
    assert_eq!(scenario.decide(), Decision { step: None, start_to_record: Some(start(7)) });
}

#[test]
fn retention_continues_twice_per_interval_while_a_step_hangs() {
    let mut scenario = Scenario::leader();
    scenario.replica.retention = Some(SHORT_RETENTION);
    scenario.replica.to_copy = Some(10..20);
    assert_eq!(scenario.next_step(), Some(Step::Copy(10..20, start(0))));

    scenario.add(segment(0..10), CopyFinished);
    scenario.now += INTERVAL_MS / 2 - 1;
    assert_eq!(scenario.decide(), Decision::default());
    scenario.now += 1;
    assert_eq!(scenario.decide(), Decision { step: None, start_to_record: Some(start(10)) });
}

#[test]
fn an_expired_local_segment_waits_three_seconds_for_its_copy() {
    let mut scenario = Scenario::leader();
    scenario.replica.retention = Some(SHORT_RETENTION);
    scenario.replica.untiered = vec![LocalSegment { offsets: 0..10, bytes: 100, max_timestamp: Some(0) }];
    scenario.replica.to_copy = Some(0..10);
    for now in [0, 2_000] {
        scenario.now = now;
        let copy = Step::Copy(0..10, start(0));
        assert_eq!(scenario.decide(), Decision { step: Some(copy), start_to_record: None }, "at {now} ms");
        scenario.end_step(Outcome::CopyFailed);
    }

    scenario.now = 3_000;
    assert_eq!(scenario.decide(), Decision { step: None, start_to_record: Some(start(10)) });
}

#[test]
fn a_copy_carries_the_current_log_start_offset_while_a_new_one_is_recorded() {
    let mut scenario = Scenario::leader();
    scenario.replica.retention = Some(SHORT_RETENTION);
    scenario.replica.lineage.start = 3;
    scenario.replica.untiered = vec![LocalSegment { offsets: 0..10, bytes: 100, max_timestamp: Some(0) }];
    assert_eq!(scenario.decide(), Decision::default());

    scenario.now = 3_000;
    scenario.replica.to_copy = Some(10..20);
    let copy = Step::Copy(10..20, start(3));
    assert_eq!(scenario.decide(), Decision { step: Some(copy), start_to_record: Some(start(10)) });
}

#[test]
fn a_new_leader_adopts_the_recorded_log_start_offset_as_far_as_it_is_committed() {
    for (case, log_start, committed, recorded, expected) in [
        ("committed", 0, 20, 20, Some(Raise(20))),
        ("partly committed", 0, 15, 20, Some(RaiseAndWait(15))),
        ("nothing more is committed", 15, 15, 20, Some(Wait)),
        ("already adopted", 20, 50, 20, None),
        ("at the log end", 0, 50, 50, Some(Raise(50))),
        ("beyond the log end", 0, 50, 51, None),
    ] {
        let mut scenario = Scenario::leader();
        scenario.replica.lineage.start = log_start;
        scenario.replica.committed = committed;
        scenario.segments.log_start = Some(LogStart { offset: recorded, leader_epoch: 0 });
        assert_eq!(scenario.replica.adopt_recorded_start(&scenario.segments), expected, "{case}");
    }
}

#[test]
fn a_recorded_log_start_offset_does_not_apply_to_records_written_after_an_unclean_election() {
    for (first_new_offset, expected) in [(19, None), (20, Some(Raise(20)))] {
        let mut scenario = Scenario::leader();
        scenario.replica.lineage.epochs = vec![(0, 0), (2, first_new_offset)];
        scenario.segments.log_start = Some(LogStart { offset: 20, leader_epoch: 1 });
        assert_eq!(scenario.replica.adopt_recorded_start(&scenario.segments), expected, "{first_new_offset}");
    }
}

#[test]
fn a_follower_does_not_take_its_log_start_offset_from_the_metadata() {
    let mut scenario = Scenario::follower();
    scenario.replica.lineage.local_start = 20;
    scenario.segments.log_start = Some(start(20));
    assert_eq!(scenario.replica.adopt_recorded_start(&scenario.segments), None);
    assert_eq!(scenario.replica.start_after_removed(&scenario.segments), None);

    scenario.replica.leads = true;
    assert_eq!(scenario.replica.start_after_removed(&scenario.segments), Some(20));
}

#[test]
fn missing_segments_raise_the_log_start_offset_only_if_their_tier_was_turned_off() {
    let mut scenario = Scenario::leader();
    scenario.replica.lineage.local_start = 30;
    scenario.add(segment(20..30), CopyFinished);
    assert_eq!(scenario.replica.start_after_removed(&scenario.segments), None);
    assert_eq!(scenario.decide(), Decision::default());

    scenario.add(RemoteSegment { metadata_offset: Some(TIER_EPOCH - 1), ..segment(0..20) }, CopyFinished);
    assert_eq!(scenario.replica.start_after_removed(&scenario.segments), Some(20));
}
