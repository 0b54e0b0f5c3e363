//! Workarounds for defects of DataFusion. Each has a test in `workarounds/tests.rs` that shows the defect in DataFusion
//! alone. When an upgrade makes such a test fail, remove the test and its workaround.
//!
//! A workaround that belongs to another layer or rule stays there, and its test says where. What Spark promises and
//! DataFusion does not, such as the order of rows, is no defect: that is in `optimizer` and `physical`.

mod aggregate_statistics;
pub mod names;
mod outer_join;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties as _};

use aggregate_statistics::UnfilteredAggregateStatistics;
use outer_join::OuterJoinRule;

type PhysicalRule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// Turns off a check that rejects `IS TRUE` below an aggregation: the logical plan knows that it is never
/// null, the physical plan does not.
pub(crate) fn configure(options: &mut ConfigOptions) {
    options.execution.skip_physical_aggregate_schema_check = true;
}

/// Whether a logical rule must not run. These push the access of a field into the projection that makes the struct,
/// which repeats `from_json` for each field.
pub(crate) fn is_disabled(rule: &str) -> bool {
    matches!(rule, names::EXTRACT_LEAF_EXPRESSIONS | names::PUSH_DOWN_LEAF_PROJECTIONS)
}

/// DataFusion's physical rules with the corrections that they need.
pub(crate) fn physical_rules(rules: impl Iterator<Item = PhysicalRule>) -> Vec<PhysicalRule> {
    let corrected = rules.map(|rule| match rule.name() {
        names::AGGREGATE_STATISTICS => Arc::new(UnfilteredAggregateStatistics(rule)),
        _ => rule,
    });
    std::iter::once(Arc::new(OuterJoinRule) as PhysicalRule).chain(corrected).collect()
}

/// Merges the inputs of a repartitioning, which spills to files. Several writers can have several files open, and the
/// reader then waits for one while its rows are in another: the query would never end.
pub(crate) fn with_one_writer(plan: Arc<dyn ExecutionPlan>) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    with_merged_input(plan, CoalescePartitionsExec::new)
}

/// Puts `merge` below a repartitioning that reads several partitions in any order.
pub(crate) fn with_merged_input<Merge: ExecutionPlan>(
    plan: Arc<dyn ExecutionPlan>,
    merge: impl FnOnce(Arc<dyn ExecutionPlan>) -> Merge,
) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let Some(repartition) = plan.downcast_ref::<RepartitionExec>() else { return Ok(Transformed::no(plan)) };
    let input = repartition.input();
    if repartition.preserve_order() || input.output_partitioning().partition_count() == 1 {
        return Ok(Transformed::no(plan));
    }

    let merged = Arc::new(merge(Arc::clone(input)));
    Ok(Transformed::yes(Arc::new(RepartitionExec::try_new(merged, repartition.partitioning().clone())?)))
}
