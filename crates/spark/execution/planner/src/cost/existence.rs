//! Groups the right side of semi, anti and mark joins by their keys. These joins ask only whether a row has a match, but
//! DataFusion visits all matches, which takes quadratic time if keys repeat on both sides.

use std::sync::Arc;

use andiron_functions::scalar::effects::{Effects, has_subquery};
use andiron_traversal::TraversePlan as _;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{DFSchema, Result};
use datafusion::functions_aggregate::min_max::{max, min};
use datafusion::logical_expr::utils::disjunction;
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, Expr, ExprSchemable as _, Join, JoinType, LogicalPlan, Operator, binary_expr,
};

use super::estimate::{Estimate, matching_pairs};
use crate::plans::column;

/// Grouping a row is taken to cost as much as visiting so many matches.
const GROUPING_COST: f64 = 8.0;

/// Whether grouping is expected to pay, or too little is known about the keys.
pub(super) fn may_have_many_matches(join: &Join, left: &Estimate, right: &Estimate) -> bool {
    let is_known = join.on.iter().any(|(a, b)| left.values(a).is_counted && right.values(b).is_counted);
    !is_known || matching_pairs(join, left, right) > GROUPING_COST * right.rows + left.rows
}

/// Rewrites all such joins of a plan that has no statistics.
pub(super) fn all_grouped(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewrite = |node| match &node {
        LogicalPlan::Join(join) if let Some(join) = grouped(join)? => Ok(Transformed::yes(LogicalPlan::Join(join))),
        _ => Ok(Transformed::no(node)),
    };
    plan.transform_up_into_subqueries(rewrite).data()
}

/// The join with one row for each key on its right side. None if it needs more rows, or is grouped already.
pub(super) fn grouped(join: &Join) -> Result<Option<Join>> {
    let tests_existence = matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark);
    if !tests_existence || join.on.is_empty() || is_grouped(&join.right, join.on.len()) {
        return Ok(None);
    }
    let (calls, filter) = match &join.filter {
        None => (Vec::new(), None),
        Some(condition) if let Some(rewritten) = over_extremes(condition, join) => rewritten,
        Some(_) => return Ok(None),
    };

    let (mut keys, mut on) = (Vec::new(), Vec::new());
    for (index, (left, right)) in join.on.iter().enumerate() {
        let name = format!("__key_{index}");
        keys.push(right.clone().unalias().alias(&name));
        on.push((left.clone(), column(&name)));
    }
    let right = Arc::new(LogicalPlan::Aggregate(Aggregate::try_new(Arc::clone(&join.right), keys, calls)?));
    Ok(Some(Join { right, on, filter, ..join.clone() }))
}

fn is_grouped(plan: &LogicalPlan, keys: usize) -> bool {
    match plan {
        LogicalPlan::Aggregate(aggregate) => aggregate.group_expr.len() <= keys,
        LogicalPlan::Projection(_) | LogicalPlan::Filter(_) => is_grouped(plan.inputs()[0], keys),
        _ => false,
    }
}

/// An inequality holds for some row of a group if it holds for the minimum or the maximum. Returns those calls and the
/// condition over their results.
fn over_extremes(condition: &Expr, join: &Join) -> Option<(Vec<Expr>, Option<Expr>)> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = condition else { return None };
    let is_over = |expr: &Expr, side: &DFSchema| expr.column_refs().into_iter().all(|used| side.has_column(used));
    let (outer, operator, inner) = [(left, *op, right), (right, op.swap()?, left)]
        .into_iter()
        .find(|(outer, _, inner)| is_over(outer, join.left.schema()) && is_over(inner, join.right.schema()))?;

    // DataFusion's extremes of floats do not treat NaN as the greatest value, and those of strings need much memory.
    let is_plain = inner.get_type(join.right.schema()).is_ok_and(|value| value.is_primitive() && !value.is_floating());
    if !is_plain || join.null_aware || !Effects::of(condition).is_pure() || has_subquery(condition) {
        return None;
    }

    let (least, greatest) = (("__min", min(Expr::clone(inner))), ("__max", max(Expr::clone(inner))));
    let extremes = match operator {
        Operator::Gt | Operator::GtEq => vec![least],
        Operator::Lt | Operator::LtEq => vec![greatest],
        Operator::NotEq => vec![least, greatest],
        _ => return None,
    };
    let filter = disjunction(extremes.iter().map(|(name, _)| binary_expr(Expr::clone(outer), operator, column(name))));
    Some((extremes.into_iter().map(|(name, call)| call.alias(name)).collect(), filter))
}
