//! Random graphs of jobs, with deletes, compaction and rewinds. The code never changes, so once all jobs have caught up
//! each table must have the rows that it would have without any rewind. `REWIND_SEEDS=500` runs more histories.

use std::collections::BTreeSet;

use andiron_engine::SparkError;
use andiron_java::random::Random;
use andiron_jobs::job::RewindMode;

use crate::job::{Job, advised_time, full_refresh, rewind_all, time_between_batches};

/// Table 0 is written by no job. Each other table streams from earlier ones.
const TABLES: usize = 4;
const STEPS: usize = 14;

struct Graph {
    random: Random,
    jobs: Vec<Job>,
    pipelines: Vec<String>,
    inputs: Vec<BTreeSet<usize>>,
    /// The ids that the readers of table 0 must have got.
    streamed: Vec<usize>,
    next_id: usize,
    /// The days that were deleted from each table. A day has two ids.
    deleted: Vec<BTreeSet<usize>>,
    times: Vec<i64>,
    /// Whether a rewind may lack files, or meet another writer's DELETE.
    may_refuse: bool,
    history: String,
}

impl Graph {
    async fn new(seed: u64) -> Self {
        let mut graph = Self {
            // The first numbers of neighbouring seeds are alike.
            random: Random::new(seed.wrapping_mul(0x9E37_79B9_7F4A)),
            jobs: vec![Job::new()],
            pipelines: vec![String::new()],
            inputs: vec![BTreeSet::new()],
            streamed: Vec::new(),
            next_id: 0,
            deleted: vec![BTreeSet::new(); TABLES],
            times: vec![0],
            may_refuse: false,
            history: format!("seed {seed}"),
        };
        (1..TABLES).for_each(|table| graph.add_table(table));
        graph.sql("CREATE TABLE t0 (id INT, day INT) USING delta PARTITIONED BY (day)").await;
        for _ in 0..3 {
            graph.insert().await;
        }
        graph.catch_up().await;
        graph
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random.below(bound as i32) as usize
    }

    fn add_table(&mut self, table: usize) {
        if table > 1 && self.below(4) > 0 {
            self.jobs.push(self.jobs[0].sibling(&format!("job{table}")));
            self.pipelines.push(String::new());
        }
        let inputs = BTreeSet::from([table - 1, self.below(2 * table).min(table - 1)]);
        let mut text = format!("CREATE STREAMING TABLE t{table} (id INT, day INT) PARTITIONED BY (day);");
        for input in &inputs {
            let files = [2, 1000][self.below(2)];
            let option = ["ignoreDeletes", "skipChangeCommits"][self.below(2)];
            text += &format!(
                "CREATE FLOW f{table}{input} AS INSERT INTO t{table} BY NAME \
                 SELECT * FROM STREAM t{input} WITH ({option} = true, maxFilesPerTrigger = {files});"
            );
        }
        self.history += &format!("\njob {}: {text}", self.jobs.len() - 1);
        self.pipelines.last_mut().unwrap().push_str(&text);
        self.inputs.push(inputs);
    }

    async fn sql(&mut self, text: &str) {
        self.history += &format!("\n{text}");
        self.jobs[0].sql(text).await;
    }

    async fn insert(&mut self) {
        let id = self.next_id;
        self.sql(&format!("INSERT INTO t0 VALUES ({id}, {})", id / 2)).await;
        self.streamed.push(id);
        self.next_id += 1;
    }

    /// The day gets no further rows.
    async fn delete(&mut self, table: usize) {
        let day = self.below(self.next_id / 2);
        self.sql(&format!("DELETE FROM t{table} WHERE day = {day}")).await;
        self.deleted[table].insert(day);
        self.may_refuse |= table > 0;
    }

    /// Returns whether it was accepted.
    async fn rewind(&mut self, jobs: &[usize], to_ms: i64) -> bool {
        let named = Vec::from_iter(jobs.iter().map(|job| &self.jobs[*job]));
        let outcome = rewind_all(&named, to_ms, &RewindMode::Lossless).await.map(drop);
        self.history += &format!("\nrewind {jobs:?} to {to_ms}: {outcome:?}");
        let is_explained = |error: &SparkError| {
            self.may_refuse
                && ["after VACUUM", "(DELETE) is not to be undone"].iter().any(|it| error.message().contains(it))
        };
        assert!(outcome.as_ref().err().is_none_or(is_explained), "{}", self.history);
        outcome.is_ok()
    }

    async fn refresh(&mut self) {
        self.history += "\nfull refresh";
        rewind_all(&Vec::from_iter(&self.jobs), 0, &full_refresh(&[])).await.expect(&self.history);
        self.streamed.retain(|id| !self.deleted[0].contains(&(id / 2)));
        self.deleted[1..].fill(BTreeSet::new());
        self.may_refuse = false;
        for (job, pipeline) in self.jobs.iter().zip(&self.pipelines) {
            job.run_pipeline(pipeline).await.expect(&self.history);
        }
    }

    /// Runs the first jobs. One that has read rows which were taken back follows the advice of its error.
    async fn run(&mut self, count: usize) {
        for job in 0..count {
            self.history += &format!("\nrun {job}");
            if let Err(error) = self.jobs[job].run_pipeline(&self.pipelines[job]).await {
                assert!(error.to_string().contains("was rewound"), "{error}\n{}", self.history);
                if !self.rewind(&[job], advised_time(&error)).await {
                    return self.refresh().await;
                }
                self.jobs[job].run_pipeline(&self.pipelines[job]).await.expect(&self.history);
            }
            self.times.push(time_between_batches());
        }
    }

    async fn catch_up(&mut self) {
        self.run(self.jobs.len()).await;
        let mut appended = vec![self.streamed.clone()];
        for table in 1..TABLES {
            appended.push(self.inputs[table].iter().flat_map(|input| appended[*input].clone()).collect());
            let kept = appended[table].iter().filter(|id| !self.deleted[table].contains(&(*id / 2)));
            let mut expected = Vec::from_iter(kept.map(usize::to_string));
            expected.sort();
            assert_eq!(
                self.jobs[0].sql(&format!("SELECT id FROM t{table}")).await,
                expected,
                "t{table}, {}",
                self.history
            );
        }
    }

    async fn step(&mut self) {
        let table = self.below(TABLES);
        match self.below(20) {
            0..6 => {
                self.insert().await;
                let count = self.below(self.jobs.len()) + 1;
                self.run(count).await;
            }
            6..12 => {
                let mask = self.below((1 << self.jobs.len()) - 1) + 1;
                let jobs = Vec::from_iter((0..self.jobs.len()).rev().filter(|job| mask & (1 << job) != 0));
                let time = self.below(self.times.len() + 2).saturating_sub(2);
                self.rewind(&jobs, self.times[time]).await;
            }
            12..15 => self.delete(0).await,
            15..17 => self.sql(&format!("OPTIMIZE t{table}")).await,
            17 => {
                self.catch_up().await;
                self.delete(table).await;
            }
            18 => {
                self.catch_up().await;
                self.history += &format!("\nVACUUM t{table}");
                self.jobs[0].vacuum(&format!("t{table}")).await;
                self.may_refuse = true;
            }
            _ => {
                self.catch_up().await;
                self.refresh().await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rewinds_of_unchanged_jobs_leave_every_table_as_it_was() {
    for seed in 0..std::env::var("REWIND_SEEDS").map_or(2, |seeds| seeds.parse().unwrap()) {
        let mut graph = Graph::new(seed).await;
        for _ in 0..STEPS {
            graph.step().await;
        }
        graph.catch_up().await;
    }
}
