//! Producers against older brokers and silent load balancers.

use std::time::Duration;

use andiron_client::{Producer, ProducerRecord};
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use andiron_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use andiron_protocol::messages::*;
use tokio::time::{Instant, sleep, timeout};

use crate::broker::{Broker, Reply};

async fn send(producer: &Producer) -> bool {
    let record = ProducerRecord { topic: "t", value: Some(b"v"), ..ProducerRecord::default() };
    let delivery = producer.send(&record).await.unwrap();
    // The delivery reports a failure.
    let _ = producer.flush().await;
    delivery.wait().await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn a_transaction_is_aborted_on_kafka_2_4() {
    // This broker's InitProducerId takes no producer id, so the client bumps the epoch by initializing again.
    let mut epoch = -1;
    let mut refuse = true;
    let broker = Broker::new(1, move |_, call| match &call.request {
        RequestKind::InitProducerId(_) => {
            epoch += 1;
            Some(InitProducerIdResponse::default().with_producer_id(ProducerId(7)).with_producer_epoch(epoch).into())
        }
        RequestKind::AddPartitionsToTxn(_) => {
            let part = AddPartitionsToTxnPartitionResult::default();
            let topic = AddPartitionsToTxnTopicResult::default()
                .with_name(TopicName("t".to_owned().into()))
                .with_results_by_partition(vec![part]);
            Some(AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(vec![topic]).into())
        }
        RequestKind::EndTxn(_) => Some(EndTxnResponse::default().into()),
        RequestKind::Produce(request) if std::mem::take(&mut refuse) => {
            let part = PartitionProduceResponse::default().with_error_code(ErrorCode::InvalidRecord.code());
            let topic = TopicProduceResponse::default()
                .with_name(request.topic_data[0].name.clone())
                .with_partition_responses(vec![part]);
            Some(ProduceResponse::default().with_responses(vec![topic]).into())
        }
        _ => None,
    });

    broker.with(|cluster| cluster.versions.insert(ApiKey::InitProducerId as i16, 2));
    let producer = broker.client(&[("transactional.id", "x")]).producer().unwrap();
    producer.init_transactions().await.unwrap();
    producer.begin_transaction().unwrap();
    assert!(!send(&producer).await);
    timeout(Duration::from_secs(5), producer.abort_transaction()).await.unwrap().unwrap();
    producer.begin_transaction().unwrap();
    assert!(send(&producer).await);
    producer.commit_transaction().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_was_idle_too_long_is_not_sent_on() {
    // A load balancer forgets a connection after four idle minutes.
    let broker = Broker::new(1, |_, call| (call.idle > Duration::from_secs(240)).then_some(Reply::Silence));
    let producer = broker.client(&[("connections.max.idle.ms", "180000")]).producer().unwrap();
    assert!(send(&producer).await);
    sleep(Duration::from_secs(250)).await;
    let resumed = Instant::now();
    assert!(send(&producer).await);
    assert!(resumed.elapsed() < Duration::from_secs(2), "{:?}", resumed.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_throttled_producer_waits_without_an_error() {
    let mut throttled = false;
    let broker = Broker::new(1, move |_, call| {
        let RequestKind::Produce(request) = &call.request else { return None };
        if std::mem::replace(&mut throttled, true) {
            return None;
        }
        let topic = TopicProduceResponse::default()
            .with_name(request.topic_data[0].name.clone())
            .with_partition_responses(vec![PartitionProduceResponse::default()]);
        Some(ProduceResponse::default().with_responses(vec![topic]).with_throttle_time_ms(45_000).into())
    });
    let producer = broker.client(&[]).producer().unwrap();
    assert!(send(&producer).await);
    let began = Instant::now();
    assert!(send(&producer).await);
    assert!(began.elapsed() >= Duration::from_secs(44), "{:?}", began.elapsed());
    assert_eq!(broker.count(ApiKey::Produce), 2);
}
