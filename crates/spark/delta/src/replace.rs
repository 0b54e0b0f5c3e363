//! Finds the files that have rows to remove, and reads the rows of these files that must be rewritten.

use std::collections::{HashMap, HashSet};

use andiron_connectors::connector::{ConnectorSession, WriteInput};
use andiron_connectors::formats::files::partitions::unescaped;
use andiron_execution::Resolved;
use andiron_plan::spec::{Expr, Literal, Relation, RelationNode};
use andiron_values::SparkError;
use arrow::array::AsArray;
use arrow::datatypes::DataType;
use deltalake::kernel::LogicalFileView;
use futures::TryStreamExt;

use super::failed;
use super::log::Table;
use super::scan::{self, FILE_COLUMN, Scan, selected};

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

/// Scans a table, with its columns qualified by the alias.
pub(super) async fn rows(
    session: &dyn ConnectorSession,
    table: &Table,
    alias: Option<&str>,
    scan: Scan,
) -> Result<Resolved, SparkError> {
    let mut rows = session.table(scan::table(session, table, scan).await?, &[])?;
    for column in &mut rows.columns {
        column.qualifiers = alias.iter().map(|alias| (*alias).to_owned()).collect();
    }
    Ok(rows)
}

/// The columns of a table without its rows, for resolving the expressions of a statement.
pub(super) async fn no_rows(
    session: &dyn ConnectorSession,
    table: &Table,
    alias: &str,
) -> Result<Resolved, SparkError> {
    rows(session, table, Some(alias), Scan { only: Some(Vec::new()), with_file: false }).await
}

/// The files of a version that have a row for which the condition is true.
pub(super) async fn files_with(
    session: &dyn ConnectorSession,
    table: &Table,
    alias: Option<&str>,
    condition: &Expr,
) -> Result<Vec<LogicalFileView>, SparkError> {
    let all = rows(session, table, alias, Scan { only: None, with_file: true }).await?;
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
pub(super) fn files_at(table: &Table, urls: &HashSet<String>) -> Result<Vec<LogicalFileView>, SparkError> {
    let root = unescaped(table.table_url().as_str());
    let root = root.trim_end_matches('/');
    let state = table.snapshot().map_err(failed)?;
    let found: Vec<_> =
        state.log_data().iter().filter(|file| urls.contains(&format!("{root}/{}", file.path()))).collect();
    if found.len() != urls.len() {
        return Err(SparkError::unsupported("changing rows of a table with files outside its folder"));
    }
    Ok(found)
}

/// The rows of the given files for which the condition is not true.
pub(super) async fn remaining_rows(
    session: &dyn ConnectorSession,
    table: &Table,
    alias: Option<&str>,
    files: &[LogicalFileView],
    condition: &Expr,
) -> Result<WriteInput, SparkError> {
    transform_rows(session, table, alias, files, |all| filtered(all, fails(condition))).await
}

/// Applies a transformation to the rows of the given files.
pub(super) async fn transform_rows(
    session: &dyn ConnectorSession,
    table: &Table,
    alias: Option<&str>,
    files: &[LogicalFileView],
    transform: impl FnOnce(Relation) -> Relation,
) -> Result<WriteInput, SparkError> {
    let only = Some(files.iter().map(selected).collect());
    let all = rows(session, table, alias, Scan { only, with_file: false }).await?;
    let transformed = session.resolved_over(all, transform).await?;
    WriteInput::new(session, &transformed).await
}

/// Maps decoded paths to their spelling in the log, if any path needs encoding. A `remove` action must spell a path as
/// its `add` did.
pub(super) fn raw_paths(table: &Table) -> Result<HashMap<String, String>, SparkError> {
    let state = table.snapshot().map_err(failed)?;
    let is_plain = |path: &str| path.bytes().all(|b| b.is_ascii_alphanumeric() || b"/_-.=".contains(&b));
    let mut raw = HashMap::new();
    if state.log_data().iter().all(|file| is_plain(&file.path())) {
        return Ok(raw);
    }

    for batch in state.add_actions_batches(false).map_err(failed)? {
        let Some(paths) = batch.column_by_name("path") else { continue };
        let paths = arrow::compute::cast(paths, &DataType::Utf8View)?;
        raw.extend(paths.as_string_view().iter().flatten().map(|path| (unescaped(path), path.to_owned())));
    }
    Ok(raw)
}

/// Every file of a version.
pub(super) fn all_files(table: &Table) -> Result<Vec<LogicalFileView>, SparkError> {
    Ok(table.snapshot().map_err(failed)?.log_data().iter().collect())
}
