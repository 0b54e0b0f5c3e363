//! A client's session, and the engine that owns all sessions.

mod batch_clients;
mod engine;
mod pipeline_runner;
mod runner;
mod start_hook;

use std::ops::Deref;
use std::sync::Arc;

use andiron_analyzer::ResolverSession;
use andiron_connector_api::connector::{ConnectorSession, Pending};
use andiron_ml::Models;
use andiron_plan::proto::{MlCommand, MlCommandResult, MlRelation, StorageLevel};
use andiron_plan::spec::{Command, Plugged, Relation, RelationNode, StructType};
use andiron_planner::resolved::{BatchStream, Resolved};
use andiron_python::{UserCode, WorkerSetup};
use andiron_values::conf::Settings;
use andiron_values::{SparkError, types};
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};

pub(crate) use self::batch_clients::BatchClient;
pub use self::engine::{Engine, EngineOptions};
pub use self::pipeline_runner::PipelineRunner;
use self::runner::Runner;
pub use self::start_hook::{NewQuery, Recording, StartHook};
use crate::command::{CommandOutcome, cache_command};
use crate::explain::{ExplainMode, explain};
use crate::job::JobRun;
use crate::memory_queue::{Account, in_turn};
use crate::query_manager::QueryManager;

/// A client's session. It dereferences to its settings and catalog, which are all that the layers below get of it.
///
/// Its futures are boxed, because an `async fn` is compiled in each crate that awaits it.
pub struct Session {
    engine: Arc<Engine>,
    resolver: ResolverSession,
    runner: Arc<Runner>,
    queries: QueryManager,
    models: Models,
    job: Option<Arc<dyn JobRun>>,
}

/// A running query's rows, in the types that Spark's clients expect.
pub struct Execution {
    /// The schema as Spark shows it.
    pub schema: StructType,
    /// The Arrow schema of the batches.
    pub arrow_schema: SchemaRef,
    /// The batches; possibly none at all.
    pub batches: BatchStream,
}

impl Deref for Session {
    type Target = ResolverSession;

    fn deref(&self) -> &ResolverSession {
        &self.resolver
    }
}

impl Session {
    fn new(engine: Arc<Engine>, user: &str, id: &str) -> Self {
        let job = engine.job(user);
        let user_code = UserCode::new(job.as_ref().map(|job| job.launcher()).unwrap_or_default());
        let runner = Runner::new(&engine, user_code.clone(), job.clone());
        let resolver = ResolverSession::new(user, id, Arc::clone(engine.shared()), user_code, Arc::clone(&runner) as _);
        if let Some(job) = &job {
            resolver.conf().set_job(Arc::clone(job) as _);
        }
        let session =
            Self { engine, resolver, runner, queries: QueryManager::default(), models: Models::default(), job };
        session.conf().start_with(&session.server_settings());
        session
    }

    /// The settings that it has before its client sets any.
    pub fn server_settings(&self) -> Settings {
        let mut settings = self.engine.options().settings.clone();
        settings.extend(self.job.iter().flat_map(|job| job.settings().clone()));
        settings
    }

    fn cloned_as(&self, id: &str) -> Self {
        let runner = Runner::new(&self.engine, self.user_code().clone(), self.job.clone());
        let resolver = self.resolver.cloned_as(id, Arc::clone(&runner) as _);
        let models = self.models.for_copy();
        let job = self.job.clone();
        Self { engine: Arc::clone(&self.engine), resolver, runner, queries: QueryManager::default(), models, job }
    }

    /// A copy of its settings and names that later changes do not affect.
    pub(crate) fn detached(&self) -> ResolverSession {
        self.cloned_as(self.id()).resolver
    }

    pub fn job(&self) -> Option<&Arc<dyn JobRun>> {
        self.job.as_ref()
    }

    pub fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    pub fn for_connectors(&self) -> &dyn ConnectorSession {
        &self.resolver
    }

    /// The session's streaming queries. They must be stopped before it ends.
    pub fn queries(&self) -> &QueryManager {
        &self.queries
    }

    /// Adds a pickled listener that runs on the server, as those of PySpark 3.5 do.
    pub fn add_listener<'a>(&'a self, id: &'a str, listener: &'a Bytes, python_version: &'a str) -> Pending<'a, ()> {
        Box::pin(
            async move { self.queries.listeners().add_worker(id, self.worker_setup(listener, python_version)?).await },
        )
    }

    /// The setup of a Python worker that connects to this session.
    pub(crate) fn worker_setup(&self, command: &Bytes, python_version: &str) -> Result<WorkerSetup, SparkError> {
        let connect_url = self.engine.connect_url(self.job.as_deref());
        Ok(WorkerSetup {
            connect_url: connect_url
                .ok_or_else(|| SparkError::unsupported("a Python worker without a Spark Connect listener"))?,
            user: self.user().to_owned(),
            session_id: self.id().to_owned(),
            python_version: python_version.to_owned(),
            command: command.clone(),
            launcher: self.user_code().launcher().clone(),
        })
    }

    /// Whether a relation reads a stream.
    pub fn is_streaming<'a>(&'a self, relation: &'a Relation) -> Pending<'a, bool> {
        Box::pin(async move { Ok(self.resolve(relation).await?.is_streaming()) })
    }

    /// The URIs of the files that a relation reads.
    pub fn input_files<'a>(&'a self, relation: &'a Relation) -> Pending<'a, Vec<String>> {
        Box::pin(async move {
            andiron_catalog::bindings::input_files(self.connectors(), &self.resolve(relation).await?.plan)
        })
    }

    /// The number of partitions in which a relation would be computed.
    pub fn partition_count<'a>(&'a self, relation: &'a Relation) -> Pending<'a, usize> {
        Box::pin(async move {
            let plan = self.physical_plan(&self.resolve(relation).await?).await?;
            Ok(plan.properties().partitioning.partition_count())
        })
    }

    /// The output of `printSchema`.
    pub fn tree_string<'a>(&'a self, relation: &'a Relation, level: Option<usize>) -> Pending<'a, String> {
        Box::pin(async move { Ok(andiron_plan::types::tree_string(&self.analyze_schema(relation).await?, level)) })
    }

    /// The output of `explain`.
    pub fn explain<'a>(&'a self, relation: &'a Relation, mode: ExplainMode) -> Pending<'a, String> {
        Box::pin(explain(self, relation, mode))
    }

    /// Caches the rows of a relation when they are first computed.
    pub fn persist<'a>(&'a self, relation: &'a Relation, level: Option<StorageLevel>) -> Pending<'a, ()> {
        Box::pin(cache_command::persist(self, relation, level, false))
    }

    pub fn unpersist<'a>(&'a self, relation: &'a Relation) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            cache_command::entries(self, relation).await.iter().for_each(|entry| self.catalog().cache.remove(entry));
        })
    }

    /// None if the relation is not cached.
    pub fn storage_level<'a>(&'a self, relation: &'a Relation) -> BoxFuture<'a, Option<StorageLevel>> {
        Box::pin(async move { cache_command::entries(self, relation).await.last().map(|entry| entry.level) })
    }

    /// Gives a copy of this session an account of its own for its memory.
    pub(crate) fn with_account(&self, copy: ResolverSession) -> (ResolverSession, Arc<Account>) {
        let pool = Arc::clone(self.engine.memory_of(self.job()).pool());
        let account = self.engine.memory_queue().open(pool, self.id());
        (copy.with_runner(self.runner.for_query(&account)), account)
    }

    /// The session for one request of a client, which may be the `foreachBatch` worker of a job's query.
    fn begin_statement(&self, client_type: Option<&str>) -> (ResolverSession, Arc<Account>) {
        let writes = client_type.and_then(|text| self.engine.batch_clients().writes_of(text));
        self.with_account(self.with_statement(self.statement().begin().with_writes(writes)))
    }

    /// Runs a relation.
    pub fn execute<'a>(&'a self, relation: &'a Relation) -> Pending<'a, Execution> {
        self.execute_for(None, relation)
    }

    /// Runs a relation for a client that has sent this `client_type`.
    pub fn execute_for<'a>(&'a self, client_type: Option<&str>, relation: &'a Relation) -> Pending<'a, Execution> {
        let (session, account) = self.begin_statement(client_type);
        Box::pin(async move {
            let _active = account.begin().await;
            let resolved = match &relation.node {
                RelationNode::Change(statement) => {
                    session.resolve(&crate::command::rows_of(&session, statement).await?).await?
                }
                _ => in_turn(&session, |_| Box::pin(andiron_analyzer::resolve::relation(&session, relation))).await?,
            };
            let schema = resolved.schema()?;
            let arrow_schema = types::client_schema(&resolved.arrow_schema(), &self.conf().time_zone_name());
            let target = Arc::clone(&arrow_schema);
            let started = in_turn(&session, |_| session.run(&resolved)).await?;
            let batches = batches_in_turn(session, account, resolved, started);
            let batches = batches.map(move |batch| types::to_client(&batch?, &target)).boxed();
            Ok(Execution { schema, arrow_schema, batches })
        })
    }

    pub fn has_models(&self) -> bool {
        !self.models.is_empty()
    }

    /// Binds a relation of `pyspark.ml` to the session's model.
    pub fn transformation(&self, message: &MlRelation) -> Plugged {
        andiron_ml::transformation(&self.models, message, self.conf())
    }

    pub fn ml_command<'a>(&'a self, command: &'a MlCommand) -> Pending<'a, MlCommandResult> {
        Box::pin(andiron_ml::run(&self.models, command, self.conf(), self.engine.memory_of(self.job()).pool()))
    }

    /// Runs a command.
    pub fn command<'a>(&'a self, command: &'a Command) -> Pending<'a, CommandOutcome> {
        self.command_for(None, command)
    }

    /// Runs a command for a client that has sent this `client_type`.
    pub fn command_for<'a>(&'a self, client_type: Option<&str>, command: &'a Command) -> Pending<'a, CommandOutcome> {
        let (session, account) = self.begin_statement(client_type);
        Box::pin(async move {
            if let Some(job) = &self.job
                && let Some(write) = crate::job::write_of(command)
            {
                job.announce(write).await?;
            }
            let _active = account.begin().await;
            crate::command::run(&session, command).await
        })
    }
}

/// The batches of `started`. Until it has returned one, the relation can run again.
fn batches_in_turn(
    session: ResolverSession,
    account: Arc<Account>,
    rows: Resolved,
    started: BatchStream,
) -> BatchStream {
    let batches = async move {
        let _active = account.resume();
        let session = &session;
        let rows = &rows;
        let mut started = Some(started);
        let attempts = in_turn(session, |_| {
            let started = started.take();
            Box::pin(async move {
                let mut batches = match started {
                    Some(batches) => batches,
                    None => session.run(rows).await?,
                };
                Ok((batches.try_next().await?, batches))
            })
        });
        let (first, rest) = attempts.await?;
        Ok::<BatchStream, SparkError>(match first {
            Some(first) => stream::iter([Ok(first)]).chain(active_while_read(rest, account)).boxed(),
            None => stream::empty().boxed(),
        })
    };
    stream::once(batches).try_flatten().boxed()
}

fn active_while_read(batches: BatchStream, account: Arc<Account>) -> BatchStream {
    Box::pin(stream::unfold((batches, account), |(mut batches, account)| async move {
        let _active = account.resume();
        Some((batches.next().await?, (batches, account)))
    }))
}
