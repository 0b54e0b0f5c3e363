//! The sink of `foreach`. Each partition of a batch passes its rows to the user's function in a Python worker.

use andiron_analyzer::{ResolverSession, resolve};
use andiron_connector_api::connector::{Batch, Capability, Connector, Endpoint, MicroBatchSink, Pending};
use andiron_plan::spec::PythonUdf;
use futures::TryStreamExt as _;

/// The capabilities of `writeStream.foreach`. It is not in the list, so `format(name)` does not find it.
#[derive(Debug)]
pub(super) struct Foreach;

impl Connector for Foreach {
    fn name(&self) -> &'static str {
        "foreach"
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::StreamWrite, Capability::TemporaryCheckpoint]
    }
}

pub(super) struct ForeachSink {
    /// The session with the settings that it had when the query started.
    pub(super) session: ResolverSession,
    pub(super) function: PythonUdf,
}

impl MicroBatchSink for ForeachSink {
    fn description(&self) -> String {
        "ForeachWriterTable".to_owned()
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::Other
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(async move {
            let written =
                resolve::foreach(&self.session, batch.rows.clone(), &self.function, batch.query_id, batch.id)?;
            let mut results = batch.session.run(&written).await?;
            while results.try_next().await?.is_some() {}
            Ok(None)
        })
    }
}
