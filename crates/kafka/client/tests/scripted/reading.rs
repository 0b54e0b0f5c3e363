//! Reads under faults. Range readers and the consumer share the fetcher, so each fault is tested with both.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use andiron_client::{Client, FetchError, Isolation, PartitionReader, ReadRange, TopicPartition, Topics};
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::fetch_response::PartitionData;
use andiron_protocol::messages::{ApiKey, BrokerId, FetchResponse, MetadataResponse, RequestKind};
use tokio::time::{Instant, sleep, timeout};

use crate::broker::{Broker, Call, Cluster, Reply};

fn range(partition: i32, end: i64) -> ReadRange {
    ReadRange { partition: TopicPartition::new("t", partition), start: 0, end }
}

/// Reads to the end of the range.
async fn finish(mut reader: PartitionReader) -> Result<(), FetchError> {
    while let Some(run) = reader.next().await {
        run?;
    }
    assert_eq!(reader.position(), reader.range().end);
    Ok(())
}

/// Reads the first records of partition 0 with a consumer that assigns it manually.
async fn consume(client: &Client, count: usize) -> Duration {
    let began = Instant::now();
    let mut consumer = client.consumer().unwrap();
    let partition = [TopicPartition::new("t", 0)];
    consumer.assign(&partition).await.unwrap();
    consumer.seek_to_beginning(&partition).unwrap();
    let mut read = 0;
    while read < count {
        let records = consumer.poll(Duration::from_secs(3_000)).await.unwrap();
        assert!(!records.is_empty(), "{read} of {count} records came");
        read += records.len();
    }
    began.elapsed()
}

/// Responds to the first fetches with `fault`, and to the rest as Kafka does.
fn faulty(times: usize, mut fault: impl FnMut(&mut Cluster, &Call) -> Reply + Send + 'static) -> Broker {
    let mut left = times;
    let broker = Broker::new(1, move |cluster, call| {
        if !matches!(call.request, RequestKind::Fetch(_)) || left == 0 {
            return None;
        }
        left -= 1;
        Some(fault(cluster, call))
    });
    broker.with(|cluster| (0..3).for_each(|_| cluster.append("t", 0, 2, 10, 0)));
    broker
}

fn refused(call: &Call, code: ErrorCode) -> Reply {
    let RequestKind::Fetch(request) = &call.request else { panic!("not a fetch") };
    let topics = request.topics.iter().map(|topic| {
        let part = |requested: &andiron_protocol::messages::fetch_request::FetchPartition| {
            PartitionData::default().with_partition_index(requested.partition).with_error_code(code.code())
        };
        andiron_protocol::messages::fetch_response::FetchableTopicResponse::default()
            .with_topic(topic.topic.clone())
            .with_partitions(topic.partitions.iter().map(part).collect())
    });
    FetchResponse::default().with_responses(topics.collect()).into()
}

#[tokio::test(start_paused = true)]
async fn transient_faults_end_neither_a_reader_nor_a_consumer() {
    let codes = [
        ErrorCode::UnknownServerError,
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::KafkaStorageError,
        ErrorCode::FencedLeaderEpoch,
        ErrorCode::UnknownLeaderEpoch,
        ErrorCode::OffsetNotAvailable,
        ErrorCode::UnknownTopicOrPartition,
    ];
    for code in codes {
        let broker = || faulty(2, move |_, call| refused(call, code));
        finish(broker().client(&[]).read(vec![range(0, 6)], Isolation::ReadUncommitted).remove(0)).await.unwrap();
        assert!(consume(&broker().client(&[]), 6).await < Duration::from_secs(2), "{code}");
    }
    let broker = || faulty(2, |_, _| Reply::Lost);
    finish(broker().client(&[]).read(vec![range(0, 6)], Isolation::ReadUncommitted).remove(0)).await.unwrap();
    consume(&broker().client(&[]), 6).await;
}

#[tokio::test(start_paused = true)]
async fn a_throttled_client_waits_as_long_as_the_broker_says() {
    // Such a response names no partition.
    let broker = || faulty(2, |_, _| FetchResponse::default().with_throttle_time_ms(90_000).into());
    let began = Instant::now();
    finish(broker().client(&[]).read(vec![range(0, 6)], Isolation::ReadUncommitted).remove(0)).await.unwrap();
    assert!(began.elapsed() >= Duration::from_secs(180));
    assert!(consume(&broker().client(&[]), 6).await >= Duration::from_secs(180));
}

#[tokio::test(start_paused = true)]
async fn no_partition_starves_behind_the_backlog_of_others() {
    let broker = Broker::plain(3);
    broker.with(|cluster| {
        for partition in 0..3 {
            (0..400).for_each(|_| cluster.append("t", partition, 1, 1_000, 0));
        }
    });
    // Room for one batch in a response, and half the time of one backlog for each partition to get its first.
    let client = broker.client(&[("fetch.max.bytes", "1000"), ("default.api.timeout.ms", "200")]);
    let ranges = (0..3).map(|partition| range(partition, 400)).collect();
    let mut reads = Vec::new();
    for reader in client.read(ranges, Isolation::ReadUncommitted) {
        reads.push(tokio::spawn(finish(reader)));
    }
    for read in reads {
        read.await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn the_time_of_a_slow_reader_does_not_count() {
    let broker = Broker::new(1, |cluster, call| {
        // Six batches fill the reader; the seventh fetch comes after the long pause and meets a closed connection.
        let fetches = cluster.calls.iter().filter(|(_, key, _)| *key == ApiKey::Fetch).count();
        (matches!(call.request, RequestKind::Fetch(_)) && fetches == 7).then_some(Reply::Lost)
    });
    broker.with(|cluster| (0..10).for_each(|_| cluster.append("t", 0, 1, 900_000, 0)));
    let client = broker.client(&[]);
    let mut reader = client.read(vec![range(0, 10)], Isolation::ReadUncommitted).remove(0);
    reader.next().await.unwrap().unwrap();
    sleep(Duration::from_secs(600)).await;
    finish(reader).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_reader_of_an_idle_partition_survives_a_lost_connection() {
    let lose = Arc::new(AtomicBool::new(false));
    let losing = lose.clone();
    let broker = Broker::new(1, move |_, call| {
        (matches!(call.request, RequestKind::Fetch(_)) && losing.swap(false, Ordering::Relaxed)).then_some(Reply::Lost)
    });
    broker.with(|cluster| cluster.append("t", 0, 1, 10, 0));
    let mut reader = broker.client(&[]).read(vec![range(0, i64::MAX)], Isolation::ReadUncommitted).remove(0);
    reader.next().await.unwrap().unwrap();
    for _ in 0..2 {
        sleep(Duration::from_secs(300)).await;
        lose.store(true, Ordering::Relaxed);
        sleep(Duration::from_secs(1)).await;
        broker.with(|cluster| cluster.append("t", 0, 1, 10, 0));
        timeout(Duration::from_secs(5), reader.next()).await.unwrap().unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn records_that_never_come_end_a_bounded_read_in_its_time() {
    let broker = Broker::plain(1);
    broker.with(|cluster| cluster.append("t", 0, 3, 10, 0));
    let began = Instant::now();
    let extra_timeout = Duration::from_secs(7);
    let reader = broker.client(&[]).read_within(vec![range(0, 9)], Isolation::ReadUncommitted, extra_timeout).remove(0);
    let error = finish(reader).await.unwrap_err();
    assert!(matches!(error, FetchError::TimedOut { offset: 3, .. }), "{error:?}");
    assert!(began.elapsed() < Duration::from_secs(9));
}

#[tokio::test(start_paused = true)]
async fn a_client_with_a_rack_reads_from_the_replica_that_the_leader_names() {
    let broker = || {
        let broker = Broker::new(1, |cluster, call| {
            let RequestKind::Fetch(request) = &call.request else { return None };
            if call.node == 2 {
                // A follower has the same records.
                let mut log = cluster.topics["t"][0].clone();
                log.leader = 2;
                cluster.topics.insert("t".to_owned(), vec![log]);
                return None;
            }
            assert_eq!(request.rack_id.as_str(), "here");
            let part = PartitionData::default().with_preferred_read_replica(BrokerId(2));
            let topic = andiron_protocol::messages::fetch_response::FetchableTopicResponse::default()
                .with_topic(request.topics[0].topic.clone())
                .with_partitions(vec![part]);
            Some(FetchResponse::default().with_responses(vec![topic]).into())
        });
        broker.with(|cluster| cluster.append("t", 0, 6, 10, 0));
        broker
    };
    let rack = [("client.rack", "here")];
    finish(broker().client(&rack).read(vec![range(0, 6)], Isolation::ReadUncommitted).remove(0)).await.unwrap();
    consume(&broker().client(&rack), 6).await;
}

#[tokio::test(start_paused = true)]
async fn records_of_an_earlier_leader_are_read_at_once() {
    // After a restart the leader epoch has grown, and the log's records are of the first epoch.
    let broker = Broker::plain(1);
    broker.with(|cluster| {
        cluster.append("t", 0, 3, 10, 0);
        cluster.topics.get_mut("t").unwrap()[0].epoch = 4;
    });
    assert!(consume(&broker.client(&[]), 3).await < Duration::from_secs(1));

    // A position with an epoch, like a committed offset, is validated before it is fetched.
    let mut consumer = broker.client(&[]).consumer().unwrap();
    let partition = TopicPartition::new("t", 0);
    consumer.assign(std::slice::from_ref(&partition)).await.unwrap();
    let position = andiron_client::OffsetAndMetadata { offset: 1, leader_epoch: Some(0), metadata: String::new() };
    consumer.seek(&partition, position).unwrap();
    let records = timeout(Duration::from_secs(1), consumer.poll(Duration::from_secs(3_000))).await.unwrap().unwrap();
    assert_eq!(records.len(), 2);
    assert_eq!(broker.count(ApiKey::OffsetForLeaderEpoch), 1);
}

#[tokio::test(start_paused = true)]
async fn messages_from_before_kafka_0_11_are_read() {
    // One message of magic 1: offset 0, time 5, no key, the value "old".
    let content = [&[1, 0][..], &5_i64.to_be_bytes(), &(-1_i32).to_be_bytes(), &3_i32.to_be_bytes(), b"old"].concat();
    let length = content.len() as i32 + 4;
    let message = [&0_i64.to_be_bytes()[..], &length.to_be_bytes(), &[0; 4], &content].concat();
    let broker = Broker::new(1, move |cluster, call| {
        let RequestKind::Fetch(request) = &call.request else { return None };
        let requested = request.topics.first().map(|topic| &topic.partitions[0])?;
        cluster.topics.get_mut("t").unwrap()[0].end = 1;
        let records = if requested.fetch_offset == 0 { message.clone() } else { Vec::new() };
        let part = PartitionData::default().with_high_watermark(1).with_records(Some(records.into()));
        let topic = andiron_protocol::messages::fetch_response::FetchableTopicResponse::default()
            .with_topic(request.topics[0].topic.clone())
            .with_partitions(vec![part]);
        Some(FetchResponse::default().with_responses(vec![topic]).into())
    });
    let client = broker.client(&[("check.crcs", "false")]);
    finish(client.read(vec![range(0, 1)], Isolation::ReadUncommitted).remove(0)).await.unwrap();
    consume(&client, 1).await;
}

#[tokio::test(start_paused = true)]
async fn empty_metadata_of_a_starting_broker_is_ignored() {
    let began = Instant::now();
    let broker = Broker::new(1, move |_, call| {
        let starting = matches!(call.request, RequestKind::Metadata(_)) && began.elapsed() < Duration::from_secs(3);
        starting.then(|| MetadataResponse::default().into())
    });
    let topics = broker.client(&[]).topics(&Topics::Names(vec!["t".to_owned()])).await.unwrap();
    assert_eq!(topics.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_controllers_address_is_reported_as_such() {
    let broker = Broker::plain(1);
    broker.with(|cluster| cluster.versions.retain(|key, _| *key == ApiKey::ApiVersions as i16));
    let error_message = "The node at fake:1 is a controller and does not serve topics";
    for group in [&[][..], &[("group.id", "g")]] {
        let mut consumer = broker.client(group).consumer().unwrap();
        match group {
            [] => consumer.assign(&[TopicPartition::new("t", 0)]).await.unwrap(),
            _ => consumer.subscribe(["t"]).await.unwrap(),
        }
        let error = consumer.poll(Duration::from_secs(3_000)).await.unwrap_err().to_string();
        assert!(error.starts_with(error_message), "{error}");
    }
    let error = broker.client(&[]).topics(&Topics::All).await.unwrap_err().to_string();
    assert!(error.starts_with(error_message), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_new_topic_does_not_disappear_because_another_broker_lags() {
    let broker = Broker::new(1, |cluster, call| match &call.request {
        RequestKind::Metadata(request) if call.node == 2 => {
            Some(cluster.metadata(request).with_topics(Vec::new()).into())
        }
        _ => None,
    });
    let client = broker.client(&[]);
    for _ in 0..40 {
        assert_eq!(client.topics(&Topics::All).await.unwrap().len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn readers_leave_a_silent_leader_once_the_cluster_has_replaced_it() {
    let (silent_from, fenced_from) = (Duration::from_secs(1), Duration::from_secs(10));
    let after_hang = async || {
        let began = Instant::now();
        let broker = Broker::new(1, move |cluster, call| {
            if began.elapsed() >= fenced_from {
                cluster.nodes = vec![2];
                cluster.topics.get_mut("t").unwrap()[0].leader = 2;
            }
            (call.node == 1 && began.elapsed() >= silent_from).then_some(Reply::Silence)
        });
        broker.with(|cluster| cluster.append("t", 0, 6, 10, 0));
        let client = broker.client(&[]);
        client.topic("t").await.unwrap();
        sleep(silent_from).await;
        client
    };
    let in_time = 2 * fenced_from;

    let client = after_hang().await;
    let partition = [TopicPartition::new("t", 0)];
    let ranges = timeout(in_time, client.offset_ranges(&partition, Isolation::ReadUncommitted)).await.unwrap();
    assert_eq!(ranges.unwrap()[0], 0..6);
    let reader = after_hang().await.read(vec![range(0, 6)], Isolation::ReadUncommitted).remove(0);
    timeout(in_time, finish(reader)).await.unwrap().unwrap();
}
