//! The connector `org.apache.spark.sql.cassandra`, with the options of the Spark Cassandra Connector 3.5.

mod decode;
mod duration;
mod encode;
mod filters;
mod options;
mod profile;
mod read;
mod table;
mod write;

use std::sync::Arc;

use andiron_connector_api::connector::{
    Capability, Connector, ConnectorSession, MicroBatchSink, Pending, SinkWrite, SourceRead, StreamWrite,
};
use andiron_planner::Resolved;
use datafusion::catalog::TableProvider;

use self::options::TableOptions;
use self::read::Reader;
use self::write::Output;
use crate::destination;

#[derive(Debug)]
pub struct Cassandra;

impl Connector for Cassandra {
    fn name(&self) -> &'static str {
        "org.apache.spark.sql.cassandra"
    }

    fn aliases(&self) -> &'static [&'static str] {
        &["org.apache.spark.sql.cassandra.defaultsource"]
    }

    fn capabilities(&self) -> &'static [Capability] {
        &[Capability::Read, Capability::Write, Capability::StreamWrite, Capability::Database]
    }

    fn table<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        read: &'a SourceRead,
    ) -> Pending<'a, Arc<dyn TableProvider>> {
        Box::pin(async move {
            let options = TableOptions::new(session.conf(), &read.options)?;
            Ok(Arc::new(Reader::open(options, read.schema.as_ref(), session.partitions()).await?) as _)
        })
    }

    fn write<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        rows: &'a Resolved,
        request: &'a SinkWrite,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let output = Output::new(TableOptions::new(session.conf(), &request.options)?, request.mode)?;
            destination::require_append_or_overwrite(request)?;
            destination::write_batch(output, session, rows, request).await
        })
    }

    fn micro_batch_sink<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        request: StreamWrite<'a>,
    ) -> Pending<'a, Box<dyn MicroBatchSink>> {
        Box::pin(async move {
            let options = TableOptions::new(session.conf(), &request.options)?;
            let sink = destination::sink(Output::new(options.clone(), destination::stream_mode(&request))?, &request)?;
            // As in the original, `start()` fails if the table is missing.
            table::Table::open(&options).await?;
            Ok(sink)
        })
    }
}
