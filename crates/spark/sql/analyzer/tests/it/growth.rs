//! Tests of the size of plans and of how often they evaluate an expression, which the golden corpus cannot check.

use andiron_analyzer::ResolverSession;
use andiron_values::SparkError;

use crate::session::{query, rows, session};

/// Runs a test in ANSI mode, on a stack as large as those of the server's threads.
fn with_session(test: impl AsyncFnOnce(&ResolverSession) + Send + 'static) {
    const STACK_BYTES: usize = 8 << 20;
    let run = move || {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).thread_stack_size(STACK_BYTES).enable_all().build().unwrap();
        let session = session(None);
        session.conf().insert("spark.sql.ansi.enabled", "true");
        runtime.block_on(test(&session));
    };
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(run).unwrap().join().unwrap();
}

async fn values(session: &ResolverSession, text: &str) -> Result<Vec<String>, SparkError> {
    rows(session, &query(text)).await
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

/// Each of these has billions of matching pairs.
#[test]
fn tests_of_existence_do_not_visit_all_matches() {
    with_session(async |session| {
        for (condition, count) in [
            ("t.id % 4 IN (SELECT id % 2 FROM range(200000))", "100000"),
            ("NOT EXISTS (SELECT 1 FROM range(200000) WHERE id > t.id)", "1"),
        ] {
            let text = format!("SELECT count(*) FROM range(200000) t WHERE {condition}");
            assert_eq!(values(session, &text).await.unwrap(), [count]);
        }
    });
}
