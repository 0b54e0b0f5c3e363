//! Batches that run again, after a crash or in two runs at once.

use super::*;

async fn write_commit(checkpoint: &Location, batch: i64) {
    Store::new(checkpoint.clone()).put_if_absent(&format!("commits/{batch}"), b"v1".to_vec(), &[]).await.unwrap();
}

/// A checkpoint at version 1.
async fn started() -> (Location, StateStore) {
    let checkpoint = in_memory();
    let mut store = open(&checkpoint, 0).await;
    commit(&mut store, 0..100, "a").await;
    write_commit(&checkpoint, 0).await;
    (checkpoint, store)
}

#[tokio::test]
async fn a_rerun_supersedes_the_file_of_a_crashed_run() {
    let (checkpoint, mut crashed) = started().await;
    commit(&mut crashed, 0..2, "crashed").await;
    overwrite(&checkpoint, "2.0.state", b"not even readable").await;

    let mut rerun = open(&checkpoint, 1).await;
    commit(&mut rerun, 1..3, "rerun").await;
    assert_eq!(contents(&open(&checkpoint, 2).await), contents(&rerun));

    commit(&mut rerun, 5..6, "next").await;
    assert_eq!(contents(&open(&checkpoint, 3).await), contents(&rerun));
    assert_eq!(names(&checkpoint).await, ["1.0.state", "2.0.state", "2.1.state", "3.0.state"]);
}

#[tokio::test]
async fn the_slower_of_two_runs_fails() {
    let (checkpoint, mut winner) = started().await;
    let mut early = open(&checkpoint, 1).await;
    commit(&mut winner, 0..2, "winner").await;
    let mut late = open(&checkpoint, 1).await;

    assert_eq!(early.commit().await.unwrap_err().class(), Some("CONCURRENT_STREAM_LOG_UPDATE"));
    write_commit(&checkpoint, 1).await;
    assert_eq!(late.commit().await.unwrap_err().class(), Some("CONCURRENT_STREAM_LOG_UPDATE"));
    assert_eq!(contents(&open(&checkpoint, 2).await), contents(&winner));
}

#[tokio::test]
async fn a_file_of_the_run_that_lost_the_commit_stays_out_of_the_chain() {
    let (checkpoint, mut winner) = started().await;
    commit(&mut winner, 0..2, "winner").await;
    commit(&mut open(&checkpoint, 1).await, 0..5, "loser").await;
    write_commit(&checkpoint, 1).await;

    commit(&mut winner, 7..8, "next").await;
    assert_eq!(winner.oldest_needed(), 1);
    assert_eq!(contents(&open(&checkpoint, 3).await), contents(&winner));
}

#[tokio::test]
async fn a_stateless_query_writes_nothing_and_removes_uncommitted_state() {
    let checkpoint = in_memory();
    open_with(&checkpoint, &[], 7, 100).await.commit().await.unwrap();
    assert!(names(&checkpoint).await.is_empty());

    commit(&mut open(&checkpoint, 0).await, 0..1, "crashed").await;
    let mut stateless = open_with(&checkpoint, &[], 0, 100).await;
    assert_eq!(names(&checkpoint).await, ["1.0.state"]);
    stateless.commit().await.unwrap();
    assert!(names(&checkpoint).await.is_empty());
}
