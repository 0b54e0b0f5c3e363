//! Merges nested unions, as a loop over `union` makes them.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, Union};
use datafusion::optimizer::OptimizerConfig;

/// Must be applied from the top, so that each branch is visited once.
pub(super) fn merged(plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Union(union) = plan else { return Ok(Transformed::no(plan)) };
    if !union.inputs.iter().any(|branch| renamed_union(branch).is_some()) {
        return Ok(Transformed::no(LogicalPlan::Union(union)));
    }

    let mut pending = Vec::from_iter(union.inputs.iter().rev());
    let mut inputs = Vec::new();
    while let Some(branch) = pending.pop() {
        match renamed_union(branch) {
            Some(inner) => pending.extend(inner.inputs.iter().rev()),
            None => inputs.push(with_names(branch, &union.schema)?),
        }
    }
    Ok(Transformed::yes(LogicalPlan::Union(Union { inputs, schema: union.schema })))
}

/// The union below projections that keep all columns in their order.
fn renamed_union(mut plan: &LogicalPlan) -> Option<&Union> {
    while let LogicalPlan::Projection(projection) = plan {
        let columns = projection.expr.iter().map(|expr| match expr {
            Expr::Alias(alias) => alias.expr.try_as_col().cloned(),
            other => other.try_as_col().cloned(),
        });
        if !columns.eq(projection.input.schema().columns().into_iter().map(Some)) {
            return None;
        }
        plan = &projection.input;
    }
    if let LogicalPlan::Union(union) = plan { Some(union) } else { None }
}

fn with_names(branch: &Arc<LogicalPlan>, names: &DFSchema) -> Result<Arc<LogicalPlan>> {
    let pairs = branch.schema().columns().into_iter().zip(names.columns());
    let renamed = pairs.map(|(own, wanted)| {
        if own == wanted { Expr::Column(own) } else { Expr::Column(own).alias_qualified(wanted.relation, wanted.name) }
    });
    Ok(Arc::new(LogicalPlan::Projection(Projection::try_new(renamed.collect(), Arc::clone(branch))?)))
}
