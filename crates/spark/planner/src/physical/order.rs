//! Preserves the order of rows. Spark reads one task per partition of a topic, keeps a partition's order through every
//! narrow operation and concatenates partitions; `union`, `coalesce`, `limit`, `first` and a write after `orderBy`
//! depend on it. DataFusion treats rows as a set, so this rule restores the order after its exchanges are placed.

use std::sync::Arc;

use andiron_operators::ConcatenateExec;
use andiron_operators::operator::with_children;
use andiron_operators::ordered::is_ordered;
use andiron_operators::per_partition::PerPartitionExec;
use andiron_operators::python::PythonMapExec;
use andiron_operators::repartition::unordered_repartition;
use andiron_operators::steps::{StepsExec, is_step, split_steps};
use datafusion::common::Result as DataFusionResult;
use datafusion::common::config::ConfigOptions;
use datafusion::datasource::source::DataSourceExec;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::windows::BoundedWindowAggExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, Partitioning, replace_children_if_necessary};

/// Whether an aggregation merges the moments of all partitions; the last digits depend on their order.
fn merges_moments(aggregate: &AggregateExec) -> bool {
    *aggregate.mode() == AggregateMode::Final
        && aggregate.aggr_expr().iter().any(|call| andiron_aggregates::uses_moments(call.fun()))
}

/// Whether an operator keeps only its first rows.
fn is_limit(plan: &dyn ExecutionPlan) -> bool {
    plan.is::<GlobalLimitExec>() || plan.is::<LocalLimitExec>() || plan.fetch().is_some()
}

/// Whether the values that an operator computes depend on the position of a row, as the index of `zipWithIndex` does.
fn uses_positions(plan: &dyn ExecutionPlan) -> bool {
    let calls = plan.downcast_ref::<BoundedWindowAggExec>().map_or(&[][..], BoundedWindowAggExec::window_expr);
    plan.is::<PerPartitionExec>()
        || calls.iter().any(|call| call.partition_by().is_empty() && call.order_by().is_empty())
}

type Plan = Arc<dyn ExecutionPlan>;

/// Removes round-robin repartitioning and concatenates partitions in order, wherever the order is visible in the
/// result. Work on few partitions is spread over the cores by batches instead.
pub(super) fn keep_order(plan: Plan, config: &ConfigOptions) -> DataFusionResult<Plan> {
    ordered(plan, true, config.execution.target_partitions)
}

fn ordered(plan: Plan, order_matters: bool, cores: usize) -> DataFusionResult<Plan> {
    // Otherwise a scan with a limit prefers the row groups in which all rows pass its filter.
    if plan.is::<DataSourceExec>() && plan.fetch().is_some() {
        return Ok(plan.with_preserve_order(true).unwrap_or(plan));
    }
    if order_matters {
        if let Some(input) = round_robin_input(&plan) {
            return ordered(input, true, cores);
        }
        if is_step(plan.as_ref()) {
            return ordered_steps(plan, cores);
        }
    }

    let aggregate = plan.downcast_ref::<AggregateExec>();
    let has_ordered_groups = aggregate.is_some_and(is_ordered)
        || plan.downcast_ref::<PythonMapExec>().is_some_and(PythonMapExec::has_groups);
    let below = match aggregate {
        _ if has_ordered_groups => true,
        Some(aggregate) => merges_moments(aggregate),
        None if uses_positions(plan.as_ref()) => true,
        None => !plan.is::<SortExec>() && (order_matters || is_limit(plan.as_ref())),
    };
    let mut plan = with_children(plan, |child| ordered(child, below, cores))?;
    if has_ordered_groups {
        plan = with_children(plan, shuffled_in_order)?;
    }

    let Some(merged) = plan.downcast_ref::<CoalescePartitionsExec>().filter(|_| below) else { return Ok(plan) };
    if merged.input().output_partitioning().partition_count() == 1 {
        return Ok(plan);
    }
    let in_order: Plan = Arc::new(ConcatenateExec::new(Arc::clone(merged.input()), 1));
    Ok(match plan.fetch() {
        Some(fetch) => Arc::new(GlobalLimitExec::new(in_order, 0, Some(fetch))),
        None => in_order,
    })
}

/// Rewrites a chain of projections and filters, and its input.
fn ordered_steps(plan: Plan, cores: usize) -> DataFusionResult<Plan> {
    let (steps, input) = split_steps(plan);
    let spread = round_robin_input(&input);
    let is_spread = spread.is_some();
    let mut plan = ordered(spread.unwrap_or(input), true, cores)?;
    for step in steps {
        plan = replace_children_if_necessary(step, vec![plan])?;
    }
    Ok(if is_spread { Arc::new(StepsExec::new(plan, cores)) } else { plan })
}

/// Makes a repartitioning by keys read its input partition after partition, so that the rows of a key keep their order.
fn shuffled_in_order(plan: Plan) -> DataFusionResult<Plan> {
    let Some(repartition) = unordered_repartition(&plan) else { return Ok(plan) };
    let input = Arc::new(ConcatenateExec::new(Arc::clone(repartition.input()), 1));
    Ok(Arc::new(RepartitionExec::try_new(input, repartition.partitioning().clone())?))
}

/// The input of a round-robin repartitioning; `None` for other operators.
fn round_robin_input(plan: &Plan) -> Option<Plan> {
    let repartition = plan.downcast_ref::<RepartitionExec>()?;
    matches!(repartition.partitioning(), Partitioning::RoundRobinBatch(_)).then(|| Arc::clone(repartition.input()))
}
