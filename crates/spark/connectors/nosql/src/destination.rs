//! What the writes to all three databases share. None has a commit: a micro-batch is written like a batch, and all
//! its rows are written again if it is repeated.

use std::fmt::Display;
use std::sync::Arc;

use andiron_connector_api::connector::{
    Batch, ConnectorSession, DataWriter, Endpoint, MicroBatchSink, OutputMode, Pending, SinkWrite, StreamWrite,
    WriteInput,
};
use andiron_plan::spec::{SaveMode, StreamTarget};
use andiron_planner::Resolved;
use andiron_values::{Exception, SparkError};
use arrow::datatypes::Schema;

use crate::limits::EXCERPT_CHARS_MAX;
use crate::value;

/// A table, collection or index with the checked options of a write.
pub(crate) trait Destination: Send + Sync + 'static {
    /// Each partition returns its number of rows.
    type Writer: DataWriter<Message = i64>;

    /// The name in progress reports.
    fn description(&self) -> String;

    /// The full name of the table or collection; none for an index.
    fn table(&self) -> Option<String>;

    /// Applies the save mode to the existing data. Returns no writer if the rows are to be ignored.
    fn begin<'a>(self: Arc<Self>, columns: &'a Schema, mode: SaveMode) -> Pending<'a, Option<Arc<Self::Writer>>>;
}

async fn write<D: Destination>(
    destination: Arc<D>,
    session: &dyn ConnectorSession,
    rows: &Resolved,
    mode: SaveMode,
) -> Result<i64, SparkError> {
    // An overwrite deletes nothing if the rows cannot be planned.
    let input = WriteInput::new(session, rows).await?;
    match destination.begin(&input.schema, mode).await? {
        Some(writer) => Ok(input.write(writer).await?.into_iter().sum()),
        None => Ok(0),
    }
}

pub(crate) async fn write_batch(
    destination: impl Destination,
    session: &dyn ConnectorSession,
    rows: &Resolved,
    request: &SinkWrite,
) -> Result<(), SparkError> {
    check(&request.format, rows, request.table.by_name, &request.partition_by)?;
    write(Arc::new(destination), session, rows, request.mode).await.map(drop)
}

pub(crate) fn stream_mode(request: &StreamWrite<'_>) -> SaveMode {
    if request.mode == OutputMode::Complete { SaveMode::Overwrite } else { SaveMode::Append }
}

pub(crate) fn sink(
    destination: impl Destination,
    request: &StreamWrite<'_>,
) -> Result<Box<dyn MicroBatchSink>, SparkError> {
    let is_table = matches!(request.start.target, StreamTarget::Table(_));
    check(&request.start.format, request.rows, is_table, &request.partition_by)?;
    Ok(Box::new(Sink { destination: Arc::new(destination), mode: stream_mode(request) }))
}

fn check(format: &str, rows: &Resolved, is_table: bool, partition_by: &[String]) -> Result<(), SparkError> {
    if is_table {
        return Err(SparkError::unsupported(format!("a table of the data source {format}")));
    }
    if !partition_by.is_empty() {
        return Err(SparkError::unsupported(format!("partitionBy with the data source {format}")));
    }
    value::check_types(&rows.schema()?, format)
}

struct Sink<D> {
    destination: Arc<D>,
    mode: SaveMode,
}

impl<D: Destination> MicroBatchSink for Sink<D> {
    fn description(&self) -> String {
        self.destination.description()
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::Database { table: self.destination.table() }
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> Pending<'a, Option<i64>> {
        Box::pin(
            async move { write(Arc::clone(&self.destination), batch.session, batch.rows, self.mode).await.map(Some) },
        )
    }
}

/// Spark's check for a `TableProvider`, which cannot create its table.
pub(crate) fn require_append_or_overwrite(request: &SinkWrite) -> Result<(), SparkError> {
    let SinkWrite { format, mode, .. } = request;
    if matches!(mode, SaveMode::Append | SaveMode::Overwrite) {
        return Ok(());
    }
    let message = format!(
        "TableProvider implementation {format} cannot be written with {mode:?} mode, please use Append or Overwrite modes instead."
    );
    Err(SparkError::plain(Exception::Analysis, message))
}

/// An error of a database, or of a value that it cannot store.
pub(crate) fn failure(message: impl Display) -> SparkError {
    SparkError::plain(Exception::Spark, message.to_string())
}

/// The beginning of a text, for an error.
pub(crate) fn excerpt(text: &str) -> &str {
    text.char_indices().nth(EXCERPT_CHARS_MAX).map_or(text, |(end, _)| &text[..end])
}
