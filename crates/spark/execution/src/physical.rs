//! Physical operators and rules for what Spark guarantees and DataFusion does not: the order of rows, and completion
//! within the memory limit. They replace DataFusion's operators after it has planned.

mod batch_size;
mod coalesce;
mod compact;
mod concatenate;
mod cost;
mod grouping_sets;
mod held;
mod join;
mod key_filter;
pub mod layout;
mod memory_table;
pub mod observe;
mod order;
mod parquet_scan;
mod per_partition;
pub mod python;
mod shared;
mod shuffle;
mod sort;
pub mod stages;
mod steps;
pub mod stored;
mod stream_input;

use std::sync::Arc;

use datafusion::common::Result as DataFusionResult;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{TransformedResult, TreeNode};
use datafusion::execution::SessionStateBuilder;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_plan::ExecutionPlan;

use crate::workarounds::{self, names};
pub use batch_size::used_bytes;
pub use coalesce::coalesced;
pub use compact::{compact, compact_columns};
pub use concatenate::{ConcatenateExec, ahead, execute_in_order};
pub use memory_table::MemoryTable;
pub(crate) use steps::execute_unsliced;

/// Adds the rules and the planner for our operators.
pub(crate) fn planned(state: SessionStateBuilder) -> SessionStateBuilder {
    let rules = PhysicalOptimizer::new().rules.into_iter().map(crate::optimizer::restricted);
    let mut rules = workarounds::physical_rules(rules);

    let first = rules.iter().position(|rule| rule.name() == names::OUTPUT_REQUIREMENTS).map_or(0, |index| index + 1);
    rules.insert(first, Arc::new(order::KeepSorts));
    rules.insert(first, Arc::new(crate::physical::per_partition::StatePerPartition));

    // DataFusion's last change is to push down dynamic filters, which are attached to the operators of the final plan.
    let last = rules.iter().position(|rule| rule.name() == names::DYNAMIC_FILTER_PUSHDOWN).unwrap_or(rules.len());
    rules.insert(last, Arc::new(order::KeepOrder));
    rules.insert(last + 1, Arc::new(StayWithinMemory));
    state.with_physical_optimizer_rules(rules).with_query_planner(Arc::new(layout::Planner))
}

/// Replaces operators that buffer rows without a memory limit.
#[derive(Debug)]
struct StayWithinMemory;

impl PhysicalOptimizerRule for StayWithinMemory {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        within_memory(plan)
    }

    fn name(&self) -> &str {
        "StayWithinMemory"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn within_memory(plan: Arc<dyn ExecutionPlan>) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
    let plan = plan.transform_up(workarounds::ParallelRepartitionExec::replace).data()?;
    let plan = plan.transform_up(join::SpillingJoinExec::replace).data()?;
    let plan = plan.transform_up(held::HeldRowsExec::below).data()?;
    plan.transform_up(sort::LargeSortExec::replace).data()
}
