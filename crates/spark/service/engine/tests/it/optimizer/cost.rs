//! Tests of the plans that statistics decide.

use andiron_values::seeded::{Random, seeds};

use super::{plan, run, values, with_memory, with_session};
use andiron_engine::Session;

/// The name, rows and format of each table. The first two are large enough for statistics to be used.
const TABLES: [(&str, usize, &str); 5] = [
    ("sales", 12_000, "parquet"),
    ("returns", 9_000, "delta"),
    ("items", 600, "parquet PARTITIONED BY (p)"),
    ("days", 200, "delta PARTITIONED BY (p)"),
    ("shops", 20, "parquet"),
];

/// Creates the tables, and for each a view `plain_NAME` with the same rows and no statistics.
async fn create_tables(session: &Session) {
    for (name, rows, format) in TABLES {
        let number = |seed: usize, values: usize| format!("nullif(pmod(hash(id, {rows}, {seed}), {values}), 7)");
        let (a, b, c) = (number(1, rows), number(2, rows.min(600)), number(3, 20));
        let columns = format!(
            "int(id) AS id, {a} AS a, {b} AS b, {c} AS c, date_add(DATE'2020-01-01', {a}) AS day, string({a}) AS text,
            ({a} - 10) * 281474976710657 AS wide, int(id % 3) AS p"
        );
        let view = format!("CREATE TEMPORARY VIEW plain_{name} AS SELECT {columns} FROM range({rows})");
        run(session, &view).await.unwrap();
        let padded = format!("SELECT md5(string(id)) AS padding, * FROM plain_{name}");
        run(session, &format!("CREATE TABLE {name} USING {format} AS {padded}")).await.unwrap();
    }
}

/// The joins, key filters and tables of a plan, from the top. The build side of a join comes before its probe side.
async fn shape(session: &Session, text: &str) -> String {
    let word = |line: &str| {
        let table = TABLES.iter().map(|(name, ..)| *name).find(|name| line.contains(&format!("/{name}/")));
        let kind = line.split("join_type=").nth(1).and_then(|rest| rest.split(',').next()).unwrap_or_default();
        Some(match line.trim_start().split(':').next()? {
            "SpillingHashJoinExec" if line.contains("CollectLeft") => format!("broadcast({kind})"),
            "SpillingHashJoinExec" | "HashJoinExec" => format!("hash({kind})"),
            "CrossJoinExec" | "SpillingCrossJoinExec" | "NestedLoopJoinExec" => "product".to_owned(),
            "RangeJoinExec" => format!("range({kind})"),
            "KeyFilterExec" => "filtered".to_owned(),
            "ExpandExec" => "expand".to_owned(),
            _ => table?.to_owned(),
        })
    };
    plan(session, text).await.lines().filter_map(word).collect::<Vec<_>>().join(" ")
}

/// Checks that a query has the same rows with and without statistics. `$` comes before the name of each table.
async fn assert_same_rows(session: &Session, text: &str) -> usize {
    let mut results = Vec::new();
    for text in [text.replace('$', ""), text.replace('$', "plain_")] {
        let mut rows = values(session, &text).await.unwrap_or_else(|error| panic!("{text}: {error}"));
        rows.sort_unstable();
        results.push(rows);
    }
    assert!(results[0] == results[1], "{text}: {} rows, not {}", results[0].len(), results[1].len());
    results[0].len()
}

#[test]
fn small_and_selective_inputs_are_built_and_filter_the_others() {
    with_session(async |session| {
        create_tables(session).await;
        for (from, expected) in [
            ("sales s JOIN shops h ON s.c = h.id", "broadcast(Inner) shops filtered sales"),
            ("shops h JOIN returns r ON r.c = h.id", "broadcast(Inner) shops filtered returns"),
            ("sales s JOIN items i ON s.b = i.id WHERE s.id < 9", "broadcast(Inner) sales filtered items"),
            ("sales s LEFT JOIN shops h ON s.c = h.a", "broadcast(Right) shops sales"),
            ("sales s SEMI JOIN shops h ON s.c = h.id", "broadcast(RightSemi) shops filtered sales"),
            ("sales s ANTI JOIN shops h ON s.c = h.id", "broadcast(RightAnti) shops sales"),
            ("shops h ANTI JOIN sales s ON s.c = h.id", "broadcast(LeftAnti) shops filtered sales"),
            ("sales s JOIN shops h ON s.c <=> h.a", "broadcast(Inner) shops sales"),
            ("sales s JOIN shops h ON s.c + h.id < 9", "product shops sales"),
            ("sales s JOIN shops h ON s.c < h.id", "range(Inner) shops sales"),
            ("shops h LEFT JOIN sales s ON s.c BETWEEN h.id - 1 AND h.id", "range(Left) shops sales"),
            (
                "sales s, shops h WHERE (s.c = h.id AND s.a + h.a > 5) OR (h.id = s.c AND s.b < h.b)",
                "broadcast(Inner) shops filtered sales",
            ),
            (
                "returns r, items i, sales s WHERE r.id = s.id AND s.b = i.id AND i.c = 3",
                "broadcast(Inner) broadcast(Inner) items filtered sales filtered returns",
            ),
            ("(SELECT b, c FROM sales GROUP BY ROLLUP(b, c))", "expand sales"),
        ] {
            assert_eq!(shape(session, &format!("SELECT count(*) FROM {from}")).await, expected, "{from}");
        }
    });
}

#[test]
fn rows_are_grouped_before_a_join_that_adds_their_keys() {
    with_session(async |session| {
        create_tables(session).await;
        let calls =
            "count(*), count(s.a), sum(decimal(s.a)), sum(s.wide % 9), min(s.text), max(s.day) FILTER (WHERE s.p = 1)";
        session.conf().insert("spark.sql.ansi.enabled", "false");
        for rest in ["GROUP BY i.p", "AND s.p < i.c GROUP BY i.p, s.p"] {
            let text = format!("SELECT string(struct(i.p, {calls})) FROM $sales s JOIN $items i ON s.b = i.a {rest}");
            let plan = plan(session, &text.replace('$', "")).await;
            assert!(plan.split_once("JoinExec").unwrap().1.contains("AggregateExec"), "{plan}");
            assert!(assert_same_rows(session, &text).await > 0);
        }
    });
}

#[test]
fn joins_that_test_for_a_match_do_not_visit_all_matches() {
    with_session(async |session| {
        // Each of these joins has billions of matches.
        let rows = "SELECT id, nullif(id % 3, 2) AS k FROM range(300000)";
        run(session, &format!("CREATE TEMPORARY VIEW plain_sales AS {rows}")).await.unwrap();
        run(session, &format!("CREATE TABLE sales USING parquet AS {rows}")).await.unwrap();

        for (from, count) in [
            ("(SELECT k FROM $ INTERSECT SELECT k FROM $)", "3"),
            ("(SELECT k FROM $ EXCEPT SELECT k * 2 FROM $)", "1"),
            ("$ a SEMI JOIN $ b USING (k)", "200000"),
            ("$ a SEMI JOIN $ b ON a.id % 2 = b.id % 2", "300000"),
            ("$ a ANTI JOIN $ b ON a.k = b.k AND b.id > a.id", "100002"),
            ("$ a SEMI JOIN $ b ON a.k <=> b.k AND a.id > b.id", "299997"),
            ("$ a SEMI JOIN $ b ON a.k = b.k AND a.id <> b.id", "200000"),
            ("$ WHERE k NOT IN (SELECT k FROM $ WHERE k = 0)", "100000"),
            ("$ a WHERE id < 3 OR EXISTS (SELECT 1 FROM $ b WHERE a.k = b.k)", "200001"),
        ] {
            for table in ["sales", "plain_sales"] {
                let text = format!("SELECT count(*) FROM {}", from.replace('$', table));
                let plan = plan(session, &text).await;
                assert!(plan.rsplit_once("JoinExec").unwrap().1.contains("AggregateExec"), "{text}\n{plan}");
                assert_eq!(values(session, &text).await.unwrap(), [count], "{text}");
            }
        }
    });
}

#[test]
fn connected_tables_without_statistics_have_no_cross_product() {
    with_session(async |session| {
        let text = "SELECT count(*) FROM range(5) a CROSS JOIN range(6) b
            JOIN range(7) c ON a.id = c.id AND b.id = c.id AND 9 / (a.id - b.id + 1) > c.id";
        assert_eq!(shape(session, text).await, "hash(Inner) hash(Inner)");
        assert_eq!(values(session, text).await.unwrap(), ["5"]);
    });
}

#[test]
fn a_join_condition_may_start_with_a_constant() {
    with_session(async |session| {
        for (condition, count) in
            [("b.id = 1 AND 1 = b.id", "1"), ("b.id >= 1 AND 1 < b.id", "2"), ("b.id <= 1 AND 1 > b.id", "1")]
        {
            let right = "range(4) b JOIN range(4) c ON b.id = c.id";
            let text = format!("SELECT count(c.id) FROM range(4) a LEFT JOIN ({right}) ON a.id = b.id AND {condition}");
            assert_eq!(values(session, &text).await.unwrap(), [count], "{condition}");
        }
    });
}

#[test]
fn only_null_safe_keys_match_null() {
    with_session(async |session| {
        run(session, "CREATE TEMPORARY VIEW t AS SELECT * FROM VALUES (NULL, 1), (2, NULL) v(k, x)").await.unwrap();
        for rest in
            ["a.k <=> b.k WHERE a.x = b.x", "a.k <=> b.k JOIN t c ON b.x = c.x", "a.x = b.x JOIN t c ON b.k <=> c.k"]
        {
            let text = format!("SELECT a.x FROM t a JOIN t b ON {rest}");
            assert_eq!(values(session, &text).await.unwrap(), ["1"], "{rest}");
        }
    });
}

#[test]
fn plans_by_cost_keep_the_order_of_rows_and_of_evaluation() {
    with_session(async |session| {
        create_tables(session).await;
        let expected = values(session, "SELECT id FROM sales WHERE id < 50 AND b + c IS NOT NULL").await.unwrap();
        let joined = "SELECT s.id FROM items i, sales s, shops h WHERE s.b = i.id AND s.c = h.id AND s.id < 50";
        assert_eq!(values(session, joined).await.unwrap(), expected);

        // Only the join with the larger table removes the rows in which the divisor is 0.
        let guarded = "SELECT s.id FROM $sales s JOIN $returns r ON s.id = r.id AND s.c > r.c
            JOIN $shops h ON s.c = h.id AND h.id < 3 AND s.a / h.id > 1 ORDER BY 1";
        assert!(assert_same_rows(session, guarded).await > 0);
    });
}

#[test]
fn a_broadcast_side_that_is_larger_than_estimated_spills() {
    with_memory(Some(8 << 20), async |session| {
        let rows = "SELECT id, id * 0 AS zero, concat('the value of ', id) AS v FROM range(150000)";
        run(session, &format!("CREATE TABLE sales USING parquet AS {rows}")).await.unwrap();
        let most = "SELECT * FROM sales WHERE id >= 10 AND v LIKE '%t%' AND v LIKE '%h%' AND v LIKE '%e%'";

        for (join, key, count) in [
            ("JOIN", "id", "149990"),
            ("FULL JOIN", "id", "150000"),
            ("ANTI JOIN", "id", "10"),
            ("LEFT JOIN", "zero", "299989"),
            ("SEMI JOIN", "zero", "1"),
        ] {
            let text = format!("SELECT count(*) FROM sales a {join} ({most}) b ON a.id = b.{key} AND a.v <= b.v");
            assert!(shape(session, &text).await.starts_with("broadcast"), "{text}");
            assert_eq!(values(session, &text).await.unwrap(), [count], "{text}");
        }
    });
}

fn pick<'t>(random: &mut Random, choices: &[&'t str]) -> &'t str {
    choices[random.below(choices.len())]
}

/// A table, or a filter, aggregation, union or limit of one.
fn random_input(random: &mut Random, tables: &[&str]) -> String {
    let columns = "id, a, b, c, p, day, text, wide";
    let table = format!("SELECT {columns} FROM ${}", pick(random, tables));
    match random.below(9) {
        0..4 => format!("{table} WHERE {}", pick(random, &["c < 9", "id < 150", "p = 1", "text LIKE '%1%'", "c = 2"])),
        4 => format!("{table} UNION ALL SELECT {columns} FROM $shops"),
        5 => format!("{table} ORDER BY id LIMIT 300"),
        6 => format!(
            "SELECT min(id) id, a, max(b) b, int(count(*)) c, p, day, text, wide FROM ({table}) GROUP BY a, p, day, text, wide"
        ),
        _ => table,
    }
}

/// Joins of two to six inputs. The key of each new input is nearly unique, so that the result stays small.
fn random_query(random: &mut Random) -> String {
    let tables = TABLES.map(|(name, ..)| name);
    let (mut from, mut visible) = (format!("({}) t0", random_input(random, &tables[..2])), vec!["t0"]);
    for new in ["t1", "t2", "t3", "t4", "t5"].into_iter().take(1 + random.below(5)) {
        let (old, other) = (pick(random, &visible), pick(random, &visible));
        let keys = ["a = #.id", "b = #.id", "c = #.id", "p = #.id", "id = #.a", "b + 1 = #.id", "a <=> #.a"];
        let typed = ["day = #.day", "text = #.text", "wide = #.wide"];
        let key = pick(random, &[&keys[..], &typed].concat());
        let condition = match random.below(3) {
            0 => format!("{old}.{key} AND {other}.{}", pick(random, &["p = #.p", "c <= #.c", "c + #.c > 9"])),
            _ => format!("{old}.{key}"),
        };

        let kind = if random.one_in(3) { pick(random, &["LEFT", "RIGHT", "FULL", "SEMI", "ANTI"]) } else { "INNER" };
        from += &format!(" {kind} JOIN ({}) {new} ON {}", random_input(random, &tables), condition.replace('#', new));
        if !matches!(kind, "SEMI" | "ANTI") {
            visible.push(new);
        }
    }

    let (last, ids) = (pick(random, &visible), visible.join(".id, "));
    if random.one_in(4) {
        let table = pick(random, &tables);
        from += &format!(" WHERE t0.p = 0 OR EXISTS (SELECT 1 FROM ${table} e WHERE e.a = {last}.b)");
    }
    let keys = format!("t0.c, {last}.text");
    let by_keys = |calls, sets| format!("SELECT concat_ws('|', {keys}, {calls}) FROM {from} GROUP BY {keys} {sets}");
    match random.below(6) {
        0 => format!("SELECT string(array({ids}.id)) FROM {from}"),
        1 => by_keys("grouping_id(), avg(t0.a), count(DISTINCT t0.b)", pick(random, &["WITH ROLLUP", "WITH CUBE"])),
        2 => by_keys("sum(t0.a), count(*), min(t0.b)", ""),
        3 => by_keys("count(DISTINCT t0.text)", ""),
        _ => format!("SELECT string(array({ids}.id)) FROM {from} ORDER BY t0.a"),
    }
}

#[test]
fn random_joins_have_the_rows_of_the_plans_as_written() {
    with_session(async |session| {
        create_tables(session).await;
        let seeds = seeds(24);
        let mut with_rows = 0;
        for seed in seeds.clone() {
            with_rows += u64::from(assert_same_rows(session, &random_query(&mut Random(seed))).await > 0);
        }
        assert!(with_rows >= (seeds.end - seeds.start) / 2, "only {with_rows} queries have rows");
    });
}
