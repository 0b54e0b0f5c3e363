//! Simplifies chains of AND and of OR.

use std::collections::HashSet;

use andiron_plan::limits::CHAIN_LENGTH_MAX;
use datafusion_common::ScalarValue;
use datafusion_expr::utils::{split_binary_owned, split_conjunction, split_conjunction_owned};
use datafusion_expr::{BinaryExpr, Expr, Operator, binary_expr, lit};

use super::COMPARED_CONSTANTS_MAX;
use crate::scalar::effects::Effects;

/// Combines simplified conditions by AND or OR.
pub(super) fn junction(op: Operator, parts: Vec<Expr>) -> Expr {
    let decisive = op == Operator::Or;
    let mut parts: Vec<Expr> = parts.into_iter().flat_map(|part| split_binary_owned(part, op)).collect();
    if parts.iter().any(|part| is_literal(part, decisive)) {
        return lit(decisive);
    }
    parts.retain(|part| !is_literal(part, !decisive));
    let parts = without_repetitions(parts);
    if op == Operator::And {
        return chain(op, parts);
    }

    let mut common = common_conditions(&parts);
    if common.is_empty() {
        return chain(op, with_lists(parts));
    }
    let rest = |branch: Expr| {
        let conditions = split_conjunction_owned(branch).into_iter();
        chain(Operator::And, conditions.filter(|condition| !common.contains(condition)).collect())
    };
    let alternatives = junction(op, parts.into_iter().map(rest).collect());
    common.push(alternatives);
    junction(Operator::And, common)
}

fn is_literal(part: &Expr, value: bool) -> bool {
    part.as_literal() == Some(&ScalarValue::Boolean(Some(value)))
}

/// Keeps the first of equal conditions, which may guard those after it.
fn without_repetitions(parts: Vec<Expr>) -> Vec<Expr> {
    let mut seen = HashSet::new();
    let is_needed = |part| seen.insert(part) || !Effects::of(part).is_deterministic();
    let needed: Vec<bool> = parts.iter().map(is_needed).collect();
    parts.into_iter().zip(needed).filter_map(|(part, is_needed)| is_needed.then_some(part)).collect()
}

fn chain(op: Operator, parts: Vec<Expr>) -> Expr {
    balanced(op, parts, CHAIN_LENGTH_MAX)
}

/// A tree of AND or OR that evaluates the conditions in their order. Up to `length_max` of them form a plain chain.
pub fn balanced(op: Operator, mut parts: Vec<Expr>, length_max: usize) -> Expr {
    if parts.len() > length_max {
        let second_half = parts.split_off(parts.len() / 2);
        return binary_expr(balanced(op, parts, length_max), op, balanced(op, second_half, length_max));
    }
    parts.into_iter().reduce(|all, next| binary_expr(all, op, next)).unwrap_or_else(|| lit(op == Operator::And))
}

/// The conditions that all branches of an OR have, and that may be evaluated before it. They are often the keys of a join.
fn common_conditions(branches: &[Expr]) -> Vec<Expr> {
    let [first, others @ ..] = branches else { return Vec::new() };
    let mut common = split_conjunction(first);
    for branch in others {
        if common.is_empty() {
            break;
        }
        let conditions: HashSet<&Expr> = split_conjunction(branch).into_iter().collect();
        common.retain(|condition| conditions.contains(condition));
    }
    if others.is_empty() || common.is_empty() || !Effects::of_all(branches).is_deterministic() {
        return Vec::new();
    }

    // One that can fail must stay behind the conditions that precede it in any branch.
    let branches: Vec<Vec<&Expr>> = branches.iter().map(split_conjunction).collect();
    let mut moved: Vec<&Expr> = Vec::new();
    for condition in common {
        let is_next = |branch: &Vec<&Expr>| branch.iter().find(|other| !moved.contains(other)) == Some(&condition);
        if Effects::of(condition).is_pure() || branches.iter().all(is_next) {
            moved.push(condition);
        }
    }
    moved.into_iter().cloned().collect()
}

/// Turns each long run of `column = constant` in an OR into IN.
fn with_lists(parts: Vec<Expr>) -> Vec<Expr> {
    let has_same_column = |a: &Expr, b: &Expr| equality(a).zip(equality(b)).is_some_and(|(a, b)| a.0 == b.0);
    let listed = |run: &[Expr]| {
        let (column, _) = equality(&run[0]).filter(|_| run.len() > COMPARED_CONSTANTS_MAX)?;
        let constants = run.iter().filter_map(equality).map(|(_, constant)| constant.clone());
        Some(column.clone().in_list(constants.collect(), false))
    };
    let runs = parts.chunk_by(has_same_column).map(|run| (run.len(), listed(run))).collect::<Vec<_>>();

    let mut parts = parts.into_iter();
    let mut result = Vec::new();
    for (length, list) in runs {
        let run = parts.by_ref().take(length).collect();
        result.extend(list.map_or(run, |list| vec![list]));
    }
    result
}

/// The operands of `column = constant`.
fn equality(condition: &Expr) -> Option<(&Expr, &Expr)> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else { return None };
    let is_plain = |constant: &ScalarValue| !constant.is_null() && !constant.data_type().is_nested();
    (matches!(**left, Expr::Column(_)) && right.as_literal().is_some_and(is_plain)).then_some((left, right))
}
