//! DataFusion computes aggregations from statistics, and gives one with FILTER the result of another one below it.

use std::sync::Arc;

use andiron_traversal::Traverse as _;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;

/// DataFusion's rule, skipped for plans that have an aggregation with FILTER.
#[derive(Debug)]
pub(super) struct UnfilteredAggregateStatistics(pub(super) super::PhysicalRule);

impl PhysicalOptimizerRule for UnfilteredAggregateStatistics {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, config: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let has_filter = |aggregate: &AggregateExec| aggregate.filter_expr().iter().any(Option::is_some);
        if plan.exists(|step| Ok(step.downcast_ref().is_some_and(has_filter)))? {
            return Ok(plan);
        }
        self.0.optimize(plan, config)
    }

    fn name(&self) -> &str {
        self.0.name()
    }

    fn schema_check(&self) -> bool {
        self.0.schema_check()
    }
}
