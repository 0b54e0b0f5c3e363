//! The joins that Spark 3.5 rejects with `spark.sql.crossJoin.enabled=false`.

use crate::session::{query, rows, session};

#[tokio::test]
async fn only_a_join_that_nothing_relates_is_an_implicit_product() {
    let session = session(None);
    session.conf().insert("spark.sql.crossJoin.enabled", "false");
    for (from, count) in [
        ("a JOIN b", None),
        ("a JOIN b WHERE x > 0", None),
        ("a JOIN b ON x > 0", None),
        ("a LEFT JOIN b ON x > 0", None),
        ("a FULL JOIN b ON true", None),
        ("a JOIN b JOIN c ON x = z", None),
        ("a JOIN b WHERE x = y", Some("2")),
        ("a JOIN b WHERE x < y", Some("1")),
        ("(SELECT x + y AS total FROM a JOIN b) WHERE total = 1", Some("2")),
        ("a JOIN b JOIN c ON x = z AND y = z", Some("2")),
        ("a JOIN b JOIN c WHERE x = z AND y = z", Some("2")),
        ("a SEMI JOIN b", Some("2")),
        ("a CROSS JOIN b", Some("4")),
    ] {
        let tables = ["a (x)", "b (y)", "c (z)"].map(|table| format!("{table} AS (SELECT * FROM range(2))")).join(", ");
        let outcome = rows(&session, &query(&format!("WITH {tables} SELECT count(*) FROM {from}"))).await;
        match count {
            Some(count) => assert_eq!(outcome.unwrap(), [count], "{from}"),
            None => assert!(outcome.unwrap_err().message().contains("implicit cartesian product"), "{from}"),
        }
    }
}
