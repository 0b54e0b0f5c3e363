//! A group coordinator whose broker learns of its partition later than the others, or is still loading it.

use std::sync::mpsc::Receiver;

use andiron_broker::ResponseFrame;
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use andiron_protocol::messages::{
    ApiKey, FindCoordinatorRequest, GroupId, ListGroupsRequest, OffsetCommitRequest, OffsetFetchRequest,
};
use andiron_protocol::topic::OFFSETS_TOPIC;

use crate::brokers::Brokers;
use crate::node::{decode, name_of, text};

/// Broker 1 names broker 2 as the coordinator, which cannot reach the controller and does not know.
fn with_lagging_coordinator() -> Brokers {
    let mut brokers = Brokers::new("");
    brokers.create("orders", &[1], &[]);
    brokers.without_controller.insert(2);
    brokers.run_for(600);
    brokers.create(OFFSETS_TOPIC, &[2], &[]);
    assert_eq!(brokers.ask(1, 3, &FindCoordinatorRequest::default().with_key(text("billing"))).node_id, 2);
    assert!(brokers.nodes[&2].image().topic(OFFSETS_TOPIC).is_none());
    brokers
}

fn fetch_request() -> OffsetFetchRequest {
    OffsetFetchRequest::default().with_group_id(GroupId(text("billing"))).with_topics(None)
}

fn commit(brokers: &Brokers, offset: i64) -> Receiver<ResponseFrame> {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default().with_name(name_of("orders")).with_partitions(vec![partition]);
    brokers.send(2, 8, &OffsetCommitRequest::default().with_group_id(GroupId(text("billing"))).with_topics(vec![topic]))
}

fn commit_error(pending: &Receiver<ResponseFrame>) -> i16 {
    decode::<OffsetCommitRequest>(8, pending.try_recv().unwrap()).topics[0].partitions[0].error_code
}

#[test]
fn requests_wait_for_the_metadata_and_keep_their_order() {
    let mut brokers = with_lagging_coordinator();
    let first = commit(&brokers, 5);
    brokers.without_controller.clear();
    brokers.failing_api = Some(ApiKey::DescribeQuorum);
    brokers.until(|brokers| brokers.nodes[&2].image().topic(OFFSETS_TOPIC).is_some());
    assert!(first.try_recv().is_err(), "the coordinator is loaded while the first commit waits");
    let second = commit(&brokers, 6);
    brokers.failing_api = None;
    brokers.run_for(500);
    assert_eq!([commit_error(&first), commit_error(&second)], [0, 0]);
    assert_eq!(brokers.ask(2, 7, &fetch_request()).topics[0].partitions[0].committed_offset, 6);
}

#[test]
fn not_coordinator_takes_one_round_trip_or_two_seconds_without_a_quorum() {
    let mut brokers = with_lagging_coordinator();
    for (broker, ms) in [(3, 0..100), (2, 2_000..2_100)] {
        let began = brokers.now;
        assert_eq!(brokers.ask(broker, 7, &fetch_request()).error_code, ErrorCode::NotCoordinator.code());
        assert!(ms.contains(&(brokers.now - began)), "broker {broker}: {} ms", brokers.now - began);
    }
}

#[test]
fn a_shutdown_fails_the_requests_that_wait() {
    let brokers = with_lagging_coordinator();
    let pending = commit(&brokers, 5);
    assert!(pending.try_recv().is_err());
    brokers.nodes[&2].drain();
    assert_eq!(commit_error(&pending), ErrorCode::NotCoordinator.code());
}

#[test]
fn an_image_is_applied_before_its_coordinator_is_loaded_and_requests_wait_for_the_load() {
    let mut brokers = Brokers::new("");
    brokers.create("orders", &[1], &[]);
    brokers.create(OFFSETS_TOPIC, &[2, 3], &[]);
    brokers.run_for(100);
    let pending = commit(&brokers, 5);
    brokers.run_for(100);
    assert_eq!(commit_error(&pending), 0);

    brokers.nodes[&2].begin_shutdown(brokers.now);
    while brokers.nodes[&3].image().partition(OFFSETS_TOPIC, 0).unwrap().leader != 3 {
        brokers.now += 1;
        brokers.deliver_all();
        brokers.nodes.values().for_each(|node| _ = node.metadata_due(brokers.now));
    }
    let listed = brokers.send(3, 4, &ListGroupsRequest::default()).try_recv().unwrap();
    assert_eq!(decode::<ListGroupsRequest>(4, listed).error_code, ErrorCode::CoordinatorLoadInProgress.code());
    assert_eq!(brokers.ask(3, 7, &fetch_request()).topics[0].partitions[0].committed_offset, 5);
}

#[test]
fn an_internal_topic_waits_for_as_many_brokers_as_its_replication_factor() {
    let mut brokers = Brokers::new("offsets.topic.replication.factor=4\noffsets.topic.num.partitions=1");
    let find = FindCoordinatorRequest::default().with_key(text("billing"));
    brokers.run_for(16_000);
    assert_eq!(brokers.ask(1, 3, &find).error_code, ErrorCode::CoordinatorNotAvailable.code());
    assert!(brokers.nodes[&0].image().topic(OFFSETS_TOPIC).is_none());

    brokers.start(4);
    brokers.run_for(600);
    brokers.ask(1, 3, &find);
    assert_eq!(brokers.nodes[&0].image().partition(OFFSETS_TOPIC, 0).unwrap().replicas.len(), 4);
}
