//! Finds the files that have rows to remove, and reads the rows of these files that must be rewritten.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use andiron_connectors::connector::{ConnectorSession, TargetTable, WriteInput, count_rows};
use andiron_connectors::folders::unescaped;
use andiron_plan::spec::{Expr, Literal, Relation, RelationNode};
use andiron_planner::Resolved;
use andiron_values::SparkError;
use andiron_values::datetime::Zone;
use arrow::array::AsArray;
use arrow::datatypes::DataType;
use futures::TryStreamExt;

use super::data_file::DataFile;
use super::log::Table;
use super::partition_values::{PartitionText, partition_key};
use super::plan::WritePlan;
use super::scan::{self, FILE_COLUMN, Scan};

/// The condition with null turned into false.
pub(super) fn holds(condition: &Expr) -> Expr {
    Expr::function("coalesce", vec![condition.clone(), Expr::Literal(Literal::Boolean(false))])
}

/// The rows for which the condition is false or null.
pub(super) fn fails(condition: &Expr) -> Expr {
    Expr::function("not", vec![holds(condition)])
}

pub(super) fn filtered(input: Relation, condition: Expr) -> Relation {
    Relation::new(RelationNode::Filter { input: Box::new(input), condition })
}

/// Scans a table, whose columns are those of a statement's target.
pub(super) async fn rows(
    session: &dyn ConnectorSession,
    table: &Table,
    target: Option<&TargetTable>,
    scan: Scan,
) -> Result<Resolved, SparkError> {
    let mut rows = session.table(scan::table(session, table, scan).await?, &[])?;
    for column in &mut rows.columns {
        column.qualifiers = target.iter().map(|target| target.alias.clone()).collect();
        column.plan_ids = target.map(|target| target.plan_ids.clone()).unwrap_or_default();
    }
    Ok(rows)
}

/// The columns of a table without its rows, for resolving the expressions of a statement.
pub(super) async fn no_rows(
    session: &dyn ConnectorSession,
    table: &Table,
    target: &TargetTable,
) -> Result<Resolved, SparkError> {
    rows(session, table, Some(target), Scan { only: Some(Vec::new()), with_file: false }).await
}

/// The files of a version that have a row for which the condition is true.
pub(super) async fn files_with(
    session: &dyn ConnectorSession,
    table: &Table,
    target: Option<&TargetTable>,
    condition: &Expr,
) -> Result<Vec<Arc<DataFile>>, SparkError> {
    let all = rows(session, table, target, Scan { only: None, with_file: true }).await?;
    let found = session.resolved_over(all, |all| {
        let input = Box::new(filtered(all, condition.clone()));
        let project = RelationNode::Project { input, expressions: vec![Expr::attribute([FILE_COLUMN])] };
        Relation::new(RelationNode::Deduplicate {
            input: Box::new(Relation::new(project)),
            columns: Vec::new(),
            all_columns: true,
            within_watermark: false,
        })
    });

    let batches: Vec<_> = session.run(&found.await?).await?.try_collect().await?;
    let mut urls = HashSet::new();
    for batch in &batches {
        let column = arrow::compute::cast(batch.column(0), &DataType::Utf8View)?;
        urls.extend(column.as_string_view().iter().flatten().map(unescaped));
    }
    files_at(table, &urls)
}

/// The files with these unescaped values of the file column.
pub(super) fn files_at(table: &Table, urls: &HashSet<String>) -> Result<Vec<Arc<DataFile>>, SparkError> {
    let root = unescaped(table.table_url().as_str());
    let root = root.trim_end_matches('/');
    let mut found = table.files()?.to_vec();
    found.retain(|file| urls.contains(&format!("{root}/{}", file.unescaped_path())));
    if found.len() != urls.len() {
        return Err(SparkError::unsupported("changing rows of a table with files outside its folder"));
    }
    Ok(found)
}

/// The rows of the given files for which the condition is not true.
pub(super) async fn remaining_rows(
    session: &dyn ConnectorSession,
    table: &Table,
    target: Option<&TargetTable>,
    files: &[Arc<DataFile>],
    condition: &Expr,
) -> Result<WriteInput, SparkError> {
    transform_rows(session, table, target, files, |all| filtered(all, fails(condition))).await
}

/// The rows of the given files for which the condition is true.
pub(super) async fn matching_rows(
    session: &dyn ConnectorSession,
    table: &Table,
    target: Option<&TargetTable>,
    files: &[Arc<DataFile>],
    condition: &Expr,
) -> Result<Resolved, SparkError> {
    let all = rows(session, table, target, Scan::of(files)).await?;
    session.resolved_over(all, |all| filtered(all, holds(condition))).await
}

/// Applies a transformation to the rows of the given files.
pub(super) async fn transform_rows(
    session: &dyn ConnectorSession,
    table: &Table,
    target: Option<&TargetTable>,
    files: &[Arc<DataFile>],
    transform: impl FnOnce(Relation) -> Relation,
) -> Result<WriteInput, SparkError> {
    let all = rows(session, table, target, Scan::of(files)).await?;
    let transformed = session.resolved_over(all, transform).await?;
    WriteInput::new(session, &transformed).await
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
