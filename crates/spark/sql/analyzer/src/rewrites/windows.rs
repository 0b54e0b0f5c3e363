//! The plan nodes that compute window functions.

use std::sync::Arc;

use andiron_functions::scalar::effects::Effects;
use andiron_planner::column_ids::ColumnIds;
use andiron_planner::plans::{column, extended};
use andiron_traversal::Traverse as _;
use andiron_values::SparkError;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{Expr, LogicalPlan, Window};

use crate::rewrites::columns::{evaluated_once, with_input_order};

/// Gives the random keys of one written window a name, so that no other window is equal to it and shares their values.
/// `value` may have several calls over that window.
pub fn with_own_random_keys(ids: &ColumnIds, value: Expr) -> Result<Expr, SparkError> {
    let mut name = None;
    let named = value.transform_up(|mut part| {
        if let Expr::WindowFunction(call) = &mut part {
            let order = call.params.order_by.iter_mut().map(|key| &mut key.expr);
            for key in call.params.partition_by.iter_mut().chain(order).filter(|key| is_unnamed_and_random(key)) {
                *key = std::mem::take(key).alias(&*name.get_or_insert_with(|| ids.column()));
            }
        }
        Ok(Transformed::yes(part))
    });
    Ok(named?.data)
}

/// Row ids and seeded functions have the same values in equal windows.
fn is_unnamed_and_random(key: &Expr) -> bool {
    let effects = Effects::of(key);
    !matches!(key, Expr::Alias(_)) && !effects.is_deterministic() && (!effects.is_stateful() || effects.calls_python)
}

/// Computes the window functions of the expressions above a plan, and replaces them with their columns.
pub fn computed(ids: &ColumnIds, mut plan: LogicalPlan, exprs: &mut [&mut Expr]) -> Result<LogicalPlan, SparkError> {
    let mut calls: Vec<(WindowFunction, String)> = Vec::new();
    for expr in exprs.iter_mut() {
        let replaced = std::mem::take(*expr).transform_up(|part| {
            let Expr::WindowFunction(call) = part else { return Ok(Transformed::no(part)) };
            let is_deterministic = |_: &usize| Effects::of_all(&call.params.args).is_deterministic();
            let equal = calls.iter().position(|(known, _)| *known == *call);
            let index = equal.filter(is_deterministic).unwrap_or(calls.len());
            if index == calls.len() {
                calls.push((*call, ids.column()));
            }
            Ok(Transformed::yes(column(&calls[index].1)))
        });
        **expr = replaced?.data;
    }

    if !calls.is_empty() {
        plan = with_stateful_values(ids, plan, &mut calls, exprs)?;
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

        for key in first.partition_by.iter_mut().chain(first.order_by.iter_mut().map(|sort| &mut sort.expr)) {
            *key = std::mem::take(key).unalias();
        }
        // DataFusion cannot plan a partitioning by constants.
        first.partition_by.retain(|key| key.any_column_refs() || !Effects::of(key).is_deterministic());
        // Spark keeps the order of the input within the partitions of a window.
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

/// Computes row ids and seeded numbers below all windows, whose sorts would give them to other rows.
fn with_stateful_values(
    ids: &ColumnIds,
    plan: LogicalPlan,
    calls: &mut [(WindowFunction, String)],
    exprs: &mut [&mut Expr],
) -> Result<LogicalPlan, SparkError> {
    let operands = calls.iter_mut().flat_map(|(WindowFunction { params, .. }, _)| {
        let order = params.order_by.iter_mut().map(|key| &mut key.expr);
        params.args.iter_mut().chain(&mut params.partition_by).chain(order)
    });
    let mut added: Vec<(Expr, String)> = Vec::new();
    for value in operands.chain(exprs.iter_mut().map(|expr| &mut **expr)) {
        let effects = Effects::of(value);
        let is_over_input = || value.column_refs().into_iter().all(|read| plan.schema().has_column(read));
        if effects.is_stateful() && !effects.calls_python && is_over_input() {
            let index = added.iter().position(|(known, _)| known == value).unwrap_or(added.len());
            if index == added.len() {
                added.push((value.clone(), ids.column()));
            }
            *value = column(&added[index].1);
        }
    }
    extended(plan, added.into_iter().map(|(value, name)| value.alias(name)))
}

/// Whether a function over a window without ORDER BY sees the order of its input.
fn depends_on_order(call: &WindowFunction) -> bool {
    let frame = &call.params.window_frame;
    let is_whole = frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded();
    !is_whole || !matches!(call.fun.name(), "count" | "min" | "max" | "sum" | "row_number")
}
