//! UPDATE.

use andiron_connector_api::connector::{ConnectorSession, RowCounts, TargetTable, WriteInput};
use andiron_plan::spec::Expr;
use andiron_tables::assignments::{Action, update_items, updated};
use andiron_tables::relations::{always, filtered};
use andiron_tables::stored_condition::StoredCondition;
use andiron_values::{SparkError, settings};

use super::clause::{Clause, Clauses};
use super::dialect::DeltaDialect;
use super::dml::{DmlTransaction, Rewritten};
use super::files::write_changed;
use super::properties::Properties;
use super::reads::ReadFiles;
use super::replace;
use super::scan::{RowColumn, Scan};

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
    let mut assignments = assignments.to_vec();
    super::defaults::replace(&mut assignments, &plan.schema, &target_table.alias, &[&columns])?;
    let items = update_items(session, &DeltaDialect, &columns, &assignments).await?;

    let chosen = condition.cloned().unwrap_or_else(always);
    session.resolved_over(columns, |rows| filtered(rows, chosen.clone())).await?;
    let clause = Clause::new(session, &plan, Action::Update, &items, false).await?;

    let Some(mut dml) = DmlTransaction::begin(session, target_table, table, plan, None).await? else { return Ok(None) };
    Properties::of(&dml.plan.after).check_removable()?;
    dml.record_read(condition, ReadFiles::Removed);
    let stored = StoredCondition::new(session, &chosen).await?;
    let chosen = stored.expr();
    let files = replace::files_with(session, &dml.table, Some(target_table), &chosen).await?;
    let mut rewritten = Rewritten::default();

    if !files.is_empty() {
        let mut clauses = Clauses::new(&dml.plan, vec![clause])?;
        clauses.marks_rows = condition.is_some() && dml.marks_rows(settings::DELTA_UPDATE_VECTORS);
        let scan = Scan::rewritten(&files);
        let rows = if clauses.marks_rows {
            let all = dml.rows(scan.with(RowColumn::POSITION)).await?;
            let matching = session.resolved_over(all, |rows| filtered(rows, chosen)).await?;
            updated(session, matching, &target_table.alias, &always(), &items).await?
        } else {
            rewritten.removed = files;
            updated(session, dml.rows(scan).await?, &target_table.alias, &chosen, &items).await?
        };
        let rows = WriteInput::new(session, &rows).await?;
        rewritten.written =
            write_changed(dml.optimized(rows)?, Some(clauses), dml.unchecked_target()?, dml.plan.after.has_feed())
                .await?;
    }

    let metrics = vec![("numUpdatedRows", rewritten.written.counts.updated)];
    dml.commit("UPDATE", condition, rewritten, metrics).await.map(Some)
}
