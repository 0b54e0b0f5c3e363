//! Queries over a few local rows. Like Spark, which merges the partitions of a small shuffle, they aggregate in one partition.

use std::any::Any;

use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::TreeNodeRecursion::{Continue, Stop};
use datafusion::datasource::source_as_provider;
use datafusion::execution::SessionState;
use datafusion::functions_table::generate_series::GenerateSeriesTable;
use datafusion::logical_expr::LogicalPlan;

use crate::physical::MemoryTable;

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
    if plan.apply_with_subqueries(stop_at_large).is_ok_and(|end| end != Stop) {
        let options = &mut state.config_mut().options_mut().optimizer;
        (options.repartition_aggregations, options.repartition_windows) = (false, false);
    }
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
