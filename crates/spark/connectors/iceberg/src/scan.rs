//! Scans a snapshot of a table, or some of its files.

use andiron_connectors::connector::ConnectorSession;
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::predicate::Predicate;
use andiron_iceberg_metadata::scan::ScanFile;
use andiron_plan::spec::Expr;
use andiron_planner::Resolved;
use andiron_values::Options;
use andiron_values::SparkError;
use datafusion::catalog::TableProvider;
use std::sync::Arc;

/// OWNER: scan. A batch read with its options.
pub(crate) async fn open(
    session: &dyn ConnectorSession,
    table: &Table,
    options: &Options,
) -> Result<Arc<dyn TableProvider>, SparkError> {
    Err(SparkError::unsupported("scan"))
}

/// OWNER: scan. The rows of some files, with the current schema and without deleted rows. `file_column` adds the path of each row's file.
pub(crate) fn of_files(
    session: &dyn ConnectorSession,
    table: &Table,
    files: Vec<ScanFile>,
    file_column: Option<&str>,
) -> Result<Arc<dyn TableProvider>, SparkError> {
    Err(SparkError::unsupported("scan"))
}

/// OWNER: scan. Converts a condition on the columns of `rows`, which are those of the table. It is true for at least the same rows, and with `true` for exactly these.
pub(crate) async fn predicate(
    session: &dyn ConnectorSession,
    table: &Table,
    rows: &Resolved,
    condition: &Expr,
) -> Result<(Predicate, bool), SparkError> {
    Err(SparkError::unsupported("scan"))
}
