//! Removes the columns that nothing reads from the inputs of joins and deduplications. A join would store them, and as
//! in Spark an event time column makes rows late only if it is read.

use std::collections::HashSet;
use std::sync::Arc;

use andiron_functions::scalar::effects::has_subquery;
use andiron_planner::observe::CollectMetrics;
use andiron_planner::streaming::{Deduplicate, event_time_delay, extension};
use andiron_traversal::Traverse as _;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};

use crate::join::is_of_streams;

pub(crate) fn with_pruned_inputs(plan: LogicalPlan) -> Result<LogicalPlan> {
    let all = plan.schema().columns().into_iter().collect();
    pruned(plan, &all)
}

/// Returns a plan that has at least the needed columns.
fn pruned(plan: LogicalPlan, needed: &HashSet<Column>) -> Result<LogicalPlan> {
    if !plan.exists(|node| Ok(has_pruned_inputs(node)))? {
        return Ok(plan);
    }

    // A subquery may read any column.
    let exprs = plan.expressions();
    if exprs.iter().any(has_subquery) {
        return with_all_columns(plan);
    }

    if let LogicalPlan::Projection(projection) = plan {
        let outputs = projection.expr.into_iter().zip(projection.schema.columns());
        let kept: Vec<Expr> = outputs.filter(|(_, column)| needed.contains(column)).map(|(expr, _)| expr).collect();
        let input = pruned(Arc::unwrap_or_clone(projection.input), &columns_of(&kept))?;
        return Ok(LogicalPlan::Projection(Projection::try_new(kept, Arc::new(input))?));
    }

    let passed_on = match &plan {
        _ if let Some(node) = extension::<Deduplicate>(&plan) => {
            let is_expiry = |column: &Column| node.within_watermark && event_time_delay(&plan, &column.name).is_some();
            plan.schema().columns().into_iter().filter(|column| needed.contains(column) || is_expiry(column)).collect()
        }
        _ if extension::<CollectMetrics>(&plan).is_some() => needed.clone(),
        LogicalPlan::Aggregate(_) => HashSet::new(),
        LogicalPlan::Filter(_) | LogicalPlan::Join(_) | LogicalPlan::Limit(_) | LogicalPlan::Unnest(_) => {
            needed.clone()
        }
        _ => return with_all_columns(plan),
    };
    let needed: HashSet<Column> = passed_on.into_iter().chain(columns_of(&exprs)).collect();

    let is_pruned = has_pruned_inputs(&plan);
    let prune = |input: LogicalPlan| {
        let input = pruned(input, &needed)?;
        if !is_pruned {
            return Ok(Transformed::yes(input));
        }
        let kept = input.schema().columns().into_iter().filter(|column| needed.contains(column)).map(Expr::Column);
        Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(kept.collect(), Arc::new(input))?)))
    };
    plan.map_children(prune).data()?.recompute_schema()
}

fn has_pruned_inputs(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Join(join) if is_of_streams(join)) || extension::<Deduplicate>(node).is_some()
}

/// Prunes below the inputs of a node that needs all their columns.
fn with_all_columns(plan: LogicalPlan) -> Result<LogicalPlan> {
    plan.map_children(|input| with_pruned_inputs(input).map(Transformed::yes)).data()
}

fn columns_of(exprs: &[Expr]) -> HashSet<Column> {
    exprs.iter().flat_map(Expr::column_refs).cloned().collect()
}
