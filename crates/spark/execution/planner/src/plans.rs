//! Builders of logical plans, for the resolver and for rewrites.

use std::sync::Arc;

use andiron_traversal::{Traverse as _, TraversePlan as _};
use andiron_values::SparkError;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, NullEquality, Result};
use datafusion::functions_window::row_number;
use datafusion::logical_expr::expr::{Sort, WindowFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, Join, JoinConstraint, JoinType, LogicalPlan, Operator, Projection, Window, lit};

/// A column of a plan by its internal name.
pub fn column(internal: &str) -> Expr {
    Expr::Column(Column::new_unqualified(internal))
}

pub fn columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().columns().into_iter().map(Expr::Column).collect()
}

pub fn projected(plan: LogicalPlan, exprs: impl IntoIterator<Item = Expr>) -> Result<LogicalPlan, SparkError> {
    Ok(LogicalPlan::Projection(Projection::try_new(exprs.into_iter().collect(), Arc::new(plan))?))
}

/// Appends columns, if there are any.
pub fn extended(plan: LogicalPlan, added: impl IntoIterator<Item = Expr>) -> Result<LogicalPlan, SparkError> {
    let mut added = added.into_iter().peekable();
    if added.peek().is_none() {
        return Ok(plan);
    }
    let existing = columns(&plan);
    projected(plan, existing.into_iter().chain(added))
}

/// Builds a join from a condition. The optimizer extracts the equi-join keys.
pub fn joined(
    left: LogicalPlan,
    right: LogicalPlan,
    kind: JoinType,
    condition: Option<Expr>,
) -> Result<LogicalPlan, SparkError> {
    let condition = condition.or_else(|| (kind != JoinType::Inner).then(|| lit(true)));
    let (left, right, nulls) = (Arc::new(left), Arc::new(right), NullEquality::NullEqualsNothing);
    Ok(LogicalPlan::Join(Join::try_new(left, right, Vec::new(), condition, kind, JoinConstraint::On, nulls, false)?))
}

/// The condition that the columns of each pair are equal or both null.
pub fn not_distinct(left: impl IntoIterator<Item = Expr>, right: impl IntoIterator<Item = Expr>) -> Option<Expr> {
    conjunction(
        left.into_iter()
            .zip(right)
            .map(|(a, b)| datafusion::logical_expr::binary_expr(a, Operator::IsNotDistinctFrom, b)),
    )
}

/// Adds a column that numbers the rows of each partition from 1.
pub fn numbered(
    plan: LogicalPlan,
    partition_by: Vec<Expr>,
    order_by: Vec<Sort>,
    name: &str,
) -> Result<LogicalPlan, SparkError> {
    let mut function = WindowFunction::new(row_number::row_number_udwf(), Vec::new());
    (function.params.partition_by, function.params.order_by) = (partition_by, order_by);
    Ok(LogicalPlan::Window(Window::try_new(vec![Expr::from(function).alias(name)], Arc::new(plan))?))
}

/// Changes each expression that is no plain column, and keeps its name.
pub(crate) fn with_changed_expressions(
    node: LogicalPlan,
    change: &dyn Fn(Expr) -> Result<Expr>,
) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&node);
    let under_its_name = |expr: Expr| {
        if let Expr::Column(_) = expr {
            return Ok(Transformed::no(expr));
        }
        let name = names.save(&expr);
        Ok(Transformed::yes(name.restore(change(expr)?)))
    };
    node.map_exprs(|expr| match expr {
        Expr::GroupingSet(_) => expr.map_children(under_its_name),
        other => under_its_name(other),
    })
}
