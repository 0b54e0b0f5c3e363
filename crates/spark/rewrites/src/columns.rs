//! Adds columns to a plan.

use andiron_functions::scalar::effects::{Effects, has_subquery};
use andiron_planner::column_ids::ColumnIds;
use andiron_planner::plans::{column, projected};
use andiron_planner::streaming::aggregate_of;
use andiron_values::SparkError;
use datafusion::logical_expr::{Expr, LogicalPlan};

/// Passes a column from further down up to the plan's output. `None` if a node in between merges rows.
pub fn pull_up_column(plan: &LogicalPlan, name: &str) -> Result<Option<LogicalPlan>, SparkError> {
    use LogicalPlan as P;
    if plan.schema().has_column_with_unqualified_name(name) {
        return Ok(Some(plan.clone()));
    }
    if aggregate_of(plan).is_some() || matches!(plan, P::Distinct(_) | P::Union(_)) {
        return Ok(None);
    }

    let mut inputs: Vec<P> = plan.inputs().into_iter().cloned().collect();
    for index in 0..inputs.len() {
        // The right side of a join has new internal names, so the same name further down there is a different column.
        if index > 0 && !inputs[index].schema().has_column_with_unqualified_name(name) {
            continue;
        }
        let Some(input) = pull_up_column(&inputs[index], name)? else { continue };
        inputs[index] = input;
        return propagate_column(plan, inputs, name);
    }
    Ok(None)
}

/// Rebuilds a node over new inputs, if it can pass their additional column `name` through.
pub fn propagate_column(
    plan: &LogicalPlan,
    inputs: Vec<LogicalPlan>,
    name: &str,
) -> Result<Option<LogicalPlan>, SparkError> {
    let mut exprs = if let LogicalPlan::Unnest(_) = plan { Vec::new() } else { plan.expressions() };
    if let LogicalPlan::Projection(_) = plan {
        exprs.push(column(name));
    }
    Ok(Some(plan.with_new_exprs(exprs, inputs)?).filter(|plan| plan.schema().has_column_with_unqualified_name(name)))
}

/// Computes the expressions that are not pure in a projection, and replaces them with its columns. Sorts and windows
/// evaluate their keys and arguments several times, and DataFusion moves sorts below joins.
pub fn evaluated_once<'e>(
    ids: &ColumnIds,
    plan: LogicalPlan,
    exprs: impl IntoIterator<Item = &'e mut Expr>,
) -> Result<LogicalPlan, SparkError> {
    let mut added = Vec::new();
    for expr in exprs {
        let effects = Effects::of(expr);
        let varies = expr.any_column_refs() || !effects.is_deterministic();
        if varies && !effects.is_pure() && !has_subquery(expr) {
            let name = ids.column();
            added.push(std::mem::replace(expr, column(&name)).alias(name));
        }
    }

    if added.is_empty() {
        return Ok(plan);
    }
    let existing = plan.schema().columns().into_iter().map(Expr::Column);
    projected(plan, existing.chain(added))
}
