//! The requests of a Delta sink to an object store.

use super::*;
use crate::buckets::Bucket;

#[tokio::test(flavor = "multi_thread")]
async fn a_micro_batch_takes_six_requests_however_long_the_log_is() {
    let world = World::new();
    world.orders([0, 0, 0]);
    let session = world.session();
    let bucket = Bucket::new(session.conf(), "s3a://memory/");
    session.conf().insert("spark.databricks.delta.properties.defaults.checkpointInterval", "5");
    let start = write("delta", "s3a://memory/t", &world.path("c"), Trigger::Default);
    let query = start_resolved(&session, &start, kafka(&[])).await.unwrap().query;
    query.process_all_available().await.unwrap();

    let mut batches = Vec::new();
    for _ in 0..12 {
        bucket.requests.lock().clear();
        world.kafka.append("orders", 0, ["x".to_owned()]);
        query.process_all_available().await.unwrap();
        batches.push(bucket.requests.lock().clone());
    }
    query.stop().await;

    // Versions 5 and 10 also write a checkpoint, for which they read the commits since the last one.
    let counts: Vec<usize> = batches.iter().map(Vec::len).collect();
    assert_eq!(counts, [6, 6, 6, 6, 16, 6, 6, 6, 6, 17, 6, 6], "{batches:#?}");

    // The last batch runs again and is recognised by its transaction version.
    std::fs::remove_file(world.path("c/commits/12")).unwrap();
    bucket.requests.lock().clear();
    start_resolved_and_wait(&world, &WriteStreamStart { trigger: Trigger::AvailableNow, ..start }, &[]).await.unwrap();
    let requests = bucket.requests.lock().clone();
    assert!(!requests.is_empty() && !requests.iter().any(|request| request.starts_with("PUT")), "{requests:#?}");
}
