//! Appends and overwrites.

use andiron_connectors::connector::ConnectorSession;
use andiron_connectors::connector::SinkWrite;
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::metadata::TableMetadata;
use andiron_planner::Resolved;
use andiron_values::SparkError;

/// OWNER: write. A write to a table that exists.
pub(crate) async fn write(
    session: &dyn ConnectorSession,
    table: &Table,
    rows: &Resolved,
    request: &SinkWrite,
) -> Result<(), SparkError> {
    Err(SparkError::unsupported("write"))
}

/// OWNER: write. Matches the columns with the table's by name, and casts them.
pub(crate) async fn assigned(
    session: &dyn ConnectorSession,
    metadata: &TableMetadata,
    rows: Resolved,
) -> Result<Resolved, SparkError> {
    Err(SparkError::unsupported("write"))
}
