//! DELETE, UPDATE and MERGE, by copy-on-write: files with affected rows are removed and written again. That is also
//! correct for a table that asks for merge-on-read. As in Spark, these statements return no counts.

mod dialect;
mod merge;
mod new_rows;
mod rewrite;

use andiron_connector_api::connector::{ConnectorSession, TargetTable};
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::commit::{Change, Removal};
use andiron_iceberg_metadata::predicate::Predicate;
use andiron_iceberg_metadata::snapshot::Operation;
use andiron_plan::spec::Expr;
use andiron_tables::assignments::{Action, update_items, updated};
use andiron_tables::relations::{always, fails, filtered, is_volatile};
use andiron_tables::stored_condition::StoredCondition;
use andiron_values::SparkError;

use self::dialect::V2Dialect;
pub(crate) use self::merge::{merge, merge_rows};
use self::new_rows::new_rows;
pub(crate) use self::rewrite::version_for_rerun;
use self::rewrite::{Rewrite, rerun_after_conflict};
use crate::files::commit;
use crate::scan;

/// Deletes the rows for which a condition is true, or all.
pub(crate) async fn delete(
    session: &dyn ConnectorSession,
    target: &TargetTable,
    condition: Option<&Expr>,
) -> Result<(), SparkError> {
    let condition = &condition.cloned().unwrap_or_else(always);
    rerun_after_conflict(session, target, "delete", &|rewrite| Box::pin(delete_rows(rewrite, condition))).await
}

async fn delete_rows(rewrite: Rewrite<'_>, condition: &Expr) -> Result<Table, SparkError> {
    let (filter, is_exact) = predicate(&rewrite, condition).await?;
    if is_exact && filter == Predicate::False {
        return Ok(rewrite.table);
    }

    // A file whose metadata shows that all its rows match is not read.
    let files = rewrite.files(&filter).await?.into_iter();
    let (mut removed, others): (Vec<_>, Vec<_>) =
        files.partition(|file| is_exact && filter.must_match(&rewrite.table.metadata, &file.data.file));
    if is_exact && others.is_empty() {
        let change = Change { operation: Operation::Delete, removed: Removal::Rows(filter), ..Change::default() };
        return commit(&rewrite.table, &change).await;
    }

    let stored = StoredCondition::new(rewrite.session, condition).await?;
    let condition = &stored.expr();
    let changed = rewrite.files_with(others, condition).await?;
    let mut added = Vec::new();
    if !changed.is_empty() {
        let remaining =
            rewrite.session.resolved_over(rewrite.rows_to_copy(&changed)?, |rows| filtered(rows, fails(condition)));
        added = rewrite.write(remaining.await?).await?;
    }
    removed.extend(changed);
    commit(&rewrite.table, &rewrite.change(filter, removed, added)).await
}

/// Assigns new values to columns and fields in the rows for which a condition is true, or in all.
pub(crate) async fn update(
    session: &dyn ConnectorSession,
    target: &TargetTable,
    assignments: &[(Expr, Expr)],
    condition: Option<&Expr>,
) -> Result<(), SparkError> {
    let condition = &condition.cloned().unwrap_or_else(always);
    rerun_after_conflict(session, target, "update", &|rewrite| Box::pin(update_rows(rewrite, assignments, condition)))
        .await
}

async fn update_rows(
    rewrite: Rewrite<'_>,
    assignments: &[(Expr, Expr)],
    condition: &Expr,
) -> Result<Table, SparkError> {
    let session = rewrite.session;
    let table = &rewrite.table;
    let columns = rewrite.rows(&[])?;
    let dialect = V2Dialect::new(table.metadata.schema())?;
    let mut assignments = assignments.to_vec();
    dialect.prepare(session, &mut assignments, &[&columns])?;
    let items = update_items(session, &dialect, &columns, &assignments).await?;
    let (filter, _) = predicate(&rewrite, condition).await?;
    let stored = StoredCondition::new(session, condition).await?;
    let condition = &stored.expr();

    let new = async |rows| {
        let rows = updated(session, rows, &rewrite.target.alias, condition, &items).await?;
        new_rows(session, table, &[(Action::Update, &items)], rows).await
    };
    // Values of the wrong type are refused even if no row matches.
    new(columns).await?;

    let removed = rewrite.files_with(rewrite.files(&filter).await?, condition).await?;
    let mut added = Vec::new();
    if !removed.is_empty() {
        added = rewrite.write(new(rewrite.rows_to_copy(&removed)?).await?).await?;
    }
    commit(&rewrite.table, &rewrite.change(filter, removed, added)).await
}

/// Checks a WHERE clause, which is evaluated twice for a row, and converts it like [`scan::predicate`].
async fn predicate(rewrite: &Rewrite<'_>, condition: &Expr) -> Result<(Predicate, bool), SparkError> {
    let session = rewrite.session;
    let columns = rewrite.rows(&[])?;
    if is_volatile(&session.resolved_over(columns.clone(), |rows| filtered(rows, condition.clone())).await?)? {
        let message = format!(
            "The operator expects a deterministic expression, but the actual expression is \"{}\".",
            session.expression_text(condition)
        );
        return Err(SparkError::analysis("INVALID_NON_DETERMINISTIC_EXPRESSIONS", "42K0E", message));
    }
    scan::predicate(session, &rewrite.table, &columns, condition).await
}
