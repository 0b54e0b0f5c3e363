//! A table with a stream and a flow that runs once, under random renames, losses, crashes and full refreshes. A run is refused
//! exactly if it would repeat rows, and otherwise leaves each row once. `PIPELINE_SEEDS=200` runs more histories.

use andiron_java::random::Random;
use andiron_store::{Location, catalog};

use crate::job::{Job, full_refresh, rewind_all};

const FLOWS: [&str; 2] = ["current", "earlier"];
const STEPS: usize = 8;

struct Model {
    job: Job,
    table: &'static str,
    text: String,
    /// The source has the numbers from 1 to this.
    last: i32,
    /// The value of `last` at the last run, and at that in which the table began.
    streamed: i32,
    backfilled: Option<i32>,
    history: String,
}

impl Model {
    async fn new(seed: u64) -> Self {
        let job = Job::new();
        job.sql("CREATE TABLE numbers USING delta AS SELECT 1 AS n").await;
        let table = if seed.is_multiple_of(2) { "default.t" } else { "iceberg.lake.t" };
        let text = format!(
            "SET spark.sql.streaming.checkpointLocation = {};
             CREATE STREAMING TABLE {table};
             CREATE FLOW current AS INSERT INTO {table} BY NAME SELECT n FROM STREAM numbers;
             CREATE FLOW earlier AS INSERT INTO ONCE {table} BY NAME SELECT -n AS n FROM numbers",
            job.path("checkpoints")
        );
        Self { job, table, text, last: 1, streamed: 0, backfilled: None, history: format!("seed {seed}") }
    }

    async fn check_rows(&self) {
        let numbers = (-self.backfilled.unwrap_or(0)..0).chain(1..=self.streamed);
        let mut expected = Vec::from_iter(numbers.map(|number| number.to_string()));
        expected.sort();
        assert_eq!(self.job.sql(&format!("SELECT * FROM {}", self.table)).await, expected, "{}", self.history);
    }

    /// A first attempt loses its lease after so many checks.
    async fn run(&mut self, checks: u32) {
        *self.job.coordinator.checks_left.lock() = Some(checks);
        if let Err(error) = self.job.run_pipeline(&self.text).await {
            assert!(error.message().contains("the lease has ended"), "{}: {error}", self.history);
        }
        *self.job.coordinator.checks_left.lock() = None;
        self.job.run_pipeline(&self.text).await.expect(&self.history);
        self.streamed = self.last;
        self.backfilled.get_or_insert(self.last);
        self.check_rows().await;
    }

    async fn expect_refusal(&self, text: &str) {
        let error = self.job.run_pipeline(text).await.expect_err(&self.history);
        assert_eq!(error.class(), Some("PIPELINE_CHECKPOINT_MISMATCH"), "{}: {error}", self.history);
    }

    async fn drop_table(&mut self) {
        self.job.sql(&format!("DROP TABLE {} PURGE", self.table)).await;
        self.expect_refusal(&self.text).await;
        catalog::remove_directory(&Location::Local(self.job.path("checkpoints").into())).await.unwrap();
        self.backfilled = None;
    }

    async fn change(&mut self, kind: i32, flow: &str) {
        self.history += &format!(", change {kind} of {flow}");
        self.last += 1;
        self.job.sql(&format!("INSERT INTO numbers VALUES {}", self.last)).await;
        match kind {
            0 => {
                self.expect_refusal(&self.text.replace(flow, "renamed")).await;
                self.check_rows().await;
            }
            1 => {
                let checkpoint = self.job.path(&format!("checkpoints/shop/{}/{flow}", self.table));
                catalog::remove_directory(&Location::Local(checkpoint.into())).await.unwrap();
                self.expect_refusal(&self.text).await;
                self.check_rows().await;
                self.drop_table().await;
            }
            2 => self.drop_table().await,
            3 => {
                rewind_all(&[&self.job], 0, &full_refresh(&[])).await.expect(&self.history);
                self.backfilled = None;
            }
            4 => {
                let others = Vec::from_iter(self.text.split(';').filter(|statement| !statement.contains(flow)));
                self.job.run_pipeline(&others.join(";")).await.expect(&self.history);
            }
            _ => {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_leaves_each_row_once_or_is_refused() {
    for seed in 0..std::env::var("PIPELINE_SEEDS").map_or(4, |count| count.parse::<u64>().unwrap()) {
        // The first numbers of neighbouring seeds are alike.
        let mut random = Random::new(seed.wrapping_mul(0x9E37_79B9_7F4A));
        let mut model = Model::new(seed).await;
        model.run(random.below(12).unsigned_abs()).await;
        for _ in 0..STEPS {
            model.change(random.below(6), FLOWS[random.below(2) as usize]).await;
            model.run(random.below(12).unsigned_abs()).await;
        }
    }
}
