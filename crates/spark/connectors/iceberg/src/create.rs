//! CREATE TABLE and REPLACE TABLE.

use andiron_connectors::connector::ConnectorSession;
use andiron_connectors::connector::SinkWrite;
use andiron_plan::spec::CreateTable;
use andiron_planner::Resolved;
use andiron_values::SparkError;

/// OWNER: ddl. The option `path` of `request` is the reference. `rows` are those of AS SELECT.
pub(crate) async fn create(
    session: &dyn ConnectorSession,
    create: &CreateTable,
    rows: Option<Resolved>,
    request: &SinkWrite,
) -> Result<(), SparkError> {
    Err(SparkError::unsupported("create"))
}
