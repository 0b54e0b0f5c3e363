//! Decides where a plan sorts. A sort stays where the query has it, or goes if nothing can see its order.
//!
//! DataFusion's `EnsureRequirements` also moves sorts, merges them, and drops those that properties seem to make
//! needless. It moves them below limits and forgets offsets (<https://github.com/apache/datafusion/issues/25408> and
//! 24958), so only its step that adds exchanges runs.

use std::sync::Arc;

use andiron_operators::ConcatenateExec;
use andiron_operators::codec::window_calls;
use andiron_operators::join::SpillingJoinExec;
use andiron_operators::no_properties::NoPropertiesExec;
use andiron_operators::operator::{partition_count, with_children};
use andiron_operators::ordered::is_ordered;
use andiron_operators::shuffle::ShuffleExec;
use andiron_traversal::Traverse as _;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::physical_expr::expressions::Literal;
use datafusion::physical_expr::projection::update_expr;
use datafusion::physical_expr::{LexOrdering, LexRequirement, OrderingRequirements, PhysicalSortRequirement};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties as _, replace_children_if_necessary};

type Plan = Arc<dyn ExecutionPlan>;

/// Each sorted partition needs memory for its merge, so more than these are first concatenated into one for each core.
const SORTS_PER_CORE_MAX: usize = 4;

/// Removes the sorts by constants, and those whose order is lost, as Spark's `EliminateSorts` does.
pub(super) fn remove_sorts(plan: Plan, _config: &ConfigOptions) -> Result<Plan> {
    without_needless_sorts(plan, true)
}

fn without_needless_sorts(plan: Plan, order_matters: bool) -> Result<Plan> {
    if let Some(sort) = plan.downcast_ref::<SortExec>() {
        let is_constant = sort.expr().iter().all(|key| key.expr.is::<Literal>());
        if is_constant || !(order_matters || sort.fetch().is_some()) {
            let input = without_needless_sorts(Arc::clone(sort.input()), order_matters || sort.fetch().is_some())?;
            return Ok(if sort.fetch().is_some() {
                Arc::new(GlobalLimitExec::new(input, 0, sort.fetch()))
            } else {
                input
            });
        }
    }

    let keeps_order =
        plan.is::<ProjectionExec>() || plan.is::<FilterExec>() || plan.is::<UnionExec>() || plan.is::<ShuffleExec>();
    let below = match plan.downcast_ref::<AggregateExec>() {
        Some(aggregate) => is_ordered(aggregate),
        None if keeps_order => order_matters,
        None => !plan.is::<SortExec>() && !is_join(&plan),
    };
    with_children(plan, |input| without_needless_sorts(input, below))
}

fn is_join(plan: &Plan) -> bool {
    plan.is::<HashJoinExec>()
        || plan.is::<SpillingJoinExec>()
        || plan.is::<CrossJoinExec>()
        || plan.is::<NestedLoopJoinExec>()
}

/// Adds the sorts that windows and ordered aggregates need, and sorts partitions side by side. Must run after the
/// exchanges are placed.
pub(super) fn add_sorts(plan: Plan, config: &ConfigOptions) -> Result<Plan> {
    let cores = config.execution.target_partitions;
    plan.transform_up(|node| with_sorts(node, cores).map(Transformed::yes)).data()
}

fn with_sorts(plan: Plan, cores: usize) -> Result<Plan> {
    if let Some(sort) = plan.downcast_ref::<SortExec>() {
        return Ok(sorted(Arc::clone(sort.input()), sort.expr().clone(), sort.fetch(), cores));
    }
    // This exchange would interleave partitions that happen to be sorted, where Spark reads one after the other.
    if let Some(merge) = plan.downcast_ref::<SortPreservingMergeExec>() {
        return Ok(Arc::new(CoalescePartitionsExec::new(Arc::clone(merge.input())).with_fetch(merge.fetch())));
    }

    let orders = plan.required_input_ordering();
    if orders.iter().all(Option::is_none) {
        return Ok(plan);
    }
    let inputs = plan.children().into_iter().zip(orders).map(|(input, order)| match order {
        Some(order) => in_order(input, order.into_single(), cores),
        None => Ok(Arc::clone(input)),
    });
    let inputs = inputs.collect::<Result<_>>()?;
    replace_children_if_necessary(plan, inputs)
}

/// Sorts the input of an operator, unless a window directly below it has the order.
fn in_order(input: &Plan, order: LexRequirement, cores: usize) -> Result<Plan> {
    let known = match input.children()[..] {
        [hidden] if input.is::<NoPropertiesExec>() && is_sorted_for_window(hidden, order.to_vec())? => hidden,
        _ => input,
    };
    if known.equivalence_properties().ordering_satisfy_requirement(order.clone())? {
        return Ok(Arc::clone(known));
    }
    Ok(sorted(Arc::clone(input), order.into(), None, cores))
}

/// Whether a plan is a window, with any projections above it, whose own order begins with these keys. Its properties
/// would not show that: DataFusion also takes the results of `count`, `min` and `max` for sorted.
fn is_sorted_for_window(mut plan: &Plan, mut keys: Vec<PhysicalSortRequirement>) -> Result<bool> {
    while let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        for key in &mut keys {
            let Some(below) = update_expr(&key.expr, projection.expr(), true)? else { return Ok(false) };
            key.expr = below;
        }
        plan = projection.input();
    }

    let order = plan.required_input_ordering().pop().flatten().filter(|_| !window_calls(plan).is_empty());
    let Some(order) = order.map(OrderingRequirements::into_single) else { return Ok(false) };
    Ok(order.len() >= keys.len() && order.iter().zip(&keys).all(|(own, key)| own.compatible(key)))
}

/// Sorts each partition of a plan. Partitions that the plan coalesces are sorted before that, and then merged.
fn sorted(input: Plan, order: LexOrdering, fetch: Option<usize>, cores: usize) -> Plan {
    let each_sorted = |input: Plan| {
        let has_several = partition_count(&input) > 1;
        Arc::new(SortExec::new(order.clone(), input).with_preserve_partitioning(has_several).with_fetch(fetch))
    };
    match input.downcast_ref::<CoalescePartitionsExec>() {
        Some(coalesced) if coalesced.fetch().is_none() => {
            let mut partitions = Arc::clone(coalesced.input());
            if partition_count(&partitions) > SORTS_PER_CORE_MAX * cores {
                partitions = Arc::new(ConcatenateExec::new(partitions, cores));
            }
            let partitions = each_sorted(partitions);
            let merge = SortPreservingMergeExec::new(order, partitions).with_round_robin_repartition(false);
            Arc::new(merge.with_fetch(fetch))
        }
        _ => each_sorted(input),
    }
}
