//! Rewrites groups of files with the same rows.

use andiron_connectors::connector::ConnectorSession;
use andiron_iceberg_metadata::Properties;
use andiron_iceberg_metadata::catalog::Table;
use andiron_plan::spec::Relation;
use andiron_values::SparkError;

/// OWNER: mirror. The procedure; the texts are its arguments `strategy`, `sort_order` and `where`. Returns its row.
pub(crate) async fn rewrite_data_files(
    session: &dyn ConnectorSession,
    table: &Table,
    strategy: Option<&str>,
    sort_order: Option<&str>,
    options: &Properties,
    condition: Option<&str>,
) -> Result<Relation, SparkError> {
    Err(SparkError::unsupported("compaction"))
}
