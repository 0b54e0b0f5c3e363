//! The plan nodes that compute window functions.

use std::sync::Arc;

use andiron_functions::scalar::effects::Effects;
use andiron_planner::column_ids::ColumnIds;
use andiron_planner::plans::column;
use andiron_traversal::Traverse as _;
use andiron_values::SparkError;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr::{Sort, WindowFunction};
use datafusion::logical_expr::{Expr, LogicalPlan, Window};

use crate::columns::{evaluated_once, pull_up_column};

/// Computes the window functions of the expressions above a plan, and replaces them with their columns.
pub fn computed(ids: &ColumnIds, mut plan: LogicalPlan, exprs: &mut [&mut Expr]) -> Result<LogicalPlan, SparkError> {
    let mut calls: Vec<(WindowFunction, String)> = Vec::new();
    for expr in exprs {
        let replaced = std::mem::take(*expr).transform_up(|part| {
            let Expr::WindowFunction(call) = part else { return Ok(Transformed::no(part)) };
            let index = calls.iter().position(|(known, _)| *known == *call).unwrap_or(calls.len());
            if index == calls.len() {
                calls.push((*call, ids.column()));
            }
            Ok(Transformed::yes(column(&calls[index].1)))
        });
        **expr = replaced?.data;
    }

    // A node has one partitioning and order, and its functions cannot use each other's results.
    while let Some(mut first) = calls.first().map(|(call, _)| call.params.clone()) {
        let pending: Vec<String> = calls.iter().map(|(_, name)| name.clone()).collect();
        let fits = |(call, _): &mut (WindowFunction, String)| {
            call.params.partition_by == first.partition_by
                && call.params.order_by == first.order_by
                && Expr::from(call.clone()).column_refs().iter().all(|c| !pending.contains(&c.name))
        };
        let mut node: Vec<_> = calls.extract_if(.., fits).collect();

        // DataFusion cannot plan a partitioning by constants.
        first.partition_by.retain(|key| key.any_column_refs() || !Effects::of(key).is_deterministic());
        if first.order_by.is_empty() && node.iter().any(|(call, _)| depends_on_order(call)) {
            (plan, first.order_by) = with_input_order(plan)?;
        }
        let keys = first.partition_by.iter_mut().chain(first.order_by.iter_mut().map(|sort| &mut sort.expr));
        plan = evaluated_once(ids, plan, keys.chain(node.iter_mut().flat_map(|(call, _)| &mut call.params.args)))?;
        let with_keys = |(mut call, name): (WindowFunction, String)| {
            (call.params.partition_by, call.params.order_by) = (first.partition_by.clone(), first.order_by.clone());
            Expr::from(call).alias(name)
        };
        let node = node.into_iter().map(with_keys).collect();
        plan = LogicalPlan::Window(Window::try_new(node, Arc::new(plan))?);
    }
    Ok(plan)
}

/// Whether a function over a window without ORDER BY sees the order of its input.
fn depends_on_order(call: &WindowFunction) -> bool {
    let frame = &call.params.window_frame;
    let is_whole = frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded();
    !is_whole || !matches!(call.fun.name(), "count" | "min" | "max" | "sum" | "row_number")
}

/// The keys by which a plan is sorted, if it is, and the plan with their columns. Spark keeps this order within the
/// partitions of a window.
fn with_input_order(plan: LogicalPlan) -> Result<(LogicalPlan, Vec<Sort>), SparkError> {
    let mut below = &plan;
    while let LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::Limit(_) = below {
        below = below.inputs()[0];
    }
    let LogicalPlan::Sort(sort) = below else { return Ok((plan, Vec::new())) };
    let mut extended = plan.clone();
    for key in sort.expr.iter().flat_map(|key| key.expr.column_refs()) {
        let Some(with_key) = pull_up_column(&extended, &key.name)? else {
            return Ok((plan, Vec::new()));
        };
        extended = with_key;
    }
    Ok((extended, sort.expr.clone()))
}
