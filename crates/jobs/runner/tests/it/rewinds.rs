//! Rewinds of a pipeline in which one Delta table feeds the next.

use andiron_java::random::Random;
use andiron_job_runner::rewind::RewindError;

use crate::job::{Job, time_between_batches};

/// Each row shows the version of the pipeline that has computed it. The join of `gold` has state.
fn pipeline(version: i32) -> String {
    format!(
        "CREATE STREAMING TABLE silver AS SELECT id, {version} AS version FROM STREAM bronze;
         CREATE STREAMING TABLE gold AS SELECT a.* FROM STREAM silver a JOIN STREAM silver b ON a.id = b.id"
    )
}

async fn new_job() -> Job {
    let job = Job::new();
    job.sql("CREATE TABLE bronze (id INT) USING delta").await;
    job
}

/// Returns the time after the run.
async fn insert_and_run(job: &Job, id: i32, version: i32) -> i64 {
    job.sql(&format!("INSERT INTO bronze VALUES ({id})")).await;
    job.run_pipeline(&pipeline(version)).await.unwrap();
    time_between_batches()
}

#[tokio::test(flavor = "multi_thread")]
async fn after_random_runs_and_rewinds_each_row_is_there_once() {
    for seed in 0..2 {
        let mut random = Random::new(seed);
        let job = new_job().await;
        let mut bronze = Vec::new();
        // In the order of `bronze`.
        let mut silver = Vec::new();
        // The times that can be reached, each with the number of rows that `silver` had then.
        let mut points = vec![(0, 0)];
        for step in 0..11 {
            if step % 3 == 2 {
                points.truncate(1 + random.below(points.len() as i32) as usize);
                let (time_ms, rows) = *points.last().unwrap();
                job.rewind(&format!("step-{step}"), time_ms).await.unwrap();
                silver.truncate(rows);
            } else {
                let id = random.below(3);
                let version = random.below(2);
                bronze.push(id);
                silver.extend(bronze[silver.len()..].iter().map(|id| format!("{id} {version}")));
                points.push((insert_and_run(&job, id, version).await, silver.len()));
            }

            let mut expected = silver.clone();
            expected.sort();
            assert_eq!(job.sql("SELECT * FROM silver").await, expected, "seed {seed}, step {step}");
            let matches = |row: &str| silver.iter().filter(|other| other[..1] == row[..1]).count();
            let expected = Vec::from_iter(expected.iter().flat_map(|row| vec![row.clone(); matches(row)]));
            assert_eq!(job.sql("SELECT * FROM gold").await, expected, "seed {seed}, step {step}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rewind_that_loses_its_lease_blocks_the_queries_until_it_is_completed() {
    let job = new_job().await;
    let time_ms = insert_and_run(&job, 1, 1).await;
    insert_and_run(&job, 2, 1).await;

    // After two steps both checkpoints have the decision.
    for checks in 2.. {
        *job.coordinator.checks_left.lock() = Some(checks);
        let outcome = job.rewind("once", time_ms).await;
        *job.coordinator.checks_left.lock() = None;
        if checks == 2 {
            let error = job.run_pipeline(&pipeline(2)).await.unwrap_err();
            assert!(error.message().contains("is not complete"), "{error}");
        }
        match outcome {
            Ok(()) => break,
            Err(error) => assert!(matches!(error, RewindError::Interrupted(_)) && checks < 30, "{error:?}"),
        }
    }
    job.run_pipeline(&pipeline(2)).await.unwrap();
    assert_eq!(job.sql("SELECT * FROM gold").await, ["1 1", "2 2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn another_writers_append_stays_and_its_update_refuses_the_rewind() {
    let job = new_job().await;
    let time_ms = insert_and_run(&job, 1, 1).await;
    insert_and_run(&job, 2, 1).await;
    job.sql("INSERT INTO gold VALUES (9, 0)").await;
    job.rewind("first", time_ms).await.unwrap();
    assert_eq!(job.sql("SELECT * FROM gold").await, ["1 1", "9 0"]);

    job.run_pipeline(&pipeline(2)).await.unwrap();
    job.sql("UPDATE gold SET version = 7 WHERE id = 2").await;
    let Err(RewindError::Refused(error)) = job.rewind("second", time_ms).await else { panic!("not refused") };
    assert!(error.message().contains("gold cannot go back"), "{error}");
    assert_eq!(job.sql("SELECT * FROM silver").await, ["1 1", "2 2"]);
}
