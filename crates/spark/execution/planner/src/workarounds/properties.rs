//! Hides orders, and constant, equal and unique columns, from the operators that would rely on them. DataFusion derives
//! these properties for every operator, and keeps them where they no longer hold:
//!
//! - A constant stays constant above an outer join and above grouping sets, which add nulls
//!   (<https://github.com/apache/datafusion/issues/24421>).
//! - A join has the orders of both its sides (<https://github.com/apache/datafusion/issues/25052>), and the results of
//!   `count`, `min` and `max` over a window count as sorted.
//! - The uniqueness of an aggregation's keys passes to whichever columns a projection puts in their places.
//!
//! An aggregation would then emit its groups too early, and a window would miss a key of its sort. A window over rows
//! that are sorted the other way would also be computed backwards, so that rows and ties are not in Spark's order. Our
//! operator for sorts does not look at properties.

use std::cell::Cell;
use std::sync::Arc;

use andiron_operators::codec::window_calls;
use andiron_operators::no_properties::NoPropertiesExec;
use andiron_operators::operator::with_children;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};

type Plan = Arc<dyn ExecutionPlan>;

/// So many levels of other operators may stand above one that hides properties. DataFusion derives the properties and the
/// statistics of each operator from all below it, down to such a one.
const LEVELS_MAX: usize = 32;

/// Must run before the rules that add exchanges and sorts.
pub(crate) fn hide_properties(plan: Plan, _config: &ConfigOptions) -> Result<Plan> {
    Ok(hidden(plan)?.0)
}

/// Also returns the number of levels at the top of the result that hide nothing.
fn hidden(plan: Plan) -> Result<(Plan, usize)> {
    let aggregate = plan.downcast_ref::<AggregateExec>();
    let partial = aggregate.filter(|groups| *groups.mode() == AggregateMode::Partial);
    let relies_on_input = partial.is_some() || !window_calls(&plan).is_empty();
    let adds_nulls = partial.is_some_and(|groups| !groups.group_expr().is_single()) || is_outer_join(&plan);
    // Each of its columns is a constant, and DataFusion would compare all of them with each expression above.
    let has_one_row = partial.is_none() && aggregate.is_some_and(|groups| groups.group_expr().is_empty());

    let levels = Cell::new(0);
    let plan = with_children(plan, |input| {
        let (input, below) = hidden(input)?;
        if relies_on_input || below >= LEVELS_MAX {
            return Ok(NoPropertiesExec::above(input));
        }
        levels.set(levels.get().max(below));
        Ok(input)
    })?;
    Ok(if adds_nulls || has_one_row { (NoPropertiesExec::above(plan), 0) } else { (plan, levels.get() + 1) })
}

fn is_outer_join(plan: &Plan) -> bool {
    plan.downcast_ref::<HashJoinExec>().is_some_and(|join| join.join_type().is_outer())
        || plan.downcast_ref::<NestedLoopJoinExec>().is_some_and(|join| join.join_type().is_outer())
}
