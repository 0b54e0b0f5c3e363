//! The sink of `foreachBatch`. It registers each batch as a cached relation and sends the relation id and batch id to
//! the query's Python worker. The function's actions return to the server as plans over that relation.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use andiron_analyzer::ResolverSession;
use andiron_connector_api::connector::{
    Batch, Capability, Connector, Endpoint, MicroBatchSink, Pending, StatementContext,
};
use andiron_plan::spec::WriteStreamStart;
use andiron_planner::cluster;
use andiron_python::BatchWorker;
use andiron_values::SparkError;
use andiron_values::limits::FOREACH_BATCH_KEPT_BYTES_MAX;
use futures::future::BoxFuture;

use super::kept::KeptRows;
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
    /// The session with the settings that it had when the query started.
    start_session: ResolverSession,
    worker: BatchWorker,
    /// From PySpark 4.3 on the function runs in a copy of the session, made at the query's start.
    copy: Option<Arc<Session>>,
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

        let copy = worker.wants_session_copy().then(|| {
            let id = uuid::Uuid::new_v4().to_string();
            session.engine().clone_session(session, &id)
        });
        tracing::debug!(query = query_id, pid = worker.pid(), "foreachBatch worker is ready");
        let start_session = session.with_settings(&session.conf().settings());
        Ok(Self { start_session, worker, copy, too_large: Arc::default(), _client: client })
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
            let session: &ResolverSession = self.copy.as_ref().map_or(&self.start_session, |copy| copy);
            let relation_id = uuid::Uuid::new_v4().to_string();
            // Caching would move the rows from the workers to the driver.
            let is_on_workers = batch.planned.as_ref().is_some_and(|input| {
                cluster::of(input.context.session_config()).is_some_and(|cluster| cluster.is_distributed(&input.plan))
            });
            let rows = if is_on_workers || self.too_large.load(Ordering::Relaxed) {
                batch.rows.clone()
            } else {
                KeptRows::relation(session, batch.rows, FOREACH_BATCH_KEPT_BYTES_MAX, Arc::clone(&self.too_large))?
            };
            // Under `andiron run` the function may also use the batch with the frames and tables of the program's session.
            let sessions = [Some(&self.start_session), self.copy.is_some().then_some(session)];
            // Removes the relation when the batch ends, even if the query is stopped during the batch.
            let _guards =
                sessions.map(|session| session.map(|session| RelationGuard { session, relation_id: &relation_id }));
            for session in sessions.into_iter().flatten() {
                session.catalog().remember(&relation_id, rows.clone())?;
            }
            self.worker.call(&relation_id, batch.id, self.copy.as_ref().map(|s| s.id())).await?;
            Ok(None)
        })
    }

    fn close<'a>(&'a mut self) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            self.worker.kill().await;
            if let Some(copy) = self.copy.take() {
                copy.engine().release_session(copy.user(), copy.id());
            }
        })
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
