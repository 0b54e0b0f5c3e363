//! The tables that show the metadata of a table, such as `snapshots` and `files`.

use andiron_connectors::connector::ConnectorSession;
use andiron_iceberg_metadata::catalog::Table;
use andiron_values::Options;
use andiron_values::SparkError;
use datafusion::catalog::TableProvider;
use std::sync::Arc;

/// OWNER: ddl. None if there is no metadata table of this name.
pub(crate) async fn open(
    session: &dyn ConnectorSession,
    table: &Table,
    name: &str,
    options: &Options,
) -> Result<Option<Arc<dyn TableProvider>>, SparkError> {
    Err(SparkError::unsupported("metadata_tables"))
}
