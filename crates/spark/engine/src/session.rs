//! A client's session, and the engine that owns all sessions.

mod engine;
mod runner;

use std::ops::Deref;
use std::sync::Arc;

use andiron_connectors::connector::ConnectorSession;
use andiron_execution::resolved::BatchStream;
use andiron_plan::proto::StorageLevel;
use andiron_plan::spec::{Command, Relation, RelationNode, StructType};
use andiron_python::{UserCode, WorkerSetup};
use andiron_resolver::ResolverSession;
use andiron_values::{SparkError, types};
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use futures::StreamExt;

pub use self::engine::{Engine, EngineOptions};
use self::runner::Runner;
use crate::command::{CommandOutcome, cache_command};
use crate::explain::{ExplainMode, explain};
use crate::query_manager::QueryManager;

/// A client's session. It dereferences to its settings and catalog, which are all that the layers below get of it.
pub struct Session {
    engine: Arc<Engine>,
    resolver: ResolverSession,
    queries: QueryManager,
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
        let user_code = UserCode::default();
        let runner = Runner::new(&engine, user_code.clone());
        let resolver = ResolverSession::new(user, id, Arc::clone(engine.shared()), user_code, runner);
        resolver.conf().start_with(&engine.options().settings);
        Self { engine, resolver, queries: QueryManager::default() }
    }

    fn cloned_as(&self, id: &str) -> Self {
        let resolver = self.resolver.cloned_as(id, Runner::new(&self.engine, self.user_code().clone()));
        Self { engine: Arc::clone(&self.engine), resolver, queries: QueryManager::default() }
    }

    pub fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }

    pub(crate) fn for_connectors(&self) -> &dyn ConnectorSession {
        &self.resolver
    }

    /// The session's streaming queries. They must be stopped before it ends.
    pub fn queries(&self) -> &QueryManager {
        &self.queries
    }

    /// Adds a pickled listener that runs on the server, as those of PySpark 3.5 do.
    pub async fn add_listener(&self, id: &str, listener: &Bytes, python_version: &str) -> Result<(), SparkError> {
        self.queries.listeners().add_worker(id, self.worker_setup(listener, python_version)?).await
    }

    /// The setup of a Python worker that connects to this session.
    pub(crate) fn worker_setup(&self, command: &Bytes, python_version: &str) -> Result<WorkerSetup, SparkError> {
        let connect_url = self.engine.connect_url();
        Ok(WorkerSetup {
            connect_url: connect_url
                .ok_or_else(|| SparkError::unsupported("a Python worker without a Spark Connect listener"))?,
            user: self.user().to_owned(),
            session_id: self.id().to_owned(),
            python_version: python_version.to_owned(),
            command: command.clone(),
        })
    }

    /// Whether a relation reads a stream.
    pub async fn is_streaming(&self, relation: &Relation) -> Result<bool, SparkError> {
        Ok(self.resolve(relation).await?.is_streaming())
    }

    /// The URIs of the files that a relation reads.
    pub async fn input_files(&self, relation: &Relation) -> Result<Vec<String>, SparkError> {
        andiron_catalog::bindings::input_files(self.connectors(), &self.resolve(relation).await?.plan)
    }

    /// The output of `printSchema`.
    pub async fn tree_string(&self, relation: &Relation, level: Option<usize>) -> Result<String, SparkError> {
        Ok(andiron_plan::types::tree_string(&self.analyze_schema(relation).await?, level))
    }

    /// The output of `explain`.
    pub async fn explain(&self, relation: &Relation, mode: ExplainMode) -> Result<String, SparkError> {
        explain(self, relation, mode).await
    }

    /// Caches the rows of a relation when they are first computed.
    pub async fn persist(&self, relation: &Relation, level: Option<StorageLevel>) -> Result<(), SparkError> {
        cache_command::persist(self, relation, level, false).await
    }

    pub async fn unpersist(&self, relation: &Relation) {
        cache_command::entries(self, relation).await.iter().for_each(|entry| self.catalog().cache.remove(entry));
    }

    /// None if the relation is not cached.
    pub async fn storage_level(&self, relation: &Relation) -> Option<StorageLevel> {
        cache_command::entries(self, relation).await.last().map(|entry| entry.level)
    }

    /// Runs a relation for a client.
    pub async fn execute(&self, relation: &Relation) -> Result<Execution, SparkError> {
        let resolved = match &relation.node {
            RelationNode::Change(statement) => {
                self.resolve(&andiron_delta::track_reads(crate::command::rows_of(self, statement)).await?).await?
            }
            _ => andiron_resolver::resolve::action(self, relation).await?,
        };
        let schema = resolved.schema()?;
        let arrow_schema = types::client_schema(&resolved.arrow_schema(), &self.conf().time_zone_name());
        let target = Arc::clone(&arrow_schema);
        let batches = self.runner().run(&resolved).await?;
        let batches = batches.map(move |batch| types::to_client(&batch?, &target)).boxed();
        Ok(Execution { schema, arrow_schema, batches })
    }

    /// Runs a command.
    pub async fn command(&self, command: &Command) -> Result<CommandOutcome, SparkError> {
        andiron_delta::track_reads(crate::command::run(self, command)).await
    }
}
