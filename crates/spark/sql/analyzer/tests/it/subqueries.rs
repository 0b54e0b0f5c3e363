//! Tests of subqueries, windows and lateral aliases whose parts must not be copied or merged.

use crate::session::{query, rows, session};

/// The sorted rows of a query, or its error.
async fn answer(text: &str) -> String {
    match rows(&session(None), &query(text)).await {
        Ok(mut all) => {
            all.sort();
            all.join(" ")
        }
        Err(error) => error.to_string(),
    }
}

async fn check(cases: &[(&str, &str)]) {
    for (text, expected) in cases {
        assert_eq!(answer(text).await, *expected, "{text}");
    }
}

async fn check_errors(texts: &[&str], expected: &str) {
    for text in texts {
        let error = answer(text).await;
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[tokio::test]
async fn equal_subqueries_draw_their_own_values() {
    check(&[
        ("select (select rand()) = (select rand())", "false"),
        ("select a = b, b = c from (select (select uuid()) a, (select uuid()) b, (select uuid()) c)", "false|false"),
        ("select count(*) from range(3) where (select rand()) = (select rand())", "0"),
        ("select count(*), (select rand()) = (select rand()) from range(3)", "3|false"),
        ("select (select rand(1)) = (select rand(1))", "true"),
        ("select a = b from (select (select rand()) a, a b)", "true"),
        ("with r as (select rand() x) select (select x from r) = (select x from r)", "true"),
    ])
    .await;
    let in_join = "select * from range(2) a left join range(2) b on (select rand()) < (select rand())";
    check_errors(&[in_join], "two equal subqueries with random values").await;
}

#[tokio::test]
async fn equal_windows_draw_their_own_keys() {
    for list in [
        "row_number() over (order by rand()) x, row_number() over (order by rand()) y from range(50)",
        "row_number() over w x, row_number() over w y from range(50) window w as (order by rand())",
        "sum(id) over w x, sum(id) over w y from range(50) window w as (partition by int(rand() * 9))",
    ] {
        assert_eq!(answer(&format!("select any(x <> y) from (select {list})")).await, "true", "{list}");
    }
    check(&[
        // `lag` with a default is two calls over one window.
        (
            "select count(x), count_if(x < 0) from (select lag(id, 1, -1) over (order by rand()) x from range(50))",
            "50|1",
        ),
        ("select any(x <> y) from (select row_number() over (order by rand()) x, x y from range(50))", "false"),
    ])
    .await;
}

#[tokio::test]
async fn in_of_several_columns_draws_its_subquery_once() {
    // The row is equal or has a null, so the test is never false.
    let one_row = "select * from values (1, 1), (1, null) t (x, y) order by rand() limit 1";
    for _ in 0..24 {
        assert_ne!(answer(&format!("select (1, 1) in ({one_row})")).await, "false");
        assert_eq!(answer(&format!("select id from range(1, 2) where (id, id) not in ({one_row})")).await, "");
    }
}

#[tokio::test]
async fn correlated_random_values_are_not_copied() {
    let nullable = "select nullif(z.id, 3) from range(9) z where z.id >= o.id and rand() < 2";
    let compared = "select (select max(z.id) from range(5) z where z.id <= x)";
    check_errors(
        &[
            &format!("select id from range(3) o where id not in ({nullable})"),
            &format!("select id in ({nullable}) from range(3) o"),
            &format!(
                "select * from range(2) o, lateral ({compared} from (select rand() x from range(3) where id > o.id))"
            ),
        ],
        "a random value in a correlated subquery",
    )
    .await;
    check(&[(&format!("select id from range(3) o where id in ({nullable})"), "0 1 2")]).await;
}

#[tokio::test]
async fn copies_of_a_correlated_relation_choose_the_same_ties() {
    let found = "select x, (select max(z.id) from range(9) z where z.id <= x) found";
    let tied = "from range(40000) where id % 2 = o.id";
    for chosen in [
        format!("select id x {tied} order by id % 7 limit 3"),
        format!("select x from (select id x, row_number() over (order by id % 7) n {tied}) where n <= 3"),
    ] {
        let text = format!("select x, found from range(2) o, lateral ({found} from ({chosen}))");
        assert_eq!(answer(&text).await, "0|0 14|8 21|8 28|8 35|8 7|7", "{chosen}");
    }
}

#[tokio::test]
async fn a_lateral_alias_has_the_value_of_its_element() {
    let sets = "select id x, x + 1 y from range(1, 3) group by rollup(id, id + 1)";
    check(&[
        (sets, "1|2 1|2 2|3 2|3 NULL|NULL"),
        ("select x = y from (select randstr(9, 1) x, x y from range(1) group by id)", "true"),
        ("select x = y from (select randstr(9) x, x y from range(1))", "true"),
    ])
    .await;
    let refused = [
        "select id x, id y, y z from range(2) group by rollup(x, y)",
        "select randstr(9) x, x y from range(2) group by id",
        "select uniform(0, 9) x, x y, count(*) from range(2)",
    ];
    check_errors(&refused, "a lateral column alias").await;
}

#[tokio::test]
async fn only_having_can_aggregate_outer_columns() {
    let refused = [
        "select (select max(t.id)) from range(3) t",
        "select * from range(3) t where exists (select 1 from range(2) u group by u.id having max(t.id) > 1)",
        "select * from range(3) t, lateral (select count(*) filter (where t.id > 1) from range(2) u)",
    ];
    check_errors(&refused, "CORRELATED_REFERENCE").await;
    let having =
        "select id % 2 from range(3) t group by 1 having exists (select 1 from range(1) u where max(t.id) > 1)";
    check(&[(having, "0")]).await;
}

#[tokio::test]
async fn having_prefers_a_key_of_using_to_an_alias() {
    for keys in ["1, t.id", "u.id, t.id"] {
        let text =
            format!("select u.id as id from range(3) t left join range(2) u using (id) group by {keys} having id > 0");
        assert_eq!(answer(&text).await, "1 NULL", "{keys}");
    }
}

#[tokio::test]
async fn a_correlated_subquery_takes_both_zeros_for_one_value_as_in_spark() {
    let text = "select * from values (0.0D), (-0.0D) v (x), lateral (select string(x) from range(5, 6) where x < id)";
    check(&[(text, "-0.0|0.0 0.0|0.0")]).await;
}

#[tokio::test]
async fn a_star_in_a_function_has_columns_of_any_name() {
    check(&[("select to_json(struct(*)) from (select 1 a, 2 __andiron_file)", r#"{"a":1,"__andiron_file":2}"#)]).await;
}
