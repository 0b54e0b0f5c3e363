//! A fetch session reads only the partitions that have changed, and responds as if it had read all.

use std::collections::BTreeMap;
use std::sync::mpsc::Receiver;

use andiron_broker::ResponseFrame;
use andiron_broker::metrics::Exposition;
use andiron_protocol::ErrorCode;
use andiron_protocol::batch::{BatchOptions, Batches};
use andiron_protocol::messages::create_acls_request::AclCreation;
use andiron_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use andiron_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use andiron_protocol::messages::{CreateAclsRequest, FetchRequest, FetchResponse, WriteTxnMarkersRequest};
use andiron_simulator::Random;

use crate::brokers::Brokers;
use crate::growth::{create_request, delete_records, delete_request};
use crate::node::{Fixture, decode, name_of, text};
use crate::produce_and_fetch::{batch, count, fetch_request, produce_request};

const VERSION: i16 = 12;

/// A consumer's side of a session on `orders`.
#[derive(Default)]
struct Consumer {
    id: i32,
    epoch: i32,
    /// The offsets that the session has.
    sent: BTreeMap<i32, i64>,
    /// A partition that a request names is always read.
    names_all: bool,
}

impl Consumer {
    fn request(&mut self, offsets: &BTreeMap<i32, i64>, wait_ms: i32) -> FetchRequest {
        let named = offsets.iter().filter(|(index, offset)| self.names_all || self.sent.get(index) != Some(offset));
        let named = named.map(|(index, offset)| {
            FetchPartition::default().with_partition(*index).with_fetch_offset(*offset).with_partition_max_bytes(1_000)
        });
        let topic = FetchTopic::default().with_topic(name_of("orders")).with_partitions(named.collect());
        let forgotten = self.sent.keys().copied().filter(|index| !offsets.contains_key(index));
        let forgotten = ForgottenTopic::default().with_topic(name_of("orders")).with_partitions(forgotten.collect());
        self.sent.clone_from(offsets);
        self.epoch += 1;
        fetch_request(0, wait_ms, (self.id, self.epoch - 1))
            .with_topics(vec![topic])
            .with_forgotten_topics_data(vec![forgotten])
    }

    fn poll(&mut self, pending: &Receiver<ResponseFrame>) -> Option<FetchResponse> {
        let response = decode::<FetchRequest>(VERSION, pending.try_recv().ok()?);
        assert_eq!(response.error_code, 0);
        self.id = response.session_id;
        Some(response.with_session_id(0))
    }

    fn fetch(&mut self, f: &Fixture, offsets: &BTreeMap<i32, i64>) -> FetchResponse {
        let pending = f.send(VERSION, &self.request(offsets, 0));
        self.poll(&pending).unwrap()
    }
}

fn append(f: &Fixture, partition: i32, options: BatchOptions) {
    let mut request = produce_request(-1, batch(options, &[f.now]));
    request.topic_data[0].partition_data[0].index = partition;
    f.ask(9, &request);
}

/// Changes the broker. Each transaction has a producer of its own.
fn change(f: &mut Fixture, random: &mut Random, transactions: &mut Vec<(i32, i64)>) {
    let partition = random.below(6) as i32;
    match random.below(40) {
        0..=14 => append(f, partition, BatchOptions::default()),
        15..=18 => {
            let producer_id = random.between(1, 1 << 40);
            let numbered = BatchOptions { producer_id, producer_epoch: 0, base_sequence: 0, ..BatchOptions::default() };
            append(f, partition, BatchOptions { transactional: true, ..numbered });
            transactions.push((partition, producer_id));
        }
        19..=25 => {
            let Some((partition, producer)) = transactions.pop() else { return };
            let topic =
                WritableTxnMarkerTopic::default().with_name(name_of("orders")).with_partition_indexes(vec![partition]);
            let marker = WritableTxnMarker::default().with_producer_id(producer.into()).with_topics(vec![topic]);
            let markers = vec![marker.with_transaction_result(random.one_in(2))];
            f.ask(1, &WriteTxnMarkersRequest::default().with_markers(markers));
        }
        26..=29 => delete_records(f, partition, -1),
        30 => _ = f.ask(5, &delete_request("orders")),
        31..=37 => _ = f.ask(7, &create_request("orders", 6)),
        _ => {
            f.now += 2_000;
            f.node.run_maintenance(f.now);
        }
    }
}

/// Goes on behind the records, and after an error at the end of the log.
fn advance(f: &Fixture, offsets: &mut BTreeMap<i32, i64>, response: &FetchResponse) {
    for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
        let (index, records) = (partition.partition_index, partition.records.clone().unwrap_or_default());
        offsets.extend(Batches::new(&records).flatten().map(|batch| (index, batch.header.next_offset())));
        if partition.error_code != 0 {
            offsets.insert(index, f.node.replica_status("orders", index).map_or(0, |status| status.log_end));
        }
    }
}

#[test]
fn a_session_responds_when_and_as_one_that_reads_all_its_partitions() {
    let mut woken = 0;
    for seed in 0..4 {
        let mut f = Fixture::with(&[
            ("transaction.partition.verification.enable", "false"),
            ("log.retention.ms", "1000"),
            ("log.retention.check.interval.ms", "1000"),
            ("log.initial.task.delay.ms", "0"),
        ]);
        f.ask(7, &create_request("orders", 6));
        let (mut random, mut transactions, mut offsets) = (Random::new(seed), Vec::new(), BTreeMap::new());
        let mut consumers = [false, true].map(|names_all| Consumer { names_all, ..Consumer::default() });
        let mut isolation = (seed % 2) as i8;
        for step in 0..400 {
            let partition = random.below(6) as i32;
            match random.below(30) {
                0 => _ = offsets.remove(&partition),
                1 => _ = offsets.insert(partition, random.between(0, 5)),
                2 => isolation = 1 - isolation,
                3..=9 => change(&mut f, &mut random, &mut transactions),
                _ => _ = offsets.entry(partition).or_insert(0),
            }
            let (wait_ms, bytes_min, bytes_max) =
                (random.pick(&[0, 500, 500]), random.pick(&[1, 1, 150]), random.pick(&[100, 10_000]));
            let pending = consumers.each_mut().map(|consumer| {
                let request = consumer.request(&offsets, wait_ms).with_isolation_level(isolation);
                f.send(VERSION, &request.with_min_bytes(bytes_min).with_max_bytes(bytes_max))
            });
            for changes in 0.. {
                let [response, expected] = [0, 1].map(|at| consumers[at].poll(&pending[at]));
                assert_eq!(response, expected, "seed {seed}, step {step}");
                if let Some(response) = response {
                    woken += usize::from((1..=3).contains(&changes));
                    advance(&f, &mut offsets, &response);
                    break;
                } else if changes < 3 {
                    change(&mut f, &mut random, &mut transactions);
                } else {
                    f.now += 500;
                    f.node.tick(f.now);
                }
            }
        }
    }
    assert!(woken > 100, "only {woken} fetches were woken");
}

fn partitions_read(f: &Fixture) -> usize {
    let mut out = Exposition::default();
    f.node.write_metrics(&mut out, f.now);
    let text = out.into_text();
    let line = text.lines().find(|line| line.contains("totalfetchrequests_total{topic=\"orders\"}")).unwrap();
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

/// A session whose partitions are all idle.
fn idle_session(f: &Fixture, partitions: i32) -> (Consumer, BTreeMap<i32, i64>) {
    f.ask(7, &create_request("orders", partitions));
    let (mut consumer, offsets) = (Consumer::default(), (0..partitions).map(|index| (index, 0)).collect());
    consumer.fetch(f, &offsets);
    (consumer, offsets)
}

#[test]
fn a_fetch_reads_only_the_partitions_that_have_changed() {
    let f = Fixture::new();
    let (mut consumer, offsets) = idle_session(&f, 50);
    f.ask(7, &create_request("other", 1));
    assert_eq!((consumer.fetch(&f, &offsets).responses, partitions_read(&f)), (vec![], 50));

    let pending = f.send(VERSION, &consumer.request(&offsets, 500));
    assert_eq!(consumer.poll(&pending), None);
    append(&f, 31, BatchOptions::default());
    assert_eq!((count(&consumer.poll(&pending).unwrap()), partitions_read(&f)), (1, 51));
}

#[test]
fn a_newer_request_ends_the_wait_of_the_earlier_one_and_is_woken_in_its_place() {
    let f = Fixture::new();
    let (mut consumer, offsets) = idle_session(&f, 2);
    let [earlier, newer] = [(); 2].map(|()| f.send(VERSION, &consumer.request(&offsets, 500)));
    assert_eq!((consumer.poll(&earlier).unwrap().responses, consumer.poll(&newer)), (vec![], None));
    append(&f, 1, BatchOptions::default());
    assert_eq!(count(&consumer.poll(&newer).unwrap()), 1);
}

#[test]
fn an_idle_partition_is_refused_once_an_acl_denies_it() {
    let f = Fixture::with(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ]);
    let (mut consumer, offsets) = idle_session(&f, 1);
    let topic =
        AclCreation::default().with_resource_type(2).with_resource_name(text("orders")).with_resource_pattern_type(3);
    let denial = topic.with_principal(text("User:*")).with_host(text("*")).with_operation(3).with_permission_type(2);
    assert_eq!(f.ask(3, &CreateAclsRequest::default().with_creations(vec![denial])).results[0].error_code, 0);
    let response = consumer.fetch(&f, &offsets);
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::TopicAuthorizationFailed.code());
}

#[test]
fn a_consumer_of_an_idle_partition_is_sent_to_a_follower_that_joins_its_rack() {
    let mut brokers = Brokers::new("replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector");
    brokers.create("orders", &[1], &[]);
    let mut consumer = Consumer::default();
    let mut fetch = |brokers: &Brokers| {
        let pending = brokers.send(1, VERSION, &consumer.request(&[(0, 0)].into(), 0).with_rack_id(text("rack2")));
        let response = consumer.poll(&pending).unwrap();
        response.responses.first().map(|topic| topic.partitions[0].preferred_read_replica.0)
    };
    assert_eq!([fetch(&brokers), fetch(&brokers)], [Some(-1), None]);
    brokers.reassign_topic(1, "orders", &[1, 2]);
    brokers.await_isr(&[1, 2]);
    assert_eq!(fetch(&brokers), Some(2));
}

#[test]
fn a_new_leader_ends_the_wait_for_an_idle_partition() {
    let mut brokers = Brokers::new("");
    brokers.create("orders", &[1, 2], &[]);
    let (mut consumer, offsets) = (Consumer::default(), [(0, 0)].into());
    let pending = brokers.send(1, VERSION, &consumer.request(&offsets, 0));
    consumer.poll(&pending).unwrap();
    let pending = brokers.send(1, VERSION, &consumer.request(&offsets, 30_000));
    brokers.reassign_topic(1, "orders", &[2]);
    brokers.run_for(500);
    let response = consumer.poll(&pending).unwrap();
    assert_eq!(response.responses[0].partitions[0].error_code, ErrorCode::NotLeaderOrFollower.code());
}
