//! ALTER TABLE.

use andiron_connectors::connector::ConnectorSession;
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::draft::Draft;
use andiron_plan::spec::StructType;
use andiron_plan::spec::TableChange;
use andiron_values::SparkError;

/// OWNER: ddl. Commits one statement.
pub(crate) async fn alter(
    session: &dyn ConnectorSession,
    table: &Table,
    change: &TableChange,
) -> Result<(), SparkError> {
    Err(SparkError::unsupported("alter"))
}

/// OWNER: ddl. Adds the columns and fields that the table lacks, and promotes types.
pub(crate) fn union_by_name(
    draft: &mut Draft,
    columns: &StructType,
    is_case_sensitive: bool,
) -> Result<(), SparkError> {
    Err(SparkError::unsupported("alter"))
}
