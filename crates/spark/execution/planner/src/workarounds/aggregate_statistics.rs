//! DataFusion computes aggregations from statistics that it calls exact. Only the numbers of rows of scans are: a literal
//! has a minimum and one distinct value even if it is null or there is no row. The rule also gives an aggregation with
//! FILTER the result of another one below it.

use std::sync::Arc;

use andiron_traversal::Traverse as _;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_optimizer::PhysicalOptimizerRule as _;
use datafusion::physical_optimizer::aggregate_statistics::AggregateStatistics;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::union::UnionExec;

type Plan = Arc<dyn ExecutionPlan>;

/// Applies DataFusion's rule to `count(*)` of whole tables.
pub(crate) fn aggregates_from_statistics(plan: Plan, config: &ConfigOptions) -> Result<Plan> {
    let computed = plan.transform_down(|node| {
        let partial =
            node.downcast_ref::<AggregateExec>().and_then(|last| last.input().downcast_ref::<AggregateExec>());
        match partial {
            Some(partial) if counts_rows(partial) && is_whole_table(partial.input())? => {
                AggregateStatistics::new().optimize(node, config).map(Transformed::yes)
            }
            _ => Ok(Transformed::no(node)),
        }
    });
    computed.data()
}

fn counts_rows(aggregate: &AggregateExec) -> bool {
    let has_literals = |call: &AggregateFunctionExpr| call.expressions().iter().all(|arg| arg.is::<Literal>());
    aggregate.aggr_expr().iter().all(|call| call.fun().name() == "count" && !call.is_distinct() && has_literals(call))
}

fn is_whole_table(plan: &Plan) -> Result<bool> {
    let keeps_rows = |node: &Plan| node.is::<ProjectionExec>() || node.is::<UnionExec>() || node.children().is_empty();
    Ok(!plan.exists(|node| Ok(!keeps_rows(node) || node.fetch().is_some()))?)
}
