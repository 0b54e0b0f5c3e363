//! Stateful queries over seeded random events. `SEEDS=0..200` runs more seeds.
//!
//! The queries are SQL over the relations of [`relations`]. Their sink records the rows of each batch.

mod changes;
mod crashes;
mod stored;

use std::collections::BTreeMap;

use andiron_connector_api::connector::{Batch, Endpoint, MicroBatchSink, Pending};
use andiron_plan::spec::ReadSource;
use andiron_values::seeded::{Random, seeds};
use arrow::array::RecordBatch;
use arrow::util::display::{ArrayFormatter, FormatOptions};
use futures::TryStreamExt;
use parking_lot::Mutex;

use super::*;

const TOPICS: [&str; 2] = ["l", "r"];
const DELAY_SECONDS: usize = 10;

/// The key of the events whose only purpose is to move the watermark past all others.
const LAST_KEY: &str = "last";

#[derive(Debug, Clone, Copy)]
struct Shape {
    mode: &'static str,
    /// In update mode, all columns but the last identify a row.
    sql: &'static str,
}

const fn shape(mode: &'static str, sql: &'static str) -> Shape {
    Shape { mode, sql }
}

const WINDOWS: &str = "SELECT k, window, struct(count(*), sum(v), avg(v), min(v), max(t), sort_array(collect_list(id)))
    FROM l GROUP BY k, window(t, '5 seconds')";
const SESSIONS: &str = "SELECT k, session_window, count(*), avg(v), sort_array(collect_set(v))
    FROM l GROUP BY k, session_window(t, '3 seconds')";
/// With `=`, null keys would match too, but only in a stream, as in Spark.
const OUTER_JOIN: &str = "SELECT l.k, l.id, r.k, r.id
    FROM l FULL JOIN r ON l.k <=> r.k AND r.t BETWEEN l.t AND l.t + INTERVAL 4 SECONDS";
const CHAIN: &str = "SELECT k, window(window, '10 seconds'), sum(n)
    FROM (SELECT k, window, count(*) AS n FROM unique GROUP BY k, window(t, '5 seconds'))
    GROUP BY k, window(window, '10 seconds')";

type Row = Vec<String>;

/// The sorted rows of each batch that has reached the sink.
type Batches = BTreeMap<i64, Vec<Row>>;

fn sorted_rows(batches: &[RecordBatch]) -> Vec<Row> {
    let options = FormatOptions::new().with_null("NULL");
    let mut rows = Vec::new();
    for batch in batches {
        let columns: Vec<_> = batch.columns().iter().map(|c| ArrayFormatter::try_new(c, &options).unwrap()).collect();
        rows.extend((0..batch.num_rows()).map(|row| columns.iter().map(|c| c.value(row).to_string()).collect::<Row>()));
    }
    rows.sort_unstable();
    rows
}

struct Recorder(Arc<Mutex<Batches>>);

impl MicroBatchSink for Recorder {
    fn description(&self) -> String {
        "Recorder".to_owned()
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::Other
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(async move {
            let batches: Vec<_> = batch.run().await?.try_collect().await?;
            let rows = sorted_rows(&batches);
            if let Some(before) = self.0.lock().insert(batch.id, rows.clone()) {
                assert_eq!(rows, before, "batch {} ran again with other rows", batch.id);
            }
            Ok(None)
        })
    }
}

fn event(id: usize, key: Option<&str>, seconds: usize, value: Option<usize>) -> String {
    serde_json::json!({"id": id, "k": key, "t": 1000 + seconds, "v": value}).to_string()
}

/// Events that are at most `disorder` seconds older than an earlier one. Some repeat the one before, and some have a
/// null key or value.
fn events(random: &mut Random, count: usize, disorder: usize) -> Vec<String> {
    let (mut events, mut clock) = (Vec::<String>::new(), 0);
    for id in 0..count {
        if let Some(last) = events.last().filter(|_| random.one_in(6)) {
            events.push(last.clone());
            continue;
        }

        clock += random.below(5);
        let key = [Some("a"), Some("a"), Some("b"), Some("b"), None][random.below(5)];
        let value = Some(random.below(6)).filter(|value| *value < 5);
        events.push(event(id, key, clock + random.below(disorder + 1), value));
    }
    events
}

/// What a query can select from: `l` and `r`, the events of the topics; `unique` and `unique_within`, those of `l`
/// without duplicates. They are streams if the size of a batch is given.
fn relations(records_per_batch: Option<usize>) -> Vec<(String, Relation)> {
    let is_streaming = records_per_batch.is_some();
    let read = |topic: &str| -> Relation {
        let options = [("kafka.bootstrap.servers", "fake:1"), ("subscribe", topic), ("startingOffsets", "earliest")];
        let mut options = options.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec();
        options.extend(records_per_batch.map(|count| ("maxOffsetsPerTrigger".to_owned(), count.to_string())));
        let read = ReadSource {
            format: Some("kafka".to_owned()),
            schema: None,
            options,
            paths: Vec::new(),
            predicates: Vec::new(),
            source_name: None,
            is_streaming,
        };

        let parsed = "SELECT e.id, e.k, timestamp_seconds(e.t) AS t, e.v
            FROM (SELECT from_json(cast(value AS string), 'id int, k string, t bigint, v int') AS e FROM records)";
        let input = Box::new(with(vec![("records".to_owned(), RelationNode::ReadSource(read).into())], parsed));
        let delay_threshold = format!("{DELAY_SECONDS} seconds");
        RelationNode::WithWatermark { input, event_time: "t".to_owned(), delay_threshold }.into()
    };
    let unique = |columns: &[&str], within_watermark: bool| -> Relation {
        let columns = columns.iter().map(|name| (*name).to_owned()).collect();
        RelationNode::Deduplicate { input: Box::new(read("l")), columns, all_columns: false, within_watermark }.into()
    };

    let all = [
        ("l", read("l")),
        ("r", read("r")),
        ("unique", unique(&["id", "t"], false)),
        ("unique_within", unique(&["id"], is_streaming)),
    ];
    all.map(|(name, relation)| (name.to_owned(), relation)).into()
}

fn with(definitions: Vec<(String, Relation)>, sql: &str) -> Relation {
    RelationNode::With { definitions, input: Box::new(crate::query(sql)) }.into()
}

impl World {
    fn with_topics() -> Self {
        let world = Self::new();
        TOPICS.iter().for_each(|topic| world.kafka.topic(topic, 1));
        world
    }

    /// Appends to each topic an event that is later than all others.
    fn append_last_events(&self) {
        for topic in TOPICS {
            self.kafka.append(topic, 0, [event(1000, Some(LAST_KEY), 1000, Some(1))]);
        }
    }

    async fn batch_result(&self, shape: Shape) -> Vec<Row> {
        let result = self.session().execute(&with(relations(None), shape.sql)).await.unwrap();
        sorted_rows(&result.batches.try_collect::<Vec<_>>().await.unwrap())
    }
}

/// A checkpoint, and what the runs from it have written.
struct Stream<'a> {
    world: &'a World,
    checkpoint: String,
    batches: Arc<Mutex<Batches>>,
}

impl<'a> Stream<'a> {
    fn new(world: &'a World, checkpoint: &str) -> Self {
        Self { world, checkpoint: world.path(checkpoint), batches: Arc::default() }
    }

    /// Processes the available records.
    async fn run(&self, shape: Shape, records_per_batch: usize) -> Result<(), SparkError> {
        self.run_steps(shape, records_per_batch, usize::MAX).await.map(drop)
    }

    /// Drops the query without any clean-up after so many actions. Returns false if it ended before.
    async fn run_steps(&self, shape: Shape, records_per_batch: usize, steps: usize) -> Result<bool, SparkError> {
        let session = self.world.session();
        let start = WriteStreamStart {
            input: with(relations(Some(records_per_batch)), shape.sql),
            output_mode: shape.mode.to_owned(),
            ..write("noop", "", &self.checkpoint, Trigger::AvailableNow)
        };
        let rows = andiron_analyzer::resolve::stored(&session, &start.input).await?;
        let sink = Box::new(Recorder(Arc::clone(&self.batches)));
        andiron_engine::query::run_until_crash(&session, &start, rows, Some(sink), &|done| done as usize >= steps).await
    }

    fn batches(&self) -> Batches {
        self.batches.lock().clone()
    }

    /// The table that the batches add up to, without the rows of [`LAST_KEY`].
    fn result(&self, shape: Shape) -> Vec<Row> {
        let mut batches = self.batches().into_values();
        let mut rows: Vec<Row> = match shape.mode {
            "complete" => batches.next_back().unwrap_or_default(),
            "update" => {
                let keyed = batches.flatten().map(|row| (row[..row.len() - 1].to_vec(), row));
                keyed.collect::<BTreeMap<_, _>>().into_values().collect()
            }
            _ => batches.flatten().collect(),
        };
        rows.retain(|row| !row.iter().any(|value| value == LAST_KEY));
        rows.sort_unstable();
        rows
    }
}

/// Cuts events, of which none is late, into random runs and batches.
async fn assert_equal_to_batch_query(shapes: &[Shape]) {
    const EVENTS: usize = 24;

    for (number, &shape) in shapes.iter().enumerate() {
        for seed in seeds(1) {
            let mut random = Random(seed * 100 + number as u64);
            let world = World::with_topics();
            let stream = Stream::new(&world, "checkpoint");
            let context = format!("seed {seed}, {} mode: {}", shape.mode, shape.sql);

            let mut pending = TOPICS.map(|_| events(&mut random, EVENTS, DELAY_SECONDS - 1).into_iter());
            while pending.iter().any(|events| events.len() > 0) {
                for (topic, events) in TOPICS.iter().zip(&mut pending) {
                    world.kafka.append(topic, 0, events.take(random.below(EVENTS)));
                }
                stream.run(shape, 3 + random.below(10)).await.expect(&context);
            }
            let expected = world.batch_result(shape).await;

            if shape.mode == "append" {
                world.append_last_events();
                stream.run(shape, 1).await.expect(&context);
            }
            assert_eq!(stream.result(shape), expected, "{context}");
        }
    }
}

#[tokio::test]
async fn aggregations_equal_the_batch_query() {
    let sliding = "SELECT k, window, count(v) FROM l GROUP BY k, window(t, '6 seconds', '2 seconds')";
    assert_equal_to_batch_query(&[
        shape("append", WINDOWS),
        shape("update", WINDOWS),
        shape("complete", WINDOWS),
        shape("append", sliding),
        shape("update", "SELECT struct(count(*), sum(v), max(k), approx_count_distinct(id)) FROM l"),
        shape("complete", "SELECT k, count(*) AS n FROM l GROUP BY k ORDER BY n DESC, k LIMIT 2"),
        shape("append", CHAIN),
    ])
    .await;
}

#[tokio::test]
async fn session_windows_equal_the_batch_query() {
    let computed = "SELECT session_window(t, concat(v * 2 - 1, ' seconds')) AS w, k, max(id) FROM l GROUP BY 1, 2";
    let selected = "SELECT k, w, count(*) FROM (SELECT k, session_window(t, '3 seconds') AS w FROM l) GROUP BY k, w";
    assert_equal_to_batch_query(&[
        shape("append", SESSIONS),
        shape("complete", SESSIONS),
        shape("append", computed),
        shape("append", selected),
    ])
    .await;
}

#[tokio::test]
async fn session_windows_need_another_key_and_no_update_mode() {
    let world = World::with_topics();
    world.append_last_events();
    for (shape, words) in [
        (shape("update", SESSIONS), "not supported for session window streaming aggregations"),
        (shape("append", "SELECT count(*) FROM l GROUP BY session_window(t, '1 second')"), "Global aggregation"),
        (
            shape("append", "SELECT k FROM l GROUP BY k, session_window(timestamp_seconds(v), '1 second')"),
            "without watermark",
        ),
    ] {
        let message = Stream::new(&world, words).run(shape, 1).await.expect_err(shape.sql).to_string();
        assert!(message.contains(words), "{message}");
    }
}

#[tokio::test]
async fn deduplications_and_limits_equal_the_batch_query() {
    assert_equal_to_batch_query(&[
        shape("append", "SELECT * FROM unique"),
        shape("append", "SELECT * FROM unique_within"),
        shape("append", "SELECT DISTINCT k, t FROM l"),
        shape("append", "SELECT id, k FROM l LIMIT 17"),
    ])
    .await;
}

#[tokio::test]
async fn joins_equal_the_batch_query() {
    assert_equal_to_batch_query(&[
        shape("append", "SELECT l.k, l.id, r.id FROM l JOIN r ON l.k = r.k AND l.v < r.v"),
        shape("append", "SELECT l.k, l.id, r.id FROM l LEFT JOIN r ON l.k = r.k AND l.t = r.t"),
        shape(
            "append",
            "SELECT r.k, l.id, r.id FROM l RIGHT JOIN r
                ON l.k = r.k AND l.t > r.t - INTERVAL 3 SECONDS AND l.t < r.t + INTERVAL 3 SECONDS AND r.v != 0",
        ),
        shape("append", OUTER_JOIN),
        shape(
            "append",
            "SELECT k, id FROM l LEFT SEMI JOIN r ON l.k = r.k AND r.t BETWEEN l.t AND l.t + INTERVAL 6 SECONDS",
        ),
    ])
    .await;
}
