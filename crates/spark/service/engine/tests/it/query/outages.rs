//! Tests of cluster outages, and of the options that reach the Kafka client.

use super::*;

/// Copies the available records to a directory, retrying without delay.
async fn run_available_now(world: &World, more: &[(&str, &str)]) -> Result<(), SparkError> {
    let start = write("parquet", &world.path("out"), &world.path("c"), Trigger::AvailableNow);
    let options = [("startingOffsets", "earliest"), ("fetchOffset.retryIntervalMs", "1")];
    start_resolved_and_wait(world, &start, &[&options[..], more].concat()).await
}

#[tokio::test]
async fn broker_restarts_neither_fail_a_query_nor_repeat_records() {
    for fail in ["true", "false"] {
        let world = World::new();
        world.orders([50, 50, 50]);
        run_available_now(&world, &[("failOnDataLoss", fail)]).await.unwrap();
        // A restarted broker knows no topics at first, and a new leader may report an earlier log end.
        world.orders([5, 5, 5]);
        world.kafka.faults(|faults| (faults.unknown_topics, faults.earlier_ends) = (2, 2));
        run_available_now(&world, &[("failOnDataLoss", fail)]).await.unwrap();
        assert_eq!(written(&world.path("out")), all([55, 55, 55]), "failOnDataLoss={fail}");
    }
}

#[tokio::test]
async fn a_topic_that_stays_unknown_fails_the_query() {
    let world = World::new();
    world.orders([1, 1, 1]);
    run_available_now(&world, &[]).await.unwrap();
    world.kafka.faults(|faults| faults.unknown_topics = u32::MAX);
    let error = run_available_now(&world, &[]).await.unwrap_err().to_string();
    assert!(error.contains("UnknownTopicOrPartitionException"), "{error}");
}

#[tokio::test]
async fn client_options_and_the_poll_timeout_are_passed_on() {
    let world = World::new();
    world.orders([1, 1, 1]);
    let options =
        [("kafka.client.rack", "here"), ("kafka.ssl.keystore.type", "PEM"), ("kafkaConsumer.pollTimeoutMs", "1234")];
    run_available_now(&world, &options).await.unwrap();
    world.kafka.faults(|faults| {
        assert_eq!(faults.properties["client.rack"], "here");
        assert_eq!(faults.properties["ssl.keystore.type"], "PEM");
        assert_eq!(faults.poll_timeout, Some(std::time::Duration::from_millis(1_234)));
    });
}
