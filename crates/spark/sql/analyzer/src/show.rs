//! The text output of `show`.

use andiron_planner::Resolved;
use andiron_planner::show::{Cells, cells_of, html_text, table_text, vertical_text};
use andiron_values::SparkError;
use andiron_values::datetime::Zone;
use andiron_values::limits::SHOW_ROWS_MAX;
use arrow::array::RecordBatch;
use datafusion::logical_expr::LogicalPlanBuilder;
use futures::TryStreamExt;

use crate::session::ResolverSession;

async fn cells(
    session: &ResolverSession,
    rows: &Resolved,
    num_rows: i32,
    truncate: usize,
) -> Result<Cells, SparkError> {
    if rows.arrow_schema().flattened_fields().iter().any(|field| andiron_values::types::is_bytes(field.data_type())) {
        session.conf().check("showing binary values")?;
    }
    let row_limit = usize::try_from(num_rows.max(0)).unwrap_or(0).min(SHOW_ROWS_MAX);
    let plan = LogicalPlanBuilder::from(rows.plan.clone()).limit(0, Some(row_limit + 1))?.build()?;
    let limited = Resolved { plan, columns: rows.columns.clone() };
    let batches: Vec<RecordBatch> = session.run(&limited).await?.try_collect().await?;
    cells_of(&batches, &rows.columns, row_limit, truncate, Zone::of_session(&session.conf().time_zone_name())?)
}

/// The output of `show()`.
pub(crate) async fn show_string(
    session: &ResolverSession,
    rows: &Resolved,
    num_rows: i32,
    truncate: i32,
    vertical: bool,
) -> Result<String, SparkError> {
    let truncate = usize::try_from(truncate).unwrap_or(0);
    let cells = cells(session, rows, num_rows, truncate).await?;
    let mut text = if vertical { vertical_text(&cells) } else { table_text(&cells, truncate) };
    // From Spark 4 on no line break follows the footer.
    if session.conf().version().major >= 4 && ["row\n", "rows\n", "rows)\n"].iter().any(|end| text.ends_with(end)) {
        text.pop();
    }
    Ok(text)
}

/// The HTML table for notebooks.
pub(crate) async fn html_string(
    session: &ResolverSession,
    rows: &Resolved,
    num_rows: i32,
    truncate: i32,
) -> Result<String, SparkError> {
    Ok(html_text(&cells(session, rows, num_rows, usize::try_from(truncate).unwrap_or(0)).await?))
}
