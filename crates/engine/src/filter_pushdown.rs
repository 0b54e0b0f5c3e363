//! DataFusion's filter pushdown, stopped at an aggregation without keys.
//!
//! DataFusion moves a condition without columns below any aggregation. One without keys has a row even for no input, so a false
//! condition would be lost.

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

#[derive(Debug, Default)]
pub(crate) struct FilterPushdown(PushDownFilter);

impl OptimizerRule for FilterPushdown {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let mut below = &plan;
        while let LogicalPlan::Filter(filter) = below {
            below = &filter.input;
        }
        if matches!(below, LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty()) {
            return Ok(Transformed::no(plan));
        }
        self.0.rewrite(plan, config)
    }
}
