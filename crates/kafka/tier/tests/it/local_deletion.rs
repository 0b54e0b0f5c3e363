//! Invariant 1: a replica deletes a local segment only if finished copies with its leader epochs and its tier epoch
//! have the records.

use andiron_tier::RemoteSegment;
use andiron_tier::SegmentState::{CopyFinished, CopyStarted, DeleteStarted};
use andiron_tier::replica::tiered_end;
use andiron_tier::task::{Decision, Step};

use crate::scenario::{IMAGE_OFFSET, Scenario, TIER_EPOCH, segment, start};

fn deletable_end(scenario: &Scenario) -> Option<i64> {
    tiered_end(&scenario.segments, &scenario.replica.lineage, 0, IMAGE_OFFSET)
}

#[test]
fn only_a_finished_copy_allows_local_deletion() {
    for (state, expected) in [(CopyStarted, None), (CopyFinished, Some(10)), (DeleteStarted, None)] {
        let mut scenario = Scenario::follower();
        scenario.add(segment(0..10), state);
        assert_eq!(deletable_end(&scenario), expected, "{state:?}");
    }
}

#[test]
fn local_deletion_stops_at_a_gap_in_the_tier() {
    let mut scenario = Scenario::follower();
    scenario.add(segment(0..10), CopyFinished);
    scenario.add(segment(20..30), CopyFinished);
    assert_eq!(deletable_end(&scenario), Some(10));

    scenario.add(segment(5..25), CopyFinished);
    assert_eq!(deletable_end(&scenario), Some(30));
}

#[test]
fn local_deletion_stops_where_the_leader_epochs_diverge() {
    let mut scenario = Scenario::follower();
    scenario.replica.lineage.epochs = vec![(0, 0), (2, 6)];
    scenario.add(segment(0..10), CopyFinished);
    assert_eq!(deletable_end(&scenario), Some(6));
}

#[test]
fn only_a_copy_between_the_tier_epoch_and_the_image_allows_local_deletion() {
    for (copied_at, expected) in
        [(TIER_EPOCH - 1, None), (TIER_EPOCH, Some(10)), (IMAGE_OFFSET, Some(10)), (IMAGE_OFFSET + 1, None)]
    {
        let mut scenario = Scenario::follower();
        scenario.add(RemoteSegment { metadata_offset: Some(copied_at), ..segment(0..10) }, CopyFinished);
        assert_eq!(deletable_end(&scenario), expected, "copied at {copied_at}");
    }
}

#[test]
fn a_follower_copies_only_a_segment_that_it_could_otherwise_never_delete() {
    let mut scenario = Scenario::follower();
    scenario.replica.lineage.start = 5;
    scenario.replica.to_copy = Some(0..10);
    assert_eq!(scenario.decide(), Decision::default());

    // The leader's copies have passed the segment without covering it. The follower's copy records no log start offset.
    scenario.add(segment(10..20), CopyFinished);
    let copy = Step::Copy(0..10, start(0));
    assert_eq!(scenario.decide(), Decision { step: Some(copy), start_to_record: None });
}
