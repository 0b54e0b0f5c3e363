//! Pulls the conditions that refer to the outer query up out of a subquery.
//!
//! Any condition passes the operators that work row by row. Only an equality of an inner and an outer value passes an
//! aggregation, window or limit: the inner value becomes one of its keys.

use andiron_functions::scalar::effects::Effects;
use andiron_values::SparkError;
use arrow::datatypes::DataType;
use datafusion::functions_aggregate::min_max::{max, min};
use datafusion::logical_expr::utils::{conjunction, disjunction, split_binary, split_conjunction};
use datafusion::logical_expr::{
    BinaryExpr, Expr, ExprSchemable as _, Join, JoinType, LogicalPlan, Operator, binary_expr, lit,
};

use super::operators::{
    aggregated, filtered, first_row, is_by_row, is_correlated, is_global_aggregate, per_key, rewritten,
};
use andiron_planner::column_ids::ColumnIds;
use andiron_planner::plans::{column, extended, joined, projected};

/// A subquery as a plan without outer references. Its rows for an outer row are those that meet the conditions.
pub(super) struct Decorrelated {
    pub(super) plan: LogicalPlan,
    /// The added columns that a condition equates with an outer value.
    pub(super) keys: Vec<Expr>,
    /// The added columns that the other conditions read.
    pub(super) operands: Vec<Expr>,
    pub(super) conditions: Vec<Expr>,
}

/// `None` if the plan needs a domain.
pub(super) fn pulled_up(ids: &ColumnIds, plan: &LogicalPlan) -> Result<Option<Decorrelated>, SparkError> {
    match plan {
        _ if !is_correlated(plan) => Ok(Some(Decorrelated {
            plan: plan.clone(),
            keys: Vec::new(),
            operands: Vec::new(),
            conditions: Vec::new(),
        })),
        LogicalPlan::Filter(filter) => {
            pulled_up(ids, &filter.input)?.map_or(Ok(None), |rows| rows.filter(ids, &filter.predicate))
        }
        LogicalPlan::Join(join) => pulled_through_join(ids, join),
        _ if is_global_aggregate(plan) => Ok(None),
        _ => pulled_through(ids, plan),
    }
}

/// Like [`pulled_up`] for a unary operator, but a global aggregation has no row for empty input.
pub(super) fn pulled_through(ids: &ColumnIds, node: &LogicalPlan) -> Result<Option<Decorrelated>, SparkError> {
    let (&[input], false) = (node.inputs().as_slice(), node.contains_outer_reference()) else { return Ok(None) };
    let Some(rows) = pulled_up(ids, input)?.filter(|rows| rows.operands.is_empty() || is_by_row(node)) else {
        return Ok(None);
    };
    let added = rows.added_columns();
    Ok(per_key(ids, node, node.expressions(), rows.plan, &added)?.map(|plan| Decorrelated { plan, ..rows }))
}

fn pulled_through_join(ids: &ColumnIds, join: &Join) -> Result<Option<Decorrelated>, SparkError> {
    let correlated = join.filter.as_ref().filter(|condition| condition.contains_outer());
    let passes = match join.join_type {
        JoinType::Inner => true,
        JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => {
            correlated.is_none() && !is_correlated(&join.right)
        }
        JoinType::Right => correlated.is_none() && !is_correlated(&join.left),
        _ => false,
    };
    if !passes || !join.on.is_empty() {
        return Ok(None);
    }

    let (Some(left), Some(right)) = (pulled_up(ids, &join.left)?, pulled_up(ids, &join.right)?) else {
        return Ok(None);
    };
    let rows = Decorrelated {
        plan: joined(left.plan, right.plan, join.join_type, join.filter.clone().filter(|_| correlated.is_none()))?,
        keys: [left.keys, right.keys].concat(),
        operands: [left.operands, right.operands].concat(),
        conditions: [left.conditions, right.conditions].concat(),
    };
    match correlated {
        Some(condition) => rows.filter(ids, condition),
        None => rows.with_equal_keys().map(Some),
    }
}

impl Decorrelated {
    fn added_columns(&self) -> Vec<Expr> {
        [&self.keys[..], &self.operands].concat()
    }

    /// Applies the conjuncts without outer references, and adds the others to the conditions.
    fn filter(mut self, ids: &ColumnIds, predicate: &Expr) -> Result<Option<Self>, SparkError> {
        let (correlated, local): (Vec<_>, Vec<_>) =
            split_conjunction(predicate).into_iter().flat_map(factored).partition(Expr::contains_outer);
        if !Effects::of_all(&correlated).is_deterministic() {
            return Ok(None);
        }

        let mut added = Vec::new();
        let mut add = |value: Expr, list: &mut Vec<Expr>| {
            let name = ids.column();
            added.push(value.alias(&name));
            list.push(column(&name));
            column(&name)
        };
        for condition in correlated {
            self.conditions.push(match comparison(&condition) {
                Some((inner, op @ (Operator::Eq | Operator::IsNotDistinctFrom), outer)) => {
                    binary_expr(outer.clone(), op, add(inner.clone(), &mut self.keys))
                }
                _ => rewritten(condition, |part| match part {
                    Expr::Column(_) => Ok(add(part, &mut self.operands)),
                    other => Ok(other),
                })?,
            });
        }

        self.plan = extended(filtered(self.plan, local)?, added)?;
        self.with_equal_keys().map(Some)
    }

    /// Compares the keys that equal the same outer value. Their tables may have no other join condition.
    fn with_equal_keys(self) -> Result<Self, SparkError> {
        let equalities: Vec<_> =
            self.conditions.iter().filter_map(comparison).filter(|(_, op, _)| *op == Operator::Eq).collect();
        let implied = equalities.iter().enumerate().filter_map(|(at, &(key, _, outer))| {
            let &(first, ..) = equalities[..at].iter().find(|(.., other)| *other == outer)?;
            Some(first.clone().eq(key.clone()))
        });
        Ok(Self { plan: filtered(self.plan, implied)?, ..self })
    }

    /// Keeps only what decides whether an outer row has a match, if possible few rows for each key.
    pub(super) fn for_existence(self, ids: &ColumnIds) -> Result<Self, SparkError> {
        let is_flag = |operand: &Expr| operand.get_type(self.plan.schema()).is_ok_and(|it| it == DataType::Boolean);
        let plan = match (self.added_columns(), self.extreme()) {
            (added, _) if added.is_empty() => projected(first_row(self.plan)?, [lit(true).alias(ids.column())])?,
            (added, None) if self.operands.iter().all(is_flag) => aggregated(self.plan, added, Vec::new())?,
            (added, None) => projected(self.plan, added)?,
            (_, extreme) => aggregated(self.plan, self.keys.clone(), Vec::from_iter(extreme))?,
        };
        Ok(Self { plan, ..self })
    }

    /// The aggregate that can replace the only operand: some value exceeds a bound if the greatest does.
    fn extreme(&self) -> Option<Expr> {
        let [operand @ Expr::Column(name)] = self.operands.as_slice() else { return None };
        let data_type = operand.get_type(self.plan.schema()).ok()?;
        let call = match self.conditions.iter().filter_map(comparison).find(|(inner, ..)| *inner == operand)?.1 {
            _ if data_type.is_nested() || data_type.is_floating() || data_type.is_null() => return None,
            Operator::Gt | Operator::GtEq => max,
            Operator::Lt | Operator::LtEq => min,
            _ => return None,
        };
        Some(call(operand.clone()).alias(name.name()))
    }
}

/// A binary operation of an inner and an outer value, in this order.
fn comparison(condition: &Expr) -> Option<(&Expr, Operator, &Expr)> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = condition else { return None };
    let (inner, op, outer) = if left.contains_outer() { (right, op.swap()?, left) } else { (left, *op, right) };
    (inner.any_column_refs() && !inner.contains_outer() && !outer.any_column_refs()).then_some((inner, op, outer))
}

/// Splits `(c AND a) OR (c AND b)` into `c` and `a OR b`, if `c` is correlated.
fn factored(condition: &Expr) -> Vec<Expr> {
    let branches: Vec<Vec<&Expr>> = split_binary(condition, Operator::Or).into_iter().map(split_conjunction).collect();
    let is_common = |part: &&Expr| {
        part.contains_outer() && Effects::of(part).is_pure() && branches.iter().all(|branch| branch.contains(part))
    };
    let common: Vec<&Expr> = branches[0].iter().copied().filter(is_common).collect();
    if common.is_empty() {
        return vec![condition.clone()];
    }

    // A branch that has nothing else makes the rest true.
    let rest = branches
        .iter()
        .map(|branch| conjunction(branch.iter().copied().filter(|part| !common.contains(part)).cloned()));
    let rest = rest.collect::<Option<Vec<_>>>().and_then(disjunction);
    common.into_iter().cloned().chain(rest).collect()
}
