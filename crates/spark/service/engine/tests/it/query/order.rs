//! Tests that streaming queries preserve the order of a topic's records.

use andiron_plan::spec::ReadSource;
use arrow::array::RecordBatch;
use futures::TryStreamExt;

use super::*;

const RECORDS: i64 = 100_000;

/// `readStream.format("kafka")` with a filter and a projection.
fn stream(subscription: (&str, &str), expressions: &[&str], condition: &str) -> Relation {
    let options = [("kafka.bootstrap.servers", "fake:1"), subscription, ("startingOffsets", "earliest")];
    let read = ReadSource {
        format: Some("kafka".to_owned()),
        schema: None,
        options: options.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec(),
        paths: Vec::new(),
        predicates: Vec::new(),
        source_name: None,
        is_streaming: true,
    };
    let parsed = |text: &str| andiron_plan::sql::expression(text).unwrap();
    let input = Box::new(RelationNode::ReadSource(read).into());
    let input = Box::new(RelationNode::Filter { input, condition: parsed(condition) }.into());
    RelationNode::Project { input, expressions: expressions.iter().map(|text| parsed(text)).collect() }.into()
}

/// The first column of a memory sink, in its order.
async fn collected(session: &Arc<Session>, input: Relation, name: &str) -> Vec<i64> {
    let start = WriteStreamStart { input, ..write("memory", name, "", Trigger::AvailableNow) };
    let query = andiron_engine::query::start(session, &start).await.unwrap().query;
    query.await_termination(None).await.unwrap();
    let view = session.catalog().view(name).unwrap();
    let batches: Vec<RecordBatch> = session.run(&view).await.unwrap().try_collect().await.unwrap();
    batches.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_ordered_by_partition_and_offset() {
    for partitions in [1, 3, 12] {
        let world = World::new();
        world.kafka.topic("orders", partitions);
        let share = RECORDS / partitions as i64;
        for partition in 0..partitions {
            let from = partition as i64 * share;
            world.kafka.append(
                "orders",
                partition,
                (from..from + share).map(|n| format!("{{\"n\":{n},\"s\":\"x{n}\"}}")),
            );
        }

        let session = world.session();
        let all = share * partitions as i64;
        let number = "from_json(cast(value as string), 'n bigint, s string').n";
        let every = stream(("subscribe", "orders"), &[number, "upper(cast(value as string))"], "offset >= 0");
        assert!(collected(&session, every, "every").await.into_iter().eq(0..all), "{partitions}");
        let even = format!("{number} % 2 = 0");
        let even = stream(("subscribe", "orders"), &[number, "key"], &even);
        assert!(collected(&session, even, "even").await.into_iter().eq((0..all).step_by(2)), "{partitions}");
    }
}

#[tokio::test]
async fn a_subscribe_pattern_matches_substrings_of_topic_names() {
    let world = World::new();
    for topic in ["orders", "orders-eu", "my-orders", "payments"] {
        world.kafka.topic(topic, 1);
        world.kafka.append(topic, 0, [topic.to_owned()]);
    }

    let session = world.session();
    for (number, (pattern, count)) in
        [("orders", 3), ("^orders$", 1), ("orders-.*", 1), ("^orders|ments$", 3), ("order(?!s-)", 2), ("none", 0)]
            .into_iter()
            .enumerate()
    {
        let found = stream(("subscribePattern", pattern), &["offset"], "true");
        assert_eq!(collected(&session, found, &format!("t{number}")).await.len(), count, "{pattern}");
    }

    let invalid = stream(("subscribePattern", "orders("), &["offset"], "true");
    let start = WriteStreamStart { input: invalid, ..write("memory", "wrong", "", Trigger::AvailableNow) };
    let query = andiron_engine::query::start(&session, &start).await.unwrap().query;
    let error = query.await_termination(None).await.unwrap_err().to_string();
    assert!(error.contains("orders("), "{error}");
}
