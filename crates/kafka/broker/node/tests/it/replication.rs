//! One partition, `orders-0`, on three brokers.

use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use andiron_broker::Node;
use andiron_protocol::ErrorCode;
use andiron_protocol::batch::BatchOptions;
use andiron_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use andiron_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use andiron_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use andiron_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use andiron_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use andiron_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use andiron_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use andiron_protocol::messages::{
    AlterClientQuotasRequest, AlterPartitionReassignmentsRequest, BrokerId, CreateTopicsRequest, DeleteRecordsRequest,
    DeleteTopicsRequest, DescribeLogDirsRequest, ElectLeadersRequest, FetchRequest, IncrementalAlterConfigsRequest,
    ListOffsetsRequest, ProduceRequest,
};
use andiron_registry::rest::{self, HttpRequest, Next};
use andiron_simulator::SimDisk;
use bytes::Bytes;

use crate::brokers::Brokers;
use crate::node::{START, name_of, text};
use crate::produce_and_fetch::{batch, count, fetch_request, produce_request};

const ALL: i16 = -1;
const SEGMENT: &str = "orders-0/00000000000000000000.log";

fn ids(brokers: &[i32]) -> Vec<BrokerId> {
    brokers.iter().copied().map(BrokerId).collect()
}

fn records(count: usize) -> Bytes {
    batch(BatchOptions::default(), &vec![START; count])
}

fn with_orders(settings: &str, replicas: &[i32], configs: &[(&str, &str)]) -> Brokers {
    let mut brokers = Brokers::new(settings);
    brokers.create("orders", replicas, configs);
    brokers
}

impl Brokers {
    pub(crate) fn create(&mut self, name: &str, replicas: &[i32], configs: &[(&str, &str)]) {
        let config = |(key, value): &(&str, &str)| {
            CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
        };
        let topic = CreatableTopic::default()
            .with_name(name_of(name))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(vec![CreatableReplicaAssignment::default().with_broker_ids(ids(replicas))])
            .with_configs(configs.iter().map(config).collect());
        assert_eq!(self.ask(1, 7, &CreateTopicsRequest::default().with_topics(vec![topic])).topics[0].error_code, 0);
        self.run_for(100);
    }

    fn reassign(&mut self, replicas: &[i32]) {
        self.reassign_topic(1, "orders", replicas);
    }

    pub(crate) fn reassign_topic(&mut self, broker: i32, topic: &str, replicas: &[i32]) {
        let partition = ReassignablePartition::default().with_replicas(Some(ids(replicas)));
        let topic = ReassignableTopic::default().with_name(name_of(topic)).with_partitions(vec![partition]);
        let response = self.ask(broker, 0, &AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]));
        assert_eq!(response.responses[0].partitions[0].error_code, 0);
    }

    /// The base offset, or the error.
    pub(crate) fn write(&mut self, broker: i32, request: &ProduceRequest) -> Result<i64, ErrorCode> {
        let response = &self.ask(broker, 9, request).responses[0].partition_responses[0];
        if response.error_code == 0 {
            Ok(response.base_offset)
        } else {
            Err(ErrorCode::from_code(response.error_code).unwrap())
        }
    }

    pub(crate) fn produce(&mut self, broker: i32, acks: i16, count: usize) -> Result<i64, ErrorCode> {
        self.write(broker, &produce_request(acks, records(count)).with_timeout_ms(30_000))
    }

    /// Stops the fetches of brokers, and waits for those in flight.
    pub(crate) fn isolate(&mut self, brokers: &[i32]) {
        self.isolated = brokers.iter().copied().collect();
        self.run_for(600);
    }

    #[track_caller]
    pub(crate) fn await_isr(&mut self, isr: &[i32]) {
        self.until(|brokers| {
            brokers.nodes.values().all(|node| {
                let mut found = node.image().partition("orders", 0).unwrap().isr.clone();
                found.sort_unstable();
                found == isr
            })
        });
    }

    pub(crate) fn segment(&self, broker: i32) -> Vec<u8> {
        std::fs::read(self.dir(broker).join(SEGMENT)).unwrap()
    }

    pub(crate) fn corrupt(&self, broker: i32, mask: u8) {
        let file = std::fs::OpenOptions::new().write(true).open(self.dir(broker).join(SEGMENT)).unwrap();
        file.write_all_at(&[self.segment(broker)[70] ^ mask], 70).unwrap();
    }
}

#[test]
fn acks_all_waits_for_a_sync_only_if_fsync_is_always() {
    for (fsync, without_sync) in [("true", true), ("always", false)] {
        let mut brokers = with_orders(&format!("andiron.fsync={fsync}"), &[1, 2, 3], &[]);
        let pending = brokers.send(1, 9, &produce_request(ALL, records(3)));
        brokers.nodes[&1].sync_due(brokers.now);
        assert!(pending.try_recv().is_err());
        brokers.deliver_all();
        assert_eq!(pending.try_recv().is_ok(), without_sync);
        brokers.run_for(60);
        assert_eq!(brokers.nodes[&3].replica_status("orders", 0).unwrap().high_watermark, 3);
        assert_eq!(brokers.segment(3), brokers.segment(1));
    }
}

#[test]
fn a_new_partition_does_not_wait_for_the_long_poll_in_flight() {
    let mut brokers = Brokers::new("replica.fetch.wait.max.ms=2000");
    brokers.create("idle", &[1, 2, 3], &[]);
    brokers.create("orders", &[1, 2, 3], &[]);
    assert_eq!(brokers.write(1, &produce_request(ALL, records(1)).with_timeout_ms(50)), Ok(0));
}

#[test]
fn idle_fetches_of_followers_end_together_and_no_later_than_they_ask() {
    let mut brokers = with_orders("", &[1, 2, 3], &[]);
    let follower = ReplicaState::default().with_replica_id(BrokerId(3));
    for (sent_at, max_wait_ms, answered_at) in [(0, 500, 500), (130, 500, 500), (490, 1200, 1500), (130, 490, 620)] {
        brokers.until(|brokers| brokers.now % 500 == sent_at);
        let start = brokers.now - sent_at;
        let request = FetchRequest::default().with_replica_state(follower.clone());
        brokers.ask(1, 15, &request.with_min_bytes(1).with_max_wait_ms(max_wait_ms));
        assert_eq!(brokers.now - start, answered_at);
    }
}

#[test]
fn the_isr_shrinks_and_expands_and_min_insync_replicas_holds() {
    let mut brokers = with_orders("", &[1, 2, 3], &[("min.insync.replicas", "2")]);
    brokers.isolate(&[3]);
    assert_eq!(brokers.produce(1, ALL, 1), Ok(0));
    brokers.await_isr(&[1, 2]);
    brokers.isolate(&[2, 3]);
    assert_eq!(brokers.produce(1, ALL, 1), Err(ErrorCode::NotEnoughReplicasAfterAppend));
    assert_eq!(brokers.produce(1, ALL, 1), Err(ErrorCode::NotEnoughReplicas));
    assert_eq!(brokers.produce(1, 1, 1), Ok(2));
    assert_eq!(count(&brokers.ask(1, 11, &fetch_request(0, 0, (0, -1)))), 1);
    brokers.isolate(&[]);
    brokers.await_isr(&[1, 2, 3]);
    assert_eq!(count(&brokers.ask(1, 11, &fetch_request(0, 0, (0, -1)))), 3);
}

#[test]
fn a_batch_behind_a_refused_one_gets_the_same_retriable_error() {
    let mut brokers = with_orders("", &[1, 2, 3], &[]);
    let [first, second, third] = [0, 1, 2].map(|base_sequence| {
        let options = BatchOptions { producer_id: 7, producer_epoch: 0, base_sequence, ..BatchOptions::default() };
        produce_request(ALL, batch(options, &[START]))
    });
    assert_eq!(brokers.write(1, &first), Ok(0));
    assert_eq!(brokers.write(2, &second), Err(ErrorCode::NotLeaderOrFollower));
    brokers.reassign(&[2, 1, 3]);
    brokers.ask(2, 2, &ElectLeadersRequest::default().with_topic_partitions(None));
    brokers.run_for(100);
    assert_eq!(brokers.write(2, &first), Ok(0));
    assert_eq!(brokers.write(2, &third), Err(ErrorCode::NotLeaderOrFollower));
    brokers.run_for(5_000);
    assert_eq!(brokers.write(2, &third), Err(ErrorCode::OutOfOrderSequenceNumber));
    assert_eq!((brokers.write(2, &second), brokers.write(2, &third)), (Ok(1), Ok(2)));
}

#[test]
fn a_new_leader_acknowledges_a_duplicate_and_lists_the_end_only_when_they_are_committed() {
    let mut brokers = with_orders("replica.lag.time.max.ms=60000", &[1, 2, 3], &[]);
    let options = BatchOptions { producer_id: 7, producer_epoch: 0, base_sequence: 0, ..BatchOptions::default() };
    let request = produce_request(ALL, batch(options, &[START; 2]));
    let latest = vec![ListOffsetsPartition::default().with_timestamp(-1)];
    let latest = ListOffsetsTopic::default().with_name(name_of("orders")).with_partitions(latest);
    let latest = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![latest]);
    brokers.isolate(&[3]);
    assert_eq!(brokers.write(1, &request), Err(ErrorCode::RequestTimedOut));
    brokers.kill(1);
    assert_eq!(brokers.write(2, &request), Err(ErrorCode::RequestTimedOut));
    assert_eq!(brokers.ask(2, 7, &latest).topics[0].partitions[0].error_code, ErrorCode::OffsetNotAvailable.code());
    brokers.isolate(&[]);
    assert_eq!(brokers.write(2, &request), Ok(0));
    assert_eq!(brokers.ask(2, 7, &latest).topics[0].partitions[0].offset, 2);
}

#[test]
fn a_deposed_leader_truncates_and_its_journal_does_not_bring_the_records_back() {
    let mut brokers = with_orders("andiron.fsync=always\nreplica.lag.time.max.ms=60000", &[1, 2, 3], &[]);
    assert_eq!(brokers.produce(1, ALL, 2), Ok(0));
    brokers.isolate(&[2, 3]);
    assert_eq!(brokers.produce(1, 1, 5), Ok(2));
    brokers.reassign(&[2, 1, 3]);
    brokers.ask(1, 2, &ElectLeadersRequest::default().with_topic_partitions(None));
    brokers.until(|brokers| brokers.segment(1) == brokers.segment(2));
    brokers.isolate(&[1]);
    brokers.kill(1);
    brokers.start(1);
    assert_eq!(brokers.nodes[&1].replica_status("orders", 0).unwrap().log_end, 2);
}

#[test]
fn clients_are_referred_to_the_leader_and_to_a_follower_in_their_rack() {
    let selector = "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";
    let mut brokers = with_orders(selector, &[1, 2], &[]);
    let refused = brokers.ask(2, 10, &produce_request(ALL, records(1)));
    assert_eq!(refused.responses[0].partition_responses[0].current_leader.leader_id.0, 1);
    assert_eq!(refused.node_endpoints[0].rack, Some(text("rack1")));
    assert_eq!(brokers.produce(1, ALL, 4), Ok(0));
    let mut fetch = fetch_request(0, 5_000, (0, -1)).with_rack_id(text("rack2"));
    fetch.topics[0].topic_id = brokers.nodes[&1].image().topic("orders").unwrap().id;
    let refused = brokers.ask(3, 16, &fetch);
    assert_eq!((refused.responses[0].partitions[0].current_leader.leader_id.0, refused.node_endpoints.len()), (1, 1));
    let referred = brokers.ask(1, 16, &fetch);
    assert_eq!((referred.responses[0].partitions[0].preferred_read_replica.0, count(&referred)), (2, 0));
    assert_eq!(count(&brokers.ask(2, 16, &fetch)), 4);
}

fn delete_records_request(offset: i64) -> DeleteRecordsRequest {
    let partitions = vec![DeleteRecordsPartition::default().with_offset(offset)];
    let topic = DeleteRecordsTopic::default().with_name(name_of("orders")).with_partitions(partitions);
    DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(2_000)
}

#[test]
fn a_divergent_tail_is_removed_also_if_the_leader_has_deleted_its_own_records_there() {
    let mut brokers = with_orders("replica.lag.time.max.ms=60000", &[1, 2], &[]);
    assert_eq!(brokers.produce(1, ALL, 2), Ok(0));
    brokers.isolate(&[2]);
    assert_eq!(brokers.produce(1, 1, 3), Ok(2));
    brokers.kill(1);
    assert_eq!(brokers.produce(2, ALL, 3), Ok(2));
    assert_eq!(brokers.ask(2, 2, &delete_records_request(5)).topics[0].partitions[0].low_watermark, 5);

    brokers.isolate(&[]);
    brokers.start(1);
    brokers.await_isr(&[1, 2]);
    assert!(!brokers.dir(1).join("orders-0/00000000000000000000.log").exists());
}

#[test]
fn every_replica_describes_its_producers_until_they_expire() {
    use andiron_protocol::messages::DescribeProducersRequest;
    use andiron_protocol::messages::describe_producers_request::TopicRequest;

    let settings = "producer.id.expiration.ms=3000\nproducer.id.expiration.check.interval.ms=500";
    let mut brokers = with_orders(settings, &[1, 2], &[]);
    let options = BatchOptions { producer_id: 7, producer_epoch: 0, base_sequence: 0, ..BatchOptions::default() };
    assert_eq!(brokers.write(1, &produce_request(ALL, batch(options, &[brokers.now; 2]))), Ok(0));
    let topic = TopicRequest::default().with_name(name_of("orders")).with_partition_indexes(vec![0]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic]);
    let [leader, follower, other] = [1, 2, 3].map(|id| brokers.ask(id, 0, &request).topics[0].partitions[0].clone());
    assert_eq!((leader.active_producers[0].producer_id.0, leader.active_producers[0].last_sequence), (7, 1));
    assert_eq!((follower, other.error_code), (leader, ErrorCode::NotLeaderOrFollower.code()));

    brokers.run_for(3_600);
    assert_eq!([1, 2].map(|id| brokers.ask(id, 0, &request).topics[0].partitions[0].active_producers.len()), [0, 0]);
}

fn route(node: &Node, method: &str, path: &str, body: &[u8]) -> Option<Next> {
    let request = HttpRequest { method, path, query: "", accept: None, content_type: Some("application/json"), body };
    Some(rest::route(&request, &*node.schemas().ok()?, "cluster"))
}

fn register_schema(node: &Node, now: i64) {
    let registration = route(node, "POST", "/subjects/a/versions", br#"{"schema":"\"int\""}"#);
    let Some(Next::Change(change, _)) = registration else { panic!("no change") };
    node.change_schemas(now, change, drop);
}

fn knows_schema(node: &Node) -> bool {
    matches!(route(node, "GET", "/schemas/ids/1", b""), Some(Next::Answer(it)) if it.status == 200)
}

#[test]
fn no_broker_knows_a_schema_before_the_leader_has_committed_it() {
    let mut brokers = Brokers::new("andiron.fsync=always");
    brokers.create("_schemas", &[1, 2], &[("cleanup.policy", "compact")]);
    let who_knows = |brokers: &mut Brokers| {
        brokers.nodes[&3].catch_up_schemas(brokers.now, drop);
        brokers.run_for(1_000);
        [1, 2, 3].map(|id| knows_schema(&brokers.nodes[&id]))
    };

    brokers.without_sync.insert(1);
    register_schema(&brokers.nodes[&1], brokers.now);
    assert_eq!(who_knows(&mut brokers), [false; 3]);
    assert_eq!(brokers.nodes[&2].replica_status("_schemas", 0).unwrap().log_end, 1);

    brokers.without_sync.clear();
    brokers.until(|brokers| knows_schema(&brokers.nodes[&1]));
    assert_eq!(who_knows(&mut brokers), [true; 3]);
}

#[test]
fn a_new_leader_of_the_schemas_knows_those_that_it_has_read_as_a_follower() {
    let mut brokers = Brokers::new("replica.lag.time.max.ms=60000");
    brokers.create("_schemas", &[1, 2, 3], &[("cleanup.policy", "compact")]);

    // Broker 2 gets the record, but not the high watermark.
    brokers.isolate(&[3]);
    register_schema(&brokers.nodes[&1], brokers.now);
    brokers.run_for(100);
    brokers.isolate(&[2, 3]);
    brokers.isolate(&[2]);
    brokers.until(|brokers| knows_schema(&brokers.nodes[&1]));

    brokers.isolated.clear();
    brokers.nodes[&2].catch_up_schemas(brokers.now, |succeeded| assert!(succeeded));
    brokers.deliver_all();
    assert!(knows_schema(&brokers.nodes[&2]));

    brokers.isolated.extend([2, 3]);
    brokers.run_for(1_000);
    brokers.stop(1);
    let status = brokers.nodes[&2].replica_status("_schemas", 0).unwrap();
    assert_eq!((status.leader_epoch.is_some(), status.high_watermark), (true, 0));
    assert!(knows_schema(&brokers.nodes[&2]));
}

#[test]
fn delete_records_waits_for_a_follower_that_is_out_of_range() {
    let mut brokers = with_orders("", &[1, 2, 3], &[]);
    brokers.isolate(&[3]);
    assert_eq!([brokers.produce(1, ALL, 10), brokers.produce(1, ALL, 10)], [Ok(0), Ok(10)]);
    let request = delete_records_request(15);
    assert_eq!(brokers.ask(1, 2, &request).topics[0].partitions[0].error_code, ErrorCode::RequestTimedOut.code());
    brokers.isolated.clear();
    assert_eq!(brokers.ask(1, 2, &request).topics[0].partitions[0].low_watermark, 15);
    brokers.await_isr(&[1, 2, 3]);
    let status = brokers.nodes[&3].replica_status("orders", 0).unwrap();
    assert_eq!((status.log_start, status.log_end), (15, 20));
}

#[test]
fn reassigned_replicas_are_deleted_also_if_their_broker_was_down() {
    let mut brokers = with_orders("", &[1, 2, 3], &[]);
    assert_eq!(brokers.produce(1, ALL, 2), Ok(0));
    brokers.kill(3);
    brokers.reassign(&[2]);
    brokers.await_isr(&[2]);
    brokers.start(3);
    assert_eq!([1, 2, 3].map(|id| brokers.dir(id).join(SEGMENT).exists()), [false, true, false]);
}

#[test]
fn a_move_waits_for_the_sync_of_a_replica_that_it_leaves_alone() {
    let cases: [(&str, &[i32], &[i32], bool); 4] = [
        ("true", &[1], &[2], true),
        ("true", &[1, 3], &[2], true),
        ("true", &[1, 3], &[2, 3], false),
        ("false", &[1], &[2], false),
    ];
    for (fsync, from, to, waits) in cases {
        let mut brokers = with_orders(&format!("andiron.fsync={fsync}"), from, &[]);
        assert_eq!(brokers.produce(1, ALL, 2), Ok(0));
        brokers.without_sync.insert(2);
        brokers.reassign(to);
        brokers.run_for(2_000);
        assert_eq!(brokers.dir(1).join(SEGMENT).exists(), waits, "{from:?} to {to:?}");
        brokers.without_sync.clear();
        brokers.await_isr(to);
    }
}

#[test]
fn a_topic_created_again_while_a_broker_was_down_has_none_of_the_old_records() {
    let mut brokers = with_orders("", &[1, 2, 3], &[]);
    assert_eq!(brokers.produce(1, ALL, 2), Ok(0));
    brokers.kill(3);
    brokers.ask(1, 5, &DeleteTopicsRequest::default().with_topic_names(vec![name_of("orders")]).with_timeout_ms(5_000));
    brokers.create("orders", &[1, 2, 3], &[]);
    assert_eq!(brokers.produce(1, ALL, 5), Ok(0));
    brokers.start(3);
    brokers.await_isr(&[1, 2, 3]);
    assert_eq!(brokers.segment(3), brokers.segment(1));
}

#[test]
fn a_throttle_on_either_side_slows_a_new_replica() {
    for (side, broker) in [("leader", "1"), ("follower", "2")] {
        let replicas = (format!("{side}.replication.throttled.replicas"), format!("0:{broker}"));
        let settings = "replica.fetch.max.bytes=1\nreplication.quota.window.num=2";
        let mut brokers = with_orders(settings, &[1], &[(&replicas.0, &replicas.1)]);
        let rate = AlterableConfig::default().with_name(text(&format!("{side}.replication.throttled.rate")));
        let rate = rate.with_value(Some(text(&(records(1).len() * 10).to_string())));
        let resource = AlterConfigsResource::default().with_resource_type(4).with_resource_name(text(broker));
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource.with_configs(vec![rate])]);
        assert_eq!(brokers.ask(broker.parse().unwrap(), 1, &request).responses[0].error_code, 0);
        (0..60).for_each(|offset| assert_eq!(brokers.produce(1, 1, 1), Ok(offset)));
        let began = brokers.now;
        brokers.reassign(&[1, 2]);
        brokers.await_isr(&[1, 2]);
        assert!((4_000..8_000).contains(&(brokers.now - began)), "{side}: {} ms", brokers.now - began);
    }
}

#[test]
fn a_follower_that_reports_a_full_disk_leaves_the_isr_before_its_lag_reaches_the_limit() {
    let mut brokers = with_orders("replica.lag.time.max.ms=600000", &[1, 2, 3], &[]);
    brokers.isolate(&[3]);
    assert_eq!(brokers.produce(1, 1, 1), Ok(0));

    let image = brokers.nodes[&1].image();
    let mut partition = FetchPartition::default().with_current_leader_epoch(0).with_partition_max_bytes(1);
    partition.unknown_tagged_fields.insert(32_001, Bytes::new());
    let topic = FetchTopic::default().with_topic_id(image.topic("orders").unwrap().id).with_partitions(vec![partition]);
    let follower =
        ReplicaState::default().with_replica_id(BrokerId(3)).with_replica_epoch(image.broker(3).unwrap().epoch);
    brokers.ask(1, 15, &FetchRequest::default().with_replica_state(follower).with_topics(vec![topic]));
    brokers.await_isr(&[1, 2]);
    assert_eq!(brokers.produce(1, ALL, 1), Ok(1));
}

#[test]
fn a_follower_rejoins_if_the_records_that_did_not_fit_on_its_disk_are_deleted() {
    let (mut brokers, disk) = (Brokers::new(""), SimDisk::new(1));
    brokers.stop(3);
    brokers.disks.insert(3, Arc::new(disk.clone()));
    brokers.start(3);
    brokers.create("orders", &[1, 2, 3], &[]);
    disk.set_capacity(Some(disk.used() + 5_000));
    assert_eq!(brokers.produce(1, ALL, 2_000), Ok(0));
    brokers.await_isr(&[1, 2]);

    brokers.ask(1, 2, &delete_records_request(2_000));
    disk.set_capacity(None);
    brokers.await_isr(&[1, 2, 3]);
}

#[test]
fn corruption_is_found_by_a_read_or_by_the_scrub_and_repaired_from_another_replica() {
    let mut brokers = with_orders("", &[1, 2, 3], &[]);
    assert_eq!(brokers.produce(1, ALL, 5), Ok(0));
    brokers.run_for(100);
    let intact = brokers.segment(1);
    brokers.corrupt(1, 0xff);
    let refused = brokers.ask(1, 11, &fetch_request(0, 0, (0, -1)));
    assert_eq!(refused.responses[0].partitions[0].error_code, ErrorCode::KafkaStorageError.code());
    brokers.run_for(100);
    assert_eq!(brokers.segment(1), intact);
    brokers.corrupt(2, 0xff);
    brokers.until(|brokers| brokers.segment(2) == intact);
}

#[test]
fn a_flipped_bit_in_a_batch_that_is_not_yet_replicated_is_corrected() {
    let mut brokers = with_orders("", &[1, 2], &[]);
    brokers.isolate(&[2]);
    assert_eq!(brokers.produce(1, 1, 5), Ok(0));
    let intact = brokers.segment(1);
    brokers.corrupt(1, 0x10);
    brokers.isolated.clear();
    brokers.until(|brokers| brokers.segment(2) == intact);
}

#[test]
fn a_failed_directory_gives_up_only_its_partitions() {
    let mut brokers = Brokers::new("log.dirs=DIR/a,DIR/b");
    brokers.create("other", &[1, 2], &[]);
    brokers.create("orders", &[1, 2], &[]);
    std::fs::remove_dir_all(brokers.dir(1).join("b")).unwrap();
    assert_eq!(brokers.produce(1, ALL, 1), Err(ErrorCode::KafkaStorageError));
    brokers.await_isr(&[2]);
    assert_eq!(brokers.produce(2, ALL, 1), Ok(0));
    assert_eq!(brokers.nodes[&1].replica_status("other", 0).unwrap().leader_epoch, Some(0));
}

/// Broker 1 has been restarted without the directory `broken`, which has three records of `orders`. `other` is in its second one.
fn without_directory(broken: &str, replicas: &[i32]) -> Brokers {
    let mut brokers = Brokers::new(
        "log.dirs=DIR/a,DIR/b\nmetadata.log.dir=DIR/metadata\nlog.flush.offset.checkpoint.interval.ms=500",
    );
    for topic in if broken == "a" { ["orders", "other"] } else { ["other", "orders"] } {
        brokers.create(topic, if topic == "orders" { replicas } else { &[1] }, &[]);
    }
    assert_eq!(brokers.produce(1, ALL, 3), Ok(0));
    let partition = DeleteRecordsPartition::default().with_offset(1);
    let topic = DeleteRecordsTopic::default().with_name(name_of("orders")).with_partitions(vec![partition]);
    brokers.ask(1, 2, &DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(5_000));
    brokers.run_for(600);
    brokers.kill(1);
    std::fs::rename(brokers.dir(1).join(broken), brokers.dir(1).join("away")).unwrap();
    std::fs::write(brokers.dir(1).join(broken), "").unwrap();
    brokers.start(1);
    brokers.run_for(2_000);
    brokers
}

fn restore_directory(brokers: &mut Brokers, broken: &str) {
    brokers.kill(1);
    std::fs::remove_file(brokers.dir(1).join(broken)).unwrap();
    std::fs::rename(brokers.dir(1).join("away"), brokers.dir(1).join(broken)).unwrap();
    brokers.start(1);
    brokers.run_for(2_000);
}

#[test]
fn a_broker_starts_without_a_failed_directory_and_no_empty_log_replaces_its_records() {
    let mut brokers = without_directory("a", &[1]);
    let leaders = ["orders", "other"].map(|topic| brokers.nodes[&1].image().partition(topic, 0).unwrap().leader);
    assert_eq!(leaders, [-1, 1]);
    assert_eq!(brokers.produce(1, ALL, 1), Err(ErrorCode::KafkaStorageError));
    let described = brokers.ask(1, 4, &DescribeLogDirsRequest::default().with_topics(None)).results;
    let failed = described.iter().find(|dir| dir.log_dir.ends_with("/a")).unwrap();
    assert_eq!(failed.error_code, ErrorCode::KafkaStorageError.code());
    restore_directory(&mut brokers, "a");
    assert_eq!(brokers.produce(1, ALL, 1), Ok(3));
}

#[test]
fn a_directory_that_returns_does_not_displace_a_topic_that_was_created_again() {
    for broken in ["a", "b"] {
        let mut brokers = without_directory(broken, &[1]);
        brokers.ask(1, 5, &DeleteTopicsRequest::default().with_topic_names(vec![name_of("orders")]));
        brokers.create("orders", &[1], &[]);
        assert_eq!(brokers.produce(1, ALL, 2), Ok(0));
        restore_directory(&mut brokers, broken);
        for _ in 0..2 {
            let status = brokers.nodes[&1].replica_status("orders", 0).unwrap();
            assert_eq!((status.log_start, status.log_end), (0, 2), "{broken}");
            brokers.kill(1);
            brokers.start(1);
        }
    }
}

#[test]
fn a_directory_that_returns_does_not_displace_a_newer_replica() {
    for broken in ["a", "b"] {
        let mut brokers = without_directory(broken, &[1, 2]);
        brokers.await_isr(&[2]);
        for replica in [2, 1] {
            brokers.reassign(&[replica]);
            brokers.await_isr(&[replica]);
            assert!(brokers.produce(replica, ALL, 1).is_ok());
        }
        restore_directory(&mut brokers, broken);
        assert_eq!(brokers.produce(1, ALL, 1), Ok(5), "{broken}");
    }
}

#[test]
fn client_quotas_do_not_apply_to_followers() {
    let mut brokers = with_orders("", &[1, 2], &[]);
    let any_user = EntityData::default().with_entity_type(text("user")).with_entity_name(None);
    let limit = OpData::default().with_key(text("consumer_byte_rate")).with_value(1.0);
    let entry = EntryData::default().with_entity(vec![any_user]).with_ops(vec![limit]);
    brokers.ask(1, 1, &AlterClientQuotasRequest::default().with_entries(vec![entry]));
    assert_eq!(brokers.produce(1, ALL, 5), Ok(0));
    let fetch = fetch_request(0, 0, (0, -1));
    assert_eq!(count(&brokers.ask(1, 11, &fetch)), 5);
    assert!(brokers.ask(1, 11, &fetch).throttle_time_ms > 0);
    assert_eq!(brokers.produce(1, ALL, 1), Ok(5));
}

#[test]
fn a_transactional_producer_is_refused_only_by_a_coordinator_that_is_known_to_be_current() {
    let mut brokers = with_orders("", &[1, 2, 3], &[]);
    brokers.create("__transaction_state", &[1, 2, 3], &[]);
    let options = BatchOptions {
        producer_id: 7,
        producer_epoch: 0,
        base_sequence: 0,
        transactional: true,
        ..BatchOptions::default()
    };
    let request = produce_request(ALL, batch(options, &[START]))
        .with_timeout_ms(30_000)
        .with_transactional_id(Some(text("unknown").into()));
    assert_eq!(brokers.write(1, &request), Err(ErrorCode::InvalidProducerIdMapping));
    brokers.nodes.remove(&0).unwrap().stop();
    assert_eq!(brokers.write(1, &request), Err(ErrorCode::NotEnoughReplicas));
}

#[test]
fn a_follower_checks_the_epoch_of_a_client_and_then_serves_only_its_fetch() {
    use andiron_protocol::messages::OffsetForLeaderEpochRequest;
    use andiron_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};

    let mut brokers = with_orders("", &[1, 2], &[]);
    let current = [ErrorCode::None, ErrorCode::NotLeaderOrFollower, ErrorCode::NotLeaderOrFollower];
    for (epoch, expected) in [(0, current), (1, [ErrorCode::UnknownLeaderEpoch; 3])] {
        let mut fetch = crate::produce_and_fetch::fetch_request(0, 0, (0, -1));
        fetch.topics[0].partitions[0].current_leader_epoch = epoch;
        let partition = ListOffsetsPartition::default().with_timestamp(-1).with_current_leader_epoch(epoch);
        let topic = ListOffsetsTopic::default().with_name(name_of("orders")).with_partitions(vec![partition]);
        let list = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
        let partition = OffsetForLeaderPartition::default().with_current_leader_epoch(epoch);
        let topic = OffsetForLeaderTopic::default().with_topic(name_of("orders")).with_partitions(vec![partition]);
        let epoch_end = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);

        let errors = [
            brokers.ask(2, 12, &fetch).responses[0].partitions[0].error_code,
            brokers.ask(2, 7, &list).topics[0].partitions[0].error_code,
            brokers.ask(2, 4, &epoch_end).topics[0].partitions[0].error_code,
        ];
        assert_eq!(errors, expected.map(ErrorCode::code));
    }
}
