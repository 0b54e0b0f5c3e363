//! Chooses and creates the sink of a streaming query.

mod foreach;
mod foreach_batch;
mod target;

use std::sync::Arc;

use andiron_connector_api::connector::{
    Capability, Connector, MicroBatchSink, OutputMode, StatementContext, StreamWrite,
};
use andiron_plan::spec::{StreamTarget, WriteStreamStart};
use andiron_planner::resolved::Resolved;
use andiron_values::options::location::PATH;
use andiron_values::{Options, SparkError};

use super::recomputed::Recomputed;
use super::supported;
use crate::Session;

/// Finds the connector that `writeStream` names.
pub(crate) async fn connector(
    session: &Session,
    start: &WriteStreamStart,
) -> Result<&'static dyn Connector, SparkError> {
    if start.foreach_batch.is_some() {
        return Ok(&foreach_batch::ForeachBatch);
    }
    if start.foreach_writer.is_some() {
        return Ok(&foreach::Foreach);
    }

    // A connector for batch writes only is found too, and refuses when its sink is created.
    let format = target::format(session, start).await?;
    let built_in = session.connectors().get(&format, Capability::StreamWrite);
    built_in.or_else(|_| session.connector(&format, Capability::Write))
}

/// The rows of a query as its sink takes them, within the lengths of a table of files.
pub(crate) async fn writable(
    session: &Session,
    start: &WriteStreamStart,
    connector: &dyn Connector,
    mut rows: Resolved,
) -> Result<Resolved, SparkError> {
    let table = match &start.target {
        StreamTarget::Table(name) => crate::command::table_command::find(session, name).await?,
        _ => None,
    };
    if let Some(table) = &table
        && let Some(columns) = table.columns()?
    {
        rows = andiron_analyzer::strings::tables::within_lengths(rows, &table.as_written(columns))?;
    }
    let path = match &start.target {
        StreamTarget::Table(_) => table.as_ref().map(|table| table.location.as_str()),
        StreamTarget::Path(path) => Some(path.as_str()),
        StreamTarget::None => start.option(PATH.key),
    };
    crate::connectors::check_new_collations(connector, &rows, path, session.conf()).await?;
    crate::connectors::writable(connector, rows)
}

/// Creates the sink of a query, and the table of `toTable` if it is missing.
pub(crate) async fn create(
    session: &Arc<Session>,
    statement: &StatementContext,
    start: &WriteStreamStart,
    connector: &dyn Connector,
    rows: &Resolved,
    query_id: &str,
) -> Result<Box<dyn MicroBatchSink>, SparkError> {
    if start.foreach_batch.is_some() {
        return Ok(Box::new(foreach_batch::ForeachBatchSink::start(session, statement, start, query_id).await?));
    }
    if let Some(function) = start.foreach_writer.clone() {
        let session = session.with_settings(&session.conf().settings());
        return Ok(Box::new(foreach::ForeachSink { session, function }));
    }

    let session = session.with_statement(statement.clone());
    let options = Options::new(start.options.iter().cloned());
    let partition_by = start.partitioning_columns.clone();
    let mode =
        if Recomputed::replaces(rows) { OutputMode::Complete } else { supported::sink_mode(rows, &start.output_mode)? };
    let mut request = StreamWrite { start, rows, mode, query_id, options, path: None, partition_by };
    if connector.has(Capability::Directory) {
        target::resolve(&session, &mut request).await?;
    }
    connector.micro_batch_sink(&session, request).await
}
