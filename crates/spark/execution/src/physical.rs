//! What Spark promises of a running query and DataFusion does not: the order of rows, and an end within the memory there is. Operators
//! of our own take the place of DataFusion's after it has planned.

mod batch_size;
mod coalesce;
mod concatenate;
mod held;
mod join;
pub mod layout;
mod memory_table;
mod order;
mod outer_join;
mod per_partition;
mod sort;
mod steps;
mod stream_input;

use std::sync::Arc;

use datafusion::common::Result as DataFusionResult;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::execution::SessionStateBuilder;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};

pub use batch_size::used_bytes;
pub use concatenate::{ConcatenateExec, ahead};
pub use memory_table::MemoryTable;
pub use sort::compact;
pub(crate) use steps::execute_unsliced;

/// Adds the rules and the planner for operators of our own.
pub(crate) fn planned(state: SessionStateBuilder) -> SessionStateBuilder {
    let mut rules: Vec<_> = PhysicalOptimizer::new().rules.into_iter().map(crate::optimizer::restricted).collect();
    for rule in rules.iter_mut().filter(|rule| rule.name() == "aggregate_statistics") {
        *rule = Arc::new(UnfilteredAggregateStatistics(Arc::clone(rule)));
    }
    let first = rules.iter().position(|rule| rule.name() == "OutputRequirements").map_or(0, |at| at + 1);
    rules.insert(first, Arc::new(order::KeepSorts));
    rules.insert(first, Arc::new(crate::physical::per_partition::StatePerPartition));
    rules.insert(0, Arc::new(outer_join::OuterJoinRule));
    // The last of DataFusion's changes is to pass on filters that only a running plan knows; they hang on the operators of the final
    // plan.
    let last = rules.iter().position(|rule| rule.name() == "FilterPushdown(Post)").unwrap_or(rules.len());
    rules.insert(last, Arc::new(order::KeepOrder));
    rules.insert(last + 1, Arc::new(StayWithinMemory));
    state.with_physical_optimizer_rules(rules).with_query_planner(Arc::new(layout::Planner))
}

/// Joins the inputs of a repartitioning. What does not fit into memory there goes through files. With several writers there can be
/// several files, of which the reader waits for one while its rows are in another: the query would never end.
fn one_writer(plan: Arc<dyn ExecutionPlan>) -> DataFusionResult<Transformed<Arc<dyn ExecutionPlan>>> {
    let Some(repartition) = plan.downcast_ref::<RepartitionExec>() else { return Ok(Transformed::no(plan)) };
    let input = repartition.input();
    if repartition.preserve_order() || input.output_partitioning().partition_count() == 1 {
        return Ok(Transformed::no(plan));
    }
    let joined = Arc::new(CoalescePartitionsExec::new(Arc::clone(input)));
    Ok(Transformed::yes(Arc::new(RepartitionExec::try_new(joined, repartition.partitioning().clone())?)))
}

/// DataFusion's rule that answers aggregations from statistics. It would give one with FILTER the result of another one below it.
#[derive(Debug)]
struct UnfilteredAggregateStatistics(Arc<dyn PhysicalOptimizerRule + Send + Sync>);

impl PhysicalOptimizerRule for UnfilteredAggregateStatistics {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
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

/// Replaces operators that hold rows without a bound.
#[derive(Debug)]
struct StayWithinMemory;

impl PhysicalOptimizerRule for StayWithinMemory {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        let plan = plan.transform_up(one_writer).data()?;
        let plan = plan.transform_up(join::SpillingJoinExec::replace).data()?;
        let plan = plan.transform_up(held::HeldRowsExec::below).data()?;
        plan.transform_up(sort::LargeSortExec::replace).data()
    }

    fn name(&self) -> &str {
        "StayWithinMemory"
    }

    fn schema_check(&self) -> bool {
        true
    }
}
