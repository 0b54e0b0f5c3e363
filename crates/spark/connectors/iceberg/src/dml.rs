//! DELETE, UPDATE and MERGE, by copy-on-write.

use andiron_connectors::connector::ConnectorSession;
use andiron_connectors::connector::RowCounts;
use andiron_connectors::connector::TargetTable;
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::commit::Epoch;
use andiron_plan::spec::Expr;
use andiron_plan::spec::MergeIntoTable;
use andiron_planner::Resolved;
use andiron_values::SparkError;

/// OWNER: dml. DELETE.
pub(crate) async fn delete(
    session: &dyn ConnectorSession,
    target: &TargetTable,
    condition: Option<&Expr>,
) -> Result<RowCounts, SparkError> {
    Err(SparkError::unsupported("dml"))
}

/// OWNER: dml. UPDATE.
pub(crate) async fn update(
    session: &dyn ConnectorSession,
    target: &TargetTable,
    assignments: &[(Expr, Expr)],
    condition: Option<&Expr>,
) -> Result<RowCounts, SparkError> {
    Err(SparkError::unsupported("dml"))
}

/// OWNER: dml. MERGE.
pub(crate) async fn merge(
    session: &dyn ConnectorSession,
    target: &TargetTable,
    merge: &MergeIntoTable,
) -> Result<RowCounts, SparkError> {
    Err(SparkError::unsupported("dml"))
}

/// OWNER: dml. A MERGE of `source` instead of the statement's source. Returns the latest version.
pub(crate) async fn merge_rows(
    session: &dyn ConnectorSession,
    table: &Table,
    target: &TargetTable,
    merge: &MergeIntoTable,
    source: Resolved,
    epoch: Option<Epoch>,
) -> Result<(Table, RowCounts), SparkError> {
    Err(SparkError::unsupported("dml"))
}
