//! Materialized views, and flows that run once.

use crate::job::{Job, full_refresh, rewind_all};

async fn job_with_numbers() -> Job {
    let job = Job::new();
    job.sql("CREATE TABLE numbers USING delta AS SELECT * FROM VALUES 1, 2 AS t (n)").await;
    job
}

/// Runs the pipeline, and returns how many commits the table `v` has got.
async fn commits(job: &Job, text: &str) -> usize {
    let before = job.sql("DESCRIBE HISTORY v").await.len();
    job.run_pipeline(text).await.unwrap();
    job.sql("DESCRIBE HISTORY v").await.len() - before
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_is_replaced_in_one_commit_when_an_input_or_its_query_has_changed() {
    let job = job_with_numbers().await;
    let text = "CREATE TEMPORARY VIEW factor AS SELECT * FROM VALUES 10 AS t (f);
                CREATE MATERIALIZED VIEW v AS SELECT n * f AS n FROM numbers, factor";
    job.run_pipeline(text).await.unwrap();
    assert_eq!(commits(&job, text).await, 0);
    job.sql("UPDATE numbers SET n = 3 WHERE n = 1").await;
    assert_eq!(commits(&job, text).await, 1);
    assert_eq!(job.sql("SELECT * FROM v").await, ["20", "30"]);
    assert_eq!(commits(&job, &text.replace("10", "11")).await, 1);
    assert_eq!(commits(&job, &text.replace("n * f", "'x' || n")).await, 1);
    assert_eq!(job.sql("SELECT * FROM v").await, ["x2", "x3"]);

    job.run_pipeline(&text.replace("n * f", "n div 0")).await.unwrap_err();
    assert_eq!(job.sql("SELECT * FROM v").await, ["x2", "x3"]);
    job.run_pipeline(&text.replace("AS n", "AS m, f")).await.unwrap();
    assert_eq!(job.sql("SELECT * FROM v").await, ["20 10", "30 10"]);
    job.sql("DELETE FROM numbers").await;
    job.run_pipeline(text).await.unwrap();
    assert!(job.sql("SELECT * FROM v").await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn each_run_computes_what_no_version_decides() {
    let job = job_with_numbers().await;
    job.sql("CREATE TABLE files USING parquet AS SELECT 1 AS n").await;
    for input in [
        "files",
        "numbers WHERE n < year(current_date())",
        "numbers WHERE n > rand()",
        "numbers WHERE n < unix_timestamp()",
    ] {
        let text = format!("CREATE MATERIALIZED VIEW v AS SELECT n FROM {input}");
        job.run_pipeline(&text).await.unwrap();
        assert_eq!(commits(&job, &text).await, 1, "{input}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_does_not_replace_the_rows_of_another_writer() {
    let job = job_with_numbers().await;
    let flow = "CREATE STREAMING TABLE t; CREATE FLOW f AS INSERT INTO t BY NAME SELECT * FROM STREAM numbers";
    job.run_pipeline(flow).await.unwrap();
    for table in ["numbers", "t"] {
        let error = job.run_pipeline(&format!("CREATE MATERIALIZED VIEW {table} AS SELECT 0 AS n")).await.unwrap_err();
        assert_eq!(error.class(), Some("PIPELINE_CHECKPOINT_MISMATCH"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flow_runs_once_until_a_full_refresh() {
    for database in ["default", "iceberg.lake"] {
        let job = job_with_numbers().await;
        let text = format!(
            "CREATE STREAMING TABLE {database}.t AS SELECT 'new' AS origin, n FROM STREAM numbers;
             CREATE FLOW earlier AS INSERT INTO ONCE {database}.t BY NAME SELECT n * 100 AS n FROM numbers;
             CREATE MATERIALIZED VIEW {database}.v AS SELECT sum(n) AS n FROM {database}.t"
        );
        let total = format!("SELECT * FROM {database}.v");
        job.run_pipeline(&text).await.unwrap();
        job.sql("INSERT INTO numbers VALUES 3").await;
        job.run_pipeline(&text).await.unwrap();
        assert_eq!(job.sql(&total).await, ["306"]);

        rewind_all(&[&job], 0, &full_refresh(&[&format!("{database}.t")])).await.unwrap();
        job.run_pipeline(&text.replace(".t AS", ".t TBLPROPERTIES (pipelines.reset.allowed = false) AS"))
            .await
            .unwrap();
        assert_eq!(job.sql(&total).await, ["606"]);
        let error = rewind_all(&[&job], 0, &full_refresh(&[])).await.unwrap_err();
        assert!(error.message().contains("pipelines.reset.allowed = false"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_follows_the_texts_of_stored_views_and_functions() {
    let job = Job::new();
    let text = "CREATE PRIVATE MATERIALIZED VIEW v AS SELECT f(n) AS n FROM outside";
    let view = |rows: i32| format!("CREATE OR REPLACE VIEW outside AS SELECT count(*) AS n FROM range({rows})");
    let function =
        |step: i32| format!("CREATE OR REPLACE FUNCTION f(n BIGINT) RETURN transform(array(n), x -> x + {step})[0]");
    job.sql(&view(2)).await;
    for (statement, expected) in [(function(10), "12"), (view(3), "13"), (function(20), "23")] {
        job.sql(&statement).await;
        job.run_pipeline(text).await.unwrap();
        assert_eq!(job.sql("SELECT * FROM v").await, [expected]);
    }
    assert_eq!(commits(&job, text).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_generated_column_needs_a_full_refresh() {
    for (kind, input) in [("MATERIALIZED VIEW", "numbers"), ("STREAMING TABLE", "STREAM numbers")] {
        let job = job_with_numbers().await;
        let text =
            format!("CREATE {kind} v (n INT NOT NULL, g INT GENERATED ALWAYS AS (n + 1)) AS SELECT * FROM {input}");
        job.run_pipeline(&text).await.unwrap();
        assert_eq!(commits(&job, &text).await, 0);
        let changed = text.replace("+ 1", "+ 5");
        assert_eq!(job.run_pipeline(&changed).await.unwrap_err().class(), Some("PIPELINE_COLUMN_DEFINITION_MISMATCH"));
        rewind_all(&[&job], 0, &full_refresh(&[])).await.unwrap();
        job.run_pipeline(&changed).await.unwrap();
        assert_eq!(job.sql("SELECT * FROM v").await, ["1 6", "2 7"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_is_not_computed_before_a_table_that_it_reads_by_its_path() {
    let job = job_with_numbers().await;
    let table = "CREATE STREAMING TABLE t AS SELECT * FROM STREAM numbers;";
    let view = format!("CREATE MATERIALIZED VIEW v AS SELECT sum(n) AS n FROM delta.`{}`;", job.path("warehouse/t"));
    job.run_pipeline(table).await.unwrap();
    job.sql("INSERT INTO numbers VALUES 3").await;
    let error = job.run_pipeline(&format!("{view}{table}")).await.unwrap_err();
    assert!(error.message().contains("a read of t by a path"), "{error}");
    job.run_pipeline(&format!("{table}{view}")).await.unwrap();
    assert_eq!(job.sql("SELECT * FROM v").await, ["6"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flow_that_has_run_once_runs_neither_under_another_name_nor_without_its_input() {
    let job = job_with_numbers().await;
    let text = "CREATE TEMPORARY VIEW same AS SELECT * FROM numbers; CREATE STREAMING TABLE t;
                CREATE FLOW first AS INSERT INTO ONCE t BY NAME SELECT n FROM numbers";
    job.run_pipeline(text).await.unwrap();
    job.run_pipeline(&text.replace("n FROM numbers", "7 AS n")).await.unwrap();
    let through_view = text.replace("n FROM numbers", "n FROM same");
    let error = job.run_pipeline(&through_view.replace("first", "second")).await.unwrap_err();
    assert_eq!(error.class(), Some("PIPELINE_CHECKPOINT_MISMATCH"));
    job.run_pipeline(&through_view).await.unwrap();
    assert_eq!(job.sql("SELECT * FROM t").await, ["1", "2"]);

    job.sql("DELETE FROM numbers").await;
    let error = job.plan_rewind(0).await.unwrap_err();
    assert!(error.message().contains("--allow-deleted-rows"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_readers_of_a_table_start_after_its_backfill() {
    let job = job_with_numbers().await;
    let session = job.session();
    let text = "CREATE STREAMING TABLE reader AS SELECT * FROM STREAM t; CREATE STREAMING TABLE t;
                CREATE FLOW earlier AS INSERT INTO ONCE t BY NAME SELECT * FROM numbers";
    let pipeline = andiron_job_runner::pipeline::start(&session, "shop", "shop.sql", text).await.unwrap();
    assert_eq!(session.queries().all().len(), 1);
    pipeline.start_rest().await.unwrap();
    assert_eq!(job.sql("SELECT * FROM t").await, ["1", "2"]);
    for query in session.queries().all() {
        query.stop().await;
    }
}
