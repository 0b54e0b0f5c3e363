//! The rows of the table that a statement changes.

use std::collections::HashSet;
use std::sync::Arc;

use andiron_connector_api::connector::{ConnectorSession, TargetTable};
use andiron_plan::spec::{Expr, Relation, RelationNode};
use andiron_planner::Resolved;
use andiron_planner::identity::Identity;
use andiron_values::SparkError;
use arrow::array::AsArray;
use arrow::datatypes::DataType;
use datafusion::catalog::TableProvider;
use futures::TryStreamExt;

use crate::relations::{filtered, projected};

/// The optional last column of a scan, with the URL of each row's file.
pub const FILE_COLUMN: &str = "__andiron_file";

/// A scan whose columns are those of a statement's target.
pub fn rows(
    session: &dyn ConnectorSession,
    scan: Arc<dyn TableProvider>,
    target: Option<&TargetTable>,
) -> Result<Resolved, SparkError> {
    let mut rows = session.table(scan, &[])?;
    for column in &mut rows.columns {
        column.qualifiers = target.iter().map(|target| target.alias.clone()).collect();
        column.identity = target.map(|target| Identity::in_frames(&target.plan_ids)).unwrap_or_default();
    }
    Ok(rows)
}

/// The values of [`FILE_COLUMN`] in the rows for which the condition is true.
pub async fn files_with(
    session: &dyn ConnectorSession,
    rows: Resolved,
    condition: &Expr,
) -> Result<HashSet<String>, SparkError> {
    let found = session.resolved_over(rows, |rows| {
        Relation::new(RelationNode::Deduplicate {
            input: Box::new(projected(filtered(rows, condition.clone()), vec![Expr::attribute([FILE_COLUMN])])),
            columns: Vec::new(),
            all_columns: true,
            within_watermark: false,
        })
    });

    let batches: Vec<_> = session.run(&found.await?).await?.try_collect().await?;
    let mut urls = HashSet::new();
    for batch in &batches {
        let column = arrow::compute::cast(batch.column(0), &DataType::Utf8View)?;
        urls.extend(column.as_string_view().iter().flatten().map(str::to_owned));
    }
    Ok(urls)
}
