//! Rewinds of Iceberg tables, of their streams and of mirrors.

use andiron_engine::{EngineOptions, SparkError};
use andiron_java::random::Random;
use andiron_job_runner::rewind::RewindError;
use andiron_jobs::job::RewindMode;
use tempfile::TempDir;

use crate::job::{Job, RECORDS, full_refresh, rewind_all, time_between_batches};

/// A job with the catalog `lake` and three empty tables.
pub async fn new_job(format_version: u64) -> (Job, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let settings = [
        ("", "org.apache.iceberg.spark.SparkCatalog"),
        (".type", "hadoop"),
        (".warehouse", folder.path().to_str().unwrap()),
    ];
    let settings = settings.map(|(key, value)| (format!("spark.sql.catalog.lake{key}"), value.to_owned())).into();
    let job = Job::with_options(EngineOptions { settings, ..EngineOptions::default() });
    for table in ["bronze (id INT)", "silver (id INT, run INT)", "gold (id INT, run INT)"] {
        job.sql(&format!(
            "CREATE TABLE lake.db.{table} USING iceberg TBLPROPERTIES ('format-version' = '{format_version}')"
        ))
        .await;
    }
    (job, folder)
}

/// Adds the row `run` to bronze, and streams it into silver. Returns the time after that.
async fn fill_silver(job: &Job, run: i32) -> i64 {
    job.sql(&format!("INSERT INTO lake.db.bronze VALUES ({run})")).await;
    let query = format!("SELECT id, {run} AS run FROM STREAM(lake.db.bronze)");
    job.stream(&query, "iceberg", "lake.db.silver", &[]).await.unwrap();
    time_between_batches()
}

async fn fill_gold(job: &Job) -> Result<(), SparkError> {
    job.stream("SELECT * FROM STREAM(lake.db.silver)", "iceberg", "lake.db.gold", &[]).await
}

async fn rows(job: &Job, table: &str) -> Vec<String> {
    job.sql(&format!("SELECT * FROM lake.db.{table}")).await
}

async fn refusal(job: &Job, to_ms: i64) -> String {
    rewind_all(&[job], to_ms, &RewindMode::Lossless).await.unwrap_err().to_string()
}

async fn expire_snapshots(job: &Job, table: &str) {
    job.sql(&format!("CALL lake.system.expire_snapshots('db.{table}', TIMESTAMP '2999-01-01', 1)")).await;
}

/// `ICEBERG_HISTORIES` sets their number.
#[tokio::test(flavor = "multi_thread")]
async fn after_random_runs_compactions_and_rewinds_each_row_is_there_once() {
    for seed in 0..std::env::var("ICEBERG_HISTORIES").map_or(4, |count| count.parse().unwrap()) {
        let mut random = Random::new(seed);
        let (job, _folder) = new_job(1 + seed % 3).await;
        let other = job.sibling("other");
        let jobs = if seed % 4 < 2 { vec![&job] } else { vec![&other, &job] };
        let mut bronze = Vec::new();
        let mut silver = Vec::new();
        // The times that can be reached, each with the number of rows that silver had then.
        let mut points = vec![(0, 0)];
        for step in 10..22 {
            match if bronze.is_empty() { 4 } else { random.below(7) } {
                0 | 1 => {
                    points.truncate(1 + random.below(points.len() as i32) as usize);
                    let (time_ms, count) = *points.last().unwrap();
                    rewind_all(&jobs, time_ms, &RewindMode::Lossless).await.unwrap();
                    silver.truncate(count);
                }
                2 => {
                    let table = ["bronze", "silver", "gold"][random.below(3) as usize];
                    let arguments = format!("table => 'db.{table}', options => map('rewrite-all', 'true')");
                    job.sql(&format!("CALL lake.system.rewrite_data_files({arguments})")).await;
                }
                _ => {
                    bronze.push(step);
                    silver.extend(bronze[silver.len()..].iter().map(|id| format!("{id} {step}")));
                    points.push((fill_silver(&job, step).await, silver.len()));
                }
            }
            fill_gold(jobs[0]).await.unwrap();
            assert_eq!(rows(&job, "silver").await, silver, "seed {seed}, step {step}");
            assert_eq!(rows(&job, "gold").await, silver, "seed {seed}, step {step}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_in_another_job_fails_only_if_it_has_read_undone_rows() {
    let (job, _folder) = new_job(2).await;
    let reader = job.sibling("reader");
    let time_ms = fill_silver(&job, 1).await;
    fill_gold(&reader).await.unwrap();
    fill_silver(&job, 2).await;
    job.rewind("unread", time_ms).await.unwrap();
    fill_silver(&job, 3).await;
    fill_gold(&reader).await.unwrap();
    assert_eq!(rows(&job, "gold").await, ["1 1", "2 3", "3 3"]);

    job.rewind("read", time_ms).await.unwrap();
    assert!(fill_gold(&reader).await.unwrap_err().message().contains("not an ancestor"));
    reader.rewind("follows", time_between_batches()).await.unwrap();
    fill_gold(&reader).await.unwrap();
    assert_eq!(rows(&job, "gold").await, ["1 1"]);

    rewind_all(&[&job], 0, &full_refresh(&[])).await.unwrap();
    assert!(refusal(&reader, 0).await.contains("--full-refresh"));
    rewind_all(&[&reader], 0, &full_refresh(&[])).await.unwrap();
    fill_silver(&job, 4).await;
    fill_gold(&reader).await.unwrap();
    assert_eq!(rows(&job, "gold").await, ["1 4", "2 4", "3 4", "4 4"]);
    reader.rewind("after-both", 0).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_of_other_writers_are_never_lost() {
    let (job, _folder) = new_job(2).await;
    job.sql("INSERT INTO lake.db.silver VALUES (8, 0)").await;
    fill_silver(&job, 1).await;
    job.rewind("start", 0).await.unwrap();
    assert_eq!(rows(&job, "silver").await, ["8 0"]);

    fill_silver(&job, 2).await;
    job.sql("INSERT INTO lake.db.silver VALUES (9, 0)").await;
    assert!(refusal(&job, 0).await.contains("is not to be undone"));
    assert_eq!(rows(&job, "silver").await, ["1 2", "2 2", "8 0", "9 0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_an_expiry_only_a_full_refresh_is_possible() {
    for (table, reason) in [("bronze", "cannot be read again"), ("silver", "cannot go back")] {
        let (job, _folder) = new_job(2).await;
        let time_ms = fill_silver(&job, 1).await;
        fill_silver(&job, 2).await;
        expire_snapshots(&job, table).await;
        assert!(refusal(&job, time_ms).await.contains(reason));
        assert!(refusal(&job, 0).await.contains(reason));

        rewind_all(&[&job], 0, &full_refresh(&[])).await.unwrap();
        fill_silver(&job, 3).await;
        assert_eq!(rows(&job, "silver").await, ["1 3", "2 3", "3 3"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_goes_back_with_its_deleted_keys_however_often_it_is_interrupted() {
    let (job, _folder) = new_job(2).await;
    job.sql("CREATE TABLE records (k STRING, v STRING, p INT, t INT) USING delta").await;
    let mirror = async |records: &str, condition: &str| {
        job.sql(&format!("INSERT INTO records VALUES {records}")).await;
        let query = format!("SELECT {RECORDS} FROM STREAM(records) WHERE {condition}");
        job.stream(&query, "iceberg", "lake.db.latest", &["latestPerKey"]).await.unwrap();
        job.sql("SELECT k, v FROM lake.db.latest").await
    };
    assert_eq!(mirror("('a', 'x', 0, 1), ('b', NULL, 0, 5)", "true").await, ["a x"]);
    let time_ms = time_between_batches();
    assert_eq!(mirror("('a', 'y', 0, 6), ('c', NULL, 0, 7)", "true").await, ["a y"]);

    for checks in 0.. {
        *job.coordinator.checks_left.lock() = Some(checks);
        match job.rewind("once", time_ms).await {
            Ok(()) => break,
            Err(error) => assert!(matches!(error, RewindError::Interrupted(_)) && checks < 30, "{error:?}"),
        }
    }
    *job.coordinator.checks_left.lock() = None;
    // Only the tombstone that stays keeps an older record of another partition out.
    assert_eq!(mirror("('b', 'late', 1, 2), ('c', 'late', 1, 3)", "p = 1").await, ["a x", "c late"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_was_created_again_can_only_be_filled_from_the_start() {
    let (job, _folder) = new_job(2).await;
    let time_ms = fill_silver(&job, 1).await;
    fill_silver(&job, 2).await;
    job.sql("DROP TABLE lake.db.silver").await;
    job.sql("CREATE TABLE lake.db.silver (id INT, run INT) USING iceberg").await;
    assert!(refusal(&job, time_ms).await.contains("was deleted or replaced"));

    job.rewind("start", 0).await.unwrap();
    fill_silver(&job, 3).await;
    assert_eq!(rows(&job, "silver").await, ["1 3", "2 3", "3 3"]);
}
