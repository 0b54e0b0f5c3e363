//! The filters that Spark's optimizer derives for the inputs of a join. They do not change which rows match, but the
//! rows that they remove are not stored, are not counted as late, and may never reach the watermark.

use std::collections::HashSet;
use std::sync::Arc;

use andiron_functions::scalar::effects::{Effects, has_subquery};
use andiron_functions::scalar::field::is_column_or_field;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use andiron_planner::streaming::is_stream;
use andiron_traversal::Traverse as _;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, Filter, Join, JoinType, LogicalPlan, Operator};

use super::condition::{conjuncts, is_over};
use super::sides;

/// Functions that return null if any argument is null, and of which Spark's optimizer knows that.
const NULL_INTOLERANT: &[&str] = &[
    "+",
    "-",
    "abs",
    "contains",
    "endswith",
    "get_field",
    "length",
    "like",
    "lower",
    "md5",
    "negative",
    "normalize",
    "not_null",
    "nullable",
    "regexp_extract",
    "regexp_replace",
    "reinterpret",
    "rlike",
    "sha1",
    "sha2",
    "startswith",
    "substring",
    "time_between",
    "upper",
];

/// Narrows an outer join of a stream if the filter above it removes the rows without a match.
pub(super) fn without_needless_outer_joins(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let narrow = |node: LogicalPlan| {
        let LogicalPlan::Filter(filter) = &node else { return Ok(Transformed::no(node)) };
        let LogicalPlan::Join(join) = &*filter.input else { return Ok(Transformed::no(node)) };

        let required: Vec<&Expr> = split_conjunction(&filter.predicate).into_iter().flat_map(required_values).collect();
        let needs_row = sides(join).map(|input| required.iter().any(|value| is_over(value, input)));
        let join_type = match (join.join_type, needs_row) {
            _ if !is_stream(&node) => return Ok(Transformed::no(node)),
            (JoinType::Left, [_, true]) | (JoinType::Right, [true, _]) | (JoinType::Full, [true, true]) => {
                JoinType::Inner
            }
            (JoinType::Full, [true, false]) => JoinType::Left,
            (JoinType::Full, [false, true]) => JoinType::Right,
            _ => return Ok(Transformed::no(node)),
        };

        let input = Arc::new(LogicalPlan::Join(Join { join_type, ..join.clone() }));
        Ok(Transformed::yes(LogicalPlan::Filter(Filter::new(filter.predicate.clone(), input))))
    };
    plan.transform_down(narrow)
}

/// Filters each stream that is joined by what the join's condition and the other input imply.
pub(super) fn with_inferred_filters(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let infer = |node: LogicalPlan| match node {
        LogicalPlan::Join(mut join) if sides(&join).into_iter().any(is_stream) => {
            let implied = join_constraints(&join)?;
            let is_filtered: [bool; 2] = join.join_type.on_lr_is_preserved().into();
            for (input, is_filtered) in [&mut join.left, &mut join.right].into_iter().zip(is_filtered) {
                if !is_filtered || !is_stream(input) {
                    continue;
                }
                let known = constraints(input)?;
                let is_new = |constraint: &&Expr| is_over(constraint, input) && !known.contains(constraint);
                if let Some(predicate) = conjunction(implied.iter().filter(is_new).cloned()) {
                    *input = Arc::new(LogicalPlan::Filter(Filter::new(predicate, Arc::clone(input))));
                }
            }
            Ok(Transformed::yes(LogicalPlan::Join(join)))
        }
        other => Ok(Transformed::no(other)),
    };
    plan.transform_up(infer)
}

/// Conditions that hold for every pair of rows that a join matches.
fn join_constraints(join: &Join) -> Result<Vec<Expr>> {
    let mut given = constraints(&join.left)?;
    given.extend(constraints(&join.right)?);
    given.extend(conjuncts(join).into_iter().filter(can_be_copied));

    let mut all = given.clone();
    for equality in &given {
        let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = equality else { continue };
        for (from, to) in [(left, right), (right, left)] {
            let is_column = match &**to {
                Expr::Cast(cast) => cast.expr.try_as_col().is_some(),
                other => other.try_as_col().is_some(),
            };
            if is_column && from.try_as_col().is_some() {
                for other in given.iter().filter(|other| *other != equality && !matches!(other, Expr::IsNotNull(_))) {
                    all.push(replaced(other, |part| (part == &**from).then(|| (**to).clone()))?);
                }
            }
        }
    }

    // The tests for null come first, so that they guard the others.
    let not_null = all.iter().flat_map(required_values).map(|value| value.clone().is_not_null());
    let mut seen = HashSet::new();
    Ok(not_null.chain(all.iter().cloned()).filter(|constraint| seen.insert(constraint.clone())).collect())
}

/// Conditions that hold for every row of a plan.
fn constraints(plan: &LogicalPlan) -> Result<Vec<Expr>> {
    let mut all = match plan {
        LogicalPlan::Filter(filter) => {
            let own = split_conjunction(&filter.predicate).into_iter().filter(|conjunct| can_be_copied(conjunct));
            constraints(&filter.input)?.into_iter().chain(own.cloned()).collect()
        }
        LogicalPlan::Projection(projection) => {
            let outputs = projection.schema.columns();
            let values: Vec<Expr> = projection.expr.iter().map(|expr| expr.clone().unalias()).collect();
            let output = |part: &Expr| {
                let position = values.iter().position(|value| value == part && value.any_column_refs())?;
                Some(Expr::Column(outputs[position].clone()))
            };
            constraints(&projection.input)?
                .iter()
                .map(|constraint| replaced(constraint, output))
                .collect::<Result<_>>()?
        }
        LogicalPlan::Join(join) => match join.join_type {
            JoinType::Inner | JoinType::LeftSemi => join_constraints(join)?,
            JoinType::Left | JoinType::LeftAnti => constraints(&join.left)?,
            JoinType::Right => constraints(&join.right)?,
            _ => Vec::new(),
        },
        LogicalPlan::Aggregate(aggregate)
            if aggregate.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_))) =>
        {
            Vec::new()
        }
        LogicalPlan::Unnest(unnest) => {
            let mut below = constraints(&unnest.input)?;
            below.retain(|constraint| unnest.exec_columns.iter().all(|list| !constraint.column_refs().contains(list)));
            below
        }
        other => match other.inputs().as_slice() {
            [input] if is_stream(input) => constraints(input)?,
            _ => Vec::new(),
        },
    };
    all.retain(|constraint| is_over(constraint, plan));
    Ok(all)
}

fn can_be_copied(condition: &Expr) -> bool {
    condition.any_column_refs() && Effects::of(condition).is_repeatable() && !has_subquery(condition)
}

/// Replaces the largest parts of an expression for which there is a replacement.
fn replaced(expr: &Expr, replacement: impl Fn(&Expr) -> Option<Expr>) -> Result<Expr> {
    let replace = |part: Expr| {
        Ok(replacement(&part).map_or(Transformed::no(part), |new| Transformed::new(new, true, TreeNodeRecursion::Jump)))
    };
    expr.clone().transform_down(replace).data()
}

/// The columns and their fields that are not null if a condition is true.
fn required_values(condition: &Expr) -> Vec<&Expr> {
    match condition {
        Expr::IsNotNull(value) => null_sources(value),
        other => null_sources(other),
    }
}

/// The columns and their fields that make an expression null if they are null.
fn null_sources(expr: &Expr) -> Vec<&Expr> {
    match expr {
        _ if is_column_or_field(expr) => vec![expr],
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if op.returns_null_on_null() => {
            [left, right].into_iter().flat_map(|operand| null_sources(operand)).collect()
        }
        Expr::Cast(cast) => null_sources(&cast.expr),
        Expr::Not(inner) | Expr::Negative(inner) => null_sources(inner),
        Expr::ScalarFunction(call)
            if NULL_INTOLERANT.contains(&call.name())
                || matches!(
                    SparkFunction::kernel_of(call),
                    Some(ScalarKernel::Cast(..) | ScalarKernel::Arithmetic(..))
                ) =>
        {
            call.args.iter().flat_map(null_sources).collect()
        }
        _ => Vec::new(),
    }
}
