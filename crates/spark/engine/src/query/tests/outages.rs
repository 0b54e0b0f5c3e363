//! What a query survives of its cluster, and which of its options the cluster's client gets.

use super::*;

/// Runs what is there into a folder, asking again without a pause.
async fn take_in(world: &World, more: &[(&str, &str)]) -> Result<(), SparkError> {
    let start = write("parquet", &world.place("out"), &world.place("c"), Trigger::AvailableNow);
    let options = [("startingOffsets", "earliest"), ("fetchOffset.retryIntervalMs", "1")];
    start_resolved_and_wait(world, &start, &[&options[..], more].concat()).await
}

#[tokio::test]
async fn brokers_that_restart_end_no_query_and_repeat_no_record() {
    for fail in ["true", "false"] {
        let world = World::new();
        world.orders([50, 50, 50]);
        take_in(&world, &[("failOnDataLoss", fail)]).await.unwrap();
        // A broker that has just begun knows no topic, and one that has just begun to lead tells of an end that it had before.
        world.orders([5, 5, 5]);
        world.kafka.faults(|faults| (faults.unknown_topics, faults.earlier_ends) = (2, 2));
        take_in(&world, &[("failOnDataLoss", fail)]).await.unwrap();
        assert_eq!(written(&world.place("out")), all([55, 55, 55]), "failOnDataLoss={fail}");
    }
}

#[tokio::test]
async fn a_topic_that_stays_unknown_ends_the_query_by_name() {
    let world = World::new();
    world.orders([1, 1, 1]);
    take_in(&world, &[]).await.unwrap();
    world.kafka.faults(|faults| faults.unknown_topics = u32::MAX);
    let error = take_in(&world, &[]).await.unwrap_err().to_string();
    assert!(error.contains("UnknownTopicOrPartitionException"), "{error}");
}

#[tokio::test]
async fn the_clients_options_and_the_time_for_records_are_passed_on() {
    let world = World::new();
    world.orders([1, 1, 1]);
    let options =
        [("kafka.client.rack", "here"), ("kafka.ssl.keystore.type", "PEM"), ("kafkaConsumer.pollTimeoutMs", "1234")];
    take_in(&world, &options).await.unwrap();
    world.kafka.faults(|faults| {
        assert_eq!(faults.properties["client.rack"], "here");
        assert_eq!(faults.properties["ssl.keystore.type"], "PEM");
        assert_eq!(faults.patience, Some(std::time::Duration::from_millis(1_234)));
    });
}
