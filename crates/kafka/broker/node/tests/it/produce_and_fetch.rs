//! Records in and out: what a producer is told, what a reader sees, and what is still there after a restart.

use andiron_protocol::ErrorCode;
use andiron_protocol::batch::{BatchBuilder, BatchOptions, Batches};
use andiron_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use andiron_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use andiron_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use andiron_protocol::messages::produce_response::PartitionProduceResponse;
use andiron_protocol::messages::{
    FetchRequest, FetchResponse, InitProducerIdRequest, ListOffsetsRequest, ProduceRequest,
};
use bytes::Bytes;

use crate::node::{Fixture, START, decode, name_of};

pub(crate) fn batch(options: BatchOptions, timestamps: &[i64]) -> Bytes {
    let mut builder = BatchBuilder::new(options);
    for timestamp in timestamps {
        builder.append(*timestamp, Some(b"key"), Some(b"value"));
    }
    builder.build().unwrap()
}

pub(crate) fn produce_request(acks: i16, records: Bytes) -> ProduceRequest {
    let data = PartitionProduceData::default().with_index(0).with_records(Some(records));
    let topic = TopicProduceData::default().with_name(name_of("orders")).with_partition_data(vec![data]);
    ProduceRequest::default().with_acks(acks).with_timeout_ms(1_000).with_topic_data(vec![topic])
}

pub(crate) fn produce(f: &Fixture, records: Bytes) -> PartitionProduceResponse {
    f.ask(9, &produce_request(-1, records)).responses[0].partition_responses[0].clone()
}

pub(crate) fn fetch_request(offset: i64, max_wait_ms: i32, session: (i32, i32)) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1 << 20)
        .with_current_leader_epoch(-1);
    FetchRequest::default()
        .with_max_wait_ms(max_wait_ms)
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_session_id(session.0)
        .with_session_epoch(session.1)
        .with_topics(vec![FetchTopic::default().with_topic(name_of("orders")).with_partitions(vec![partition])])
}

pub(crate) fn list_offsets_request(timestamp: i64) -> ListOffsetsRequest {
    let partition = ListOffsetsPartition::default().with_timestamp(timestamp).with_current_leader_epoch(-1);
    let topic = ListOffsetsTopic::default().with_name(name_of("orders")).with_partitions(vec![partition]);
    ListOffsetsRequest::default().with_topics(vec![topic])
}

pub(crate) fn count(answer: &FetchResponse) -> i32 {
    let records = answer.responses[0].partitions[0].records.clone().unwrap_or_default();
    Batches::new(&records).map(|batch| batch.unwrap().header.record_count).sum()
}

#[test]
fn offsets_count_up_and_a_restart_keeps_them() {
    let mut f = Fixture::new();
    f.metadata(&["orders"]);
    assert_eq!(produce(&f, batch(BatchOptions::default(), &[START; 3])).base_offset, 0);
    assert_eq!(produce(&f, batch(BatchOptions::default(), &[START; 2])).base_offset, 3);
    f.restart();
    assert_eq!(produce(&f, batch(BatchOptions::default(), &[f.now])).base_offset, 5);
    let answer = f.ask(11, &fetch_request(0, 0, (0, -1)));
    assert_eq!((count(&answer), answer.responses[0].partitions[0].high_watermark), (6, 6));
}

#[test]
fn an_idempotent_producer_is_answered_twice_with_the_same_offset_also_after_a_restart() {
    let mut f = Fixture::new();
    f.metadata(&["orders"]);
    let id = f.ask(4, &InitProducerIdRequest::default().with_transactional_id(None)).producer_id.0;
    let numbered = |sequence| BatchOptions {
        producer_id: id,
        producer_epoch: 0,
        base_sequence: sequence,
        ..BatchOptions::default()
    };
    assert_eq!(produce(&f, batch(numbered(0), &[START; 2])).base_offset, 0);
    assert_eq!(produce(&f, batch(numbered(2), &[START])).base_offset, 2);
    assert_eq!(produce(&f, batch(numbered(0), &[START; 2])).base_offset, 0);
    f.restart();
    assert_eq!(produce(&f, batch(numbered(2), &[START])).base_offset, 2);
    let gap = produce(&f, batch(numbered(7), &[START]));
    assert_eq!(gap.error_code, ErrorCode::OutOfOrderSequenceNumber.code());
    assert_eq!(produce(&f, batch(numbered(3), &[START])).base_offset, 3);
    assert!(
        f.ask(4, &InitProducerIdRequest::default().with_transactional_id(None)).producer_id.0 > id,
        "an id is never given twice"
    );
}

#[test]
fn a_reader_waits_for_a_record_or_for_its_deadline() {
    let f = Fixture::new();
    f.metadata(&["orders"]);
    let woken = f.send(11, &fetch_request(0, 500, (0, -1)));
    assert!(woken.try_recv().is_err(), "there is nothing to read yet");
    produce(&f, batch(BatchOptions::default(), &[START]));
    assert_eq!(count(&decode::<FetchRequest>(11, woken.try_recv().unwrap())), 1);

    let late = f.send(11, &fetch_request(1, 500, (0, -1)));
    assert_eq!(f.node.tick(f.now + 499), f.now + 500);
    assert!(late.try_recv().is_err());
    f.node.tick(f.now + 500);
    assert_eq!(count(&decode::<FetchRequest>(11, late.try_recv().unwrap())), 0);
}

#[test]
fn a_fetch_session_tells_only_what_is_new() {
    let f = Fixture::new();
    f.metadata(&["orders"]);
    produce(&f, batch(BatchOptions::default(), &[START]));
    let first = f.ask(11, &fetch_request(0, 0, (0, 0)));
    assert_ne!(first.session_id, 0);
    assert_eq!(count(&first), 1);
    let mut next = fetch_request(1, 0, (first.session_id, 1));
    assert!(f.ask(11, &next).responses.is_empty(), "nothing has changed");
    produce(&f, batch(BatchOptions::default(), &[START; 2]));
    next = fetch_request(1, 0, (first.session_id, 2)).with_topics(Vec::new());
    assert_eq!(count(&f.ask(11, &next)), 2);
    let wrong = f.ask(11, &fetch_request(1, 0, (first.session_id, 9)));
    assert_eq!(wrong.error_code, ErrorCode::InvalidFetchSessionEpoch.code());
}

#[test]
fn what_cannot_be_read_is_said_at_once() {
    let f = Fixture::new();
    f.metadata(&["orders"]);
    let beyond = f.ask(11, &fetch_request(9, 60_000, (0, -1)));
    assert_eq!(beyond.responses[0].partitions[0].error_code, ErrorCode::OffsetOutOfRange.code());
    let mut fenced = fetch_request(0, 60_000, (0, -1));
    fenced.topics[0].partitions[0].current_leader_epoch = 99;
    let fenced = f.ask(11, &fenced);
    assert_eq!(fenced.responses[0].partitions[0].error_code, ErrorCode::UnknownLeaderEpoch.code());
    let mut unknown = fetch_request(0, 60_000, (0, -1));
    unknown.topics[0].topic = name_of("no-such-topic");
    let unknown = f.ask(11, &unknown);
    assert_eq!(unknown.responses[0].partitions[0].error_code, ErrorCode::UnknownTopicOrPartition.code());
}

#[test]
fn offsets_are_found_by_time() {
    let f = Fixture::new();
    f.metadata(&["orders"]);
    let earliest_epoch = || f.ask(9, &list_offsets_request(-2)).topics[0].partitions[0].leader_epoch;
    assert_eq!(earliest_epoch(), 0, "that of the record which will be the first");
    produce(&f, batch(BatchOptions::default(), &[START, START + 10, START + 5]));
    assert_eq!(earliest_epoch(), 0);
    produce(&f, batch(BatchOptions::default(), &[START + 20]));
    let offset = |timestamp: i64| {
        let answer = f.ask(9, &list_offsets_request(timestamp));
        let partition = &answer.topics[0].partitions[0];
        (partition.error_code, partition.offset, partition.timestamp)
    };
    for (what, asked, found) in [
        ("earliest", -2, (0, 0, -1)),
        ("latest", -1, (0, 4, -1)),
        ("the greatest timestamp", -3, (0, 3, START + 20)),
        ("the first local one", -4, (0, 0, -1)),
        ("the last tiered one", -5, (0, -1, -1)),
        ("exactly then", START + 10, (0, 1, START + 10)),
        ("in between", START + 11, (0, 3, START + 20)),
        ("after everything", START + 21, (0, -1, -1)),
    ] {
        assert_eq!(offset(asked), found, "{what}");
    }
}

/// KIP-207: the end offset after a crash must not be lower than one returned before it.
#[test]
fn the_end_is_told_when_what_is_before_it_is_durable() {
    let mut f = Fixture::new();
    f.metadata(&["orders"]);
    produce(&f, batch(BatchOptions::default(), &[START, START + 10, START + 20]));
    f.crash(&[("andiron.fsync", "true")]);
    let request = |timestamp: i64, isolation: i8| list_offsets_request(timestamp).with_isolation_level(isolation);
    for (what, timestamp, offset) in
        [("the greatest timestamp", -3, 2), ("a time with a record", START + 10, 1), ("earliest", -2, 0)]
    {
        assert_eq!(f.ask(7, &request(timestamp, 0)).topics[0].partitions[0].offset, offset, "{what}");
    }
    assert_eq!(count(&f.ask(11, &fetch_request(0, 0, (0, -1)))), 3, "a consumer does not wait");
    let ends = [0, 1].map(|isolation| f.send(7, &request(-1, isolation)));
    assert!(ends.iter().all(|answer| answer.try_recv().is_err()));
    while f.node.sync_due(f.now) {}
    for answer in ends {
        let answer = decode::<ListOffsetsRequest>(7, answer.try_recv().unwrap());
        let partition = &answer.topics[0].partitions[0];
        assert_eq!((partition.error_code, partition.offset), (0, 3));
    }
    assert_eq!(f.ask(7, &request(-1, 0)).topics[0].partitions[0].offset, 3, "and then at once");
}

#[test]
fn acks_that_do_not_exist_and_topics_of_coordinators_are_refused() {
    let f = Fixture::new();
    let internal = ["__consumer_offsets", "__transaction_state", "__share_group_state"];
    let told = f.metadata(&internal);
    assert!(told.topics.iter().all(|topic| topic.is_internal), "{told:?}");
    f.metadata(&["orders"]);
    let answer = f.ask(9, &produce_request(2, batch(BatchOptions::default(), &[START])));
    let code = answer.responses[0].partition_responses[0].error_code;
    assert_eq!(code, ErrorCode::InvalidRequiredAcks.code());
    let mut internal = produce_request(-1, batch(BatchOptions::default(), &[START]));
    internal.topic_data[0].name = name_of("__consumer_offsets");
    let code = f.ask(9, &internal).responses[0].partition_responses[0].error_code;
    assert_eq!(code, ErrorCode::InvalidTopicException.code());
}

#[test]
fn only_a_compressed_record_is_refused_for_its_decompressed_size() {
    use andiron_protocol::compression::Codec;
    // A record of `batch` has 14 bytes.
    for (limit, codec, code) in [("13", Codec::Lz4, 87), ("14", Codec::Lz4, 0), ("13", Codec::None, 0)] {
        let f = Fixture::with(&[("max.decompressed.message.bytes", limit)]);
        f.metadata(&["orders"]);
        let response = produce(&f, batch(BatchOptions { codec, ..BatchOptions::default() }, &[START]));
        assert_eq!(response.error_code, code, "{limit} {codec:?}");
    }
}
