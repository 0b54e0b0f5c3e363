//! Rewinds of jobs whose input has changed since they read it, and full refreshes.
#![expect(clippy::disallowed_methods, reason = "the tests change the files of local tables and checkpoints")]

use andiron_jobs::job::RewindMode;

use crate::job::{Job, full_refresh, rewind_all, time_between_batches};

/// The logs of its checkpoint soon lose the first batch.
const SILVER: &str = "SET spark.sql.streaming.minBatchesToRetain = 1;
                      CREATE STREAMING TABLE silver AS SELECT id FROM STREAM bronze WITH (ignoreDeletes = true);";

/// `silver` has the ids from 1 to 4. `bronze` lost 0 before the job began.
async fn new_job() -> Job {
    let job = Job::new();
    job.sql("CREATE TABLE bronze USING delta PARTITIONED BY (day) AS SELECT id, id AS day FROM range(2)").await;
    job.sql("DELETE FROM bronze WHERE day = 0").await;
    for id in 2..5 {
        job.sql(&format!("INSERT INTO bronze VALUES ({id}, 2)")).await;
        job.run_pipeline(SILVER).await.unwrap();
    }
    job
}

async fn silver_after_a_run(job: &Job) -> Vec<String> {
    job.run_pipeline(SILVER).await.unwrap();
    job.sql("SELECT * FROM silver").await
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_the_source_loses_before_or_after_a_rewind_are_computed_again() {
    let job = new_job().await;
    job.rewind("first", 0).await.unwrap();
    job.sql("DELETE FROM bronze WHERE day = 1").await;
    assert_eq!(silver_after_a_run(&job).await, ["1", "2", "3", "4"]);

    job.sql("DELETE FROM bronze WHERE day = 2").await;
    job.rewind("second", 0).await.unwrap();
    job.rewind("third", 0).await.unwrap();
    assert_eq!(silver_after_a_run(&job).await, ["1", "2", "3", "4"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checkpoint_without_its_first_offsets_goes_by_the_time_of_its_first_batch() {
    let job = new_job().await;
    job.sql("DELETE FROM bronze WHERE day = 1").await;
    let path = format!("{}/rewind/first.json", job.queries()[0].checkpoint);
    let mut first: serde_json::Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    std::fs::remove_file(&path).unwrap();
    let error = job.plan_rewind(0).await.unwrap_err();
    assert!(error.message().contains("the version with which the query began is not known"), "{error}");

    first.as_object_mut().unwrap().remove("ends").unwrap();
    std::fs::write(&path, first.to_string()).unwrap();
    job.rewind("first", 0).await.unwrap();
    assert_eq!(silver_after_a_run(&job).await, ["1", "2", "3", "4"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn vacuum_refuses_the_start_only_after_a_delete_and_never_a_full_refresh() {
    let job = new_job().await;
    job.sql("OPTIMIZE bronze").await;
    job.vacuum("bronze").await;
    job.rewind("first", 0).await.unwrap();
    assert_eq!(silver_after_a_run(&job).await, ["1", "2", "3", "4"]);

    job.sql("DELETE FROM bronze WHERE day = 1").await;
    job.vacuum("bronze").await;
    let error = job.plan_rewind(0).await.unwrap_err();
    assert!(error.message().contains("as after VACUUM; --full-refresh"), "{error}");

    job.sql("UPDATE silver SET id = 9 WHERE id = 2").await;
    rewind_all(&[&job], 0, &full_refresh(&[])).await.unwrap();
    assert_eq!(silver_after_a_run(&job).await, ["2", "3", "4"]);
    job.rewind("second", 0).await.unwrap();
    assert_eq!(silver_after_a_run(&job).await, ["2", "3", "4"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_whose_log_has_expired_or_that_was_replaced_needs_a_full_refresh() {
    let job = new_job().await;
    job.sql("ALTER TABLE bronze SET TBLPROPERTIES (delta.checkpointInterval = 1)").await;
    job.sql("INSERT INTO bronze VALUES (5, 2)").await;
    for version in 0..5 {
        std::fs::remove_file(job.path(&format!("warehouse/bronze/_delta_log/{version:020}.json"))).unwrap();
    }
    let error = job.plan_rewind(0).await.unwrap_err();
    assert!(error.message().contains("version 4 has expired from its log, and may have removed rows"), "{error}");

    job.sql("DROP TABLE bronze").await;
    job.sql("CREATE TABLE bronze USING delta AS SELECT 7L AS id").await;
    let error = job.plan_rewind(0).await.unwrap_err();
    assert!(error.message().contains("deleted and created again"), "{error}");
    rewind_all(&[&job], 0, &full_refresh(&[])).await.unwrap();
    assert_eq!(silver_after_a_run(&job).await, ["7"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_static_table_is_named_if_it_has_changed_and_refuses_if_it_has_lost_rows() {
    let job = Job::new();
    job.sql("CREATE TABLE orders USING delta AS SELECT id FROM range(2)").await;
    job.sql("CREATE TABLE names USING delta AS SELECT id, 'old' AS name FROM range(3)").await;
    job.sql("DELETE FROM names WHERE id = 2").await;
    let text = "CREATE STREAMING TABLE named AS SELECT id, name FROM STREAM(orders) JOIN names USING (id)";
    job.run_pipeline(text).await.unwrap();
    let after_ms = time_between_batches();
    assert!(!job.plan_rewind(0).await.unwrap().concat().contains("static"));

    job.sql("UPDATE names SET name = 'new'").await;
    assert!(job.plan_rewind(0).await.unwrap().concat().contains("names may have changed"));

    job.sql("MERGE INTO names USING orders ON names.id = orders.id WHEN MATCHED AND names.id = 0 THEN DELETE").await;
    job.plan_rewind(after_ms).await.unwrap();
    let error = job.plan_rewind(0).await.unwrap_err();
    assert!(error.message().contains("names has lost rows in version 3"), "{error}");
    rewind_all(&[&job], 0, &RewindMode::AllowDeletedRows).await.unwrap();
    job.run_pipeline(text).await.unwrap();
    assert_eq!(job.sql("SELECT * FROM named").await, ["1 new"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_full_refresh_of_a_table_takes_its_readers_along_and_leaves_its_input() {
    let job = Job::new();
    job.sql("CREATE TABLE bronze USING delta AS SELECT 0 AS id").await;
    let pipeline = |version: i32| {
        format!(
            "CREATE STREAMING TABLE a AS SELECT {version} AS a FROM STREAM bronze;
             CREATE STREAMING TABLE b AS SELECT a, {version} AS b FROM STREAM a;
             CREATE STREAMING TABLE c AS SELECT a, b, {version} AS c FROM STREAM b"
        )
    };
    job.run_pipeline(&pipeline(1)).await.unwrap();
    let error = rewind_all(&[&job], 0, &full_refresh(&["bronze"])).await.unwrap_err();
    assert!(error.message().contains("the job writes no table bronze"), "{error}");

    rewind_all(&[&job], 0, &full_refresh(&["default.b"])).await.unwrap();
    job.run_pipeline(&pipeline(2)).await.unwrap();
    assert_eq!(job.sql("SELECT * FROM c").await, ["1 2 2"]);
    rewind_all(&[&job], 0, &full_refresh(&[&job.path("warehouse/c")])).await.unwrap();
    job.run_pipeline(&pipeline(3)).await.unwrap();
    assert_eq!(job.sql("SELECT * FROM c").await, ["1 2 3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checkpoint_that_is_older_than_its_output_is_refused() {
    let mirror = &["schemaEvolution", "mergeSchema"][..];
    for (format, flags) in
        [("delta", &[][..]), ("delta", mirror), ("iceberg", &[]), ("iceberg", &mirror[..1]), ("parquet", &[])]
    {
        let (job, _folder) = crate::rewind_iceberg::new_job(2).await;
        let table = if format == "iceberg" { "lake.db.bronze".to_owned() } else { job.path("output") };
        let run = || job.stream("SELECT * FROM STREAM(input)", format, &table, flags);
        job.sql("CREATE TABLE input USING delta AS SELECT 1 AS id").await;
        run().await.unwrap();
        job.sql("INSERT INTO input VALUES (2)").await;
        run().await.unwrap();

        let remove = |entry: &str| std::fs::remove_file(format!("{}/{entry}", job.queries()[0].checkpoint)).unwrap();
        remove("commits/1");
        run().await.unwrap();
        remove("commits/1");
        remove("offsets/1");
        assert_eq!(run().await.unwrap_err().class(), Some("JOB_CHECKPOINT_OUTDATED"), "{format} {flags:?}");
    }
}
