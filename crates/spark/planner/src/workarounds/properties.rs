//! Hides constant and equal columns where DataFusion draws wrong conclusions from them.
//!
//! - It assumes that a column that is constant below an outer join is constant above it, although the join adds nulls. It
//!   would then drop the column from the keys of sorts and windows.
//! - It moves the sort of a window below a join or union, drops such columns from its keys, and then rejects its own plan.
//!   The cases are in `random.txt` of the golden corpus.
//! - It drops the repartitioning below a window whose keys are constant, and then rejects its own plan.

use std::sync::Arc;

use andiron_operators::no_properties::NoPropertiesExec;
use andiron_traversal::Traverse as _;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};

type Plan = Arc<dyn ExecutionPlan>;

/// Must run before the rules that add and remove sorts.
#[derive(Debug)]
pub(crate) struct HideProperties;

impl PhysicalOptimizerRule for HideProperties {
    fn optimize(&self, plan: Plan, _config: &ConfigOptions) -> Result<Plan> {
        plan.transform_up(|step| {
            if window_keys(&step).is_some_and(|keys| misleads_window(step.children()[0], keys)) {
                let input = NoPropertiesExec::above(Arc::clone(step.children()[0]));
                return replace_children_if_necessary(step, vec![input]).map(Transformed::yes);
            }

            let is_outer = step.downcast_ref::<HashJoinExec>().is_some_and(|join| join.join_type().is_outer())
                || step.downcast_ref::<NestedLoopJoinExec>().is_some_and(|join| join.join_type().is_outer());
            Ok(if is_outer { Transformed::yes(NoPropertiesExec::above(step)) } else { Transformed::no(step) })
        })
        .data()
    }

    fn name(&self) -> &str {
        "HideProperties"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn window_keys(plan: &Plan) -> Option<&[Arc<dyn PhysicalExpr>]> {
    let bounded = plan.downcast_ref::<BoundedWindowAggExec>().map(BoundedWindowAggExec::window_expr);
    let calls = bounded.or_else(|| plan.downcast_ref::<WindowAggExec>().map(WindowAggExec::window_expr))?;
    Some(calls.first()?.partition_by())
}

fn misleads_window(input: &Plan, keys: &[Arc<dyn PhysicalExpr>]) -> bool {
    let is_constant = |key| input.properties().eq_properties.is_expr_constant(key).is_some();
    is_join_or_union(input) || (!keys.is_empty() && keys.iter().all(is_constant))
}

fn is_join_or_union(mut plan: &Plan) -> bool {
    while plan.is::<ProjectionExec>() || plan.is::<FilterExec>() {
        plan = plan.children()[0];
    }
    plan.is::<HashJoinExec>() || plan.is::<UnionExec>()
}
