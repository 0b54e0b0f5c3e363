//! Invariant 2: a finished segment is deleted only below the log start offset, or after its topic was deleted or its
//! tier turned off. An unfinished one is also deleted if finished segments have all its records.

use andiron_tier::RemoteSegment;
use andiron_tier::SegmentState::{CopyFinished, CopyStarted, DeleteStarted};
use andiron_tier::ended::TopicState;
use andiron_tier::task::{Decision, Outcome, Step};

use crate::scenario::{GRACE_MS, IMAGE_OFFSET, LEADER_EPOCH, SHORT_RETENTION, Scenario, TIER_EPOCH, segment, start};

const TIERED: TopicState = TopicState::Tiered { tier_epoch: TIER_EPOCH };
const UNTIERED: TopicState = TopicState::Untiered { deletes_on_disable: true };

#[test]
fn a_finished_segment_is_deleted_only_if_it_is_entirely_below_the_log_start_offset() {
    let mut scenario = Scenario::leader();
    let first = scenario.add(segment(0..10), CopyFinished);
    scenario.add(segment(10..20), CopyFinished);
    scenario.replica.lineage.start = 9;
    assert_eq!(scenario.next_step(), None);

    scenario.replica.lineage.start = 10;
    assert_eq!(scenario.next_step(), Some(Step::StartDeletion(vec![first], start(10))));
}

#[test]
fn a_follower_deletes_nothing_from_the_tier() {
    let mut scenario = Scenario::follower();
    scenario.add(segment(0..10), CopyFinished);
    scenario.add(segment(10..20), DeleteStarted);
    scenario.add(segment(30..40), CopyFinished);
    scenario.replica.lineage.start = 20;
    scenario.replica.retention = Some(SHORT_RETENTION);
    assert_eq!(scenario.decide(), Decision::default());

    scenario.replica.to_copy = Some(20..30);
    assert_eq!(scenario.next_step(), Some(Step::Copy(20..30, start(0))));
}

#[test]
fn a_deposed_leader_keeps_the_segments_of_its_successor() {
    let mut scenario = Scenario::leader();
    scenario.add(RemoteSegment { epochs: vec![(LEADER_EPOCH + 1, 0)], ..segment(0..10) }, CopyFinished);
    scenario.replica.lineage.start = 10;
    assert_eq!(scenario.next_step(), None);
}

#[test]
fn an_unfinished_copy_is_deleted_a_grace_period_after_finished_ones_cover_it() {
    let mut scenario = Scenario::leader();
    let unfinished = scenario.add(segment(5..15), CopyStarted);
    scenario.add(segment(0..10), CopyFinished);
    assert_eq!(scenario.next_step(), None);
    scenario.now += GRACE_MS;
    assert_eq!(scenario.next_step(), None);

    scenario.add(segment(10..20), CopyFinished);
    assert_eq!(scenario.next_step(), None);
    scenario.now += GRACE_MS - 1;
    assert_eq!(scenario.next_step(), None);
    scenario.now += 1;
    assert_eq!(scenario.next_step(), Some(Step::StartDeletion(vec![unfinished], start(0))));
}

#[test]
fn a_copy_ends_with_its_topic_or_tier_epoch_unless_it_is_newer_than_the_image() {
    for (topic, copied_at, has_ended) in [
        (TopicState::Missing, Some(IMAGE_OFFSET), true),
        (TopicState::Missing, Some(IMAGE_OFFSET + 1), false),
        (TopicState::Missing, None, false),
        (UNTIERED, Some(IMAGE_OFFSET), true),
        (UNTIERED, Some(IMAGE_OFFSET + 1), false),
        (UNTIERED, None, true),
        (TIERED, Some(TIER_EPOCH - 1), true),
        (TIERED, Some(TIER_EPOCH), false),
        (TIERED, None, false),
    ] {
        let mut scenario = Scenario::metadata_leader(topic);
        let copy = scenario.add(RemoteSegment { metadata_offset: copied_at, ..segment(0..10) }, CopyFinished);
        let expected = has_ended.then(|| Step::End(vec![copy]));
        assert_eq!(scenario.next_step(), expected, "{topic:?}, copied at {copied_at:?}");
    }
}

#[test]
fn a_copy_by_apache_kafka_gets_a_grace_period_without_delete_on_disable() {
    let mut scenario = Scenario::metadata_leader(TopicState::Untiered { deletes_on_disable: false });
    let foreign = scenario.add(RemoteSegment { metadata_offset: None, ..segment(0..10) }, CopyFinished);
    assert_eq!(scenario.next_step(), None);

    scenario.now += GRACE_MS;
    assert_eq!(scenario.next_step(), Some(Step::End(vec![foreign])));
}

#[test]
fn all_ended_copies_are_recorded_in_batches_before_any_object_is_deleted() {
    let mut scenario = Scenario::metadata_leader(UNTIERED);
    let copies: Vec<_> = (0..101).map(|offset| scenario.add(segment(offset..offset + 1), CopyFinished)).collect();
    for batch in copies.chunks(100) {
        assert_eq!(scenario.next_step(), Some(Step::End(batch.to_vec())));
        for copy in batch {
            scenario.commit(copy, DeleteStarted);
        }
        scenario.end_step(Outcome::Succeeded);
    }
    assert_eq!(scenario.next_step(), Some(Step::Delete(copies[..100].to_vec())));
}

#[test]
fn the_partition_leader_deletes_the_objects_of_an_earlier_tier_epoch() {
    let earlier = RemoteSegment { metadata_offset: Some(TIER_EPOCH - 1), ..segment(0..10) };

    let mut metadata_leader = Scenario::metadata_leader(TIERED);
    metadata_leader.add(earlier.clone(), DeleteStarted);
    assert_eq!(metadata_leader.next_step(), None);

    let mut leader = Scenario::leader();
    let copy = leader.add(earlier, DeleteStarted);
    assert_eq!(leader.next_step(), Some(Step::Delete(vec![copy])));
}
