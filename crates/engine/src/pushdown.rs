//! DataFusion's pushdown of filters and limits, stopped where it would change the result.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use crate::functions::random::depends_on_position;

#[derive(Debug)]
pub(crate) struct Pushdown(pub(crate) Arc<dyn OptimizerRule + Send + Sync>);

/// Whether a filter or limit must stay where it is.
fn is_fixed(plan: &LogicalPlan) -> bool {
    let input = match plan {
        LogicalPlan::Filter(filter) if depends_on_position(&filter.predicate) => return true,
        LogicalPlan::Filter(filter) => &*filter.input,
        LogicalPlan::Limit(limit) => &*limit.input,
        _ => return false,
    };
    match input {
        // It has a row even for no input, so a false condition below it would be lost.
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.is_empty(),
        LogicalPlan::Projection(projection) => projection.expr.iter().any(depends_on_position),
        other => is_fixed(other),
    }
}

impl OptimizerRule for Pushdown {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if is_fixed(&plan) { Ok(Transformed::no(plan)) } else { self.0.rewrite(plan, config) }
    }
}
