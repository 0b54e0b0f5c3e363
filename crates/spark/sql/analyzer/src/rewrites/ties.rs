//! Makes limits and windows choose the same rows each time they run, by sorting tied rows by all their columns. This is
//! for relations that are computed several times and whose rows cannot be shared, because they refer to an outer query.

use std::sync::Arc;

use andiron_planner::plans::{column, columns, projected};
use andiron_traversal::{Traverse as _, TraversePlan as _};
use andiron_values::{SparkError, keys};
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{Expr, Limit, LogicalPlan, Sort, SortExpr, Window, WindowFrameUnits};

use super::columns::with_input_order;

/// Fixes the ties of all operators, also in subqueries.
pub fn all_fixed(plan: LogicalPlan) -> Result<LogicalPlan, SparkError> {
    Ok(plan.transform_up_into_subqueries(|node| fixed(node).map_err(SparkError::into_datafusion))?.data)
}

/// Fixes the ties of the operators whose rows depend on an outer query.
pub fn correlated_fixed(plan: LogicalPlan) -> Result<LogicalPlan, SparkError> {
    // A change copies the parts that the plan shares with others, so most plans are only visited.
    let needs_change = |node: &LogicalPlan| {
        matches!(node, LogicalPlan::Limit(_) | LogicalPlan::Window(_)) && !node.all_out_ref_exprs().is_empty()
    };
    if plan.all_out_ref_exprs().is_empty() || !plan.exists(|node| Ok(needs_change(node)))? {
        return Ok(plan);
    }
    let change = |node: LogicalPlan| {
        if needs_change(&node) { fixed(node).map_err(SparkError::into_datafusion) } else { Ok(Transformed::no(node)) }
    };
    Ok(plan.transform_up(change)?.data)
}

fn fixed(node: LogicalPlan) -> Result<Transformed<LogicalPlan>, SparkError> {
    match node {
        LogicalPlan::Limit(limit) => fixed_limit(limit).map(Transformed::yes),
        LogicalPlan::Window(window) => fixed_window(window).map(Transformed::yes),
        other => Ok(Transformed::no(other)),
    }
}

fn fixed_limit(limit: Limit) -> Result<LogicalPlan, SparkError> {
    let (input, mut order) = with_input_order(LogicalPlan::clone(&limit.input))?;
    // A new sort would replace an order that comes from further down, such as a cache's order.
    if order.is_empty() && input.exists(|node| Ok(matches!(node, LogicalPlan::Sort(_))))? {
        return Ok(LogicalPlan::Limit(limit));
    }
    append_columns(&mut order, &limit.input);
    if order.is_empty() {
        return Ok(LogicalPlan::Limit(limit));
    }
    let output = columns(&limit.input);
    let sorted = LogicalPlan::Sort(Sort { expr: order, input: Arc::new(input), fetch: None });
    projected(LogicalPlan::Limit(Limit { input: Arc::new(sorted), ..limit }), output)
}

/// Gives each call a separate node, because the calls of a node must have the same order.
fn fixed_window(window: Window) -> Result<LogicalPlan, SparkError> {
    let mut plan = Arc::unwrap_or_clone(window.input);
    for call in window.window_expr {
        let with_all_keys = call.transform_up(|mut part| {
            if let Expr::WindowFunction(function) = &mut part
                && tells_peers_apart(function)
            {
                append_columns(&mut function.params.order_by, &plan);
            }
            Ok(Transformed::yes(part))
        });
        plan = LogicalPlan::Window(Window::try_new(vec![with_all_keys?.data], Arc::new(plan))?);
    }
    Ok(plan)
}

/// Whether a call gives other results to rows with equal sort keys. Further keys would change the meaning of the others.
fn tells_peers_apart(call: &WindowFunction) -> bool {
    match call.fun.name() {
        "row_number" | "ntile" | "lag" | "lead" => true,
        "rank" | "dense_rank" | "percent_rank" | "cume_dist" => false,
        _ => call.params.window_frame.units == WindowFrameUnits::Rows,
    }
}

fn append_columns(order: &mut Vec<SortExpr>, plan: &LogicalPlan) {
    for field in plan.schema().fields().iter().filter(|field| keys::is_orderable(field.data_type())) {
        let key = column(field.name());
        if order.iter().all(|known| known.expr != key) {
            order.push(key.sort(true, true));
        }
    }
}
