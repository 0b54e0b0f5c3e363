//! Pipelines between Delta tables.

use andiron_engine::conf::Conf;
use andiron_job_runner::{pipeline, rewind};
use andiron_jobs::job::RewindMode;

use crate::job::{Job, command, full_refresh, rewind_all};

async fn job_with_orders() -> Job {
    let job = Job::new();
    job.sql("CREATE TABLE orders (id INT, amount INT) USING delta").await;
    job.sql("INSERT INTO orders VALUES (1, 20), (2, 300)").await;
    job
}

#[tokio::test(flavor = "multi_thread")]
async fn flows_run_after_their_inputs_and_write_each_row_once() {
    let job = job_with_orders().await;
    let text = "CREATE STREAMING TABLE doubled AS SELECT id, amount * 2 AS amount FROM STREAM large;
                CREATE STREAMING TABLE large AS SELECT * FROM STREAM above;
                CREATE TEMPORARY VIEW above AS SELECT * FROM STREAM orders WHERE amount > 100";
    job.run_pipeline(text).await.unwrap();
    assert_eq!(job.sql("SELECT * FROM doubled").await, ["2 600"]);

    job.sql("INSERT INTO orders VALUES (3, 5), (4, 101)").await;
    job.run_pipeline(text).await.unwrap();
    assert_eq!(job.sql("SELECT * FROM doubled").await, ["2 600", "4 202"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_gains_columns_and_keeps_their_types() {
    let job = job_with_orders().await;
    let copy = |columns: &str| format!("CREATE STREAMING TABLE copied AS SELECT {columns} FROM STREAM orders");
    job.run_pipeline(&copy("id, amount")).await.unwrap();
    job.sql("INSERT INTO orders VALUES (3, 5)").await;

    let error = job.run_pipeline(&copy("id, CAST(amount AS STRING) AS amount")).await.unwrap_err();
    assert!(error.message().contains("amount") && error.message().contains("shop.sql"), "{error}");
    job.run_pipeline(&copy("id, 'new' AS note")).await.unwrap();
    assert_eq!(job.sql("SELECT * FROM copied").await, ["1 20 NULL", "2 300 NULL", "3 NULL new"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renamed_flow_repeats_its_rows_only_if_allowed() {
    let job = job_with_orders().await;
    let flow = |name: &str| {
        format!(
            "CREATE STREAMING TABLE ids; CREATE FLOW {name} AS INSERT INTO ids BY NAME SELECT id FROM STREAM orders"
        )
    };
    job.run_pipeline(&flow("one")).await.unwrap();

    let error = job.run_pipeline(&flow("other")).await.unwrap_err();
    assert!(error.message().contains("pipelines.allowExistingRows"), "{error}");
    assert_eq!(job.sql("SELECT * FROM ids").await, ["1", "2"]);
    job.run_pipeline(&format!("SET pipelines.allowExistingRows = true; {}", flow("other"))).await.unwrap();
    assert_eq!(job.sql("SELECT * FROM ids").await, ["1", "1", "2", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_table_is_created_unless_all_flows_resolve() {
    let job = job_with_orders().await;
    let text = "CREATE STREAMING TABLE good AS SELECT id FROM STREAM orders;
                CREATE STREAMING TABLE bad AS SELECT missing FROM STREAM good";
    let error = job.run_pipeline(text).await.unwrap_err();
    assert_eq!(error.class(), Some("UNRESOLVED_COLUMN.WITH_SUGGESTION"));
    assert_eq!(job.sql("SHOW TABLES").await, ["default orders false"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_empty_table_of_a_failed_flow_takes_other_types_partitions_and_streams() {
    for (corrected, expected) in [
        ("AS SELECT id, 'a' AS n FROM STREAM orders", ["1 a", "2 a"]),
        ("PARTITIONED BY (n) AS SELECT id, amount AS n FROM STREAM orders", ["1 20", "2 300"]),
        ("AS SELECT id, id AS n FROM STREAM others", ["7 7", "8 8"]),
    ] {
        let job = job_with_orders().await;
        job.sql("CREATE TABLE others USING delta AS SELECT * FROM VALUES 7, 8 AS t(id)").await;
        let wrong = "CREATE STREAMING TABLE t AS SELECT id, CAST('a' || id AS INT) AS n FROM STREAM orders";
        job.run_pipeline(wrong).await.unwrap_err();
        job.run_pipeline(&format!("CREATE STREAMING TABLE t {corrected}")).await.unwrap();
        assert_eq!(job.sql("SELECT * FROM t").await, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unfinished_batch_over_an_empty_table_is_repeated_with_its_new_types() {
    let job = Job::new();
    let text = "CREATE STREAMING TABLE t AS SELECT * FROM STREAM zips";
    job.sql("CREATE TABLE zips (zip INT) USING delta").await;
    job.run_pipeline(text).await.unwrap();
    andiron_store::local::remove_file(job.path("warehouse/t/_checkpoint/t/commits/0").as_ref()).unwrap();

    job.sql("CREATE OR REPLACE TABLE zips USING delta AS SELECT 'SW1A' AS zip").await;
    job.run_pipeline(text).await.unwrap();
    assert_eq!(job.sql("SELECT * FROM t").await, ["SW1A"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_table_of_another_writer_keeps_its_types() {
    let job = job_with_orders().await;
    job.sql("CREATE TABLE t (id INT) USING delta").await;
    let error = job.run_pipeline("CREATE STREAMING TABLE t AS SELECT 'a' AS id FROM STREAM orders").await.unwrap_err();
    assert_eq!(error.class(), Some("DELTA_FAILED_TO_MERGE_FIELDS"));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_what_changes_a_table_is_announced() {
    let job = job_with_orders().await;
    for _ in 0..2 {
        job.run_pipeline("CREATE STREAMING TABLE t AS SELECT id FROM STREAM orders").await.unwrap();
    }
    for text in ["SELECT * FROM t", "CREATE TEMPORARY VIEW v AS SELECT 1", "DELETE FROM t", "DROP TABLE orders"] {
        command(&job.session(), text).await.unwrap();
    }
    let announced = job.coordinator.announced.lock();
    let without_times = Vec::from_iter(announced.iter().map(|text| text.split(" after ").next().unwrap()));
    assert_eq!(
        without_times,
        ["CREATE TABLE default.t", "batches into the table default.t", "DELETE FROM t", "DROP orders"]
    );
}

#[test]
fn a_cycle_is_refused_by_the_text_alone() {
    let text = "CREATE STREAMING TABLE a AS SELECT * FROM STREAM b; CREATE STREAMING TABLE b AS SELECT * FROM STREAM a";
    let error = pipeline::check("shop.sql", text, &Conf::default()).unwrap_err();
    assert_eq!(error.class(), Some("PIPELINE_GRAPH_NOT_TOPOLOGICALLY_SORTED"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_flow_joins_a_table_of_its_pipeline_only_after_that_is_filled() {
    let job = job_with_orders().await;
    let text = "CREATE STREAMING TABLE joined AS SELECT id FROM STREAM(orders) JOIN known USING (id);
                CREATE TEMPORARY VIEW known AS SELECT id FROM silver;
                CREATE STREAMING TABLE silver AS SELECT * FROM STREAM bronze;
                CREATE STREAMING TABLE bronze AS SELECT * FROM STREAM orders";
    for id in ["first", "second"] {
        let session = job.session();
        pipeline::start(&session, "shop", "shop.sql", text).await.unwrap().start_rest().await.unwrap();
        for query in session.queries().all() {
            query.process_all_available().await.unwrap();
            query.stop().await;
        }
        assert_eq!(job.sql("SELECT * FROM joined").await, ["1", "2"]);
        for mode in [RewindMode::Lossless, full_refresh(&[])] {
            let plans = rewind::plan(&[job.named()], &[], 0, &mode).await.unwrap();
            assert!(format!("{plans:?}").contains("silver goes back too"), "{plans:?}");
        }
        job.rewind(id, 0).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_fails_its_flow_although_another_expectation_drops_it() {
    let job = job_with_orders().await;
    let text = "CREATE STREAMING TABLE t (
                    CONSTRAINT known EXPECT (nullif(id, 2) > 0) ON VIOLATION DROP ROW,
                    CONSTRAINT small EXPECT (amount < 100) ON VIOLATION FAIL UPDATE
                ) AS SELECT * FROM STREAM orders";
    let error = job.run_pipeline(text).await.unwrap_err();
    assert!(error.message().contains(r#"violates the expectation small: {"id":2,"amount":300}"#), "{error}");
    assert!(job.sql("SELECT * FROM t").await.is_empty());
    job.run_pipeline(&text.replace("100", "1000")).await.unwrap();
    assert_eq!(job.sql("SELECT * FROM t").await, ["1 20"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_real_database_named_live_keeps_its_meaning() {
    let job = Job::new();
    job.sql("CREATE DATABASE live").await;
    job.sql("CREATE TABLE live.t USING delta AS SELECT 1 AS id").await;
    job.run_pipeline("CREATE STREAMING TABLE t AS SELECT * FROM STREAM live.t").await.unwrap();
    assert_eq!(job.sql("SELECT * FROM t").await, ["1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_of_a_view_fails_a_flow_that_filters_it_out() {
    let job = job_with_orders().await;
    let text = "CREATE TEMPORARY VIEW v (CONSTRAINT small EXPECT (amount < 100) ON VIOLATION FAIL UPDATE) AS SELECT * FROM orders;
                CREATE MATERIALIZED VIEW t AS SELECT count(*) AS n FROM v WHERE id = 1";
    let error = job.run_pipeline(text).await.unwrap_err();
    assert!(error.message().contains("violates the expectation small"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn live_names_a_dataset_and_neither_a_common_table_expression_nor_a_column() {
    let job = Job::new();
    let text = "CREATE LIVE TABLE t AS SELECT 1 AS n;
                CREATE LIVE TABLE a AS WITH t AS (SELECT 2 AS n) SELECT live.t.n FROM LIVE.t;
                CREATE LIVE TABLE b AS SELECT live.t FROM (SELECT 3 AS t) live, (SELECT 4 AS t)";
    job.run_pipeline(text).await.unwrap();
    assert_eq!(job.sql("SELECT * FROM a, b").await, ["1 3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_check_no_row() {
    let job = job_with_orders().await;
    let text = "CREATE MATERIALIZED VIEW t (n INT FOREIGN KEY REFERENCES orders, CONSTRAINT own PRIMARY KEY (n))
                AS SELECT 7 AS n FROM orders";
    job.run_pipeline(text).await.unwrap();
    assert_eq!(job.sql("SELECT * FROM t").await, ["7", "7"]);
}

#[test]
fn what_only_databricks_does_is_refused_by_name() {
    let flow = "CREATE STREAMING TABLE t; APPLY CHANGES INTO t FROM STREAM s KEYS (id)";
    for (text, name) in [
        (&*format!("{flow} IGNORE NULL UPDATES SEQUENCE BY n"), "IGNORE NULL UPDATES"),
        (&*format!("{flow} APPLY AS TRUNCATE WHEN op = 't' SEQUENCE BY n"), "APPLY AS TRUNCATE"),
        (&*format!("{flow} SEQUENCE BY n STORED AS SCD TYPE 3"), "SCD TYPE 3"),
        ("CREATE MATERIALIZED VIEW v SCHEDULE EVERY 1 HOUR AS SELECT 1", "SCHEDULE"),
        ("CREATE LIVE TABLE a.t AS SELECT 1 AS n; CREATE LIVE TABLE u AS SELECT * FROM LIVE.t", "another database"),
        ("CREATE MATERIALIZED VIEW v CLUSTER BY AUTO AS SELECT 1", "CLUSTER BY AUTO"),
        ("CREATE LIVE TABLE t (n INT CHECK (n > 0)) AS SELECT 1 AS n", "constraints"),
        ("CREATE LIVE TABLE t (n INT PRIMARY KEY ENFORCED) AS SELECT 1 AS n", "constraints"),
        ("CREATE LIVE TABLE t AS SELECT 1 AS n; CREATE VIEW v AS SELECT * FROM LIVE.t", "permanent view"),
        ("CREATE STREAMING LIVE TABLE t AS SELECT * FROM cloud_files('/a', 'json')", "cloud_files"),
    ] {
        let error = pipeline::check("shop.sql", text, &Conf::default()).unwrap_err();
        assert!(error.message().contains("not supported") && error.message().contains(name), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_iceberg_table_that_was_created_again_needs_a_full_refresh() {
    let job = job_with_orders().await;
    let text = "CREATE STREAMING TABLE iceberg.lake.t AS SELECT id FROM STREAM orders";
    job.run_pipeline(text).await.unwrap();
    job.sql("DROP TABLE iceberg.lake.t").await;
    job.sql("CREATE TABLE iceberg.lake.t (id INT)").await;
    assert_eq!(job.run_pipeline(text).await.unwrap_err().class(), Some("PIPELINE_CHECKPOINT_MISMATCH"));
    rewind_all(&[&job], 0, &full_refresh(&[])).await.unwrap();
    job.run_pipeline(text).await.unwrap();
    assert_eq!(job.sql("SELECT * FROM iceberg.lake.t").await, ["1", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_reads_the_metadata_table_of_an_iceberg_table() {
    let job = Job::new();
    job.sql("CREATE TABLE iceberg.lake.t AS SELECT 1 AS n").await;
    for expected in ["1", "2"] {
        let text = "CREATE MATERIALIZED VIEW v AS SELECT count(*) AS n FROM iceberg.lake.t.snapshots";
        job.run_pipeline(text).await.unwrap();
        assert_eq!(job.sql("SELECT * FROM v").await, [expected]);
        job.sql("INSERT INTO iceberg.lake.t VALUES 2").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_topic_of_dropped_rows_is_no_setting() {
    let text = "SET pipelines.deadLetterTopic = dropped;
                CREATE STREAMING TABLE t (CONSTRAINT first EXPECT (id = 1) ON VIOLATION DROP ROW)
                AS SELECT * FROM STREAM orders";
    let error = job_with_orders().await.run_pipeline(text).await.unwrap_err();
    assert!(error.message().contains("it is a property of a table"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_not_null_or_default_fails_until_the_table_has_it() {
    let job = job_with_orders().await;
    let pipeline = |columns: &str| {
        format!(
            "CREATE STREAMING TABLE t (s STRUCT<a: INT NOT NULL>, {columns})
             TBLPROPERTIES ('delta.feature.allowColumnDefaults' = 'supported')
             AS SELECT named_struct('a', 1) AS s, id FROM STREAM orders"
        )
    };
    let first = pipeline("id INT, n INT DEFAULT 1");
    job.run_pipeline(&first).await.unwrap();
    job.run_pipeline(&first).await.unwrap();
    for columns in [
        "id INT NOT NULL, n INT DEFAULT 1",
        "id INT, n INT DEFAULT 2",
        "id INT, n INT",
        "id INT, n INT DEFAULT 1, more STRUCT<a: INT NOT NULL>",
    ] {
        let error = job.run_pipeline(&pipeline(columns)).await.unwrap_err();
        assert_eq!(error.class(), Some("PIPELINE_COLUMN_DEFINITION_MISMATCH"), "{columns}: {error}");
    }

    job.sql("ALTER TABLE t ALTER COLUMN n SET DEFAULT 2").await;
    job.sql("INSERT INTO orders VALUES (3, 5)").await;
    job.run_pipeline(&pipeline("id INT, n INT DEFAULT 2")).await.unwrap();
    assert_eq!(job.sql("SELECT id, n FROM t").await, ["1 1", "2 1", "3 2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_not_null_of_an_iceberg_table_fails() {
    let (job, _folder) = crate::rewind_iceberg::new_job(2).await;
    job.sql("INSERT INTO lake.db.bronze VALUES (1)").await;
    let pipeline = |columns: &str| {
        format!("CREATE STREAMING TABLE lake.db.t ({columns}) AS SELECT id, id AS n FROM STREAM lake.db.bronze")
    };
    job.run_pipeline(&pipeline("id INT NOT NULL, n INT")).await.unwrap();
    job.run_pipeline(&pipeline("id INT NOT NULL, n INT")).await.unwrap();
    for columns in ["id INT NOT NULL, n INT NOT NULL", "id INT NOT NULL, n INT DEFAULT 1"] {
        let error = job.run_pipeline(&pipeline(columns)).await.unwrap_err();
        assert_eq!(error.class(), Some("PIPELINE_COLUMN_DEFINITION_MISMATCH"), "{columns}: {error}");
    }
}

#[test]
fn a_flow_cannot_have_other_settings_than_its_view_or_another_store_than_its_table() {
    let check = |text: &str| pipeline::check("shop.sql", text, &Conf::default());
    let with_view = |key: &str| {
        format!(
            "SET {key}=true; CREATE TEMPORARY VIEW v AS SELECT 1 AS n;
             SET {key}=false; CREATE MATERIALIZED VIEW t AS SELECT * FROM v"
        )
    };
    assert_eq!(check(&with_view("spark.sql.ansi.enabled")).unwrap_err().class(), Some("DUPLICATE_FLOW_SQL_CONF"));
    assert!(check(&with_view("variable")).is_ok());

    let set = "SET spark.hadoop.fs.s3a.endpoint=http://127.0.0.1:1;";
    let table = "CREATE STREAMING TABLE t LOCATION 's3a://lake/t';";
    let flow = "CREATE FLOW f AS INSERT INTO t BY NAME SELECT * FROM STREAM orders";
    assert!(check(&format!("{table} {set} {flow}")).unwrap_err().message().contains("another endpoint"));
    assert!(check(&format!("{set} {table} {flow}")).is_ok());
}
