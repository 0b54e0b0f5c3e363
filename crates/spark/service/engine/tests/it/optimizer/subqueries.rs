//! The plans of subqueries. The golden corpus has their results.

use super::{plan, run, values, with_session};

#[test]
fn subqueries_join_on_keys_and_read_the_outer_query_again_only_for_a_domain() {
    with_session(async |session| {
        for table in ["a", "b", "inner_rows"] {
            let rows = "SELECT id AS k, id % 3 AS x, double(id) AS d FROM range(0, 9, 1, 1)";
            run(session, &format!("CREATE TABLE {table} USING parquet AS {rows}")).await.unwrap();
        }

        for (condition, outer_scans) in [
            ("EXISTS (SELECT * FROM $ WHERE k = a.k AND x <> b.x)", 1),
            ("NOT EXISTS (SELECT x FROM $ WHERE d = a.d GROUP BY x HAVING count(*) > 1)", 1),
            ("(a.x = 1 OR a.k IN (SELECT x FROM $) OR EXISTS (SELECT 1 FROM $ WHERE k = b.x))", 1),
            ("(a.k, b.x) IN (SELECT k, x FROM $)", 1),
            ("a.k NOT IN (SELECT x FROM $)", 1),
            ("a.k NOT IN (SELECT x FROM $ WHERE k = b.k)", 1),
            ("a.d < (SELECT 0.2 * avg(d) FROM $ WHERE k + 1 = a.k)", 1),
            ("0 = (SELECT count(*) FROM $ WHERE k = a.k AND x = 1 OR k = a.k AND d > 2)", 1),
            ("0 < (SELECT count(*) FROM $ p, $ q WHERE p.k = a.k AND q.k = a.k)", 1),
            ("a.k = (SELECT k FROM $ WHERE x = a.x ORDER BY d LIMIT 1)", 1),
            ("1 = (SELECT count(*) FROM $ WHERE x = a.x AND k < b.k)", 2),
        ] {
            let text =
                format!("SELECT a.k, b.d FROM a, b WHERE {} AND a.k = b.k", condition.replace('$', "inner_rows"));
            let plan = plan(session, &text).await;
            assert!(
                !["CrossJoin", "NestedLoopJoin", "RangeJoin"].iter().any(|join| plan.contains(join)),
                "{text}\n{plan}"
            );
            assert_eq!(plan.lines().filter(|line| line.contains("/a/part")).count(), outer_scans, "{text}\n{plan}");
        }

        let text = "SELECT input_file_name() LIKE '%/a/part%' FROM a WHERE EXISTS (SELECT 1 FROM b WHERE k = a.k + 8 AND x <> a.x)";
        assert_eq!(values(session, text).await.unwrap(), ["true"]);
    });
}

#[test]
fn only_equal_aggregations_are_shared() {
    with_session(async |session| {
        for (value, query, result, uses) in [
            ("id", "SELECT count(*) FROM c a JOIN c b ON a.k = b.k + 1 AND a.n > b.n", "9", 2),
            ("id", "SELECT k FROM c WHERE n = (SELECT max(n) FROM c)", "9", 2),
            ("id", "SELECT b.n - a.n FROM c a, c b WHERE a.k = 1 AND b.k = 2", "500", 0),
            ("id + floor(rand())", "SELECT k FROM c WHERE n = (SELECT max(n) FROM c)", "9", 2),
        ] {
            let text =
                format!("WITH c AS (SELECT id % 10 AS k, sum({value}) AS n FROM range(5000) GROUP BY 1) {query}");
            assert_eq!(values(session, &text).await.unwrap(), [result]);
            assert_eq!(plan(session, &text).await.matches("SharedExec: 0").count(), uses, "{text}");
        }

        // Random values are shared only among the reads of one definition.
        let random = "(SELECT sum(rand()) FROM range(5000))";
        assert_eq!(values(session, &format!("SELECT count(*) FROM ({random} UNION {random})")).await.unwrap(), ["2"]);
    });
}
