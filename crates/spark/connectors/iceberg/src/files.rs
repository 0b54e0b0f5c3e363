//! Writes data files.

use andiron_connectors::connector::ConnectorSession;
use andiron_connectors::connector::WriteInput;
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::commit::Change;
use andiron_iceberg_metadata::manifest::DataFile;
use andiron_iceberg_metadata::metadata::TableMetadata;
use andiron_values::Options;
use andiron_values::SparkError;

/// OWNER: write. Writes rows with the engine's types of the current schema of `metadata`, in its default spec. That is the table's, or a draft's.
pub(crate) async fn write(
    session: &dyn ConnectorSession,
    table: &Table,
    metadata: &TableMetadata,
    rows: WriteInput,
    options: &Options,
) -> Result<Vec<DataFile>, SparkError> {
    Err(SparkError::unsupported("files"))
}

/// OWNER: write. Commits, and deletes the added files if that has surely failed.
pub(crate) async fn commit(table: &Table, change: &Change<'_>) -> Result<Table, SparkError> {
    Err(SparkError::unsupported("files"))
}
