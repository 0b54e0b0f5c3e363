//! A client's session: its settings, its views, and the ways in which it has plans analysed and run.

use std::sync::{Arc, OnceLock};

use andiron_plan::spec::{Command, Relation, RelationNode, StructType};
use arrow::datatypes::SchemaRef;
use datafusion::execution::context::SessionContext;
use datafusion::physical_plan::{ExecutionPlan, execute_stream, execute_stream_partitioned};
use futures::StreamExt;
use tokio::task::JoinSet;

use crate::catalog::Catalog;
use crate::conf::{Conf, Settings};
use crate::connector::Connectors;
use crate::limits::WRITE_AHEAD_BYTES;
use crate::physical::{ConcatenateExec, ahead};
use crate::python::UserCode;
use crate::query::QueryManager;
use crate::registry::RegistryClients;
use crate::resolved::{BatchStream, Resolved, streaming_must_be_started};
use crate::result_limit::with_result_limit;
use crate::store::Location;
use crate::{Engine, SparkError, resolve, show, types};

/// A client's session.
pub struct Session {
    engine: Arc<Engine>,
    user: String,
    id: String,
    conf: Conf,
    catalog: Arc<Catalog>,
    context: OnceLock<SessionContext>,
    queries: QueryManager,
    user_code: UserCode,
    registry_clients: Arc<RegistryClients>,
}

/// Rows on their way to a client, in the types that Spark's clients expect.
pub struct Execution {
    /// The schema as Spark shows it.
    pub schema: StructType,
    /// The Arrow schema of the batches.
    pub arrow_schema: SchemaRef,
    /// The batches; possibly none at all.
    pub batches: BatchStream,
}

/// How much `explain` tells.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExplainMode {
    /// The physical plan.
    Simple,
    /// All plans.
    Extended,
    /// All plans and what is generated.
    Codegen,
    /// All plans with their statistics.
    Cost,
    /// The physical plan, an outline and details.
    Formatted,
}

/// What became of a command.
#[derive(Debug)]
pub enum CommandOutcome {
    /// It is done and there is nothing to tell.
    Done,
    /// A SQL query: the relation is to be run when its rows are asked for.
    Query(Box<Relation>),
    /// A statement that yields rows, which are here.
    Rows(Box<Relation>),
    /// `checkpoint`: the rows are kept under this id.
    Remembered {
        /// For [`andiron_plan::spec::RelationNode::CachedRemoteRelation`].
        relation_id: String,
    },
}

impl Session {
    pub(crate) fn new(engine: Arc<Engine>, user: &str, id: &str) -> Self {
        Self {
            engine,
            user: user.to_owned(),
            id: id.to_owned(),
            conf: Conf::default(),
            catalog: Arc::default(),
            context: OnceLock::new(),
            queries: QueryManager::default(),
            user_code: UserCode::default(),
            registry_clients: Arc::default(),
        }
    }

    pub(crate) fn cloned_as(&self, id: &str) -> Self {
        Self {
            engine: Arc::clone(&self.engine),
            user: self.user.clone(),
            id: id.to_owned(),
            conf: self.conf.clone(),
            catalog: Arc::new(Catalog::clone(&self.catalog)),
            context: OnceLock::new(),
            queries: QueryManager::default(),
            user_code: self.user_code.clone(),
            registry_clients: Arc::clone(&self.registry_clients),
        }
    }

    /// The same session, without its streaming queries, under settings that no longer follow those of its client.
    pub(crate) fn with_settings(&self, settings: &Settings) -> Arc<Self> {
        Arc::new(Self {
            engine: Arc::clone(&self.engine),
            user: self.user.clone(),
            id: self.id.clone(),
            conf: self.conf.with_settings(settings),
            catalog: Arc::clone(&self.catalog),
            context: OnceLock::from(self.context().clone()),
            queries: QueryManager::default(),
            user_code: self.user_code.clone(),
            registry_clients: Arc::clone(&self.registry_clients),
        })
    }

    /// The engine it belongs to.
    pub fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    /// The data sources that `format(name)` finds.
    pub fn connectors(&self) -> Connectors {
        crate::connectors::ALL
    }

    /// Whose it is.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// The client's id of it.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Its settings.
    pub fn conf(&self) -> &Conf {
        &self.conf
    }

    /// What it knows by name.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// The functions and files that its programs gave it.
    pub fn user_code(&self) -> &UserCode {
        &self.user_code
    }

    pub(crate) fn registry_clients(&self) -> &RegistryClients {
        &self.registry_clients
    }

    /// Its streaming queries. They must be stopped before the session ends.
    pub fn queries(&self) -> &QueryManager {
        &self.queries
    }

    /// Whether it has temporary views, cached relations, registered functions or another current database than the default.
    pub fn has_state(&self) -> bool {
        !self.catalog.is_initial() || self.user_code.has_functions()
    }

    /// Where a table without a path lives.
    pub fn table_path(&self, name: &str) -> String {
        let folder = self.conf.get("spark.sql.warehouse.dir").map(|dir| Location::parse_catalog(&dir).into_path());
        let folder = folder.unwrap_or_else(|| self.engine.options().warehouse_dir.clone());
        folder.join(name.to_lowercase()).to_string_lossy().into_owned()
    }

    /// DataFusion's side of the session, made at its first use.
    pub fn context(&self) -> &SessionContext {
        self.context.get_or_init(|| crate::context::context(self.engine.options().partitions, self.engine.memory()))
    }

    /// Resolves a relation: names, types and functions are known afterwards, sources have been looked at, nothing has run.
    pub async fn resolve(&self, relation: &Relation) -> Result<Resolved, SparkError> {
        resolve::relation(self, relation).await
    }

    /// Resolves what `make` makes of rows that are resolved already.
    pub(crate) async fn resolved_over(
        &self,
        rows: Resolved,
        make: impl FnOnce(Relation) -> Relation,
    ) -> Result<Resolved, SparkError> {
        self.resolved_over_all([rows], |[rows]| make(rows)).await
    }

    /// Resolves what `make` makes of several relations that are resolved already.
    pub(crate) async fn resolved_over_all<const N: usize>(
        &self,
        rows: [Resolved; N],
        make: impl FnOnce([Relation; N]) -> Relation,
    ) -> Result<Resolved, SparkError> {
        let ids: [String; N] = std::array::from_fn(|_| uuid::Uuid::new_v4().to_string());
        for (id, rows) in ids.iter().zip(rows) {
            self.catalog.remember(id, rows)?;
        }
        let named = ids.each_ref().map(|id| RelationNode::CachedRemoteRelation { relation_id: id.clone() }.into());
        let resolved = self.resolve(&make(named)).await;
        for id in &ids {
            self.catalog.forget(id);
        }
        resolved
    }

    /// The schema of a relation.
    pub async fn analyze_schema(&self, relation: &Relation) -> Result<StructType, SparkError> {
        self.resolve(relation).await?.schema()
    }

    /// Whether a relation reads a stream.
    pub async fn is_streaming(&self, relation: &Relation) -> Result<bool, SparkError> {
        Ok(self.resolve(relation).await?.is_streaming())
    }

    /// What `printSchema` prints.
    pub async fn tree_string(&self, relation: &Relation, level: Option<usize>) -> Result<String, SparkError> {
        Ok(andiron_plan::types::tree_string(&self.analyze_schema(relation).await?, level))
    }

    /// What `explain` prints.
    pub async fn explain(&self, relation: &Relation, mode: ExplainMode) -> Result<String, SparkError> {
        show::explain(self, relation, mode).await
    }

    /// Runs a relation for a client.
    pub async fn execute(&self, relation: &Relation) -> Result<Execution, SparkError> {
        let resolved = self.resolve(relation).await?;
        let schema = resolved.schema()?;
        let arrow_schema = types::client_schema(&resolved.arrow_schema(), &schema, &self.conf.time_zone_name());
        let target = Arc::clone(&arrow_schema);
        let batches = self.run(&resolved).await?;
        let batches = batches.map(move |batch| types::to_client(&batch?, &target)).boxed();
        Ok(Execution { schema, arrow_schema, batches })
    }

    /// Runs a command.
    pub async fn command(&self, command: &Command) -> Result<CommandOutcome, SparkError> {
        crate::formats::delta::track_reads(crate::command::run(self, command)).await
    }

    /// The physical plan of a resolved relation.
    pub async fn physical_plan(&self, rows: &Resolved) -> Result<Arc<dyn ExecutionPlan>, SparkError> {
        if let Some(source) = rows.streaming_sources().first() {
            return Err(streaming_must_be_started(&source.read.format));
        }
        let state = self.context().state();
        let mut planning = std::pin::pin!(state.create_physical_plan(&rows.plan));
        // The optimizer evaluates constant expressions.
        let limit = self.engine.memory().bytes();
        Ok(std::future::poll_fn(|cx| with_result_limit(limit, || planning.as_mut().poll(cx)).0).await?)
    }

    /// Runs a resolved relation, partition after partition; the batches have the user's column names and the engine's own types.
    pub async fn run(&self, rows: &Resolved) -> Result<BatchStream, SparkError> {
        let plan = self.physical_plan(rows).await?;
        let plan: Arc<dyn ExecutionPlan> = if plan.properties().output_partitioning().partition_count() > 1 {
            Arc::new(ConcatenateExec::new(plan, 1))
        } else {
            plan
        };
        let stream = execute_stream(plan, self.context().task_ctx())?;
        Ok(renamed(stream, rows.arrow_schema()))
    }

    /// Runs a resolved relation, one stream for each partition, for sinks that write side by side.
    pub async fn run_partitioned(&self, rows: &Resolved) -> Result<Vec<BatchStream>, SparkError> {
        let plan = self.physical_plan(rows).await?;
        let schema = rows.arrow_schema();
        let streams = execute_stream_partitioned(plan, self.context().task_ctx())?;
        // On few partitions the next rows are computed while the last ones are written.
        let is_alone = streams.len() < self.engine.options().partitions;
        let streams = streams.into_iter().map(|stream| {
            let stream = match is_alone {
                true => ahead(stream.schema(), WRITE_AHEAD_BYTES, move || Ok(stream)),
                false => stream,
            };
            renamed(stream, Arc::clone(&schema))
        });
        Ok(streams.collect())
    }
}

/// Runs a relation whose rows are not needed, its partitions side by side: how many there were.
pub(crate) async fn count_rows(session: &Session, rows: &Resolved) -> Result<i64, SparkError> {
    let mut tasks = JoinSet::new();
    for mut stream in session.run_partitioned(rows).await? {
        tasks.spawn(async move {
            let mut rows = 0;
            while let Some(batch) = stream.next().await {
                rows += batch?.num_rows() as i64;
            }
            Ok::<_, SparkError>(rows)
        });
    }
    let mut rows = 0;
    while let Some(done) = tasks.join_next().await {
        rows += done.map_err(|e| SparkError::internal(format!("a task of the query ended: {e}")))??;
    }
    Ok(rows)
}

/// Gives batches the names the user sees; the types are those of the batches.
fn renamed(stream: datafusion::execution::SendableRecordBatchStream, schema: SchemaRef) -> BatchStream {
    stream
        .map(move |batch| {
            let batch = batch?;
            types::under_names(&batch, &schema)
        })
        .boxed()
}
