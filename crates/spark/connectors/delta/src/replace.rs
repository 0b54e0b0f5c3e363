//! Finds the files that have rows to remove, and reads the rows of these files that must be rewritten.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use andiron_connector_api::connector::{ConnectorSession, TargetTable, WriteInput, count_rows};
use andiron_plan::spec::Expr;
use andiron_planner::Resolved;
use andiron_tables::assignments::updated;
use andiron_tables::relations::{always, fails, filtered, has_subquery, is_volatile};
use andiron_tables::target;
use andiron_values::SparkError;
use andiron_values::datetime::Zone;

use super::clause::{Clause, Clauses};
use super::data_file::DataFile;
use super::log::Table;
use super::partition_values::{PartitionText, partition_key};
use super::plan::WritePlan;
use super::scan::{self, Scan};

/// Scans a table, whose columns are those of a statement's target.
pub(super) async fn rows(
    session: &dyn ConnectorSession,
    table: &Table,
    target: Option<&TargetTable>,
    scan: Scan,
) -> Result<Resolved, SparkError> {
    let internal = Vec::from_iter(scan.row_columns.iter().map(|column| column.name()).chain([target::FILE_COLUMN]));
    let mut rows = target::rows(session, scan::table(session, table, scan).await?, target)?;
    // A star after the table's name does not select these.
    for column in rows.columns.iter_mut().filter(|column| internal.contains(&column.name.as_str())) {
        column.qualifiers.clear();
        column.identity = Default::default();
    }
    Ok(rows)
}

/// The columns of a table without its rows, for resolving the expressions of a statement.
pub(super) async fn no_rows(
    session: &dyn ConnectorSession,
    table: &Table,
    target: &TargetTable,
) -> Result<Resolved, SparkError> {
    rows(session, table, Some(target), Scan::of(&[])).await
}

/// The files of a version that have a row for which the condition is true. A random subquery excludes no file, so that
/// only the rewrite draws it.
pub(super) async fn files_with(
    session: &dyn ConnectorSession,
    table: &Table,
    target: Option<&TargetTable>,
    condition: &Expr,
) -> Result<Vec<Arc<DataFile>>, SparkError> {
    let all = rows(session, table, target, Scan { with_file: true, ..Scan::default() }).await?;
    let is_drawn = has_subquery(condition)
        && is_volatile(&session.resolved_over(all.clone(), |rows| filtered(rows, condition.clone())).await?)?;
    let condition = if is_drawn { &without_subqueries(condition) } else { condition };
    files_at(table, &target::files_with(session, all, condition).await?)
}

/// The conjuncts that have no subquery.
fn without_subqueries(condition: &Expr) -> Expr {
    match condition {
        Expr::Function(call) if call.name == "and" => {
            Expr::function("and", call.arguments.iter().map(without_subqueries).collect())
        }
        _ if has_subquery(condition) => always(),
        _ => condition.clone(),
    }
}

/// The files with these values of the file column.
pub(super) fn files_at(table: &Table, urls: &HashSet<String>) -> Result<Vec<Arc<DataFile>>, SparkError> {
    let mut found = table.files()?.to_vec();
    found.retain(|file| urls.contains(&file.url(table.table_url())));
    if found.len() != urls.len() {
        return Err(SparkError::unsupported("changing rows of a table that has a file under two paths"));
    }
    Ok(found)
}

/// The input and the clauses of a write that copies rows without those for which the condition is true. `with_feed` asks
/// for the deleted rows too. They come from the same pass, because a second one could draw or time the condition otherwise.
pub(super) async fn deletion(
    session: &dyn ConnectorSession,
    plan: &WritePlan,
    rows: Resolved,
    alias: &str,
    condition: &Expr,
    with_feed: bool,
) -> Result<(WriteInput, Option<Clauses>), SparkError> {
    if !with_feed {
        let remaining = session.resolved_over(rows, |rows| filtered(rows, fails(condition))).await?;
        return Ok((WriteInput::new(session, &remaining).await?, None));
    }
    let numbered = updated(session, rows, alias, condition, &[]).await?;
    Ok((WriteInput::new(session, &numbered).await?, Some(Clauses::new(plan, vec![Clause::delete(plan)?])?)))
}

/// The number of rows in these files.
pub(super) async fn count(
    session: &dyn ConnectorSession,
    table: &Table,
    files: &[Arc<DataFile>],
) -> Result<u64, SparkError> {
    if let Some(count) = files.iter().map(|file| Some(file.num_records()?.saturating_sub(file.deleted_records()))).sum()
    {
        return Ok(count);
    }
    Ok(u64::try_from(count_rows(session, &rows(session, table, None, Scan::of(files)).await?).await?).unwrap_or(0))
}

/// The files of a version by their partition.
pub(super) fn partitions(
    session: &dyn ConnectorSession,
    table: &Table,
    plan: &WritePlan,
) -> Result<BTreeMap<PartitionText, Vec<Arc<DataFile>>>, SparkError> {
    let zone = Zone::of_session(&session.conf().time_zone_name())?;
    let mut partitions = BTreeMap::<_, Vec<_>>::new();
    for file in table.files()? {
        let key = partition_key(&file.path, &file.partition_values, &plan.schema, &plan.partition_by, zone);
        partitions.entry(key).or_default().push(Arc::clone(file));
    }
    Ok(partitions)
}
