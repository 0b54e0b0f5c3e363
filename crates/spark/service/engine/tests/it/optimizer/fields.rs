//! Tests of the fields of null structs in scans and writers.

use super::{plan, run, values, with_session};

/// The second row is null, with values below it that violate the rules of a table.
const ROWS: &str = "SELECT id, CASE WHEN id <> 1 THEN s END AS s FROM (
    SELECT id, named_struct('n', if(id = 1, 1000, id), 'text', if(id = 1, 'too long', 'a')) AS s FROM range(0, 3, 1, 1))";

#[test]
fn a_parquet_scan_filters_and_selects_fields() {
    with_session(async |session| {
        run(session, &format!("CREATE TABLE t USING parquet AS SELECT named_struct('s', s) AS o FROM ({ROWS})"))
            .await
            .unwrap();
        let text = "SELECT o.s.text FROM t WHERE o.s.n > 0";
        assert_eq!(values(session, text).await.unwrap(), ["a"]);

        let plan = plan(session, text).await;
        let scan = plan.lines().find(|line| line.contains("DataSourceExec")).unwrap();
        assert!(scan.contains("projection=[get_field(o@0, s, text)"), "{plan}");
        assert!(scan.contains("predicate=get_field(o@0, s, n) > 0") && !plan.contains("FilterExec"), "{plan}");
    });
}

#[test]
fn required_fields_of_a_null_struct_are_neither_written_nor_read() {
    with_session(async |session| {
        let create = "CREATE TABLE t (id BIGINT, s STRUCT<n: BIGINT NOT NULL, text: VARCHAR(2) NOT NULL>) USING delta";
        run(session, create).await.unwrap();
        run(session, "ALTER TABLE t ADD CONSTRAINT small CHECK (coalesce(s.n, 0) < 10)").await.unwrap();
        run(session, &format!("INSERT INTO t {ROWS}")).await.unwrap();

        for (text, expected) in [
            ("SELECT id FROM t WHERE s.n IS NULL", "1"),
            ("SELECT id FROM t WHERE s.n = 0", "0"),
            ("SELECT count(s.text) FROM t", "2"),
        ] {
            assert_eq!(values(session, text).await.unwrap(), [expected], "{text}");
        }
    });
}
