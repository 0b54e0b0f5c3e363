//! foreachBatch: each batch is registered in the session under an id and the query's Python worker is told the id and the
//! batch's number. The function's actions come back to the server as plans over that id.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use andiron_connectors::connector::{Batch, Capability, Connector, MicroBatchSink, Pending};
use andiron_plan::spec::WriteStreamStart;
use andiron_python::{BatchWorker, WorkerSetup};
use andiron_resolver::ResolverSession;
use andiron_values::SparkError;
use andiron_values::limits::FOREACH_BATCH_KEPT_BYTES_MAX;
use futures::future::BoxFuture;

use super::kept::KeptRows;
use crate::Session;

/// The capabilities of `writeStream.foreachBatch`. It is not in the list, so `format(name)` does not find it, and its sink
/// is created with the whole session.
#[derive(Debug)]
pub(super) struct ForeachBatch;

impl Connector for ForeachBatch {
    fn name(&self) -> &'static str {
        "foreachbatch"
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::StreamWrite, Capability::TemporaryCheckpoint]
    }
}

pub(super) struct ForeachBatchSink {
    /// The session with the settings that it had when the query started.
    at_start: ResolverSession,
    worker: BatchWorker,
    /// From PySpark 4.3 on the function runs in a copy of the session, made at the query's start.
    copy: Option<Arc<Session>>,
    /// A frame of this query was too large to be kept: the next ones are not tried.
    too_large: Arc<AtomicBool>,
}

impl ForeachBatchSink {
    pub(super) async fn start(
        session: &Arc<Session>,
        start: &WriteStreamStart,
        query_id: &str,
    ) -> Result<Self, SparkError> {
        let function =
            start.foreach_batch.as_ref().ok_or_else(|| SparkError::internal("foreachBatch without function"))?;
        let connect_url = session.engine().connect_url().ok_or_else(|| {
            SparkError::unsupported("foreachBatch without a Spark Connect door that the Python worker can come back to")
        })?;
        let setup = WorkerSetup {
            connect_url,
            user: session.user().to_owned(),
            session_id: session.id().to_owned(),
            python_version: function.python_version.clone(),
            command: function.command.clone(),
        };
        let worker = BatchWorker::start(setup).await?;
        let copy = worker.wants_session_copy().then(|| {
            let id = uuid::Uuid::new_v4().to_string();
            session.engine().clone_session(session, &id)
        });
        tracing::debug!(query = query_id, pid = worker.pid(), "foreachBatch worker is ready");
        let at_start = session.with_settings(&session.conf().settings());
        Ok(Self { at_start, worker, copy, too_large: Arc::default() })
    }
}

impl MicroBatchSink for ForeachBatchSink {
    fn description(&self) -> String {
        "ForeachBatchSink".to_owned()
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(async move {
            let session: &ResolverSession = self.copy.as_ref().map_or(&self.at_start, |copy| copy);
            let frame = uuid::Uuid::new_v4().to_string();
            let rows = if self.too_large.load(Ordering::Relaxed) {
                batch.rows.clone()
            } else {
                KeptRows::relation(session, batch.rows, FOREACH_BATCH_KEPT_BYTES_MAX, Arc::clone(&self.too_large))?
            };
            session.catalog().remember(&frame, rows)?;
            // The frame goes with the batch, also when the query is stopped in its midst.
            let _forget = Forget { session, frame: &frame };
            self.worker.call(&frame, batch.id, self.copy.as_ref().map(|s| s.id())).await?;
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

struct Forget<'a> {
    session: &'a ResolverSession,
    frame: &'a str,
}

impl Drop for Forget<'_> {
    fn drop(&mut self) {
        self.session.catalog().forget(self.frame);
    }
}
