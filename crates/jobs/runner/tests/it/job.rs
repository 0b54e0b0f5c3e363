//! A job whose runs are sessions of an engine, and whose coordinator is a list.

use std::path::Path;
use std::sync::Arc;

use andiron_connector_api::connector::Pending;
use andiron_engine::conf::Settings;
use andiron_engine::job::{JobLease, JobRun};
use andiron_engine::{CommandOutcome, Engine, EngineOptions, Session, SparkError};
use andiron_job_runner::pipeline;
use andiron_job_runner::rewind::{self, RewindError, Rewinds};
use andiron_jobs::job::{Position, Query, Rewind};
use andiron_plan::spec::{Command, Relation};
use andiron_plan::sql::{Parameters, statement};
use andiron_values::datetime::now_ms;
use arrow::util::display::{ArrayFormatter, FormatOptions};
use futures::TryStreamExt as _;
use parking_lot::Mutex;

#[derive(Default)]
pub struct Coordinator {
    settings: Settings,
    queries: Mutex<Vec<Query>>,
    /// The number of checks that the lease still passes, if it is to end.
    pub checks_left: Mutex<Option<u32>>,
}

impl JobLease for Coordinator {
    fn check(&self) -> Pending<'_, ()> {
        Box::pin(async {
            if let Some(left) = &mut *self.checks_left.lock() {
                *left = left.checked_sub(1).ok_or_else(|| SparkError::internal("the lease has ended"))?;
            }
            Ok(())
        })
    }

    fn print(&self, _text: &str) {}
}

impl JobRun for Coordinator {
    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn token(&self) -> &str {
        "job:test:1:token"
    }

    fn without_secrets(&self, text: String) -> String {
        text
    }

    fn is_shared(&self, path: &Path) -> bool {
        path.iter().any(|folder| folder == "shared")
    }

    fn register(&self, query: Query) {
        let mut queries = self.queries.lock();
        queries.retain(|known| known.checkpoint != query.checkpoint);
        queries.push(query);
    }

    fn set_positions(&self, _checkpoint: &str, _positions: Vec<Position>) {}
}

pub struct Job {
    pub coordinator: Arc<Coordinator>,
    engine: Arc<Engine>,
    folder: tempfile::TempDir,
}

impl Job {
    pub fn new() -> Self {
        Self::with_options(EngineOptions::default())
    }

    pub fn with_options(options: EngineOptions) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let warehouse_dir = folder.path().join("warehouse");
        let engine = Engine::new(EngineOptions { warehouse_dir, start_hook: Some(&Rewinds), ..options });
        let coordinator = Arc::<Coordinator>::default();
        engine.set_job("job", Some(Arc::clone(&coordinator) as _));
        Self { coordinator, engine, folder }
    }

    pub fn path(&self, name: &str) -> String {
        self.folder.path().join(name).to_str().unwrap().to_owned()
    }

    /// The session of a new run.
    pub fn session(&self) -> Arc<Session> {
        self.engine.release_session("job", "run");
        self.engine.session("job", "run")
    }

    pub fn queries(&self) -> Vec<Query> {
        self.coordinator.queries.lock().clone()
    }

    /// Runs a statement outside the job, and returns its rows.
    pub async fn sql(&self, text: &str) -> Vec<String> {
        match command(&self.engine.session("user", "own"), text).await.unwrap() {
            Some(relation) => self.rows(&relation).await,
            None => Vec::new(),
        }
    }

    /// The rows as text, sorted.
    pub async fn rows(&self, relation: &Relation) -> Vec<String> {
        let mut batches = self.engine.session("user", "own").execute(relation).await.unwrap().batches;
        let options = FormatOptions::new().with_null("NULL");
        let mut rows = Vec::new();
        while let Some(batch) = batches.try_next().await.unwrap() {
            let columns =
                Vec::from_iter(batch.columns().iter().map(|it| ArrayFormatter::try_new(it, &options).unwrap()));
            for row in 0..batch.num_rows() {
                rows.push(Vec::from_iter(columns.iter().map(|column| column.value(row).to_string())).join(" "));
            }
        }
        rows.sort();
        rows
    }

    /// Runs a pipeline until it has read what there is. Its text begins in line 2.
    pub async fn run_pipeline(&self, text: &str) -> Result<(), SparkError> {
        let session = self.session();
        let text = format!("SET pipelines.trigger.interval = availableNow;\n{text}");
        pipeline::start(&session, "shop", "shop.sql", &text).await?.start_rest().await?;
        for query in session.queries().all() {
            query.await_termination(None).await?;
        }
        Ok(())
    }

    /// The sentences of a dry run.
    pub async fn plan_rewind(&self, to_ms: i64) -> Result<Vec<String>, SparkError> {
        let plan = rewind::plan(&self.session(), &self.queries(), to_ms).await?;
        Ok(plan.queries.into_iter().flat_map(|query| query.changes).collect())
    }

    pub async fn rewind(&self, id: &str, to_ms: i64) -> Result<(), RewindError> {
        rewind::execute(&self.session(), &self.queries(), &Rewind { id: id.to_owned(), to_ms }).await.map(drop)
    }
}

/// Runs a statement. Returns the relation of its rows, if it has any.
pub async fn command(session: &Session, text: &str) -> Result<Option<Relation>, SparkError> {
    let command = Command::Sql(Box::new(statement(text, &Parameters::default())?));
    Ok(match session.command(&command).await? {
        CommandOutcome::Query(rows) | CommandOutcome::Rows(rows) => Some(*rows),
        _ => None,
    })
}

/// A time that no earlier batch exceeds, and every later one does.
pub fn time_between_batches() -> i64 {
    let time_ms = now_ms();
    while now_ms() <= time_ms {
        std::thread::yield_now();
    }
    time_ms
}
