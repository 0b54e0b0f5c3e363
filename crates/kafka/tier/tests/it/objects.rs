//! Invariant 4: a committed record names each object before it is put, and stays live until the object is deleted.

use std::sync::Arc;

use andiron_tier::RemoteSegment;
use andiron_tier::SegmentState::{CopyFinished, CopyStarted, DeleteFinished, DeleteStarted};
use andiron_tier::ended::TopicState;
use andiron_tier::task::{Attempt, Outcome, Step};

use crate::scenario::{COPIED_AT, GRACE_MS, LEADER_EPOCH, RETRY_MS, Scenario, TIER_EPOCH, segment, start};

/// Makes `segment` the copy that the leader has tried and still needs.
fn attempt(scenario: &mut Scenario, segment: &Arc<RemoteSegment>, is_recorded: bool) {
    scenario.replica.to_copy = Some(segment.offsets.clone());
    scenario.task.attempt = Some(Attempt { segment: Arc::clone(segment), leader_epoch: LEADER_EPOCH, is_recorded });
}

fn is_recorded(scenario: &Scenario) -> Option<bool> {
    scenario.task.attempt.as_ref().map(|attempt| attempt.is_recorded)
}

#[test]
fn a_retried_copy_writes_its_first_record_again_unless_that_is_committed() {
    let mut lost = Scenario::leader();
    attempt(&mut lost, &Arc::new(segment(0..10)), false);
    assert_eq!(lost.next_step(), Some(Step::Copy(0..10, start(0))));
    assert_eq!(is_recorded(&lost), Some(false));

    let mut committed = Scenario::leader();
    let copy = committed.add(segment(0..10), CopyStarted);
    attempt(&mut committed, &copy, false);
    assert_eq!(committed.next_step(), Some(Step::Copy(0..10, start(0))));
    assert_eq!(is_recorded(&committed), Some(true));
}

#[test]
fn a_copy_keeps_its_id_only_for_the_same_offsets_and_epochs() {
    for (case, to_copy, leader_epoch, tier_epoch, is_kept) in [
        ("unchanged", 0..10, LEADER_EPOCH, TIER_EPOCH, true),
        ("other offsets", 0..12, LEADER_EPOCH, TIER_EPOCH, false),
        ("new leader epoch", 0..10, LEADER_EPOCH + 1, TIER_EPOCH, false),
        ("new tier epoch", 0..10, LEADER_EPOCH, COPIED_AT + 1, false),
    ] {
        let mut scenario = Scenario::leader();
        let copy = scenario.add(segment(0..10), CopyStarted);
        attempt(&mut scenario, &copy, true);
        scenario.replica.to_copy = Some(to_copy);
        scenario.replica.leader_epoch = leader_epoch;
        scenario.replica.lineage.tier_epoch = tier_epoch;
        scenario.decide();
        assert_eq!(scenario.task.attempt.is_some(), is_kept, "{case}");
    }
}

#[test]
fn a_finished_copy_leaves_the_task_idle() {
    let mut scenario = Scenario::leader();
    let copy = scenario.add(segment(0..10), CopyFinished);
    attempt(&mut scenario, &copy, true);
    scenario.replica.to_copy = None;
    assert!(!scenario.task.is_idle());

    assert_eq!(scenario.next_step(), None);
    assert!(scenario.task.is_idle());
}

#[test]
fn a_copy_that_another_broker_deleted_is_discarded_before_any_other_step() {
    for state in [DeleteStarted, DeleteFinished] {
        let mut scenario = Scenario::leader();
        let copy = scenario.add(segment(0..10), state);
        attempt(&mut scenario, &copy, true);
        assert_eq!(scenario.next_step(), Some(Step::Discard(Arc::clone(&copy))), "{state:?}");

        scenario.end_step(Outcome::DeletionFailed);
        assert_eq!(scenario.next_step(), None, "{state:?}");

        // The task outlives its replica until the objects are gone.
        scenario.has_replica = false;
        scenario.now += RETRY_MS;
        assert!(!scenario.task.is_idle());
        assert_eq!(scenario.next_step(), Some(Step::Discard(copy)), "{state:?}");
    }
}

#[test]
fn objects_are_deleted_only_after_the_deletion_is_committed_and_until_that_succeeds() {
    let mut scenario = Scenario::leader();
    let copy = scenario.add(segment(0..10), CopyFinished);
    scenario.replica.lineage.start = 10;
    assert_eq!(scenario.next_step(), Some(Step::StartDeletion(vec![Arc::clone(&copy)], start(10))));
    scenario.commit(&copy, DeleteStarted);
    scenario.end_step(Outcome::Succeeded);

    assert_eq!(scenario.next_step(), Some(Step::Delete(vec![Arc::clone(&copy)])));
    scenario.end_step(Outcome::DeletionFailed);
    scenario.now += RETRY_MS;
    assert_eq!(scenario.next_step(), Some(Step::Delete(vec![Arc::clone(&copy)])));

    scenario.commit(&copy, DeleteFinished);
    scenario.end_step(Outcome::Succeeded);
    assert_eq!(scenario.next_step(), None);
}

#[test]
fn the_record_of_an_unfinished_copy_outlives_its_topic_while_puts_may_be_in_flight() {
    let mut scenario = Scenario::metadata_leader(TopicState::Missing);
    let unfinished = scenario.add(segment(0..10), CopyStarted);
    assert_eq!(scenario.next_step(), None);
    scenario.now += GRACE_MS - 1;
    assert_eq!(scenario.next_step(), None);
    scenario.now += 1;
    assert_eq!(scenario.next_step(), Some(Step::End(vec![unfinished])));
}
