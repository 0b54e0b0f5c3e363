//! Transaction coordinators that cannot commit, with a producer whose epoch is the same in all transactions.

use andiron_protocol::batch::BatchOptions;
use andiron_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use andiron_protocol::messages::{
    AddPartitionsToTxnRequest, ApiKey, EndTxnRequest, InitProducerIdRequest, ProduceRequest, ProducerId,
};
use andiron_protocol::topic::TRANSACTION_STATE_TOPIC;
use andiron_protocol::{ErrorCode, frame};

use crate::brokers::Brokers;
use crate::node::{START, name_of, text};
use crate::produce_and_fetch::{batch, produce_request};

const ID: &str = "checkout";
const PRODUCER: ProducerId = ProducerId(0);

/// Broker 1 coordinates a transaction that contains `orders-0`, whose only replica is on `leader`.
fn with_transaction(leader: i32) -> Brokers {
    let mut brokers = Brokers::new("");
    brokers.create("orders", &[leader], &[]);
    brokers.create(TRANSACTION_STATE_TOPIC, &[1, 2, 3], &[("min.insync.replicas", "2")]);
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(text(ID).into()))
        .with_transaction_timeout_ms(600_000);
    assert_eq!(brokers.ask(1, 4, &request).producer_id, PRODUCER);
    assert_eq!([add(&mut brokers, 1), add(&mut brokers, 1)], [0, 0]);
    brokers
}

/// Broker 2 becomes the coordinator, and broker 1 does not learn of it.
fn depose(brokers: &mut Brokers) {
    brokers.without_controller.insert(1);
    brokers.until(|brokers| brokers.nodes[&2].image().partition(TRANSACTION_STATE_TOPIC, 0).unwrap().leader == 2);
    brokers.run_for(1_000);
}

fn add(brokers: &mut Brokers, coordinator: i32) -> i16 {
    let topic = AddPartitionsToTxnTopic::default().with_name(name_of("orders")).with_partitions(vec![0]);
    let request = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(text(ID).into())
        .with_v3_and_below_producer_id(PRODUCER)
        .with_v3_and_below_topics(vec![topic]);
    brokers.ask(coordinator, 3, &request).results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
}

fn commit(brokers: &mut Brokers, coordinator: i32) -> i16 {
    let request = EndTxnRequest::default().with_transactional_id(text(ID).into()).with_producer_id(PRODUCER);
    let code = brokers.ask(coordinator, 3, &request.with_committed(true)).error_code;
    brokers.run_for(100);
    code
}

fn first_batch() -> ProduceRequest {
    let options = BatchOptions {
        producer_id: PRODUCER.0,
        producer_epoch: 0,
        base_sequence: 0,
        transactional: true,
        ..BatchOptions::default()
    };
    produce_request(-1, batch(options, &[START])).with_timeout_ms(30_000).with_transactional_id(Some(text(ID).into()))
}

fn log_end(brokers: &Brokers, leader: i32) -> i64 {
    brokers.nodes[&leader].replica_status("orders", 0).unwrap().log_end
}

#[test]
fn a_partition_of_the_next_transaction_is_not_taken_for_a_retry() {
    let mut brokers = with_transaction(3);
    depose(&mut brokers);
    assert_eq!(commit(&mut brokers, 2), 0);
    assert_eq!(add(&mut brokers, 1), ErrorCode::CoordinatorNotAvailable.code());
}

#[test]
fn the_commit_of_the_next_transaction_is_not_taken_for_a_retry() {
    let mut brokers = with_transaction(3);
    assert_eq!([commit(&mut brokers, 1), commit(&mut brokers, 1)], [0, 0]);
    depose(&mut brokers);
    assert_eq!(add(&mut brokers, 2), 0);
    assert_eq!(commit(&mut brokers, 1), ErrorCode::CoordinatorNotAvailable.code());
}

#[test]
fn a_late_batch_does_not_reopen_a_transaction_that_a_later_coordinator_ended() {
    let mut brokers = with_transaction(3);
    brokers.without_controller.extend([1, 3]);
    brokers.run_for(600);
    brokers.reassign_topic(2, TRANSACTION_STATE_TOPIC, &[2]);
    brokers.run_for(100);
    assert_eq!((commit(&mut brokers, 2), log_end(&brokers, 3)), (0, 1));
    assert_eq!(brokers.write(3, &first_batch()), Err(ErrorCode::NotEnoughReplicas));
}

#[test]
fn a_new_coordinator_sends_the_markers_that_it_finds_only_once_it_has_committed_a_record() {
    let mut brokers = with_transaction(2);
    brokers.failing_api = Some(ApiKey::WriteTxnMarkers);
    assert_eq!(commit(&mut brokers, 1), 0);
    brokers.run_for(600);
    brokers.isolate(&[3]);
    brokers.kill(1);
    brokers.run_for(10_000);
    assert_eq!(log_end(&brokers, 2), 0);
    brokers.isolate(&[]);
    brokers.until(|brokers| log_end(brokers, 2) == 1);
}

#[test]
fn a_coordinator_verifies_nothing_for_a_sender_that_knows_a_later_epoch_of_it() {
    let mut brokers = with_transaction(3);
    assert_eq!(brokers.write(3, &first_batch()), Ok(0));
    let sent = brokers.last_requests.borrow()[&(ApiKey::AddPartitionsToTxn as i16)].clone();
    let mut request: AddPartitionsToTxnRequest = frame::decode(5, frame::read(sent).unwrap().1).unwrap();
    let epoch = brokers.nodes[&1].image().partition(TRANSACTION_STATE_TOPIC, 0).unwrap().leader_epoch;
    assert_eq!(request.transactions[0].unknown_tagged_fields[&10_003][..], epoch.to_be_bytes());

    let codes = [epoch, epoch + 2].map(|expected| {
        request.transactions[0].unknown_tagged_fields.insert(10_003, expected.to_be_bytes().to_vec().into());
        let response = brokers.ask(1, 5, &request);
        response.results_by_transaction[0].topic_results[0].results_by_partition[0].partition_error_code
    });
    assert_eq!(codes, [0, ErrorCode::CoordinatorLoadInProgress.code()]);
}
