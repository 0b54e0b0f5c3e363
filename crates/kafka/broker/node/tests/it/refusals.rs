//! What Apache Kafka's handlers and controller refuse, and with which code: one table, a line for each condition.

use andiron_protocol::ErrorCode;
use andiron_protocol::batch::{BatchBuilder, BatchOptions, patch_offset};
use andiron_protocol::compression::Codec;
use andiron_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use andiron_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use andiron_protocol::messages::delete_topics_request::DeleteTopicState;
use andiron_protocol::messages::describe_configs_request::DescribeConfigsResource;
use andiron_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use andiron_protocol::messages::metadata_request::MetadataRequestTopic;
use andiron_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use andiron_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use andiron_protocol::messages::produce_response::PartitionProduceResponse;
use andiron_protocol::messages::*;
use andiron_protocol::{ErrorCode as E, Uuid};
use bytes::{Bytes, BytesMut};

use crate::node::{Fixture, START, name_of, text};

const METADATA_TOPIC: &str = "__cluster_metadata";

fn code(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap()
}

fn create(f: &Fixture, name: &str, configs: &[(&str, &str)]) -> (ErrorCode, Option<String>) {
    let config = |(name, value): &(&str, &str)| {
        CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
    };
    let topic = CreatableTopic::default()
        .with_name(name_of(name))
        .with_num_partitions(1)
        .with_replication_factor(1)
        .with_configs(configs.iter().map(config).collect());
    let answer = f.ask(7, &CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(1_000));
    (code(answer.topics[0].error_code), answer.topics[0].error_message.as_ref().map(ToString::to_string))
}

fn records(options: BatchOptions, timestamps: &[i64]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(options);
    timestamps.iter().for_each(|timestamp| builder.append(*timestamp, Some(b"k"), Some(b"v")));
    builder.build().unwrap().to_vec()
}

fn produce(
    f: &Fixture,
    version: i16,
    topic: &str,
    partition: i32,
    acks: i16,
    records: &[u8],
) -> PartitionProduceResponse {
    let data =
        PartitionProduceData::default().with_index(partition).with_records(Some(Bytes::copy_from_slice(records)));
    let topic = TopicProduceData::default().with_name(name_of(topic)).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(acks).with_timeout_ms(1_000).with_topic_data(vec![topic]);
    f.ask(version, &request).responses[0].partition_responses[0].clone()
}

/// What it is, version, topic, partition, acks and records; the code, and whether the answer says where the log begins.
type Row<'a> = (&'a str, i16, &'a str, i32, i16, &'a [u8], ErrorCode, bool);

#[test]
fn produce_refuses_what_apache_kafka_refuses() {
    let f = Fixture::new();
    f.metadata(&["orders", "__consumer_offsets"]);
    let good = records(BatchOptions::default(), &[START]);
    let changed = |change: &dyn Fn(&mut Vec<u8>)| {
        let mut changed = good.clone();
        change(&mut changed);
        changed
    };
    let twice = [&good[..], &good[..]].concat();
    let at_five = changed(&|batch| patch_offset(batch, 5, -1));
    let of = |options: BatchOptions| records(options, &[START]);
    let unnumbered = of(BatchOptions { producer_id: 7, producer_epoch: 0, base_sequence: -1, ..Default::default() });
    let marker = of(BatchOptions { control: true, ..Default::default() });
    let zstd = of(BatchOptions { codec: Codec::Zstd, ..Default::default() });
    let cut = &good[..good.len() - 1];
    let rows: &[Row<'_>] = &[
        ("a sound batch", 9, "orders", 0, -1, &good, E::None, true),
        ("what is cut off behind it does not count", 9, "orders", 0, -1, &[&good[..], cut].concat(), E::None, true),
        ("an unknown topic", 9, "no", 0, -1, &good, E::UnknownTopicOrPartition, false),
        ("an unknown partition", 9, "orders", 9, -1, &good, E::UnknownTopicOrPartition, false),
        ("an unknown partition, and acks=2", 9, "orders", 9, 2, &good, E::UnknownTopicOrPartition, false),
        ("acks=2", 9, "orders", 0, 2, &good, E::InvalidRequiredAcks, false),
        ("a topic of coordinators", 9, "__consumer_offsets", 0, -1, &good, E::InvalidTopicException, false),
        ("no batch", 9, "orders", 0, -1, &[], E::InvalidRecord, false),
        ("a batch cut off in its length", 9, "orders", 0, -1, &good[..10], E::InvalidRecord, false),
        ("a batch cut off in its header", 9, "orders", 0, -1, &good[..30], E::InvalidRecord, false),
        ("a batch cut off in its records", 9, "orders", 0, -1, cut, E::InvalidRecord, false),
        ("two batches", 9, "orders", 0, -1, &twice, E::InvalidRecord, false),
        ("an old format", 9, "orders", 0, -1, &changed(&|b| b[16] = 1), E::InvalidRecord, false),
        ("a format of the future", 9, "orders", 0, -1, &changed(&|b| b[16] = 3), E::CorruptMessage, false),
        ("a length that no batch has", 9, "orders", 0, -1, &changed(&|b| b[11] = 3), E::CorruptMessage, false),
        ("a wrong checksum", 9, "orders", 0, -1, &changed(&|b| b[20] ^= 1), E::CorruptMessage, false),
        ("a base offset", 9, "orders", 0, -1, &at_five, E::InvalidRecord, true),
        ("a control batch", 9, "orders", 0, -1, &marker, E::InvalidRecord, true),
        ("a producer without a sequence", 9, "orders", 0, -1, &unnumbered, E::InvalidRecord, true),
        ("zstd before version 7", 6, "orders", 0, -1, &zstd, E::UnsupportedCompressionType, false),
    ];
    for (what, version, topic, partition, acks, records, error, log_start) in rows {
        let answer = produce(&f, *version, topic, *partition, *acks, records);
        assert_eq!(code(answer.error_code), *error, "{what}");
        let message = match *what {
            "a format of the future" => Some("Invalid magic found in record: 3"),
            "a length that no batch has" => Some("Record size 3 is less than the minimum record overhead (14)"),
            _ => None,
        };
        assert_eq!(answer.error_message.as_deref(), message, "{what}");
        if *version >= 5 && *version != 6 {
            assert_eq!(answer.log_start_offset, if *log_start { 0 } else { -1 }, "{what}");
        }
        if !error.is_none() {
            assert_eq!((answer.base_offset, answer.log_append_time_ms), (-1, -1), "{what}");
        }
    }
}

#[test]
fn every_record_that_is_to_blame_is_named() {
    let f = Fixture::new();
    let hour = 3_600_000;
    create(&f, "timed", &[("message.timestamp.before.max.ms", "3600000")]);
    create(&f, "keyed", &[("cleanup.policy", "compact")]);
    create(&f, "stamped", &[("message.timestamp.type", "LogAppendTime")]);
    for codec in [Codec::None, Codec::Gzip] {
        let options = || BatchOptions { codec, ..BatchOptions::default() };
        for (times, to_blame) in [
            (vec![0, 0, 2 * hour, 0, START * 999], vec![2, 4]),
            (vec![-2 * hour, 0], vec![0]),
            (vec![0, -2 * hour, 2 * hour], vec![1, 2]),
        ] {
            let times: Vec<i64> = times.into_iter().map(|delta| START + delta).collect();
            let answer = produce(&f, 9, "timed", 0, -1, &records(options(), &times));
            let named: Vec<i32> = answer.record_errors.iter().map(|error| error.batch_index).collect();
            assert_eq!((code(answer.error_code), named), (E::InvalidTimestamp, to_blame));
            let message = answer.error_message.unwrap();
            assert_eq!(&*message, "One or more records have been rejected due to invalid timestamp");
            assert_eq!(answer.log_start_offset, 0);
        }
        let mut builder = BatchBuilder::new(options());
        for key in [Some(&b"k"[..]), None, Some(b"k"), None] {
            builder.append(START, key, Some(b"v"));
        }
        let answer = produce(&f, 9, "keyed", 0, -1, &builder.build().unwrap());
        let named: Vec<i32> = answer.record_errors.iter().map(|error| error.batch_index).collect();
        assert_eq!((code(answer.error_code), named), (E::InvalidRecord, vec![1, 3]));
        assert!(answer.error_message.unwrap().contains("2 record errors in total"));
        let claimed =
            BatchOptions { timestamp_type: andiron_protocol::batch::TimestampType::LogAppendTime, ..options() };
        let answer = produce(&f, 9, "stamped", 0, -1, &records(claimed, &[START; 2]));
        assert_eq!((code(answer.error_code), answer.record_errors.len()), (E::InvalidTimestamp, 2));
    }
}

#[test]
fn records_of_a_topic_that_is_only_compacted_are_not_deleted() {
    let f = Fixture::new();
    let delete = |topic: &str, partition: i32, offset: i64| {
        let partition = DeleteRecordsPartition::default().with_partition_index(partition).with_offset(offset);
        let topic = DeleteRecordsTopic::default().with_name(name_of(topic)).with_partitions(vec![partition]);
        let answer = f.ask(2, &DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(1_000));
        let partition = &answer.topics[0].partitions[0];
        (code(partition.error_code), partition.low_watermark)
    };
    assert_eq!(delete("__consumer_offsets", 0, -1), (E::UnknownTopicOrPartition, -1));
    f.metadata(&["__consumer_offsets"]);
    for (name, policy) in [("c", "compact"), ("cd", "compact,delete"), ("d", "delete")] {
        create(&f, name, &[("cleanup.policy", policy)]);
        assert_eq!(
            code(produce(&f, 9, name, 0, -1, &records(BatchOptions::default(), &[START; 3])).error_code),
            E::None
        );
    }
    for (what, topic, partition, offset, answer) in [
        ("compact", "c", 0, -1, (E::PolicyViolation, -1)),
        ("compact,delete", "cd", 0, -1, (E::None, 3)),
        ("delete", "d", 0, 2, (E::None, 2)),
        ("behind the end", "d", 0, 4, (E::OffsetOutOfRange, -1)),
        ("before the start", "d", 0, 1, (E::None, 2)),
        ("a negative offset", "d", 0, -7, (E::OffsetOutOfRange, -1)),
        ("an unknown partition", "d", 1, 0, (E::UnknownTopicOrPartition, -1)),
        ("an unknown topic", "no", 0, 0, (E::UnknownTopicOrPartition, -1)),
        ("a topic of coordinators", "__consumer_offsets", 0, -1, (E::InvalidTopicException, -1)),
    ] {
        assert_eq!(delete(topic, partition, offset), answer, "{what}");
    }
    assert_eq!(produce(&f, 9, "c", 0, -1, &records(BatchOptions::default(), &[START])).log_start_offset, 0);
}

#[test]
fn topics_that_must_not_be_are_not_created() {
    let f = Fixture::new();
    for _ in 0..2 {
        let answer = f.metadata(&[METADATA_TOPIC]);
        assert_eq!(code(answer.topics[0].error_code), E::UnknownTopicOrPartition);
    }
    let prohibited = format!("Creation of internal topic {METADATA_TOPIC} is prohibited.");
    create(&f, "a.b", &[]);
    for (what, name, configs, error, message) in [
        ("the metadata log", METADATA_TOPIC, vec![], E::InvalidRequest, Some(&*prohibited)),
        ("a new topic", "t", vec![], E::None, None),
        ("one that is there", "t", vec![], E::TopicAlreadyExists, Some("Topic 't' already exists.")),
        (
            "one with the same metrics",
            "a_b",
            vec![],
            E::InvalidTopicException,
            Some("Topic 'a_b' collides with existing topic: a.b"),
        ),
        ("an unknown config", "u", vec![("no", "1")], E::InvalidConfig, Some("Unknown topic config name: no")),
    ] {
        assert_eq!(create(&f, name, &configs), (error, message.map(str::to_owned)), "{what}");
    }
    let all = f.ask(12, &MetadataRequest::default().with_topics(None));
    let names: Vec<&str> =
        all.topics.iter().filter_map(|topic| topic.name.as_ref()).map(|name| name.as_str()).collect();
    assert_eq!(names, ["a.b", "t"]);
}

#[test]
fn metadata_answers_by_name_or_by_id() {
    let f = Fixture::new();
    let named = |name: &str| MetadataRequestTopic::default().with_name(Some(name_of(name)));
    let by_id = |id: Uuid| MetadataRequestTopic::default().with_name(None).with_topic_id(id);
    let ask = |version: i16, topics: Option<Vec<MetadataRequestTopic>>| {
        let request = MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(true);
        let answer = f.ask(version, &request);
        let told = |t: metadata_response::MetadataResponseTopic| {
            (t.name.map(|name| name.to_string()), code(t.error_code), t.partitions.len())
        };
        answer.topics.into_iter().map(told).collect::<Vec<_>>()
    };
    let some = |name: &str| Some(name.to_owned());
    let there = vec![(some("t"), E::None, 1)];
    assert_eq!(ask(12, Some(vec![named("t")])), [(some("t"), E::UnknownTopicOrPartition, 0)], "it is created now");
    assert_eq!(ask(12, Some(vec![named("t")])), there);
    assert_eq!(ask(12, None), there, "null is all");
    assert_eq!(ask(1, None), there);
    assert_eq!(ask(12, Some(Vec::new())), [], "empty is none");
    assert_eq!(ask(0, Some(Vec::new())), there, "but in version 0");
    let id = f.metadata(&["t"]).topics[0].topic_id;
    assert_eq!(
        ask(12, Some(vec![by_id(id), by_id(Uuid::from_u128(9)), named("t")])),
        [(some("t"), E::None, 1), (None, E::UnknownTopicId, 0)]
    );
    assert_eq!(ask(11, Some(vec![by_id(id)])), [(some(""), E::InvalidRequest, 0)]);
    assert_eq!(ask(12, Some(vec![named("a b")])), [(some("a b"), E::InvalidTopicException, 0)]);
}

#[test]
fn no_names_of_configs_are_all_of_them() {
    let f = Fixture::new();
    f.metadata(&["t"]);
    let count = |keys: Option<Vec<&str>>| {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text("t"))
            .with_configuration_keys(keys.map(|keys| keys.into_iter().map(text).collect()));
        f.ask(4, &DescribeConfigsRequest::default().with_resources(vec![resource])).results[0].configs.len()
    };
    assert!(count(None) > 30);
    assert_eq!(count(Some(Vec::new())), count(None));
    assert_eq!(count(Some(vec!["compression.type", "no"])), 1);
}

#[test]
fn list_offsets_refuses_timestamps_of_later_versions_and_partitions_named_twice() {
    let f = Fixture::new();
    f.metadata(&["t"]);
    let ask = |version: i16, topic: &str, asked: &[(i32, i64)]| {
        let partition = |(index, timestamp): &(i32, i64)| {
            ListOffsetsPartition::default()
                .with_partition_index(*index)
                .with_timestamp(*timestamp)
                .with_current_leader_epoch(-1)
        };
        let topic = ListOffsetsTopic::default()
            .with_name(name_of(topic))
            .with_partitions(asked.iter().map(partition).collect());
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
        let answer = f.ask(version, &request);
        answer.topics[0].partitions.iter().map(|p| (code(p.error_code), p.offset, p.timestamp)).collect::<Vec<_>>()
    };
    for (what, version, topic, asked, answer) in [
        ("latest", 1, "t", (0, -1), (E::None, 0, -1)),
        ("an unknown partition", 1, "t", (1, -1), (E::UnknownTopicOrPartition, -1, -1)),
        ("the greatest timestamp", 6, "t", (0, -3), (E::UnsupportedVersion, -1, -1)),
        ("the same of an unknown topic", 6, "no", (0, -3), (E::UnsupportedVersion, -1, -1)),
        ("the first local offset", 7, "t", (0, -4), (E::UnsupportedVersion, -1, -1)),
        ("the last tiered offset", 8, "t", (0, -5), (E::UnsupportedVersion, -1, -1)),
        ("an unknown special timestamp", 9, "t", (0, -9), (E::UnsupportedVersion, -1, -1)),
    ] {
        assert_eq!(ask(version, topic, &[asked]), [answer], "{what}");
    }
    assert!(ask(5, "t", &[(0, -1), (0, -2)]).iter().all(|answer| *answer == (E::InvalidRequest, -1, -1)));
}

#[test]
fn requests_about_groups_without_a_name_or_a_coordinator_are_refused() {
    let f = Fixture::new();
    let group = |name: &str| GroupId(text(name));
    for (name, error) in [("", E::InvalidGroupId), ("g", E::NotCoordinator)] {
        for version in [6, 7] {
            let request = JoinGroupRequest::default().with_group_id(group(name)).with_session_timeout_ms(10_000);
            let answer = f.ask(version, &request);
            assert_eq!((code(answer.error_code), answer.generation_id), (error, -1));
            assert_eq!(answer.protocol_name.is_none(), version >= 7, "version {version}");
        }
        assert_eq!(code(f.ask(4, &SyncGroupRequest::default().with_group_id(group(name))).error_code), error);
        let nameless = SyncGroupRequest::default().with_group_id(group(name)).with_protocol_name(None);
        assert_eq!(code(f.ask(5, &nameless).error_code), E::InconsistentGroupProtocol);
        assert_eq!(code(f.ask(4, &HeartbeatRequest::default().with_group_id(group(name))).error_code), error);
        assert_eq!(code(f.ask(4, &LeaveGroupRequest::default().with_group_id(group(name))).error_code), error);
    }
    let topic = OffsetFetchRequestTopic::default().with_name(name_of("t")).with_partition_indexes(vec![0, 1]);
    for version in 1..8 {
        let request = OffsetFetchRequest::default().with_group_id(group("g")).with_topics(Some(vec![topic.clone()]));
        let answer = f.ask(version, &request);
        if version < 2 {
            let codes = answer.topics[0].partitions.iter().map(|p| (code(p.error_code), p.committed_offset));
            assert_eq!(codes.collect::<Vec<_>>(), [(E::NotCoordinator, -1); 2], "version {version}");
        } else {
            assert_eq!((code(answer.error_code), answer.topics.len()), (E::NotCoordinator, 0), "version {version}");
        }
    }
}

#[test]
fn topics_are_deleted_by_name_or_by_id_but_not_both() {
    let f = Fixture::new();
    let id = f.metadata(&["t"]).topics[0].topic_id;
    let state =
        |name: Option<&str>, id: Uuid| DeleteTopicState::default().with_name(name.map(name_of)).with_topic_id(id);
    for (what, topics, error) in [
        ("neither", vec![state(None, Uuid::nil())], E::InvalidRequest),
        ("both", vec![state(Some("t"), id)], E::InvalidRequest),
        ("twice", vec![state(Some("t"), Uuid::nil()), state(Some("t"), Uuid::nil())], E::InvalidRequest),
        ("an unknown name", vec![state(Some("no"), Uuid::nil())], E::UnknownTopicOrPartition),
        ("an unknown id", vec![state(None, Uuid::from_u128(9))], E::UnknownTopicId),
        ("a topic", vec![state(None, id)], E::None),
    ] {
        let answer = f.ask(6, &DeleteTopicsRequest::default().with_topics(topics).with_timeout_ms(1_000));
        assert_eq!(code(answer.responses[0].error_code), error, "{what}");
    }
}

/// A frame of an API that a listener without SASL has all the same.
#[test]
fn sasl_is_refused_where_there_is_none_and_the_connection_stays() {
    let f = Fixture::new();
    let answer = f.ask(1, &SaslHandshakeRequest::default().with_mechanism(text("PLAIN")));
    assert_eq!((code(answer.error_code), answer.mechanisms.len()), (E::IllegalSaslState, 0));
    let answer = f.ask(2, &SaslAuthenticateRequest::default().with_auth_bytes(BytesMut::new().freeze()));
    assert_eq!(code(answer.error_code), E::IllegalSaslState);
}
