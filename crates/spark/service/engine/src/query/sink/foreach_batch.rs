//! The sink of `foreachBatch`. It registers each batch as a cached relation and sends the relation id and batch id to
//! the query's Python worker. The function's actions return to the server as plans over that relation.
//!
//! Each query has a copy of the session, made at its start. Only the worker of PySpark 4.3 and later takes the copy's id, so the
//! relation id is `SESSION/RELATION`, from which `andiron run` learns it with every release.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use andiron_analyzer::ResolverSession;
use andiron_analyzer::resolve::KeptRows;
use andiron_connector_api::connector::{
    Batch, Capability, Connector, Endpoint, MicroBatchSink, Pending, StatementContext,
};
use andiron_plan::spec::WriteStreamStart;
use andiron_planner::cluster;
use andiron_python::BatchWorker;
use andiron_values::SparkError;
use andiron_values::limits::FOREACH_BATCH_KEPT_BYTES_MAX;
use futures::future::BoxFuture;

use crate::Session;
use crate::session::BatchClient;

/// The capabilities of `writeStream.foreachBatch`. It is not in the list, so `format(name)` does not find it, and its
/// sink is created with the whole session.
#[derive(Debug)]
pub(super) struct ForeachBatch;

impl Connector for ForeachBatch {
    fn name(&self) -> &'static str {
        "foreachbatch"
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::StreamWrite, Capability::TemporaryCheckpoint, Capability::Collations]
    }
}

pub(super) struct ForeachBatchSink {
    worker: BatchWorker,
    copy: Arc<Session>,
    /// The session that was copied, until the first batch. Spark copies its catalog only then.
    original: Option<ResolverSession>,
    /// Set once a batch was too large to cache; later batches are then not cached.
    too_large: Arc<AtomicBool>,
    _client: Option<BatchClient>,
}

impl ForeachBatchSink {
    pub(super) async fn start(
        session: &Arc<Session>,
        statement: &StatementContext,
        start: &WriteStreamStart,
        query_id: &str,
    ) -> Result<Self, SparkError> {
        let function =
            start.foreach_batch.as_ref().ok_or_else(|| SparkError::internal("foreachBatch without function"))?;
        let mut setup = session.worker_setup(&function.command, &function.python_version)?;
        let client = statement.writes().map(|writes| session.engine().batch_clients().add(writes));
        if let Some(BatchClient { user_agent, .. }) = &client {
            let separator = if setup.connect_url.contains("/;") { ";" } else { "/;" };
            setup.connect_url += &format!("{separator}user_agent={user_agent}");
        }
        let worker = BatchWorker::start(setup).await?;

        let copy = session.engine().clone_session(session, &uuid::Uuid::new_v4().to_string());
        tracing::debug!(query = query_id, pid = worker.pid(), "foreachBatch worker is ready");
        let original = Some(ResolverSession::clone(session));
        Ok(Self { worker, copy, original, too_large: Arc::default(), _client: client })
    }
}

impl MicroBatchSink for ForeachBatchSink {
    fn description(&self) -> String {
        "ForeachBatchSink".to_owned()
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::Function
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(async move {
            let session: &ResolverSession = &self.copy;
            if let Some(original) = self.original.take() {
                session.catalog().copy_names_of(original.catalog());
            }
            let relation_id = format!("{}/{}", session.id(), uuid::Uuid::new_v4());
            // Caching would move the rows from the workers to the driver.
            let is_on_workers = batch.planned.as_ref().is_some_and(|input| {
                cluster::of(input.context.session_config()).is_some_and(|cluster| cluster.is_distributed(&input.plan))
            });
            let mut rows = if is_on_workers || self.too_large.load(Ordering::Relaxed) {
                batch.rows.clone()
            } else {
                KeptRows::relation(session, batch.rows, FOREACH_BATCH_KEPT_BYTES_MAX, Arc::clone(&self.too_large))?
            };
            for column in &mut rows.columns {
                column.identity.enter_view();
            }
            // Removes the relation when the batch ends, even if the query is stopped during the batch.
            let _guard = RelationGuard { session, relation_id: &relation_id };
            session.catalog().remember(&relation_id, rows)?;
            let copy_id = self.worker.wants_session_copy().then(|| session.id());
            self.worker.call(&relation_id, batch.id, copy_id).await?;
            Ok(None)
        })
    }

    fn close<'a>(&'a mut self) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            self.worker.kill().await;
        })
    }
}

/// Also runs for a query that is refused after its sink was made.
impl Drop for ForeachBatchSink {
    fn drop(&mut self) {
        self.copy.engine().release_session(self.copy.user(), self.copy.id());
    }
}

struct RelationGuard<'a> {
    session: &'a ResolverSession,
    relation_id: &'a str,
}

impl Drop for RelationGuard<'_> {
    fn drop(&mut self) {
        self.session.catalog().forget(self.relation_id);
    }
}
