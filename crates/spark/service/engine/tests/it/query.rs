//! Tests of streaming queries from an in-memory Kafka to real sinks, including a crash after each action.

mod delta_requests;
mod internal_errors;
mod order;
mod outages;
mod power_loss;
mod state;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use andiron_connector_api::connector::SourceRead;
use andiron_kafka_connector::decode;
use andiron_plan::spec::{LocalRelation, Relation, RelationNode, StreamTarget, Trigger, WriteStreamStart};
use andiron_planner::resolved::{OutputColumn, Resolved, StreamingSource, StreamingTable};
use andiron_values::{Options, SparkError};
use arrow::array::AsArray;
use arrow::datatypes::{Int32Type, Int64Type, TimestampMicrosecondType};
use datafusion::datasource::provider_as_source;
use datafusion::functions::datetime;
use datafusion::logical_expr::{LogicalPlanBuilder, cast, ident};
use futures::StreamExt;

use andiron_engine::query::start_resolved;
use andiron_engine::{Engine, EngineOptions, Session};

use crate::fake_kafka::FakeKafka;

struct World {
    kafka: FakeKafka,
    engine: Arc<Engine>,
    folder: tempfile::TempDir,
}

impl World {
    fn new() -> Self {
        let kafka = FakeKafka::default();
        let engine = Engine::new(EngineOptions::default());
        engine.set_kafka(Arc::new(kafka.clone()));
        Self { kafka, engine, folder: tempfile::tempdir().unwrap() }
    }

    fn session(&self) -> Arc<Session> {
        self.engine.session("tester", "s")
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    fn orders(&self, counts: [usize; 3]) {
        self.kafka.topic("orders", 3);
        for (partition, count) in counts.into_iter().enumerate() {
            self.kafka.append("orders", partition, (0..count).map(|i| format!("order {partition}/{i}")));
        }
    }
}

/// The relation that `readStream.format("kafka")` resolves to.
fn kafka(options: &[(&str, &str)]) -> Resolved {
    let mut all = vec![("kafka.bootstrap.servers", "fake:1"), ("subscribe", "orders")];
    all.extend(options);
    let schema = decode::schema(false);
    let source = StreamingSource {
        id: 7,
        pushed: None,
        file_properties: Vec::new(),
        read: SourceRead {
            format: "kafka".to_owned(),
            options: Options::new(all),
            schema: None,
            paths: Vec::new(),
            predicates: Vec::new(),
            source_name: None,
        },
        schema: Arc::clone(&schema),
    };

    let table = Arc::new(StreamingTable { source: Arc::new(source) });
    let plan = LogicalPlanBuilder::scan("s", provider_as_source(table), None).unwrap().build().unwrap();
    let columns = schema.fields().iter().map(|field| OutputColumn {
        interval_fields: None,
        udt: None,
        name: field.name().clone(),
        internal: field.name().clone(),
        qualifiers: Vec::new(),
        identity: Default::default(),
        metadata: Default::default(),
    });
    Resolved { plan, columns: columns.collect() }
}

fn write(format: &str, path: &str, checkpoint: &str, trigger: Trigger) -> WriteStreamStart {
    let nothing = RelationNode::LocalRelation(LocalRelation { data: None, schema: None });
    WriteStreamStart {
        input: Relation::new(nothing),
        format: format.to_owned(),
        options: if checkpoint.is_empty() {
            Vec::new()
        } else {
            vec![("checkpointLocation".to_owned(), checkpoint.to_owned())]
        },
        partitioning_columns: Vec::new(),
        trigger,
        output_mode: "append".to_owned(),
        query_name: if format == "memory" { path.to_owned() } else { String::new() },
        target: if format == "memory" { StreamTarget::None } else { StreamTarget::Path(path.to_owned()) },
        foreach_writer: None,
        foreach_batch: None,
        clustering_columns: Vec::new(),
    }
}

async fn rows_of(session: &Session, name: &str) -> BTreeSet<(i32, i64)> {
    let view = session.catalog().view(name).unwrap();
    let mut batches = session.run(&view).await.unwrap();
    let mut seen = BTreeSet::new();
    while let Some(batch) = batches.next().await {
        let batch = batch.unwrap();
        let (partitions, offsets) =
            (batch.column(3).as_primitive::<Int32Type>(), batch.column(4).as_primitive::<Int64Type>());
        for row in 0..batch.num_rows() {
            assert!(seen.insert((partitions.value(row), offsets.value(row))), "a row came twice");
        }
    }
    seen
}

fn committed_batches(folder: &str) -> Vec<arrow::array::RecordBatch> {
    let mut batches = Vec::new();
    for file in andiron_files::committed_files(Path::new(folder)).unwrap().unwrap_or_default() {
        let file = std::fs::File::open(file).unwrap();
        let reader = parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder::try_new(file).unwrap();
        batches.extend(reader.build().unwrap().map(Result::unwrap));
    }
    batches
}

/// The partition and offset of every row in a Parquet sink, including duplicates.
fn written(folder: &str) -> Vec<(i32, i64)> {
    let mut seen = Vec::new();
    for batch in committed_batches(folder) {
        let partitions = batch.column(3).as_primitive::<Int32Type>();
        let offsets = batch.column(4).as_primitive::<Int64Type>();
        seen.extend((0..batch.num_rows()).map(|row| (partitions.value(row), offsets.value(row))));
    }
    seen.sort_unstable();
    seen
}

fn all(counts: [i64; 3]) -> Vec<(i32, i64)> {
    (0..3).flat_map(|p| (0..counts[p as usize]).map(move |o| (p, o))).collect()
}

#[tokio::test]
async fn a_running_query_processes_new_records_and_reports_progress() {
    let world = World::new();
    world.orders([50, 20, 0]);
    let session = world.session();
    let started = start_resolved(&session, &write("memory", "t", "", Trigger::Default), kafka(&[])).await.unwrap();
    let query = started.query;
    assert!(started.event_json.is_none(), "no listener is registered");
    query.process_all_available().await.unwrap();
    assert!(rows_of(&session, "t").await.is_empty(), "startingOffsets is latest");

    world.kafka.append("orders", 1, ["x".to_owned(), "y".to_owned()]);
    query.process_all_available().await.unwrap();
    assert_eq!(rows_of(&session, "t").await, BTreeSet::from([(1, 20), (1, 21)]));

    let progress: serde_json::Value = serde_json::from_str(&query.last_progress().unwrap()).unwrap();
    let source = &progress["sources"][0];
    assert_eq!(source["description"], "KafkaV2[Subscribe[orders]]");
    assert_eq!(source["startOffset"], serde_json::json!({"orders": {"0": 50, "1": 20, "2": 0}}));
    assert_eq!(source["endOffset"], serde_json::json!({"orders": {"0": 50, "1": 22, "2": 0}}));
    assert_eq!(progress["numInputRows"], 2);
    assert_eq!(source["metrics"]["maxOffsetsBehindLatest"], "0");
    for step in
        ["addBatch", "getBatch", "latestOffset", "queryPlanning", "triggerExecution", "walCommit", "commitOffsets"]
    {
        assert!(progress["durationMs"][step].is_i64(), "{step}");
    }

    assert!(query.is_active() && session.queries().get(query.id()).is_some());
    assert!(!query.await_termination(Some(10)).await.unwrap());
    query.stop().await;
    assert!(query.await_termination(None).await.unwrap());
    assert_eq!(query.status().message, "Stopped");
    assert!(session.queries().active().is_empty() && session.queries().find(query.id(), query.run_id()).is_some());
    assert!(session.queries().await_any_termination(None).await.unwrap());
}

#[tokio::test]
async fn available_now_terminates_and_the_next_run_resumes() {
    let world = World::new();
    world.orders([100, 10, 1]);
    let (out, checkpoint) = (world.path("out"), world.path("checkpoint"));
    let options = [("startingOffsets", "earliest"), ("maxOffsetsPerTrigger", "30")];
    let run = || async {
        let start = write("parquet", &out, &checkpoint, Trigger::AvailableNow);
        let query = start_resolved(&world.session(), &start, kafka(&options)).await.unwrap().query;
        query.await_termination(None).await.unwrap();
        query
    };

    let first = run().await;
    assert_eq!(written(&out), all([100, 10, 1]));
    assert_eq!(first.recent_progress().len(), 4, "111 rows by 30");

    let files: Vec<String> = ["metadata", "offsets/0", "sources/0/0", "commits/3"]
        .iter()
        .map(|f| String::from_utf8(std::fs::read(Path::new(&checkpoint).join(f)).unwrap()).unwrap())
        .collect();
    assert_eq!(files[0], format!("{{\"id\":\"{}\"}}", first.id()));
    assert!(files[1].starts_with("v1\n{\"batchWatermarkMs\":0,\"batchTimestampMs\":"), "{}", files[1]);
    assert!(files[1].ends_with("}\n{\"orders\":{\"0\":27,\"1\":2,\"2\":1}}"), "{}", files[1]);
    assert_eq!(files[2], "\0v1\n{\"orders\":{\"0\":0,\"1\":0,\"2\":0}}");
    assert_eq!(files[3], "v1\n{\"nextBatchWatermarkMs\":0}");

    world.orders([5, 0, 0]);
    let second = run().await;
    assert_eq!(second.id(), first.id());
    assert_ne!(second.run_id(), first.run_id());
    assert_eq!(written(&out), all([105, 10, 1]));

    let idle: serde_json::Value = serde_json::from_str(&run().await.recent_progress().concat()).unwrap();
    assert_eq!((idle["batchId"].as_i64(), idle["numInputRows"].as_i64()), (Some(5), Some(0)), "nothing new, no batch");
}

#[tokio::test]
async fn a_crash_after_any_action_leaves_every_row_once() {
    let world = World::new();
    world.orders([40, 10, 1]);
    let options = [("startingOffsets", "earliest"), ("maxOffsetsPerTrigger", "20")];
    for steps in 0.. {
        let (out, checkpoint) = (world.path(&format!("out {steps}")), world.path(&format!("c {steps}")));
        let start = write("parquet", &out, &checkpoint, Trigger::AvailableNow);
        let crashed = run_until_crash(&world, &start, kafka(&options), |done| done == steps).await;
        let session = world.session();
        let query = start_resolved(&session, &start, kafka(&options)).await.unwrap().query;
        query.await_termination(None).await.unwrap();
        assert_eq!(written(&out), all([40, 10, 1]), "crashed after {steps} actions");
        if !crashed {
            assert!(steps > 12, "only {steps} actions");
            break;
        }
    }
}

/// Steps a query and drops it without any clean-up once `crash` holds for the number of actions done. Returns false if
/// the query ended first.
async fn run_until_crash(
    world: &World,
    start: &WriteStreamStart,
    rows: Resolved,
    crash: impl Fn(u32) -> bool + Sync,
) -> bool {
    andiron_engine::query::run_until_crash(&world.session(), start, rows, None, &crash).await.unwrap()
}

#[tokio::test]
async fn a_batch_that_is_run_again_has_the_time_of_its_offsets() {
    let world = World::new();
    world.orders([5, 0, 0]);
    let (out, checkpoint) = (world.path("out"), world.path("c"));

    // Replace the records' timestamp with `now()`.
    let stamped = || {
        let mut rows = kafka(&[("startingOffsets", "earliest")]);
        let instant = rows.plan.schema().field(5).data_type().clone();
        let columns = rows.columns.iter().map(|column| match column.internal.as_str() {
            "timestamp" => cast(datetime::expr_fn::now(), instant.clone()).alias("timestamp"),
            name => ident(name),
        });
        rows.plan = LogicalPlanBuilder::from(rows.plan).project(columns).unwrap().build().unwrap();
        rows
    };

    let start = write("parquet", &out, &checkpoint, Trigger::AvailableNow);
    let (offsets, commit) = (Path::new(&checkpoint).join("offsets/0"), Path::new(&checkpoint).join("commits/0"));
    assert!(run_until_crash(&world, &start, stamped(), |_| offsets.exists()).await);
    assert!(!commit.exists(), "the query crashed before its batch");

    let text = std::fs::read_to_string(&offsets).unwrap();
    let (before, after) = text.split_once("\"batchTimestampMs\":").unwrap();
    let then = 1_600_000_000_123_i64;
    let after = after.trim_start_matches(|c: char| c.is_ascii_digit());
    std::fs::write(&offsets, format!("{before}\"batchTimestampMs\":{then}{after}")).unwrap();

    let query = start_resolved(&world.session(), &start, stamped()).await.unwrap().query;
    query.await_termination(None).await.unwrap();
    let mut times = Vec::new();
    for batch in committed_batches(&out) {
        times.extend(batch.column(5).as_primitive::<TimestampMicrosecondType>().values().iter().copied());
    }
    assert_eq!(times, [then * 1000; 5]);
}

#[tokio::test]
async fn deleted_offsets_fail_the_query_or_are_skipped() {
    for fail in [true, false] {
        let world = World::new();
        world.orders([50, 50, 50]);
        let (out, checkpoint) = (world.path("out"), world.path("c"));
        let fail_text = fail.to_string();
        let options = [("startingOffsets", "earliest"), ("failOnDataLoss", fail_text.as_str())];
        let start = write("parquet", &out, &checkpoint, Trigger::AvailableNow);
        let run = || start_resolved_and_wait(&world, &start, &options);
        run().await.unwrap();
        world.orders([50, 50, 50]);
        world.kafka.delete_before("orders", 1, 80);
        let outcome = run().await;
        if fail {
            let error = outcome.unwrap_err().to_string();
            assert!(error.contains("failOnDataLoss") && error.contains("STREAM_FAILED"), "{error}");
            assert!(error.contains("KAFKA_DATA_LOSS.COULD_NOT_READ_OFFSET_RANGE"), "{error}");
        } else {
            outcome.unwrap();
            assert_eq!(written(&out).len(), 300 - 30);
        }
    }
}

async fn start_resolved_and_wait(
    world: &World,
    start: &WriteStreamStart,
    options: &[(&str, &str)],
) -> Result<(), SparkError> {
    let query = start_resolved(&world.session(), start, kafka(options)).await?.query;
    query.await_termination(None).await.map(drop)
}

#[tokio::test]
async fn new_partitions_are_read_from_their_beginning() {
    let world = World::new();
    world.orders([5, 5, 5]);
    let session = world.session();
    let start = write("memory", "t", "", Trigger::Default);
    let query = start_resolved(&session, &start, kafka(&[])).await.unwrap().query;
    query.process_all_available().await.unwrap();
    world.kafka.topic("orders", 4);
    world.kafka.append("orders", 3, (0..3).map(|i| i.to_string()));
    query.process_all_available().await.unwrap();
    assert_eq!(rows_of(&session, "t").await, BTreeSet::from([(3, 0), (3, 1), (3, 2)]));
    query.stop().await;
}

#[tokio::test]
async fn invalid_queries_fail_with_the_reason() {
    let world = World::new();
    world.orders([1, 1, 1]);
    let session = world.session();
    let refused = |start: WriteStreamStart, rows: Resolved| {
        let session = Arc::clone(&session);
        async move { start_resolved(&session, &start, rows).await.err().map(|e| e.to_string()).unwrap_or_default() }
    };

    let out = world.path("out");
    let message = refused(write("parquet", &out, "", Trigger::Default), kafka(&[])).await;
    assert!(message.contains("checkpointLocation must be specified"), "{message}");
    let message = refused(write("memory", "", "", Trigger::Default), kafka(&[])).await;
    assert!(message.contains("queryName must be specified for memory sink"), "{message}");
    let message = refused(write("nowhere", &out, "", Trigger::Default), kafka(&[])).await;
    assert!(message.contains("nowhere"), "{message}");
    let message = refused(write("noop", &out, "", Trigger::ProcessingTime("soon".to_owned())), kafka(&[])).await;
    assert!(message.contains("soon"), "{message}");

    let query = start_resolved(
        &session,
        &write("noop", &out, "", Trigger::Default),
        kafka(&[("startingOffsets", "{\"orders\":{\"0\":0}}")]),
    )
    .await
    .unwrap()
    .query;
    let message = query.process_all_available().await.unwrap_err().to_string();
    assert!(message.contains("orders-1"), "{message}");
    assert!(
        query
            .exception()
            .unwrap()
            .exception_text()
            .starts_with("org.apache.spark.sql.streaming.StreamingQueryException: [")
    );
    assert!(query.status().message.starts_with("Terminated with exception: "));
}

#[tokio::test]
async fn listeners_receive_progress_and_termination_events() {
    let world = World::new();
    world.orders([5, 5, 5]);
    let session = world.session();
    let mut events = session.queries().listeners().add();
    let start = write("noop", "", "", Trigger::AvailableNow);
    let started = start_resolved(&session, &start, kafka(&[("startingOffsets", "earliest")])).await.unwrap();
    assert!(started.event_json.unwrap().contains("\"jobTags\":[]"));
    started.query.await_termination(None).await.unwrap();
    let progress = events.recv().await.unwrap();
    assert!(progress.json.starts_with("{\"progress\":{\"id\":") && progress.json.contains("\"numInputRows\":15"));
    let end = events.recv().await.unwrap();
    assert!(end.json.contains("\"exception\":null"), "{}", end.json);
    session.queries().listeners().remove();
    assert!(events.recv().await.is_none());
}

#[tokio::test]
async fn stop_all_stops_the_queries_of_a_session() {
    let world = World::new();
    world.orders([5, 5, 5]);
    let session = world.session();
    let start = write("noop", "", "", Trigger::ProcessingTime("1 hour".to_owned()));
    let query = start_resolved(&session, &start, kafka(&[])).await.unwrap().query;
    session.queries().stop_all().await;
    assert!(!query.is_active());
}
