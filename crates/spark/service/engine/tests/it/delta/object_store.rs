//! Tables on an object store.

use std::sync::Arc;
use std::time::Duration;

use andiron_plan::spec::SaveMode::{Append, ErrorIfExists, Ignore, Overwrite};
use datafusion::object_store::ObjectStoreExt;

use super::Program;
use super::schedule::Writer;
use crate::buckets::{Bucket, LostResponse};

const TABLE: &str = "s3a://memory/t";

/// The environment variable that makes [`Program::path`] return URLs.
pub(super) const AS_BUCKET: &str = "ANDIRON_TEST_DELTA_AS_BUCKET";

fn start() -> (Program, Arc<Bucket>) {
    let program = Program::new();
    let bucket = Bucket::new(program.session.conf(), "s3a://memory/");
    (program, bucket)
}

/// Waits for the removal of files, which runs in the background.
async fn data_files(bucket: &Bucket) -> usize {
    tokio::time::sleep(Duration::from_millis(20)).await;
    bucket.keys().await.iter().filter(|key| key.contains("/part-")).count()
}

#[test]
fn the_tests_of_local_tables_pass_on_an_object_store() {
    // The last two make local syncs fail and write local files.
    let skipped = ["object_store::", "query::", "after_an_error_at_any_operation", "scan::a_filtered_scan"]
        .map(|name| format!("--skip={name}"));
    let mut tests = std::process::Command::new(std::env::current_exe().unwrap());
    let output = tests.arg("delta::").args(skipped).env(AS_BUCKET, "1").output().unwrap();

    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && !report.contains("running 0 tests"), "{report}");
}

#[tokio::test]
async fn every_mode_and_statement_works_under_every_scheme() {
    for table in [TABLE, "gs://memory", "abfss://memory@a.test/a b/100%/é#?", "wasbs://memory@a.test/x=1/t/"] {
        let (program, _) = start();
        let (name, by_p) = (format!("delta.`{table}`"), [("partitionBy", "p")]);
        program.session.conf().insert("spark.databricks.delta.properties.defaults.checkpointInterval", "2");
        let missing = program.sql(&format!("SELECT * FROM {name}")).await.unwrap_err();
        assert!(missing.message().contains(table), "{missing}");

        program.save("SELECT 0 n, 'x' p", table, ErrorIfExists, &by_p).await.unwrap();
        let refused = program.save("SELECT 9 n, 'x' p", table, ErrorIfExists, &[]).await.unwrap_err();
        assert_eq!(refused.class(), Some("DELTA_PATH_EXISTS"));
        program.save("SELECT 9 n, 'x' p", table, Ignore, &[]).await.unwrap();
        program.save("SELECT 1 n, 'a:b %' p", table, Overwrite, &[]).await.unwrap();
        program.save("SELECT * FROM VALUES (2, 'é/'), (3, 'é/') t(n, p)", table, Append, &[]).await.unwrap();
        assert_eq!(program.at(table).await, ["1 a:b %", "2 é/", "3 é/"], "{table}");

        program.sql(&format!("UPDATE {name} SET n = 4 WHERE n = 1")).await.unwrap();
        program.sql(&format!("DELETE FROM {name} WHERE n = 2")).await.unwrap();
        let merge = format!(
            "MERGE INTO {name} t USING (SELECT * FROM VALUES (3, 'y'), (5, 'z') v(n, p)) s ON t.n = s.n \
             WHEN MATCHED THEN UPDATE SET * WHEN NOT MATCHED THEN INSERT *"
        );
        program.sql(&merge).await.unwrap();
        program.save("SELECT 6 n, 'z' p", table, Overwrite, &[("replaceWhere", "p = 'z'")]).await.unwrap();
        assert_eq!(program.at(table).await, ["3 y", "4 a:b %", "6 z"], "{table}");

        assert_eq!(program.sql(&format!("SELECT * FROM {name} VERSION AS OF 0")).await.unwrap(), ["0 x"]);
        assert_eq!(program.sql(&format!("SELECT n FROM {name} VERSION AS OF 4")).await.unwrap(), ["3", "4"]);
    }
}

#[tokio::test]
async fn the_last_checkpoint_is_found_under_a_key_with_reserved_characters() {
    let (program, bucket) = start();
    program.session.conf().insert("spark.databricks.delta.properties.defaults.checkpointInterval", "1");
    for _ in 0..2 {
        program.save("SELECT 1 n", "s3a://memory/a b~", Append, &[]).await.unwrap();
    }
    assert!(bucket.keys().await.contains(&"a b~/_delta_log/_last_checkpoint".to_owned()));
    let requests = bucket.requests.lock().clone();
    assert!(requests.iter().all(|request| request.contains(" a b~/")), "{requests:#?}");
}

#[tokio::test]
async fn a_named_table_is_stored_at_its_location() {
    let (program, _) = start();
    let feed = "TBLPROPERTIES ('delta.enableChangeDataFeed' = 'true')";
    program.sql(&format!("CREATE TABLE t (n INT) USING delta LOCATION '{TABLE}' {feed}")).await.unwrap();
    program.sql("CREATE TEMP VIEW v AS SELECT * FROM t").await.unwrap();

    program.sql("INSERT INTO t VALUES (1), (2)").await.unwrap();
    program.sql("DELETE FROM t WHERE n = 1").await.unwrap();
    assert_eq!(program.sql("SELECT * FROM v").await.unwrap(), ["2"]);

    program.sql("DROP TABLE t").await.unwrap();
    assert_eq!(program.at(TABLE).await, ["2"]);
}

#[tokio::test]
async fn a_large_file_is_uploaded_in_parts() {
    let (program, bucket) = start();
    let rows = "SELECT repeat('x', 9000000) s";
    program.save(rows, TABLE, Append, &[("compression", "none")]).await.unwrap();
    assert!(bucket.requests.lock().iter().any(|request| request.starts_with("POST t/part-")));
    assert_eq!(program.sql(&format!("SELECT length(s) FROM delta.`{TABLE}`")).await.unwrap(), ["9000000"]);
}

#[tokio::test]
async fn settings_of_the_store_are_refused_as_options() {
    let (program, bucket) = start();
    let refused = program.save("SELECT 1 n", TABLE, Append, &[("fs.s3a.secret.key", "hidden")]).await.unwrap_err();
    assert!(refused.message().contains("`fs.s3a.secret.key`") && !refused.message().contains("hidden"), "{refused}");
    assert!(bucket.requests.lock().is_empty());
}

#[tokio::test]
async fn a_lost_race_is_checked_for_conflicts() {
    let (program, bucket) = start();
    program.save("SELECT 1 n", TABLE, Append, &[]).await.unwrap();
    let append = Writer::new(program.save("SELECT 2 n", TABLE, Append, &[])).before_commit().await;
    let update = format!("UPDATE delta.`{TABLE}` SET n = 7 WHERE n = 1");
    let update = Writer::new(program.sql(&update)).before_commit().await;

    program.save("SELECT 3 n", TABLE, Overwrite, &[]).await.unwrap();
    append.finish().await.unwrap();
    update.finish().await.unwrap();
    assert_eq!(program.at(TABLE).await, ["2", "3"]);
    assert_eq!(data_files(&bucket).await, 3, "the file of the first run of the UPDATE is removed");
}

#[tokio::test]
async fn the_files_of_a_commit_with_an_unknown_outcome_stay() {
    let (program, bucket) = start();
    program.save("SELECT 0 n", TABLE, Append, &[]).await.unwrap();

    *bucket.lost_response.lock() = Some(LostResponse::Error);
    program.save("SELECT 1 n", TABLE, Append, &[]).await.unwrap_err();

    *bucket.lost_response.lock() = Some(LostResponse::AlreadyExists);
    program.save("SELECT 2 n", TABLE, Append, &[]).await.unwrap();

    *bucket.lost_response.lock() = Some(LostResponse::Never);
    let cancelled = Writer::new(program.save("SELECT 3 n", TABLE, Append, &[])).before_commit().await;
    tokio::time::timeout(Duration::from_millis(100), cancelled.finish()).await.unwrap_err();

    drop(Writer::new(program.save("SELECT 4 n", TABLE, Append, &[])).before_commit().await);
    assert_eq!(data_files(&bucket).await, 4);
    assert_eq!(program.at(TABLE).await, ["0", "1", "2", "3"]);
}

#[tokio::test]
async fn nothing_is_committed_to_a_table_that_was_created_again() {
    let (program, bucket) = start();
    program.save("SELECT 1 n", TABLE, Append, &[]).await.unwrap();
    let late = Writer::new(program.save("SELECT 2 n", TABLE, Append, &[])).before_commit().await;

    for key in bucket.keys().await {
        bucket.objects.delete(&key.into()).await.unwrap();
    }
    program.save("SELECT 3 n", TABLE, Append, &[]).await.unwrap();
    assert_eq!(program.at(TABLE).await, ["3"], "the cached commit of the old table is not used");
    assert_eq!(late.finish().await.unwrap_err().class(), Some("DELTA_METADATA_CHANGED"));
    assert_eq!(program.at(TABLE).await, ["3"]);
}

#[tokio::test]
async fn a_url_is_read_through_the_client_of_the_current_settings() {
    let (program, _) = start();
    program.save("SELECT 1 n", TABLE, Append, &[]).await.unwrap();
    assert_eq!(program.at(TABLE).await, ["1"]);

    Bucket::new(program.session.conf(), "s3a://memory/");
    program.save("SELECT 2 n", TABLE, ErrorIfExists, &[]).await.unwrap();
    assert_eq!(program.at(TABLE).await, ["2"]);

    let (a, b) = ("abfss://memory-a@a.test/t", "abfss://memory-b@a.test/t");
    program.save("SELECT 3 n", a, Append, &[]).await.unwrap();
    program.save("SELECT 4 n", b, Append, &[]).await.unwrap();
    let both = format!("SELECT * FROM delta.`{a}` UNION ALL SELECT * FROM delta.`{b}`");
    assert_eq!(program.sql(&both).await.unwrap(), ["3", "4"]);
}

#[tokio::test]
async fn a_failed_request_is_reported_with_its_own_error() {
    let (program, bucket) = start();
    program.save("SELECT 1 n", TABLE, Append, &[]).await.unwrap();
    *bucket.is_down.lock() = true;
    bucket.requests.lock().clear();

    let error = program.save("SELECT 2 n", TABLE, Append, &[]).await.unwrap_err();
    assert!(error.message().ends_with("no response") && !error.message().contains("Kernel"), "{error}");
    assert_eq!(bucket.requests.lock().len(), 1, "no earlier checkpoint is tried");
}

#[tokio::test]
async fn databases_tables_and_views_are_kept_in_a_warehouse_in_a_bucket() {
    let (program, bucket) = start();
    program.session.conf().insert("spark.sql.warehouse.dir", "s3a://memory/warehouse");
    for (statement, rows) in [
        ("CREATE DATABASE d", &[][..]),
        ("CREATE DATABASE empty", &[]),
        ("SHOW DATABASES", &["d", "default", "empty"]),
        ("CREATE TABLE d.files (id INT) USING csv", &[]),
        ("CREATE TABLE d.logged USING delta AS SELECT 1 AS id", &[]),
        ("CREATE VIEW d.v AS SELECT * FROM d.files UNION ALL SELECT * FROM d.logged", &[]),
        ("SHOW TABLES IN d", &["d files false", "d logged false", "d v false"]),
        ("INSERT INTO d.files VALUES (2)", &[]),
        ("SELECT * FROM d.v", &["1", "2"]),
        ("TRUNCATE TABLE d.files", &[]),
        ("SELECT * FROM d.v", &["1"]),
        ("DROP DATABASE empty", &[]),
    ] {
        assert_eq!(program.sql(statement).await.unwrap(), rows, "{statement}");
    }

    assert_eq!(program.sql("DROP DATABASE d").await.unwrap_err().class(), Some("SCHEMA_NOT_EMPTY"));
    program.sql("DROP DATABASE d CASCADE").await.unwrap();
    assert_eq!(bucket.keys().await, Vec::<String>::new());
}
