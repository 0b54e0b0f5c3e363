//! A table as a streaming source.

use andiron_connectors::connector::ConnectorSession;
use andiron_connectors::connector::MicroBatchSource;
use andiron_connectors::connector::StreamingSource;
use andiron_iceberg_metadata::catalog::Table;
use andiron_values::Options;
use andiron_values::SparkError;
use arrow::datatypes::SchemaRef;

/// OWNER: scan. Checks the options, and returns the columns.
pub(crate) async fn schema(
    session: &dyn ConnectorSession,
    table: &Table,
    options: &Options,
) -> Result<SchemaRef, SparkError> {
    Err(SparkError::unsupported("source"))
}

/// OWNER: scan. The source of one query.
pub(crate) async fn open(
    session: &dyn ConnectorSession,
    table: Table,
    stream: &StreamingSource,
) -> Result<Box<dyn MicroBatchSource>, SparkError> {
    Err(SparkError::unsupported("source"))
}
