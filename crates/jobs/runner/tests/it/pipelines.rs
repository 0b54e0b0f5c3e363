//! Pipelines between Delta tables.

use andiron_engine::conf::Conf;
use andiron_job_runner::pipeline;

use crate::job::Job;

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

#[test]
fn a_cycle_is_refused_by_the_text_alone() {
    let text = "CREATE STREAMING TABLE a AS SELECT * FROM STREAM b; CREATE STREAMING TABLE b AS SELECT * FROM STREAM a";
    let error = pipeline::check("shop.sql", text, &Conf::default()).unwrap_err();
    assert_eq!(error.class(), Some("PIPELINE_GRAPH_NOT_TOPOLOGICALLY_SORTED"));
}
