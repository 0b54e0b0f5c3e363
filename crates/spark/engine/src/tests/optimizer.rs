//! Tests of the shape and size of plans, which the golden corpus cannot check.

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
use crate::ExplainMode;
use crate::{Engine, EngineOptions, Session};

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

/// CTEs `t0` to `t{steps}`; in `step`, `$t` is the one before.
fn chain(first: &str, step: &str, steps: usize, last: &str) -> String {
    let steps_text = (1..=steps).map(|at| format!(", t{at} AS ({})", step.replace("$t", &format!("t{}", at - 1))));
    format!("WITH t0 AS ({first}){} {}", steps_text.collect::<String>(), last.replace("$t", &format!("t{steps}")))
}

/// `pattern` applied to itself; `$x` is the level below.
fn nested(innermost: &str, pattern: &str, levels: usize) -> String {
    (0..levels).fold(innermost.to_owned(), |inner, _| pattern.replace("$x", &inner))
}

#[test]
fn chains_of_projections_and_a_filter_do_not_grow_exponentially() {
    with_session(async |session| {
        for step in [
            "CASE WHEN x = 10 THEN 0 ELSE x END",
            "nullif(x, 10)",
            "coalesce(x, 10)",
            "x + x - x",
            "if(k > 5, 0, x + 0)",
        ] {
            let step = format!("SELECT {step} AS x, k FROM $t");
            let text = chain("SELECT id AS x, id AS k FROM range(3)", &step, 100, "SELECT x FROM $t WHERE x > 0");
            assert_eq!(values(session, &text).await.unwrap(), ["1", "2"], "{step}");
        }
    });
}

#[test]
fn nested_calls_do_not_grow_exponentially() {
    with_session(async |session| {
        for pattern in [
            "nullif($x, 10)",
            "nvl($x, 10)",
            "CASE $x WHEN 0 THEN 0 WHEN 1 THEN 1 ELSE 2 END",
            "decode($x, 0, 0, 1, 1, 2)",
            "if(id >= 0, abs($x), 0)",
            "if($x BETWEEN 1 AND 1, 1, 0)",
            "if($x IN (id + 5, id + 6, 1), 1, 0)",
            "int(if($x = 1, id > 0, id > 5))",
        ] {
            let text = format!("SELECT {} AS x FROM range(2)", nested("id", pattern, 32));
            assert_eq!(values(session, &text).await.unwrap(), ["0", "1"], "{pattern}");
        }
    });
}

#[test]
fn lateral_aliases_and_aggregates_in_order_by_are_resolved_once() {
    with_session(async |session| {
        let aliases: String = (1..=40).map(|at| format!(", a{0} + a{0} AS a{at}", at - 1)).collect();
        let text = format!("SELECT a40 FROM (SELECT id AS a0{aliases} FROM range(1, 2))");
        assert_eq!(values(session, &text).await.unwrap(), [(1i64 << 40).to_string()]);

        let text = nested("range(1)", "(SELECT id FROM $x GROUP BY id ORDER BY count(*))", 30);
        assert_eq!(values(session, &format!("SELECT * FROM {text}")).await.unwrap(), ["0"]);
    });
}

#[test]
fn plans_that_double_are_refused() {
    with_session(async |session| {
        for step in [
            "SELECT * FROM $t UNION ALL SELECT * FROM $t",
            "SELECT a.id FROM $t a JOIN $t b ON a.id = b.id",
            "SELECT id FROM $t WHERE id IN (SELECT id FROM $t)",
            "SELECT (SELECT max(id) FROM range(3) WHERE id < t.id) AS id FROM $t t",
            "SELECT struct(id AS a, id AS b) AS id FROM $t",
        ] {
            let error =
                values(session, &chain("SELECT id FROM range(1)", step, 40, "SELECT * FROM $t")).await.unwrap_err();
            assert_eq!(error.class(), Some("PLAN_TOO_LARGE"), "{step}: {error}");
        }
    });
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

#[test]
fn random_values_are_computed_once_and_for_each_row() {
    with_session(async |session| {
        for condition in [
            "count(*) BETWEEN 1 AND 999 FROM (SELECT id % 1000 AS k FROM range(50000) GROUP BY 1) WHERE rand() < 0.5",
            "min(n) = 20 FROM (SELECT count(*) AS n FROM range(1000) GROUP BY id % 50) WHERE rand() < 0.5",
            "count(id + 1) FILTER (WHERE rand() < 0.5) > 2000 FROM range(5000)",
            "max(n) > 300 FROM (SELECT count(*) OVER (PARTITION BY int(rand() * 2)) AS n FROM range(1000))",
            "count(DISTINCT a[0]) > 1 FROM (SELECT transform(array(1), x -> rand()) AS a FROM range(100))",
            "max(r) < 0.5 FROM (SELECT r FROM (SELECT rand(1) AS r FROM range(1000)) ORDER BY r LIMIT 20)",
            "every(n = 99 - id) FROM (SELECT id, monotonically_increasing_id() AS n FROM (SELECT id FROM range(100) ORDER BY id DESC))",
            "every(r = s) FROM (SELECT rand() AS r, r AS s FROM range(100))",
            "count(*) > 0 FROM range(1000) WHERE int(rand() * 4) IN (0, 1, 5, 6) AND int(rand() * 4) IN (2, 3, 7, 8)",
            "max(b) = 0 FROM (SELECT int(rand() * 2) AS a, int(rand() * 2) AS b FROM range(1000) ORDER BY a, b LIMIT 50)",
        ] {
            assert_eq!(values(session, &format!("SELECT {condition}")).await.unwrap(), ["true"], "{condition}");
        }
    });
}
