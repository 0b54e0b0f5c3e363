//! The connector `noop`: all rows are computed and discarded. Benchmarks use it.

use andiron_planner::Resolved;

use crate::connector::{
    Batch, Capability, Connector, ConnectorSession, Endpoint, MicroBatchSink, Pending, SinkWrite, StreamWrite,
    count_rows,
};

/// The connector, which is also its own streaming sink.
#[derive(Debug)]
pub struct Noop;

impl Connector for Noop {
    fn name(&self) -> &'static str {
        "noop"
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::Write, Capability::StreamWrite, Capability::TemporaryCheckpoint, Capability::Collations]
    }

    fn write<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        rows: &'a Resolved,
        _request: &'a SinkWrite,
    ) -> Pending<'a, ()> {
        Box::pin(async move { count_rows(session, rows).await.map(drop) })
    }

    fn micro_batch_sink<'a>(
        &'a self,
        _session: &'a dyn ConnectorSession,
        _request: StreamWrite<'a>,
    ) -> Pending<'a, Box<dyn MicroBatchSink>> {
        Box::pin(async { Ok(Box::new(Self) as _) })
    }
}

impl MicroBatchSink for Noop {
    fn description(&self) -> String {
        "org.apache.spark.sql.execution.datasources.noop.NoopTable$".to_owned()
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::Other
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(async move { batch.input().await?.count().await.map(Some) })
    }
}
