//! Queries over a few local rows. Like Spark, which merges the partitions of a small shuffle, they aggregate in one partition.

use std::any::Any;

use andiron_operators::MemoryTable;
use andiron_traversal::{Traverse as _, TraversePlan as _};
use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::TreeNodeRecursion::{Continue, Stop};
use datafusion::datasource::source_as_provider;
use datafusion::execution::SessionState;
use datafusion::functions_table::generate_series::GenerateSeriesTable;
use datafusion::logical_expr::LogicalPlan;

const ROWS_MAX: usize = 1_000;

/// Turns off the repartitioning for aggregates and windows if all tables of the plan are small.
pub fn configure(state: &mut SessionState, plan: &LogicalPlan) {
    let stop_at_large = |node: &LogicalPlan| match node {
        LogicalPlan::TableScan(scan)
            if rows(&*source_as_provider(&scan.source)?).is_none_or(|rows| rows > ROWS_MAX) =>
        {
            Ok(Stop)
        }
        _ => Ok(Continue),
    };
    if !plan.apply_into_subqueries(stop_at_large).is_ok_and(|end| end != Stop) {
        return;
    }

    let has = |test: fn(&LogicalPlan) -> bool| plan.exists(|node| Ok(test(node))).unwrap_or(false);
    let options = state.config_mut().options_mut();
    options.optimizer.repartition_aggregations = false;
    // DataFusion forgets `repartition_windows` when it rebuilds the operator.
    if has(|node| matches!(node, LogicalPlan::Window(_))) {
        options.execution.target_partitions = 1;
    }
    // A cross join then has the order of its left side.
    options.optimizer.join_reordering = has(|node| match node {
        LogicalPlan::Join(join) => join.filter.is_some(),
        other => matches!(other, LogicalPlan::Filter(_) | LogicalPlan::Unnest(_) | LogicalPlan::Extension(_)),
    });
}

/// The number of rows of a local relation or range, counted at least beyond the limit.
fn rows(table: &dyn TableProvider) -> Option<usize> {
    let table: &dyn Any = table;
    let Some(range) = table.downcast_ref::<GenerateSeriesTable>() else {
        return table.downcast_ref().map(MemoryTable::rows);
    };
    let first = range.as_generator(ROWS_MAX + 1).ok()?.write().generate_next_batch().ok()?;
    Some(first.map_or(0, |batch| batch.num_rows()))
}
