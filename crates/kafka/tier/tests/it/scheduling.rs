//! The order of steps, the rounds that they wait for, and the backoff after a failure.

use std::sync::Arc;

use andiron_tier::RemoteSegment;
use andiron_tier::SegmentState::{CopyFinished, DeleteFinished, DeleteStarted};
use andiron_tier::ended::TopicState;
use andiron_tier::task::{Outcome, Role, Step};

use crate::scenario::{RETRY_MS, Scenario, TIER_EPOCH, segment, start};

#[test]
fn the_next_step_waits_for_a_round_that_began_after_the_last_step() {
    let mut scenario = Scenario::leader();
    scenario.replica.to_copy = Some(0..10);
    assert_eq!(scenario.next_step(), Some(Step::Copy(0..10, start(0))));
    assert_eq!(scenario.next_step(), None);
    assert!(!scenario.task.is_idle());

    scenario.task.end_step(Outcome::Succeeded, 8, scenario.now);
    assert!(!scenario.task.accepts_round(7));
    assert!(scenario.task.accepts_round(8));
}

#[test]
fn a_new_role_rereads_the_metadata_and_cancels_the_backoff() {
    let mut scenario = Scenario::leader();
    scenario.replica.to_copy = Some(0..10);
    scenario.decide();
    scenario.end_step(Outcome::CopyFailed);
    assert_eq!(scenario.next_step(), None);

    let role = Role { epochs: scenario.replica.epochs(), metadata_topic: None };
    scenario.task.change_role(Some(role), 8);
    assert!(!scenario.task.accepts_round(7));
    assert!(scenario.task.accepts_round(8));
    assert_eq!(scenario.next_step(), Some(Step::Copy(0..10, start(0))));
}

#[test]
fn ended_copies_come_before_expired_ones_and_deletions_before_copies() {
    let mut scenario = Scenario::leader();
    scenario.topic = Some(TopicState::Tiered { tier_epoch: TIER_EPOCH });
    scenario.replica.lineage.start = 10;
    scenario.replica.to_copy = Some(10..20);
    let expired = scenario.add(segment(0..10), CopyFinished);
    let ended = scenario.add(RemoteSegment { metadata_offset: Some(TIER_EPOCH - 1), ..segment(0..10) }, CopyFinished);

    assert_eq!(scenario.next_step(), Some(Step::End(vec![Arc::clone(&ended)])));
    scenario.commit(&ended, DeleteStarted);
    scenario.end_step(Outcome::Succeeded);

    assert_eq!(scenario.next_step(), Some(Step::StartDeletion(vec![Arc::clone(&expired)], start(10))));
    scenario.commit(&expired, DeleteStarted);
    scenario.end_step(Outcome::Succeeded);

    assert_eq!(scenario.next_step(), Some(Step::Delete(vec![Arc::clone(&expired), Arc::clone(&ended)])));
    scenario.commit(&expired, DeleteFinished);
    scenario.commit(&ended, DeleteFinished);
    scenario.end_step(Outcome::Succeeded);

    assert_eq!(scenario.next_step(), Some(Step::Copy(10..20, start(10))));
}

#[test]
fn a_failure_delays_only_steps_of_the_same_kind() {
    let mut scenario = Scenario::leader();
    scenario.replica.lineage.start = 10;
    scenario.replica.to_copy = Some(10..20);
    let deleting = scenario.add(segment(0..10), DeleteStarted);
    assert_eq!(scenario.next_step(), Some(Step::Delete(vec![Arc::clone(&deleting)])));
    scenario.end_step(Outcome::DeletionFailed);

    scenario.now = RETRY_MS - 1;
    assert_eq!(scenario.next_step(), Some(Step::Copy(10..20, start(10))));
    scenario.end_step(Outcome::CopyFailed);
    assert_eq!(scenario.next_step(), None);

    scenario.now = RETRY_MS;
    assert_eq!(scenario.next_step(), Some(Step::Delete(vec![deleting])));
}

#[test]
fn the_copy_quota_is_checked_only_when_a_copy_is_the_next_step() {
    let mut scenario = Scenario::leader();
    scenario.may_copy = false;
    assert_eq!(scenario.next_step(), None);
    assert_eq!(scenario.quota_checks, 0);

    scenario.replica.to_copy = Some(0..10);
    assert_eq!(scenario.next_step(), None);
    assert_eq!(scenario.quota_checks, 1);

    scenario.may_copy = true;
    assert_eq!(scenario.next_step(), Some(Step::Copy(0..10, start(0))));
    assert_eq!(scenario.next_step(), None);
    assert_eq!(scenario.quota_checks, 2);
}
