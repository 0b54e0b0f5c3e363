//! Preserves the order of rows. Spark reads one task per partition of a topic, keeps a partition's order through every
//! narrow operation and concatenates partitions; `union`, `coalesce`, `limit`, `first` and a write after `orderBy`
//! depend on it. DataFusion treats rows as a set, so this rule restores the order after its exchanges are placed.

use std::sync::Arc;

use andiron_operators::ConcatenateExec;
use andiron_operators::codec::{window_aggregate, window_calls, window_function};
use andiron_operators::join::returns_shared_build_rows;
use andiron_operators::operator::with_children;
use andiron_operators::ordered::{is_ordered, is_ordered_function};
use andiron_operators::per_partition::PerPartitionExec;
use andiron_operators::python::PythonMapExec;
use andiron_operators::repartition::unordered_repartition;
use andiron_operators::steps::{StepsExec, is_step, split_steps};
use datafusion::common::Result as DataFusionResult;
use datafusion::common::config::ConfigOptions;
use datafusion::datasource::source::DataSourceExec;
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_plan::WindowExpr;
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::limit::{GlobalLimitExec, LocalLimitExec};
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties, Partitioning, replace_children_if_necessary};

/// Whether an aggregation merges the moments of all partitions; the last digits depend on their order.
fn merges_moments(aggregate: &AggregateExec) -> bool {
    *aggregate.mode() == AggregateMode::Final
        && aggregate.aggr_expr().iter().any(|call| andiron_functions::aggregates::uses_moments(call.fun()))
}

/// Whether an operator keeps only its first rows.
fn is_limit(plan: &dyn ExecutionPlan) -> bool {
    plan.is::<GlobalLimitExec>() || plan.is::<LocalLimitExec>() || plan.fetch().is_some()
}

/// Whether the values that an operator computes depend on the position of a row, as row ids, samples and the index of
/// `zipWithIndex` do.
fn uses_positions(plan: &Plan) -> bool {
    plan.is::<PerPartitionExec>() || window_calls(plan).iter().any(follows_input)
}

/// Whether a window function depends on the order of its rows, and has no sort key that would decide it.
fn follows_input(call: &Arc<dyn WindowExpr>) -> bool {
    let frame = call.get_window_frame();
    let is_whole = frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded();
    let has_order = match (window_aggregate(call), window_function(call)) {
        (Some(aggregate), _) => !is_whole || is_ordered_function(aggregate.fun().name()),
        // EXCEPT ALL numbers equal rows in this way.
        (_, Some(function)) if function.fun().name() == "row_number" && call.order_by().is_empty() => {
            call.partition_by().is_empty()
        }
        _ => true,
    };
    has_order && call.order_by().iter().all(|key| key.expr.is::<Literal>())
}

/// What the operators above a plan need of the order of its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    Any,
    /// That of the input, as far as narrow operators pass it on.
    Kept,
    /// Also the same in each run after exchanges, groups and the ties of sorts. Otherwise two uses of one DataFrame would
    /// have different samples or row ids.
    Repeatable,
}

type Plan = Arc<dyn ExecutionPlan>;

/// Removes round-robin repartitioning and concatenates partitions in order, wherever the order is visible in the
/// result. Work on few partitions is spread over the cores by batches instead.
pub(super) fn keep_order(plan: Plan, config: &ConfigOptions) -> DataFusionResult<Plan> {
    ordered(plan, Order::Kept, config.execution.target_partitions)
}

fn ordered(plan: Plan, order: Order, cores: usize) -> DataFusionResult<Plan> {
    // Otherwise a scan with a limit prefers the row groups in which all rows pass its filter.
    if plan.is::<DataSourceExec>() && plan.fetch().is_some() {
        return Ok(plan.with_preserve_order(true).unwrap_or(plan));
    }
    if order != Order::Any {
        if let Some(input) = round_robin_input(&plan) {
            return ordered(input, order, cores);
        }
        if is_step(plan.as_ref()) {
            return ordered_steps(plan, order, cores);
        }
    }

    let aggregate = plan.downcast_ref::<AggregateExec>();
    let has_ordered_groups = aggregate.is_some_and(is_ordered)
        || plan.downcast_ref::<PythonMapExec>().is_some_and(PythonMapExec::has_groups);
    let below = match aggregate {
        _ if order == Order::Repeatable || uses_positions(&plan) => Order::Repeatable,
        _ if has_ordered_groups => Order::Kept,
        Some(aggregate) if merges_moments(aggregate) => Order::Kept,
        Some(_) => Order::Any,
        None if plan.is::<SortExec>() => Order::Any,
        None if is_limit(plan.as_ref()) => Order::Kept,
        None => order,
    };
    let mut plan = with_children(plan, |child| ordered(child, below, cores))?;
    if has_ordered_groups {
        plan = with_children(plan, shuffled_in_order)?;
    }
    if order == Order::Repeatable {
        plan = probed_in_order(shuffled_in_order(plan)?)?;
    }

    let merged = plan.downcast_ref::<CoalescePartitionsExec>().filter(|_| below != Order::Any);
    let Some(merged) = merged else { return Ok(plan) };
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
fn ordered_steps(plan: Plan, order: Order, cores: usize) -> DataFusionResult<Plan> {
    let (steps, input) = split_steps(plan);
    let spread = round_robin_input(&input);
    let is_spread = spread.is_some();
    let mut plan = ordered(spread.unwrap_or(input), order, cores)?;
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

/// Gives a join one partition, if chance would otherwise decide which has the rows of its build side.
fn probed_in_order(plan: Plan) -> DataFusionResult<Plan> {
    match plan.children()[..] {
        [build, probe] if returns_shared_build_rows(&plan) => {
            let inputs = vec![Arc::clone(build), Arc::new(ConcatenateExec::new(Arc::clone(probe), 1))];
            replace_children_if_necessary(plan, inputs)
        }
        _ => Ok(plan),
    }
}

/// The input of a round-robin repartitioning; `None` for other operators.
fn round_robin_input(plan: &Plan) -> Option<Plan> {
    let repartition = plan.downcast_ref::<RepartitionExec>()?;
    matches!(repartition.partitioning(), Partitioning::RoundRobinBatch(_)).then(|| Arc::clone(repartition.input()))
}
