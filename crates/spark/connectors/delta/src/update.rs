//! UPDATE.

use andiron_connectors::connector::{ConnectorSession, RowCounts, TargetTable};
use andiron_plan::spec::{Expr, Literal};
use andiron_values::SparkError;

use super::clause::{Action, COPY, Clause, Clauses, assigned_path, extended, number, only_if, projected, set_items};
use super::dml::{DmlTransaction, Rewritten};
use super::files::write_changed;
use super::properties::Properties;
use super::reads::ReadFiles;
use super::replace;

/// The column with the number of a row's clause: 1 if it is updated.
const CLAUSE: &str = "__andiron_clause";

/// Assigns new values to columns and fields in the rows that match the condition, or in all rows. Returns none if the
/// session's `txnVersion` is already committed.
pub(super) async fn update(
    session: &dyn ConnectorSession,
    target_table: &TargetTable,
    assignments: &[(Expr, Expr)],
    condition: Option<&Expr>,
) -> Result<Option<RowCounts>, SparkError> {
    let (table, plan) = super::dml::open(session, target_table).await?;
    let columns = replace::no_rows(session, &table, target_table).await?;
    let mut paths = Vec::with_capacity(assignments.len());
    for (target, value) in assignments {
        paths.push((assigned_path(session, &columns, target).await?, value.clone()));
    }
    let items = set_items(session, &columns, paths).await?;

    let chosen = condition.cloned().unwrap_or(Expr::Literal(Literal::Boolean(true)));
    session.resolved_over(columns.clone(), |rows| replace::filtered(rows, chosen.clone())).await?;
    let clause = Clause::new(session, &plan, Action::Update, &items, false).await?;

    let Some(mut dml) = DmlTransaction::begin(session, target_table, table, plan, None).await? else { return Ok(None) };
    Properties::of(&dml.plan.after).check_removable()?;
    dml.record_read(condition, ReadFiles::Removed);
    let removed = replace::files_with(session, &dml.table, Some(target_table), &chosen).await?;
    let mut rewritten = Rewritten { removed, ..Rewritten::default() };

    if !rewritten.removed.is_empty() {
        let numbered = Expr::function("if", vec![replace::holds(&chosen), number(1), number(COPY)]).alias(CLAUSE);
        let is_chosen = Expr::function("==", vec![Expr::attribute([CLAUSE]), number(1)]);
        let values = items.into_iter().map(|item| only_if(is_chosen.clone(), item.value));
        let old = columns.columns.iter().map(|column| Expr::attribute([&target_table.alias, &column.name]));
        let all = [Expr::attribute([CLAUSE])].into_iter().chain(values).chain(old).collect();
        let make = |rows| projected(extended(rows, [numbered]), all);
        let rows = replace::transform_rows(session, &dml.table, Some(target_table), &rewritten.removed, make).await?;

        let clauses = Clauses::new(&dml.plan, vec![clause])?;
        rewritten.written =
            write_changed(dml.optimized(rows)?, Some(clauses), dml.unchecked_target()?, dml.plan.after.has_feed())
                .await?;
    }

    let metrics = vec![("numUpdatedRows", rewritten.written.counts.updated)];
    dml.commit("UPDATE", condition, rewritten, metrics).await.map(Some)
}
