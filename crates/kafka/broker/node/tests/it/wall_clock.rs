//! The wall clock is set while a node runs.

use andiron_protocol::batch::BatchOptions;
use andiron_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use andiron_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use andiron_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use andiron_protocol::messages::{
    AddPartitionsToTxnRequest, DescribeQuorumRequest, DescribeTransactionsRequest, FindCoordinatorRequest, GroupId,
    InitProducerIdRequest, OffsetCommitRequest, OffsetFetchRequest, TransactionalId,
};

use crate::brokers::Brokers;
use crate::node::{Fixture, START, name_of, text};
use crate::produce_and_fetch::{batch, fetch_request, produce};

const HOUR: i64 = 3_600_000;

#[test]
fn a_delayed_fetch_keeps_its_deadline_and_timestamps_follow_the_clock() {
    for step in [-HOUR, HOUR] {
        let f = Fixture::with(&[("log.message.timestamp.type", "LogAppendTime")]);
        f.metadata(&["orders"]);
        let pending = f.send(12, &fetch_request(0, 500, (0, -1)));
        f.node.wall_clock().set_offset(step);

        f.node.tick(START + 499);
        assert!(pending.try_recv().is_err());
        f.node.tick(START + 500);
        assert!(pending.try_recv().is_ok());
        assert_eq!(produce(&f, batch(BatchOptions::default(), &[START])).log_append_time_ms, START + step);
    }
}

#[test]
fn retention_follows_the_clock_and_the_removal_of_files_does_not() {
    let f = Fixture::with(&[("log.retention.ms", "1800000"), ("log.initial.task.delay.ms", "0")]);
    f.metadata(&["orders"]);
    produce(&f, batch(BatchOptions::default(), &[START]));
    let deleted = f.folder.path().join("log/orders-0/00000000000000000000.log.deleted");

    f.node.wall_clock().set_offset(HOUR);
    f.node.run_maintenance(START + 1);
    assert!(deleted.exists());
    f.node.run_maintenance(START + 60_001);
    assert!(!deleted.exists());
}

#[test]
fn committed_offsets_expire_by_the_wall_clock() {
    let f = Fixture::with(&[("offsets.retention.minutes", "30"), ("offsets.retention.check.interval.ms", "1000")]);
    f.metadata(&["orders"]);
    f.ask(3, &FindCoordinatorRequest::default().with_key(text("billing")));
    let group = GroupId(text("billing"));
    let fetch = OffsetFetchRequest::default().with_group_id(group.clone()).with_topics(None);

    f.node.wall_clock().set_offset(HOUR);
    let topic = OffsetCommitRequestTopic::default().with_name(name_of("orders"));
    let topic = topic.with_partitions(vec![OffsetCommitRequestPartition::default().with_committed_offset(5)]);
    f.ask(8, &OffsetCommitRequest::default().with_group_id(group).with_topics(vec![topic]));
    f.node.tick(START + 1_000);
    assert_eq!(f.ask(7, &fetch).topics.len(), 1);

    f.node.wall_clock().set_offset(2 * HOUR);
    f.node.tick(START + 2_000);
    assert_eq!(f.ask(7, &fetch).topics.len(), 0);
}

#[test]
fn a_cluster_keeps_its_sessions_and_stores_wall_clock_times() {
    let mut brokers = Brokers::new("");
    brokers.create("orders", &[1, 2, 3], &[]);
    let id = TransactionalId(text("billing"));
    let find = FindCoordinatorRequest::default().with_key(id.0.clone()).with_key_type(1);
    brokers.ask(1, 3, &find);
    brokers.run_for(1_000);
    let coordinator = brokers.ask(1, 3, &find).node_id.0;
    let before = brokers.nodes[&0].image().partition("orders", 0).cloned();

    for step in [-HOUR, HOUR] {
        brokers.nodes.values().for_each(|node| node.wall_clock().set_offset(step));
        let began = brokers.now + step;
        let init = InitProducerIdRequest::default().with_transactional_id(Some(id.clone()));
        let init = init.with_transaction_timeout_ms(60_000);
        // The first request aborts what the previous round left open.
        brokers.ask(coordinator, 4, &init);
        brokers.run_for(3_000);
        let producer = brokers.ask(coordinator, 4, &init);
        let topic = AddPartitionsToTxnTopic::default().with_name(name_of("orders")).with_partitions(vec![0]);
        let add = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(id.clone())
            .with_v3_and_below_producer_id(producer.producer_id)
            .with_v3_and_below_producer_epoch(producer.producer_epoch)
            .with_v3_and_below_topics(vec![topic]);
        brokers.ask(coordinator, 3, &add);

        let describe = DescribeTransactionsRequest::default().with_transactional_ids(vec![id.clone()]);
        let started = brokers.ask(coordinator, 0, &describe).transaction_states[0].transaction_start_time_ms;
        let topic = TopicData::default().with_topic_name(name_of("__cluster_metadata"));
        let describe =
            DescribeQuorumRequest::default().with_topics(vec![topic.with_partitions(vec![PartitionData::default()])]);
        let fetched = brokers.ask(0, 1, &describe).topics[0].partitions[0].observers[0].last_fetch_timestamp;
        assert!(
            [started, fetched].iter().all(|time| (began..=brokers.now + step).contains(time)),
            "{started} {fetched}"
        );
        assert_eq!(brokers.nodes[&0].image().partition("orders", 0), before.as_ref());
    }
}
