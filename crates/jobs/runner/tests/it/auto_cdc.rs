//! AUTO CDC across crashes, changes of its flow and rewinds. `tests/compat/jobs/test_auto_cdc.py` has the generated histories.

use crate::job::{Job, full_refresh, rewind_all, time_between_batches};

const TYPE_2: &str = "STORED AS SCD TYPE 2";

async fn job_with(events: &str) -> Job {
    let job = Job::new();
    job.sql("CREATE TABLE events (id INT, lsn INT, name STRING) USING delta").await;
    insert(&job, events).await;
    job
}

async fn insert(job: &Job, events: &str) {
    job.sql(&format!("INSERT INTO events VALUES {events}")).await;
}

fn flow(table: &str, clauses: &str) -> String {
    format!(
        "CREATE STREAMING TABLE {table} FLOW AUTO CDC FROM STREAM events KEYS (id) APPLY AS DELETE WHEN name IS NULL
         SEQUENCE BY lsn COLUMNS * EXCEPT (lsn) {clauses};"
    )
}

async fn rows(job: &Job, table: &str) -> Vec<String> {
    job.sql(&format!("SELECT * EXCEPT (__spark_autocdc_metadata) FROM {table}")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_that_ends_between_the_two_tables_is_harmless() {
    for (clauses, expected) in [("", &["1 a"][..]), (TYPE_2, &["1 a 1 3", "1 a 5 NULL", "1 b 3 5", "2 c 1 4"])] {
        let job = job_with("(1, 1, 'a'), (1, 5, 'a'), (2, 1, 'c'), (3, 9, NULL)").await;
        job.run_pipeline(&flow("t", clauses)).await.unwrap();
        insert(&job, "(1, 3, 'b'), (2, 4, NULL)").await;

        // The lease is checked before each commit. A planned batch runs again with fewer checks, so each number is tried twice.
        for attempt in 0..u32::MAX {
            *job.coordinator.checks_left.lock() = Some(attempt / 2);
            let Err(error) = job.run_pipeline(&flow("t", clauses)).await else { break };
            assert!(error.message().contains("the lease has ended"), "{error}");
        }
        let versions = job.sql(&format!("DESCRIBE HISTORY delta.`{}`", job.path("warehouse/t/_deleted_keys"))).await;
        assert!(versions.len() > 2, "no run has ended between the tables");

        *job.coordinator.checks_left.lock() = None;
        insert(&job, "(2, 2, 'c')").await;
        job.run_pipeline(&flow("t", clauses)).await.unwrap();
        assert_eq!(rows(&job, "t").await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rewind_forgets_events_and_a_full_refresh_allows_other_clauses() {
    for table in ["t", "iceberg.lake.t"] {
        let job = job_with("(1, 1, 'a')").await;
        let gold = format!("CREATE MATERIALIZED VIEW gold AS SELECT count(*) AS n FROM {table}");
        let text = flow(table, TYPE_2) + &gold;
        job.run_pipeline(&text).await.unwrap();
        let time_ms = time_between_batches();
        insert(&job, "(1, 2, 'b'), (1, 3, 'wrong')").await;
        job.run_pipeline(&text).await.unwrap();
        assert_eq!(job.sql("SELECT * FROM gold").await, ["3"]);

        job.rewind("first", time_ms).await.unwrap();
        assert_eq!(job.sql("SELECT * FROM gold").await, ["1"]);
        let corrected = text.replace("STREAM events", "(SELECT * FROM STREAM events WHERE lsn <> 3)");
        job.run_pipeline(&corrected).await.unwrap();
        assert_eq!(rows(&job, table).await, ["1 a 1 2", "1 b 2 NULL"]);
        assert_eq!(job.sql("SELECT * FROM gold").await, ["2"]);

        for (changed, class) in [
            (flow(table, ""), "SCD_TYPE_DRIFT"),
            (text.replace("BY lsn", "BY lsn, id"), "SEQUENCING_TYPE_DRIFT"),
            (text.replace("TYPE 2", "TYPE 2 TRACK HISTORY ON * EXCEPT (name)"), "TRACK_HISTORY_DRIFT"),
        ] {
            let error = job.run_pipeline(&changed).await.unwrap_err();
            assert_eq!(error.class(), Some(&*format!("AUTOCDC_INVALID_STATE.{class}")));
        }
        for _ in 0..2 {
            rewind_all(&[&job], 0, &full_refresh(&[])).await.unwrap();
            job.run_pipeline(&(flow(table, "") + &gold)).await.unwrap();
            assert_eq!(rows(&job, table).await, ["1 wrong"]);
            assert_eq!(job.sql("SELECT * FROM gold").await, ["1"]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_event_with_a_new_column_divides_an_older_row() {
    for table in ["t", "iceberg.lake.t"] {
        let job = job_with("(1, 1, 'a'), (1, 5, 'a')").await;
        job.run_pipeline(&flow(table, TYPE_2)).await.unwrap();
        insert(&job, "(1, 3, 'a')").await;
        let wider = flow(table, TYPE_2).replace("STREAM events", "(SELECT *, map('k', 1) AS tags FROM STREAM events)");
        job.run_pipeline(&wider).await.unwrap();
        assert_eq!(rows(&job, table).await, ["1 a 1 3 NULL", "1 a 3 5 {k: 1}", "1 a 5 NULL NULL"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_change_feed_of_one_target_fills_another() {
    let job = job_with("(1, 1, 'a'), (2, 1, 'b')").await;
    let text = flow("t (id INT, name STRING) TBLPROPERTIES (delta.enableChangeDataFeed = true)", "")
        + "CREATE TEMPORARY VIEW feed AS SELECT id, name, _change_type, _commit_version
           FROM STREAM t WITH (readChangeFeed = true) WHERE _change_type <> 'update_preimage';
           CREATE STREAMING TABLE copy FLOW AUTO CDC FROM STREAM feed KEYS (id)
           APPLY AS DELETE WHEN _change_type = 'delete' SEQUENCE BY _commit_version COLUMNS (id, name)";
    job.run_pipeline(&text).await.unwrap();
    let time_ms = time_between_batches();
    insert(&job, "(1, 2, 'c'), (2, 2, NULL)").await;
    job.run_pipeline(&text).await.unwrap();
    assert_eq!(rows(&job, "copy").await, ["1 c"]);

    job.rewind("first", time_ms).await.unwrap();
    assert_eq!(rows(&job, "copy").await, ["1 a", "2 b"]);
    job.run_pipeline(&text).await.unwrap();
    assert_eq!(rows(&job, "copy").await, ["1 c"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_second_table_is_compacted_and_can_still_go_back() {
    let job = job_with("(1, 1, 'a')").await;
    let text = format!("SET spark.databricks.delta.autoCompact.minNumFiles = 3; {}", flow("t", TYPE_2));
    let events = format!("delta.`{}`", job.path("warehouse/t/_deleted_keys"));
    let files = format!("SELECT count(*), count(DISTINCT name) FROM (SELECT input_file_name() AS name FROM {events})");
    job.run_pipeline(&text).await.unwrap();
    let time_ms = time_between_batches();
    for event in ["(1, 5, 'a')", "(1, 3, 'b')"] {
        insert(&job, event).await;
        job.run_pipeline(&text).await.unwrap();
    }
    assert_eq!(job.sql(&files).await, ["3 1"]);

    job.rewind("first", time_ms).await.unwrap();
    assert_eq!(job.sql(&files).await, ["1 1"]);
    job.run_pipeline(&text).await.unwrap();
    assert_eq!(rows(&job, "t").await, ["1 a 1 3", "1 a 5 NULL", "1 b 3 5"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rows_of_the_target_prevail_over_its_stored_events() {
    for table in ["t", "iceberg.lake.t"] {
        let job = job_with("(1, 2, 'a'), (1, 3, 'a'), (1, 6, 'a'), (1, 7, 'b'), (1, 8, 'c')").await;
        let text = flow(table, TYPE_2).replace("BY lsn", "BY double(lsn)");
        job.run_pipeline(&text).await.unwrap();
        job.sql(&format!("UPDATE {table} SET name = 'x' WHERE name = 'a'")).await;
        job.sql(&format!("DELETE FROM {table} WHERE name = 'b'")).await;
        insert(&job, "(1, 4, 'late'), (2, 1, 'new')").await;
        job.run_pipeline(&text).await.unwrap();
        assert_eq!(
            rows(&job, table).await,
            ["1 c 8.0 NULL", "1 late 4.0 6.0", "1 x 2.0 4.0", "1 x 6.0 7.0", "2 new 1.0 NULL"]
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_events_of_a_failed_batch_make_no_row() {
    let job = job_with("(1, 1, 'a')").await;
    job.run_pipeline(&flow("t (id INT, name VARCHAR(2))", TYPE_2)).await.unwrap();
    insert(&job, "(1, 2, 'b'), (1, 3, 'too long')").await;
    job.run_pipeline(&flow("t (id INT, name VARCHAR(2))", TYPE_2)).await.unwrap_err();
    let corrected = "t (id INT, name VARCHAR(2), CONSTRAINT short EXPECT (length(name) < 3) ON VIOLATION DROP ROW)";
    job.run_pipeline(&flow(corrected, TYPE_2)).await.unwrap();
    assert_eq!(rows(&job, "t").await, ["1 a 1 2", "1 b 2 NULL"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_column_can_grow_and_go_while_earlier_rows_keep_it() {
    for (table, clauses) in [("t", "TBLPROPERTIES (delta.enableTypeWidening = true)"), ("iceberg.lake.t", "")] {
        let job = job_with("(1, 2, 'a')").await;
        let narrow = flow(&format!("{table} {clauses}"), TYPE_2);
        let wide = |fields: &str| {
            narrow.replace("STREAM events", &format!("(SELECT *, struct({fields}) AS s FROM STREAM events)"))
        };
        job.run_pipeline(&wide("lsn AS n")).await.unwrap();
        job.sql(&format!("ALTER TABLE {table} ALTER COLUMN s.n TYPE BIGINT")).await;
        insert(&job, "(1, 4, 'a')").await;
        job.run_pipeline(&wide("bigint(lsn) AS n, 0 AS m")).await.unwrap();
        insert(&job, "(1, 1, 'a')").await;
        job.run_pipeline(&narrow).await.unwrap();
        assert_eq!(rows(&job, table).await, ["1 a NULL 1 2", "1 a {n: 2, m: NULL} 2 4", "1 a {n: 4, m: 0} 4 NULL"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_compared_as_its_table_stores_it() {
    let job = job_with("(1, 1, 'a')").await;
    let by_name = |table: &str| flow(table, "").replace("KEYS (id)", "KEYS (name)");
    let text = by_name("t (id INT, name CHAR(2), number BIGINT GENERATED ALWAYS AS IDENTITY)");
    job.run_pipeline(&text).await.unwrap();
    insert(&job, "(2, 2, 'a')").await;
    job.run_pipeline(&text).await.unwrap();
    assert_eq!(rows(&job, "t").await, ["2 a  1"]);

    job.sql("CREATE TABLE v (id INT, name VARCHAR(1)) USING delta").await;
    insert(&job, "(3, 3, 'a  ')").await;
    job.run_pipeline(&by_name("v")).await.unwrap();
    assert_eq!(rows(&job, "v").await, ["3 a"]);

    insert(&job, "(3, 3, '')").await;
    let error = job.run_pipeline(&by_name("u PARTITIONED BY (name)")).await.unwrap_err();
    assert!(error.to_string().contains("NULL_KEY"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_refresh_forgets_the_deletes_of_a_former_flow() {
    let former = job_with("(1, 9, NULL)").await;
    former.run_pipeline(&flow("t", "")).await.unwrap();
    let job = former.sibling("next");
    job.sql("CREATE TABLE others USING delta AS SELECT 1 AS id, 1 AS lsn, 'a' AS name").await;
    let text = flow("t; CREATE", "").replace("AUTO CDC FROM STREAM events", "g AS AUTO CDC INTO t FROM STREAM others");
    job.run_pipeline(&text).await.unwrap();
    job.sql("ALTER TABLE t SET TBLPROPERTIES (team = 'shop')").await;
    rewind_all(&[&job], 0, &full_refresh(&[])).await.unwrap();
    job.run_pipeline(&text).await.unwrap();
    assert_eq!(rows(&job, "t").await, ["1 a"]);
    assert_eq!(job.sql("SHOW TBLPROPERTIES t (team)").await, ["team shop"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_moves_keeps_what_another_writer_has_given_it() {
    let job = job_with("(1, 5, 'a')").await;
    let text = flow("t (id INT, name STRING, note STRING)", TYPE_2);
    job.run_pipeline(&text).await.unwrap();
    job.sql("UPDATE t SET note = 'kept'").await;
    job.sql("INSERT INTO t VALUES (2, 'b', 'loaded', 1, NULL, NULL)").await;
    insert(&job, "(1, 2, 'a'), (2, 3, 'b'), (2, 4, 'c')").await;
    job.run_pipeline(&text).await.unwrap();
    assert_eq!(rows(&job, "t").await, ["1 a kept 2 NULL", "2 b loaded 1 4", "2 c NULL 4 NULL"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_keeps_its_identity_and_other_columns_when_late_and_later_events_share_a_batch() {
    let job = job_with("(1, 5, 'a'), (2, 5, 'a'), (2, 9, 'a')").await;
    let text = flow("t (id INT, name STRING, note ARRAY<INT>, number BIGINT GENERATED ALWAYS AS IDENTITY)", TYPE_2);
    job.run_pipeline(&text).await.unwrap();
    job.sql("UPDATE t SET note = array(7)").await;
    let numbers = "SELECT id, min_by(number, __START_AT) FROM t GROUP BY id";
    let before = job.sql(numbers).await;

    insert(&job, "(1, 2, 'a'), (1, 8, 'a'), (2, 2, 'a'), (2, 7, 'b'), (2, 11, 'a')").await;
    job.run_pipeline(&text).await.unwrap();
    assert_eq!(job.sql(numbers).await, before);
    assert_eq!(
        job.sql("SELECT id, name, note, __START_AT, __END_AT FROM t").await,
        ["1 a [7] 2 NULL", "2 a [7] 2 7", "2 a [7] 9 NULL", "2 b NULL 7 9"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_nested_char_is_compared_with_its_padding() {
    let job = job_with("(1, 1, 'a')").await;
    let table = "t (id INT, name STRING, s STRUCT<n: INT, c: CHAR(3), m: MAP<CHAR(2), ARRAY<CHAR(2)>>>)";
    let source = "(SELECT *, struct(id AS n, name AS c, map(name, array(name)) AS m) AS s FROM STREAM events)";
    let text = flow(table, TYPE_2).replace("STREAM events", source);
    job.run_pipeline(&text).await.unwrap();
    insert(&job, "(1, 2, 'a')").await;
    job.run_pipeline(&text).await.unwrap();
    assert_eq!(job.sql("SELECT to_json(s), __START_AT FROM t").await, [r#"{"n":1,"c":"a  ","m":{"a ":["a "]}} 1"#]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_can_have_a_constant_array_of_structs() {
    let job = job_with("(1, 1, 'a')").await;
    let text = flow("t", "").replace("STREAM events", "(SELECT *, array(struct(2 AS k)) AS c FROM STREAM events)");
    job.run_pipeline(&text).await.unwrap();
    assert_eq!(rows(&job, "t").await, ["1 a [{k: 2}]"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_update_between_the_read_and_the_merge_of_a_batch_stays() {
    let job = job_with("(1, 1, 'a')").await;
    job.run_pipeline(&flow("t", TYPE_2)).await.unwrap();
    insert(&job, "(1, 2, 'b')").await;

    // The batch stores its events between the two, and checks the lease before it commits their file.
    let folder = job.path("warehouse/t/_deleted_keys");
    let files = async move || {
        andiron_store::catalog::names(&andiron_store::Location::Local(folder.clone().into())).await.unwrap().len()
    };
    let before = files().await;
    let (sender, mut checks) = tokio::sync::mpsc::unbounded_channel();
    *job.coordinator.pauses.lock() = Some(sender);
    let update = async {
        while let Some(_paused) = checks.recv().await {
            if files().await > before {
                job.coordinator.pauses.lock().take();
                job.sql("UPDATE t SET name = 'x' WHERE name = 'a'").await;
            }
        }
    };
    let text = flow("t", TYPE_2);
    tokio::join!(async { job.run_pipeline(&text).await.unwrap() }, update);
    assert_eq!(rows(&job, "t").await, ["1 b 2 NULL", "1 x 1 2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_target_is_compacted_unless_a_setting_or_a_property_says_otherwise() {
    let job = job_with("(1, 1, 'a')").await;
    let text = [
        "SET spark.databricks.delta.autoCompact.minNumFiles = 2;",
        &flow("plain", ""),
        &flow("by_property TBLPROPERTIES (delta.autoOptimize.autoCompact = false)", ""),
        "SET spark.databricks.delta.autoCompact.enabled = false;",
        &flow("by_setting", ""),
    ];
    job.run_pipeline(&text.concat()).await.unwrap();
    insert(&job, "(2, 1, 'b')").await;
    job.run_pipeline(&text.concat()).await.unwrap();
    for (table, expected) in [("plain", 1), ("by_property", 2), ("by_setting", 2)] {
        let files = job.sql(&format!("SELECT DISTINCT input_file_name() FROM {table}")).await;
        assert_eq!(files.len(), expected, "{table}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_second_table_takes_the_types_of_icebergs_format_3() {
    let job = job_with("(1, 1, 'a')").await;
    let text = flow("iceberg.lake.t TBLPROPERTIES ('format-version' = '3')", TYPE_2)
        .replace("STREAM events", "(SELECT *, parse_json(string(lsn)) AS v FROM STREAM events)")
        .replace("TYPE 2", "TYPE 2 TRACK HISTORY ON (name)");
    job.run_pipeline(&text).await.unwrap();
    insert(&job, "(1, 2, 'b')").await;
    job.run_pipeline(&text).await.unwrap();
    assert_eq!(job.sql("SELECT name, to_json(v), __END_AT FROM iceberg.lake.t").await, ["a 1 2", "b 2 NULL"]);
}
