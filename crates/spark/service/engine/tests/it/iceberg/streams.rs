//! Tests of streams from one Iceberg table into another.

use andiron_engine::query;
use andiron_plan::spec::{ReadSource, RelationNode, StreamTarget, Trigger, WriteStreamStart};
use andiron_values::SparkError;

use super::Lake;

impl Lake {
    /// A query from `lake.db.t` into `lake.db.TARGET`, with one file in each batch. The named options are true.
    fn stream(&self, target: &str, reader_flags: &[&str], writer_flags: &[&str]) -> WriteStreamStart {
        let flag = |name: &&str| ((*name).to_owned(), "true".to_owned());
        let limit = ("streaming-max-files-per-micro-batch".to_owned(), "1".to_owned());
        let checkpoint = ("checkpointLocation".to_owned(), self.path(target));
        let read = ReadSource {
            format: Some("iceberg".to_owned()),
            paths: vec!["lake.db.t".to_owned()],
            options: reader_flags.iter().map(flag).chain([limit]).collect(),
            is_streaming: true,
            ..ReadSource::default()
        };
        WriteStreamStart {
            input: RelationNode::ReadSource(read).into(),
            format: "iceberg".to_owned(),
            options: writer_flags.iter().map(flag).chain([checkpoint]).collect(),
            partitioning_columns: Vec::new(),
            trigger: Trigger::AvailableNow,
            output_mode: "append".to_owned(),
            query_name: String::new(),
            target: StreamTarget::Path(format!("lake.db.{target}")),
            foreach_writer: None,
            foreach_batch: None,
            clustering_columns: Vec::new(),
        }
    }

    async fn run(&self, start: &WriteStreamStart) -> Result<(), SparkError> {
        query::start(&self.program.session, start).await?.query.await_termination(None).await.map(drop)
    }

    /// Crashes a query after some actions, and then runs it to its end. Returns false if it ended before the crash.
    async fn run_with_crash(&self, start: &WriteStreamStart, actions: u32) -> bool {
        let session = &self.program.session;
        let rows = session.resolve(&start.input).await.unwrap();
        let crashed = query::run_until_crash(session, start, rows, None, &|done| done == actions).await.unwrap();
        self.run(start).await.unwrap();
        assert!(crashed || actions > 8, "the query has only {actions} actions");
        crashed
    }

    /// Returns the batch of each snapshot.
    async fn batches(&self, target: &str) -> Vec<String> {
        self.sql(&format!("SELECT summary['spark.sql.streaming.epochId'] FROM lake.db.{target}.snapshots")).await
    }
}

#[tokio::test]
async fn a_crash_after_any_action_leaves_every_row_once() {
    let lake = Lake::new();
    lake.sql("CREATE TABLE lake.db.t (id INT) USING iceberg").await;
    lake.sql("INSERT INTO lake.db.t VALUES (1), (2)").await;
    lake.sql("INSERT INTO lake.db.t VALUES (3)").await;
    for actions in 0.. {
        let target = format!("copy{actions}");
        lake.sql(&format!("CREATE TABLE lake.db.{target} (id INT) USING iceberg")).await;
        let crashed = lake.run_with_crash(&lake.stream(&target, &[], &[]), actions).await;
        assert_eq!(lake.sql(&format!("SELECT * FROM lake.db.{target}")).await, ["1", "2", "3"], "{target}");
        assert_eq!(lake.batches(&target).await, ["0", "1"], "{target}");
        if !crashed {
            break;
        }
    }
}

#[tokio::test]
async fn a_crash_after_any_action_leaves_the_latest_record_of_each_key() {
    let lake = Lake::new();
    let records = |values: &str| {
        format!(
            "SELECT v, binary(k) raw_key, binary(v) raw_value, p `partition`, bigint(n) `offset`,
            timestamp_seconds(n) `timestamp` FROM VALUES {values} r(k, v, p, n)"
        )
    };
    let first = records("('a', 'a1', 0, 1), ('b', 'b1', 0, 2), ('c', NULL, 0, 3), ('d', 'd1', 0, 4)");
    // The records of partition 1 are older than the tombstone and the row of their keys.
    let second = records("('a', 'a2', 0, 5), ('b', NULL, 0, 6), ('c', 'c0', 1, 1), ('d', 'd0', 1, 2)");
    lake.sql(&format!("CREATE TABLE lake.db.t USING iceberg AS {first}")).await;
    lake.sql(&format!("INSERT INTO lake.db.t {second}")).await;
    for actions in 0.. {
        let target = format!("mirror{actions}");
        let crashed = lake.run_with_crash(&lake.stream(&target, &[], &["latestPerKey"]), actions).await;
        assert_eq!(lake.sql(&format!("SELECT v FROM lake.db.{target}")).await, ["a2", "d1"], "{target}");
        assert_eq!(lake.batches(&target).await, ["0", "1"], "{target}");
        if !crashed {
            break;
        }
    }
}

#[tokio::test]
async fn a_mirror_adds_and_widens_columns() {
    let lake = Lake::new();
    lake.sql("CREATE TABLE lake.db.mirror USING iceberg AS SELECT 1 AS id, 2 AS amount").await;
    lake.sql("CREATE TABLE lake.db.t USING iceberg AS SELECT 5000000000 AS id, 0.5D AS amount, 'new' AS note").await;
    let error = lake.run(&lake.stream("mirror", &[], &["schemaEvolution"])).await.unwrap_err().to_string();
    assert!(error.contains("no column that holds `id` of the type bigint"), "{error}");

    lake.run(&lake.stream("mirror", &[], &["schemaEvolution", "mergeSchema"])).await.unwrap();
    assert_eq!(lake.sql("SELECT id, amount, note FROM lake.db.mirror").await, ["1 2.0 NULL", "5000000000 0.5 new"]);
}

#[tokio::test]
async fn the_source_skips_compactions_and_fails_at_an_overwrite_unless_told_to_skip_it() {
    let lake = Lake::new();
    lake.sql("CREATE TABLE lake.db.t USING iceberg AS SELECT 1 AS id").await;
    lake.sql("CREATE TABLE lake.db.copy (id INT) USING iceberg").await;
    let start = lake.stream("copy", &[], &[]);
    lake.run(&start).await.unwrap();

    lake.sql("INSERT INTO lake.db.t VALUES (2)").await;
    lake.sql("CALL lake.system.rewrite_data_files(table => 'db.t', options => map('min-input-files', '2'))").await;
    assert_eq!(lake.sql("SELECT record_count FROM lake.db.t.files").await, ["2"]);
    lake.run(&start).await.unwrap();
    assert_eq!(lake.sql("SELECT * FROM lake.db.copy").await, ["1", "2"]);

    lake.sql("UPDATE lake.db.t SET id = 9 WHERE id = 1").await;
    let overwrite = lake.snapshot().await;
    lake.sql("INSERT INTO lake.db.t VALUES (3)").await;
    let error = lake.run(&start).await.unwrap_err().to_string();
    assert!(error.contains(&format!("Cannot process overwrite snapshot: {overwrite}")), "{error}");
    lake.run(&lake.stream("copy", &["streaming-skip-overwrite-snapshots"], &[])).await.unwrap();
    assert_eq!(lake.sql("SELECT * FROM lake.db.copy").await, ["1", "2", "3"]);
}
