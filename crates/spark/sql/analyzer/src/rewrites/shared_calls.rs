//! Calls of a Python function that a projection has several times. DataFusion merges no calls that must run for each row.

use andiron_functions::scalar::effects::Effects;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_traversal::Traverse as _;
use andiron_values::SparkError;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan};

use andiron_planner::column_ids::ColumnIds;
use andiron_planner::plans::{column, extended};

/// Computes them once above the plan, and replaces them with their columns.
pub fn computed(ids: &ColumnIds, plan: LogicalPlan, exprs: Vec<&mut Expr>) -> Result<LogicalPlan, SparkError> {
    let (mut seen, mut shared) = (Vec::new(), Vec::<(Expr, String)>::new());
    for expr in &exprs {
        expr.apply(|part| {
            let is_call = is_deterministic_call(part);
            if is_call && seen.contains(&part) && shared.iter().all(|(call, _)| call != part) {
                shared.push((part.clone(), ids.column()));
            }
            seen.extend(is_call.then_some(part));
            // A call under a condition must not see the other rows.
            Ok(if is_call || part.short_circuits() { TreeNodeRecursion::Jump } else { TreeNodeRecursion::Continue })
        })?;
    }
    if shared.is_empty() {
        return Ok(plan);
    }

    let replace = |part: Expr| {
        Ok(match shared.iter().find(|(call, _)| *call == part) {
            Some((_, name)) => Transformed::yes(column(name)),
            None => Transformed::no(part),
        })
    };
    for expr in exprs {
        *expr = std::mem::take(expr).transform_down(replace)?.data;
    }
    extended(plan, shared.into_iter().map(|(call, name)| call.alias(name)))
}

fn is_deterministic_call(expr: &Expr) -> bool {
    let Expr::ScalarFunction(call) = expr else { return false };
    matches!(SparkFunction::kernel_of(call), Some(ScalarKernel::Bound(call)) if call.python.is_some())
        && Effects::of(expr).is_deterministic()
}
