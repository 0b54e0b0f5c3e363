//! Intervals keep their fields, such as HOUR, as they do in Spark 3.5.

use crate::session::{query, rows, session};

#[tokio::test]
async fn lambdas_and_implicit_casts_keep_the_fields_of_intervals() {
    let session = session(None);
    for (text, expected) in [
        ("typeof(transform(array(h), x -> x))", "array<interval hour>"),
        ("typeof(transform(array(1), x -> h))", "array<interval hour>"),
        ("typeof(aggregate(array(1), h, (x, y) -> x))", "interval hour"),
        ("typeof(zip_with(array(1), array(h), (x, y) -> y))", "array<interval hour>"),
        ("typeof(transform_values(map(1, h), (k, v) -> v))", "map<int,interval hour>"),
        ("typeof(filter(array(h), x -> true))", "array<interval hour>"),
        ("transform(array(h), x -> string(x))", "[INTERVAL '01' HOUR]"),
        ("transform(array(h), x -> CAST(x AS INT))", "[1]"),
        ("concat(h, 'x'), upper(INTERVAL '2' YEAR), length(h)", "INTERVAL '01' HOURx|INTERVAL '2' YEAR|18"),
        (
            "concat_ws(',', h), coalesce(h, 'x'), array(h, 'x')",
            "INTERVAL '01' HOUR|INTERVAL '01' HOUR|[INTERVAL '01' HOUR, x]",
        ),
        ("CASE WHEN h IS NOT NULL THEN h ELSE 'x' END", "INTERVAL '01' HOUR"),
    ] {
        let relation = query(&format!("SELECT {text} FROM VALUES (INTERVAL '1' HOUR) t (h)"));
        assert_eq!(rows(&session, &relation).await.unwrap(), [expected], "{text}");
    }
    let union = query("SELECT max(a) FROM (SELECT INTERVAL '1' HOUR a UNION ALL SELECT 'A')");
    assert_eq!(rows(&session, &union).await.unwrap(), ["INTERVAL '01' HOUR"]);
}
