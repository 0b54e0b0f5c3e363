//! Folds constants, and brings conditions into the forms that joins and scans recognise.
//!
//! Each rewrite holds for nulls, and keeps the order in which conditions guard each other. DataFusion's simplifier does
//! neither: it merges the lists of IN as sets, also those that it has made of `a = b OR a = 1`
//! (<https://github.com/apache/datafusion/issues/24246>).

mod junctions;
#[cfg(test)]
mod tests;

use andiron_plan::with_stack;
use andiron_traversal::Traverse as _;
use andiron_values::types::{is_bytes, is_text};
use arrow::datatypes::DataType;
use datafusion_common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::expr::{InList, ScalarFunction};
use datafusion_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion_expr::utils::split_binary_owned;
use datafusion_expr::{BinaryExpr, Expr, Operator, Volatility, binary_expr, lit};

use super::compiled::evaluate_once;
pub use junctions::balanced;
use junctions::junction;

/// A column is compared with up to so many constants one by one, which is faster than a look-up.
const COMPARED_CONSTANTS_MAX: usize = 3;

/// Simplifies an expression whose types are coerced, in one pass from its leaves. Its name may change.
pub fn simplified(expr: Expr, context: &SimplifyContext) -> Result<Expr> {
    with_stack(|| match expr {
        Expr::Column(_) | Expr::Literal(..) => Ok(expr),
        Expr::BinaryExpr(BinaryExpr { op: op @ (Operator::And | Operator::Or), .. }) => {
            let parts = split_binary_owned(expr, op).into_iter().map(|part| simplified(part, context));
            Ok(junction(op, parts.collect::<Result<_>>()?))
        }
        other => {
            let node = other.map_children(|part| simplified(part, context).map(Transformed::yes))?.data;
            rewritten(node, context)
        }
    })
}

/// Simplifies a node whose operands are simplified.
fn rewritten(node: Expr, context: &SimplifyContext) -> Result<Expr> {
    let node = match node {
        Expr::ScalarFunction(ScalarFunction { func, args }) => match func.simplify(args, context)? {
            ExprSimplifyResult::Simplified(simpler) => return Ok(folded(&simpler).unwrap_or(simpler)),
            ExprSimplifyResult::Original(args) => Expr::ScalarFunction(ScalarFunction { func, args }),
        },
        other => other,
    };
    if let Some(constant) = folded(&node) {
        return Ok(constant);
    }

    Ok(match node {
        Expr::Not(condition) => negated(*condition),
        Expr::IsNull(value) if !context.nullable(&value)? => lit(false),
        Expr::IsNotNull(value) if !context.nullable(&value)? => lit(true),
        Expr::BinaryExpr(binary) if is_comparison(binary.op) => comparison(binary, context)?,
        Expr::InList(list) => in_list(list, context)?,
        other => other,
    })
}

/// The value of a node whose operands are literals. A call that fails stays, and fails only if a row reaches it.
fn folded(node: &Expr) -> Option<Expr> {
    let is_foldable = match node {
        Expr::ScalarFunction(call) => call.func.signature().volatility != Volatility::Volatile,
        Expr::BinaryExpr(_) | Expr::Cast(_) | Expr::Case(_) | Expr::InList(_) | Expr::Negative(_) | Expr::Not(_) => {
            true
        }
        Expr::IsNull(_) | Expr::IsNotNull(_) => true,
        Expr::IsTrue(_) | Expr::IsNotTrue(_) | Expr::IsFalse(_) | Expr::IsNotFalse(_) => true,
        _ => false,
    };
    let stop_at_variable = |operand: &Expr| match operand {
        Expr::Literal(..) => Ok(TreeNodeRecursion::Continue),
        _ => Ok(TreeNodeRecursion::Stop),
    };
    if !is_foldable || node.apply_children(stop_at_variable).ok()? == TreeNodeRecursion::Stop {
        return None;
    }
    evaluate_once(node).ok().map(lit)
}

fn is_comparison(op: Operator) -> bool {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom)
}

fn null() -> Expr {
    lit(ScalarValue::Boolean(None))
}

/// NOT of a simplified condition.
fn negated(condition: Expr) -> Expr {
    match condition {
        Expr::BinaryExpr(BinaryExpr { op: op @ (Operator::And | Operator::Or), .. }) => {
            let parts = split_binary_owned(condition, op).into_iter().map(|part| with_stack(|| negated(part)));
            junction(if op == Operator::And { Operator::Or } else { Operator::And }, parts.collect())
        }
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if let Some(op) = op.negate() => {
            Expr::BinaryExpr(BinaryExpr { left, op, right })
        }
        Expr::Literal(ScalarValue::Boolean(value), _) => lit(ScalarValue::Boolean(value.map(|value| !value))),
        Expr::Not(inner) => *inner,
        Expr::IsNull(value) => Expr::IsNotNull(value),
        Expr::IsNotNull(value) => Expr::IsNull(value),
        Expr::InList(list) => Expr::InList(InList { negated: !list.negated, ..list }),
        other => Expr::Not(Box::new(other)),
    }
}

/// Puts a constant last, and in the type of the column.
fn comparison(binary: BinaryExpr, context: &SimplifyContext) -> Result<Expr> {
    let (value, op, constant) = match (*binary.left, binary.op.swap(), *binary.right) {
        (value, _, Expr::Literal(constant, _)) => (value, binary.op, constant),
        (Expr::Literal(constant, _), Some(swapped), value) => (value, swapped, constant),
        (left, _, right) => return Ok(binary_expr(left, binary.op, right)),
    };

    Ok(match (op, constant) {
        (_, constant) if constant.is_null() && op.returns_null_on_null() => null(),
        (Operator::Eq | Operator::NotEq, ScalarValue::Boolean(Some(wanted))) => {
            if wanted == (op == Operator::Eq) {
                value
            } else {
                negated(value)
            }
        }
        (_, constant) => {
            let (value, mut constants) = without_cast(value, vec![constant], context)?;
            binary_expr(value, op, lit(constants.swap_remove(0)))
        }
    })
}

fn in_list(InList { expr, list, negated }: InList, context: &SimplifyContext) -> Result<Expr> {
    if list.is_empty() {
        return Ok(lit(negated));
    }
    let Some(constants) = list.iter().map(|item| item.as_literal().cloned()).collect::<Option<Vec<_>>>() else {
        return Ok(Expr::InList(InList { expr, list, negated }));
    };

    let (value, constants) = without_cast(*expr, constants, context)?;
    let count_max = if matches!(value, Expr::Column(_)) { COMPARED_CONSTANTS_MAX } else { 1 };
    if constants.len() > count_max {
        return Ok(value.in_list(constants.into_iter().map(lit).collect(), negated));
    }
    let (test, op) = if negated { (Operator::NotEq, Operator::And) } else { (Operator::Eq, Operator::Or) };
    Ok(junction(op, constants.into_iter().map(|constant| binary_expr(value.clone(), test, lit(constant))).collect()))
}

/// Removes the casts of a value that change no number or text, as long as its own type has all the constants.
fn without_cast(
    value: Expr,
    constants: Vec<ScalarValue>,
    context: &SimplifyContext,
) -> Result<(Expr, Vec<ScalarValue>)> {
    let Expr::Cast(cast) = value else { return Ok((value, constants)) };
    let from = context.get_data_type(&cast.expr)?;
    let to = cast.field.data_type();
    let narrowed = |constant: &ScalarValue| {
        let narrow = constant.cast_to(&from).ok()?;
        (narrow.cast_to(to).ok()? == *constant).then_some(narrow)
    };
    match keeps_values(&from, to).then(|| constants.iter().map(narrowed).collect()) {
        Some(Some(constants)) => without_cast(*cast.expr, constants, context),
        _ => Ok((Expr::Cast(cast), constants)),
    }
}

/// Whether a cast of DataFusion gives an equal value unless it fails.
fn keeps_values(from: &DataType, to: &DataType) -> bool {
    let scale = |of: &DataType| match of {
        DataType::Decimal128(_, scale) => Some(*scale),
        other => other.is_integer().then_some(0),
    };
    scale(from).zip(scale(to)).is_some_and(|(from, to)| from <= to)
        || (is_text(from) && is_text(to))
        || (is_bytes(from) && is_bytes(to))
}
