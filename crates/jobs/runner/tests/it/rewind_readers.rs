//! A job that streams from the table of another job, which is rewound.

use andiron_job_runner::rewind::{self, OtherJob};
use andiron_jobs::job::RewindMode;

use crate::job::{Job, advised_time, full_refresh, rewind_all, time_between_batches};

struct Chain {
    writer: Job,
    reader: Job,
    /// A time between the two rows.
    middle_ms: i64,
}

impl Chain {
    /// Both jobs have the row 1. The writer also has the wrong row -2.
    async fn new() -> Self {
        let writer = Job::new();
        let mut chain = Self { reader: writer.sibling("reader"), writer, middle_ms: 0 };
        chain.writer.sql("CREATE TABLE input USING delta AS SELECT 1 AS id").await;
        chain.write("id").await;
        chain.read("").await;
        chain.middle_ms = time_between_batches();
        chain.writer.sql("INSERT INTO input VALUES (2)").await;
        chain.write("-id").await;
        chain
    }

    async fn write(&self, formula: &str) {
        let text = format!("CREATE STREAMING TABLE bronze AS SELECT {formula} AS id FROM STREAM input");
        self.writer.run_pipeline(&text).await.unwrap();
    }

    async fn read(&self, options: &str) -> Vec<String> {
        self.reader.run_pipeline(&silver(options)).await.unwrap();
        self.reader.sql("SELECT * FROM silver").await
    }

    async fn correct(&self) {
        self.writer.rewind("writer", self.middle_ms).await.unwrap();
        self.write("id").await;
    }
}

fn silver(options: &str) -> String {
    format!("CREATE STREAMING TABLE silver AS SELECT id FROM STREAM bronze {options}")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_passes_over_undone_versions_that_it_has_not_read() {
    let chain = Chain::new().await;
    chain.correct().await;
    assert_eq!(chain.read("WITH (maxFilesPerTrigger = 1)").await, ["1", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_of_undone_rows_fails_with_a_time_that_repairs_it() {
    let chain = Chain::new().await;
    chain.read("").await;
    chain.correct().await;
    let mut to_ms = 0;
    for options in ["", "WITH (ignoreDeletes = true)", "WITH (skipChangeCommits = true)"] {
        to_ms = advised_time(&chain.reader.run_pipeline(&silver(options)).await.unwrap_err());
    }
    chain.reader.rewind("reader", to_ms).await.unwrap();
    assert_eq!(chain.reader.sql("SELECT * FROM silver").await, ["1"]);
    assert_eq!(chain.read("").await, ["1", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_that_ignores_rewinds_gets_both_rows() {
    let chain = Chain::new().await;
    chain.correct().await;
    assert_eq!(chain.read("WITH (ignoreRewinds = true, ignoreDeletes = true)").await, ["-2", "1", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_names_the_reader_and_two_jobs_go_back_in_their_order() {
    let chain = Chain::new().await;
    chain.read("").await;
    let others = [OtherJob { name: "reader".to_owned(), queries: chain.reader.queries() }];
    let plans = rewind::plan(&[chain.writer.named()], &others, chain.middle_ms, &RewindMode::Lossless).await.unwrap();
    assert!(plans[0].queries[0].warnings[0].starts_with("The job reader streams from the table"), "{plans:?}");

    let plans = rewind_all(&[&chain.reader, &chain.writer], chain.middle_ms, &RewindMode::Lossless).await.unwrap();
    assert_eq!(Vec::from_iter(plans.iter().map(|plan| plan.name.as_str())), ["job", "reader"]);
    chain.write("id").await;
    assert_eq!(chain.read("").await, ["1", "2"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reader_of_a_refreshed_table_keeps_its_rows_until_it_is_refreshed_itself() {
    let chain = Chain::new().await;
    let others = [OtherJob { name: "twin".to_owned(), queries: chain.writer.queries() }];
    let error = rewind::plan(&[chain.writer.named()], &others, 0, &full_refresh(&[])).await.unwrap_err();
    assert!(error.message().contains("the job twin also writes the table"), "{error}");

    chain.writer.sql("DELETE FROM input WHERE id = 1").await;
    rewind_all(&[&chain.writer], 0, &full_refresh(&[])).await.unwrap();
    chain.write("id").await;
    let error = chain.reader.run_pipeline(&silver("")).await.unwrap_err();
    assert!(error.to_string().contains("rewind JOB --full-refresh"), "{error}");
    let error = chain.reader.plan_rewind(0).await.unwrap_err();
    assert!(error.message().contains("it got a full refresh"), "{error}");

    rewind_all(&[&chain.reader], 0, &full_refresh(&[])).await.unwrap();
    assert_eq!(chain.read("").await, ["2"]);
}
