//! A job whose runs are sessions of an engine, and whose coordinator is a list.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use andiron_connector_api::connector::Pending;
use andiron_engine::conf::Settings;
use andiron_engine::job::{JobLease, JobRun, StartedQuery};
use andiron_engine::query::StreamingQuery;
use andiron_engine::{CommandOutcome, Engine, EngineOptions, Session, SparkError};
use andiron_job_runner::pipeline;
use andiron_job_runner::rewind::{self, NamedJob, RewindError, Rewinds};
use andiron_jobs::api::RewindPlan;
use andiron_jobs::job::{Position, Query, Rewind, RewindMode};
use andiron_plan::spec::{Command, Relation, StreamTarget, Trigger, WriteStreamStart};
use andiron_plan::sql::{Parameters, statement};
use andiron_values::datetime::now_ms;
use andiron_values::settings::ICEBERG_WAREHOUSE;
use arrow::util::display::{ArrayFormatter, FormatOptions};
use futures::TryStreamExt as _;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

/// The columns of a topic's table, over a table of key, value, partition and time.
pub const RECORDS: &str = "k, v, CAST(k AS BINARY) AS raw_key, CAST(v AS BINARY) AS raw_value, p AS `partition`, \
                       CAST(t AS BIGINT) AS `offset`, timestamp_seconds(t) AS `timestamp`";

#[derive(Default)]
pub struct Coordinator {
    settings: Settings,
    queries: Mutex<Vec<Query>>,
    pub announced: Mutex<Vec<String>>,
    /// The number of checks that the lease still passes, if it is to end.
    pub checks_left: Mutex<Option<u32>>,
    /// Gets a value for each check of the lease, which waits until that is dropped.
    pub pauses: Mutex<Option<mpsc::UnboundedSender<oneshot::Sender<()>>>>,
}

impl JobLease for Coordinator {
    fn check(&self) -> Pending<'_, ()> {
        Box::pin(async {
            let (paused, resumed) = oneshot::channel();
            let pauses = self.pauses.lock().clone();
            if pauses.is_some_and(|pauses| pauses.send(paused).is_ok()) {
                let _ = resumed.await;
            }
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

    fn set_has_batches(&self, _checkpoint: &str) {}

    fn claim(&self, _checkpoint: &str, _query_id: &str) {}

    fn announce(&self, write: String) -> Pending<'_, ()> {
        self.announced.lock().push(write);
        Box::pin(async { Ok(()) })
    }

    fn lost_query(&self, _query: &Query, _path: &str) -> Option<Query> {
        None
    }

    fn watch(&self, _started: StartedQuery<'_>) -> Result<(), SparkError> {
        Ok(())
    }
}

pub struct Job {
    pub name: String,
    pub coordinator: Arc<Coordinator>,
    engine: Arc<Engine>,
    folder: Arc<tempfile::TempDir>,
}

impl Job {
    pub fn new() -> Self {
        Self::with_options(EngineOptions::default())
    }

    pub fn with_options(mut options: EngineOptions) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let warehouse_dir = folder.path().join("warehouse");
        options.settings.insert(ICEBERG_WAREHOUSE.key.to_owned(), folder.path().join("iceberg").display().to_string());
        let engine = Engine::new(EngineOptions { warehouse_dir, start_hook: Some(&Rewinds), ..options });
        let coordinator = Arc::<Coordinator>::default();
        engine.set_job("job", Some(Arc::clone(&coordinator) as _));
        Self { name: "job".to_owned(), coordinator, engine, folder: Arc::new(folder) }
    }

    /// Another job with the same engine and tables.
    pub fn sibling(&self, name: &str) -> Self {
        let coordinator = Arc::<Coordinator>::default();
        self.engine.set_job(name, Some(Arc::clone(&coordinator) as _));
        Self { name: name.to_owned(), coordinator, engine: Arc::clone(&self.engine), folder: Arc::clone(&self.folder) }
    }

    pub fn path(&self, name: &str) -> String {
        self.folder.path().join(name).to_str().unwrap().to_owned()
    }

    /// The session of a new run.
    pub fn session(&self) -> Arc<Session> {
        self.engine.release_session(&self.name, "run");
        self.engine.session(&self.name, "run")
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

    /// Runs a stream into a table until it has read what there is. The writer's options in `flags` are true.
    pub async fn stream(&self, query: &str, format: &str, table: &str, flags: &[&str]) -> Result<(), SparkError> {
        let started = self.start_stream(query, format, table, flags, Trigger::AvailableNow).await?;
        started.await_termination(None).await.map(drop)
    }

    /// Starts the stream with any trigger.
    pub async fn start_stream(
        &self,
        query: &str,
        format: &str,
        table: &str,
        flags: &[&str],
        trigger: Trigger,
    ) -> Result<Arc<StreamingQuery>, SparkError> {
        let session = self.session();
        let checkpoint = self.path(&format!("shared/checkpoints/{}", table.replace('/', "-")));
        let flags = flags.iter().map(|flag| ((*flag).to_owned(), "true".to_owned()));
        let start = WriteStreamStart {
            input: command(&session, query).await?.unwrap(),
            format: format.to_owned(),
            options: flags.chain([("checkpointLocation".to_owned(), checkpoint)]).collect(),
            target: StreamTarget::Path(table.to_owned()),
            trigger,
            partitioning_columns: Vec::new(),
            clustering_columns: Vec::new(),
            output_mode: String::new(),
            query_name: String::new(),
            foreach_writer: None,
            foreach_batch: None,
        };
        Ok(andiron_engine::query::start(&session, &start).await?.query)
    }

    /// Deletes the files that the newest version of a table does not have.
    pub async fn vacuum(&self, table: &str) {
        self.sql("SET spark.databricks.delta.retentionDurationCheck.enabled = false").await;
        time_between_batches();
        self.sql(&format!("VACUUM {table} RETAIN 0 HOURS")).await;
    }

    pub fn named(&self) -> NamedJob {
        NamedJob { name: self.name.clone(), session: self.session(), queries: self.queries(), unused: Vec::new() }
    }

    /// The sentences of a dry run.
    pub async fn plan_rewind(&self, to_ms: i64) -> Result<Vec<String>, SparkError> {
        let plans = rewind::plan(&[self.named()], &[], to_ms, &RewindMode::Lossless).await?;
        let queries = plans.into_iter().flat_map(|plan| plan.queries);
        Ok(queries.flat_map(|query| [query.changes, query.warnings].concat()).collect())
    }

    pub async fn rewind(&self, id: &str, to_ms: i64) -> Result<(), RewindError> {
        rewind::execute(&self.session(), &self.queries(), &Rewind::new(id.to_owned(), to_ms)).await.map(drop)
    }
}

/// Does what `andiron jobs rewind --execute` does. What the dry run accepts must succeed.
pub async fn rewind_all(jobs: &[&Job], to_ms: i64, mode: &RewindMode) -> Result<Vec<RewindPlan>, SparkError> {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let plans = rewind::plan(&Vec::from_iter(jobs.iter().map(|job| job.named())), &[], to_ms, mode).await?;
    for plan in &plans {
        let job = jobs.iter().find(|job| job.name == plan.name).unwrap();
        let rewind = Rewind { id: COUNT.fetch_add(1, Ordering::Relaxed).to_string(), to_ms, mode: mode.clone() };
        rewind::execute(&job.session(), &job.queries(), &rewind).await.unwrap();
    }
    Ok(plans)
}

pub fn full_refresh(tables: &[&str]) -> RewindMode {
    RewindMode::FullRefresh { tables: tables.iter().map(|table| (*table).to_owned()).collect() }
}

/// The time that the error of a reader names.
pub fn advised_time(error: &SparkError) -> i64 {
    let text = error.to_string();
    let (_, rest) = text.split_once("rewind JOB --to ").unwrap_or_else(|| panic!("{text}"));
    chrono::DateTime::parse_from_rfc3339(&rest[..=rest.find('Z').unwrap()]).unwrap().timestamp_millis()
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
