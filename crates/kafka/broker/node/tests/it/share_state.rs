//! The share coordinator as other brokers see it: durability, failover, trimming and deleted topics; and a leader
//! whose coordinator and dead-letter topic are on other brokers.

use std::sync::mpsc::Receiver;

use andiron_broker::ResponseFrame;
use andiron_coordinator::share_state::wire::StateRequest;
use andiron_coordinator::share_state::{Answer, Operation, ShareKey, ShareState, StateBatch, StateWrite};
use andiron_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use andiron_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use andiron_protocol::messages::share_fetch_request::FetchTopic;
use andiron_protocol::messages::{
    ApiKey, DeleteShareGroupStateRequest, DeleteTopicsRequest, FindCoordinatorRequest, IncrementalAlterConfigsRequest,
    InitializeShareGroupStateRequest, ReadShareGroupStateRequest, ReadShareGroupStateSummaryRequest,
    ShareAcknowledgeRequest, ShareFetchRequest, WriteShareGroupStateRequest,
};
use andiron_protocol::topic::SHARE_STATE_TOPIC;
use andiron_protocol::{ErrorCode, Uuid};

use crate::brokers::Brokers;
use crate::node::{Fixture, decode, name_of, text};

const INITIALIZE: Operation = Operation::Initialize { state_epoch: 1, start_offset: 0 };
const ACCEPTED: StateBatch = StateBatch { first_offset: 7, last_offset: 9, delivery_state: 2, delivery_count: 1 };

fn request<R: StateRequest>(topic: Uuid, operation: Operation) -> R {
    R::new("workers", vec![(topic, vec![(0, operation)])])
}

fn result<R: StateRequest>(response: R::Response) -> Result<Answer, ErrorCode> {
    R::replies(response).remove(0).1.remove(0).1.map_err(|error| error.code)
}

fn write(topic: Uuid, start_offset: i64) -> WriteShareGroupStateRequest {
    let write = StateWrite {
        state_epoch: 1,
        leader_epoch: 0,
        start_offset,
        delivery_complete_count: 3,
        batches: vec![ACCEPTED],
    };
    request(topic, Operation::Write(write))
}

fn state(start_offset: i64) -> Result<Answer, ErrorCode> {
    Ok(Answer::State(ShareState { state_epoch: 1, start_offset, batches: vec![ACCEPTED] }))
}

fn orders(f: &Fixture) -> Uuid {
    f.metadata(&["orders"]).topics[0].topic_id
}

fn ask<R: StateRequest>(f: &Fixture, version: i16, operation: Operation) -> Result<Answer, ErrorCode> {
    result::<R>(f.ask(version, &request::<R>(orders(f), operation)))
}

fn read(f: &Fixture) -> Result<Answer, ErrorCode> {
    ask::<ReadShareGroupStateRequest>(f, 0, Operation::Read { leader_epoch: 0 })
}

/// Creates the coordinators' topic, and initializes the first partition of `orders`.
fn initialize(f: &Fixture) {
    let key = ShareKey { group: "workers".into(), topic_id: orders(f), partition: 0 };
    let find = FindCoordinatorRequest::default().with_key_type(2).with_coordinator_keys(vec![text(&key.to_string())]);
    assert_eq!(f.ask(5, &find).coordinators[0].error_code, ErrorCode::InvalidRequest.code());
    assert_eq!(f.ask(6, &find).coordinators[0].port, 9092);
    assert_eq!(ask::<InitializeShareGroupStateRequest>(f, 0, INITIALIZE), Ok(Answer::Done));
}

/// False for an API of another subject.
pub(crate) fn try_version(f: &Fixture, key: ApiKey, v: i16) -> bool {
    match key {
        ApiKey::InitializeShareGroupState => initialize(f),
        ApiKey::ReadShareGroupState => assert!(matches!(read(f), Ok(Answer::State(_)))),
        ApiKey::WriteShareGroupState => {
            assert_eq!(f.ask(v, &write(orders(f), 1)).results[0].partitions[0].error_code, 0)
        }
        ApiKey::DeleteShareGroupState => {
            assert_eq!(ask::<DeleteShareGroupStateRequest>(f, v, Operation::Delete), Ok(Answer::Done));
        }
        ApiKey::ReadShareGroupStateSummary => {
            let summary = ask::<ReadShareGroupStateSummaryRequest>(f, v, Operation::Summarize);
            assert!(matches!(summary, Ok(Answer::Summary(summary)) if summary.start_offset == -1));
        }
        _ => return false,
    }
    true
}

fn single_node(more: &[(&str, &str)]) -> Fixture {
    let f = Fixture::with(&[&[("share.coordinator.state.topic.num.partitions", "1")], more].concat());
    initialize(&f);
    f
}

/// The first offset and the end of the coordinator's log, after half an hour.
fn log_after_upkeep(f: &mut Fixture) -> (i64, i64) {
    for _ in 0..6 {
        f.now += 300_000;
        f.node.tick(f.now);
        f.node.run_maintenance(f.now);
    }
    let status = f.node.replica_status(SHARE_STATE_TOPIC, 0).unwrap();
    (status.log_start, status.log_end)
}

#[test]
fn a_write_is_answered_when_the_disk_has_it() {
    let mut f = single_node(&[]);
    f.restart_with(&[("andiron.fsync", "true")]);
    while f.node.sync_due(f.now) {}
    let pending = f.send(1, &write(orders(&f), 3));
    assert!(pending.try_recv().is_err());
    while f.node.sync_due(f.now) {}
    let response = decode::<WriteShareGroupStateRequest>(1, pending.try_recv().unwrap());
    assert_eq!(result::<WriteShareGroupStateRequest>(response), Ok(Answer::Done));
    f.crash(&[("andiron.fsync", "false")]);
    assert_eq!(read(&f), state(3));
}

#[test]
fn the_log_is_trimmed_by_its_coordinator_and_not_by_retention() {
    let mut f = single_node(&[("log.retention.bytes", "1"), ("log.retention.check.interval.ms", "1")]);
    (1..=5).for_each(|start_offset| _ = f.ask(1, &write(orders(&f), start_offset)));
    assert_eq!(log_after_upkeep(&mut f), (6, 7));
    f.restart();
    assert_eq!(read(&f), state(5));

    f.ask(5, &DeleteTopicsRequest::default().with_topic_names(vec![name_of("orders")]).with_timeout_ms(1_000));
    assert_eq!(log_after_upkeep(&mut f), (8, 8));
}

#[test]
fn an_answered_write_survives_its_coordinator_and_one_without_followers_is_not_answered() {
    let mut brokers = Brokers::new("share.coordinator.write.timeout.ms=500");
    brokers.create("orders", &[1], &[]);
    brokers.create(SHARE_STATE_TOPIC, &[2, 3, 1], &[("min.insync.replicas", "2")]);
    let topic = brokers.nodes[&1].image().topic("orders").unwrap().id;
    brokers.ask(2, 0, &request::<InitializeShareGroupStateRequest>(topic, INITIALIZE));
    let write = |brokers: &mut Brokers, broker, start_offset| {
        result::<WriteShareGroupStateRequest>(brokers.ask(broker, 1, &write(topic, start_offset)))
    };
    assert_eq!(write(&mut brokers, 3, 3), Err(ErrorCode::NotCoordinator));
    assert_eq!(write(&mut brokers, 2, 3), Ok(Answer::Done));

    brokers.isolate(&[1, 3]);
    assert_eq!(write(&mut brokers, 2, 4), Err(ErrorCode::CoordinatorNotAvailable));
    brokers.kill(2);
    brokers.isolate(&[]);
    let read = brokers.ask(3, 0, &request::<ReadShareGroupStateRequest>(topic, Operation::Read { leader_epoch: 1 }));
    assert_eq!(result::<ReadShareGroupStateRequest>(read), state(3));
    assert_eq!(write(&mut brokers, 3, 5), Err(ErrorCode::FencedLeaderEpoch));
}

/// Broker 1 leads `orders`, which has one record. Broker 2 has its state, and broker 3 its dead letters.
fn with_record() -> (Brokers, Uuid) {
    with_record_on(&[1], "false")
}

fn with_record_on(replicas: &[i32], letters_copy_records: &str) -> (Brokers, Uuid) {
    let mut brokers = Brokers::new("");
    brokers.create("orders", replicas, &[]);
    brokers.create(SHARE_STATE_TOPIC, &[2, 3], &[]);
    brokers.create("dlq.orders", &[3], &[("errors.deadletterqueue.group.enable", "true")]);
    brokers.produce(1, -1, 1).unwrap();
    let name = AlterableConfig::default().with_name(text("errors.deadletterqueue.topic.name"));
    let group = AlterConfigsResource::default().with_resource_type(32).with_resource_name(text("workers"));
    let copy = AlterableConfig::default().with_name(text("errors.deadletterqueue.copy.record.enable"));
    let copy = copy.with_value(Some(text(letters_copy_records)));
    let group = group.with_configs(vec![name.with_value(Some(text("dlq.orders"))), copy]);
    brokers.ask(1, 1, &IncrementalAlterConfigsRequest::default().with_resources(vec![group]));
    let topic = brokers.nodes[&1].image().topic("orders").unwrap().id;
    brokers.ask(2, 0, &request::<InitializeShareGroupStateRequest>(topic, INITIALIZE));

    (brokers, topic)
}

fn fetch(topic: Uuid) -> ShareFetchRequest {
    ShareFetchRequest::default()
        .with_group_id(Some(text("workers").into()))
        .with_member_id(Some(text("member")))
        .with_max_wait_ms(30_000)
        .with_min_bytes(1)
        .with_max_records(1)
        .with_batch_size(1)
        .with_topics(vec![FetchTopic::default().with_topic_id(topic).with_partitions(vec![Default::default()])])
}

fn with_held_record() -> (Brokers, Uuid) {
    let (mut brokers, topic) = with_record();
    assert_eq!(brokers.ask(1, 2, &fetch(topic)).responses[0].partitions[0].acquired_records.len(), 1);
    (brokers, topic)
}

fn reject(brokers: &Brokers, topic: Uuid) -> Receiver<ResponseFrame> {
    let batch = AcknowledgementBatch::default().with_acknowledge_types(vec![3]);
    let partition = AcknowledgePartition::default().with_acknowledgement_batches(vec![batch]);
    let request = ShareAcknowledgeRequest::default()
        .with_group_id(Some(text("workers").into()))
        .with_member_id(Some(text("member")))
        .with_share_session_epoch(1)
        .with_topics(vec![AcknowledgeTopic::default().with_topic_id(topic).with_partitions(vec![partition])]);
    brokers.send(1, 2, &request)
}

fn acknowledgement_error(pending: &Receiver<ResponseFrame>) -> Option<i16> {
    Some(decode::<ShareAcknowledgeRequest>(2, pending.try_recv().ok()?).responses[0].partitions[0].error_code)
}

#[test]
fn writes_and_dead_letters_are_retried_until_another_broker_has_them() {
    let (mut brokers, topic) = with_held_record();
    brokers.failing_api = Some(ApiKey::WriteShareGroupState);
    let pending = reject(&brokers, topic);
    brokers.stop(2);
    assert_eq!(acknowledgement_error(&pending), None);

    let progress = |brokers: &mut Brokers, failing_api| {
        brokers.failing_api = failing_api;
        brokers.run_for(3_000);
        let summary = brokers.ask(3, 1, &request::<ReadShareGroupStateSummaryRequest>(topic, Operation::Summarize));
        let summary = &summary.results[0].partitions[0];
        (
            summary.start_offset + i64::from(summary.delivery_complete_count),
            brokers.nodes[&3].replica_status("dlq.orders", 0).unwrap().log_end,
        )
    };
    assert_eq!(progress(&mut brokers, Some(ApiKey::Produce)), (0, 0));
    assert_eq!(acknowledgement_error(&pending), Some(0));
    assert_eq!(progress(&mut brokers, None), (1, 1));
}

/// The value and the header `andiron.dlq.incomplete` of the letter for a record that is held during `mishap`.
fn letter_after(replicas: &[i32], mishap: fn(&mut Brokers)) -> [Option<String>; 2] {
    let (mut brokers, topic) = with_record_on(replicas, "true");
    assert_eq!(brokers.ask(1, 2, &fetch(topic)).responses[0].partitions[0].acquired_records.len(), 1);
    mishap(&mut brokers);
    reject(&brokers, topic);
    brokers.until(|brokers| brokers.nodes[&3].replica_status("dlq.orders", 0).unwrap().log_end > 0);

    let bytes = std::fs::read(brokers.dir(3).join("dlq.orders-0/00000000000000000000.log")).unwrap();
    let (batch, mut scratch) = (andiron_protocol::batch::Batch::first(&bytes).unwrap(), Vec::new());
    let letter = batch.records(&mut scratch).unwrap().next().unwrap().unwrap();
    let mark = letter
        .headers
        .clone()
        .flatten()
        .find(|(name, _)| *name == b"andiron.dlq.incomplete")
        .and_then(|(_, value)| value);
    [letter.value, mark].map(|bytes| bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned()))
}

#[test]
fn a_dead_letter_waits_for_a_record_that_cannot_be_read_yet() {
    assert_eq!(letter_after(&[1, 2], |brokers| brokers.corrupt(1, 0xFF)), [Some("value".into()), None]);
}

#[test]
fn a_dead_letter_says_that_its_record_stayed_unreadable() {
    let unreadable = [None, Some("unreadable".into())];
    assert_eq!(letter_after(&[1, 2], |brokers| (1..=2).for_each(|id| brokers.corrupt(id, 0xFF))), unreadable);
    assert_eq!(letter_after(&[1], |brokers| brokers.corrupt(1, 0xFF)), unreadable);
}

#[test]
fn a_write_that_reaches_no_coordinator_fails_after_a_while_or_when_the_node_drains() {
    for drains in [false, true] {
        let (mut brokers, topic) = with_held_record();
        brokers.failing_api = Some(ApiKey::WriteShareGroupState);
        let pending = reject(&brokers, topic);
        brokers.run_for(1_000);
        assert_eq!(acknowledgement_error(&pending), None);
        if drains {
            brokers.nodes[&1].drain()
        } else {
            brokers.run_for(20_000)
        }
        assert!(acknowledgement_error(&pending).is_some_and(|code| code != 0));
    }
}

#[test]
fn a_fetch_whose_state_cannot_be_read_gets_an_error_that_clients_retry() {
    for drains in [false, true] {
        let (mut brokers, topic) = with_record();
        brokers.failing_api = Some(ApiKey::ReadShareGroupState);
        let pending = brokers.send(1, 2, &fetch(topic));
        brokers.run_for(if drains { 1_000 } else { 20_000 });
        brokers.nodes[&1].drain();

        let response = decode::<ShareFetchRequest>(2, pending.try_recv().unwrap());
        assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::NotLeaderOrFollower.code());
    }
}
