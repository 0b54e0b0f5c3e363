//! Tests of the shape of plans over tables, which the golden corpus cannot check.

mod cost;
mod fields;
mod subqueries;

use std::sync::Arc;

use andiron_plan::spec::Command;
use andiron_plan::sql::{Parameters, statement};
use andiron_values::SparkError;
use arrow::array::RecordBatch;
use arrow::util::display::array_value_to_string;
use futures::TryStreamExt as _;

use super::query;
use andiron_engine::ExplainMode;
use andiron_engine::{Engine, EngineOptions, Session};

fn session(warehouse: &tempfile::TempDir, memory_bytes_max: Option<usize>) -> Arc<Session> {
    let options = EngineOptions {
        partitions: 2,
        memory_bytes_max,
        warehouse_dir: warehouse.path().to_owned(),
        ..EngineOptions::default()
    };
    let session = Engine::new(options).session("u", "s");
    session.conf().insert("spark.sql.ansi.enabled", "true");
    session
}

fn with_session(test: impl AsyncFnOnce(&Session) + Send + 'static) {
    with_memory(None, test);
}

/// Runs a test on a stack as large as those of the server's threads.
fn with_memory(memory_bytes_max: Option<usize>, test: impl AsyncFnOnce(&Session) + Send + 'static) {
    const STACK_BYTES: usize = 8 << 20;
    let run = move || {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).thread_stack_size(STACK_BYTES).enable_all().build().unwrap();
        let warehouse = tempfile::tempdir().unwrap();
        runtime.block_on(test(&session(&warehouse, memory_bytes_max)));
    };
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(run).unwrap().join().unwrap();
}

async fn run(session: &Session, text: &str) -> Result<(), SparkError> {
    session.command(&Command::Sql(Box::new(statement(text, &Parameters::default())?))).await.map(drop)
}

/// The values of the first column.
async fn values(session: &Session, text: &str) -> Result<Vec<String>, SparkError> {
    let batches: Vec<RecordBatch> = session.execute(&query(text)).await?.batches.try_collect().await?;
    let cells =
        batches.iter().flat_map(|batch| (0..batch.num_rows()).map(|row| array_value_to_string(batch.column(0), row)));
    Ok(cells.map(Result::unwrap).collect())
}

async fn plan(session: &Session, text: &str) -> String {
    session.explain(&query(text), ExplainMode::Simple).await.unwrap()
}

#[test]
fn pure_conditions_reach_the_scan_and_records_are_parsed_once() {
    with_session(async |session| {
        run(session, "CREATE TABLE t USING parquet AS SELECT id, '{\"a\":1}' AS j FROM range(9)").await.unwrap();
        let parsed = "SELECT id, from_json(j, 'a INT, b INT') AS d, 9 / id AS q FROM t";
        let text = format!("SELECT d.a, q FROM ({parsed}) WHERE d.a BETWEEN 0 AND 5 AND q > 1 AND id > 7");
        assert_eq!(values(session, &text).await.unwrap(), ["1"]);

        let plan = plan(session, &text).await;
        assert_eq!(plan.matches("from_json").count(), 1, "{plan}");
        assert!(plan.lines().any(|line| line.contains("predicate=") && line.contains("> 7")), "{plan}");
    });
}

#[test]
fn conditions_that_can_fail_see_only_the_rows_that_a_join_or_a_filter_leaves() {
    with_session(async |session| {
        let rows = "SELECT * FROM VALUES (1, '1', '5'), (2, 'x', 'y'), (3, '3', '7') AS v(k, s, p)";
        for format in ["parquet", "delta", "json"] {
            run(session, &format!("CREATE TABLE {format}_t USING {format} PARTITIONED BY (p) AS {rows}"))
                .await
                .unwrap();
            for rest in [
                "WHERE k + 0 <> 2 AND int(s) > 1",
                "WHERE k <> 2 AND int(p) > 5",
                "WHERE exists(array(k - 3, 9), x -> 6 / (9 - x) < 1) AND k > 2",
                "JOIN VALUES (1), (3) AS w(j) ON k = j WHERE int(s) > 1",
                "JOIN VALUES (1), (3) AS w(j) ON k <= j AND k >= j AND int(s) + j > 2",
                "JOIN VALUES (3) AS w(j) ON k + 0 <> 2 AND int(s) = j",
                "WHERE k + 0 <> 2 ORDER BY int(s) DESC LIMIT 1",
            ] {
                let text = format!("SELECT k FROM {format}_t {rest}");
                assert_eq!(
                    values(session, &text).await.map_err(|error| error.to_string()),
                    Ok(vec!["3".to_owned()]),
                    "{text}"
                );
            }
        }
    });
}
