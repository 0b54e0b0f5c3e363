//! Whether two expressions are the same, as a select list and GROUP BY must be.

use andiron_functions::scalar::arithmetic;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use datafusion::logical_expr::{Expr, Operator};

/// Whether two expressions are equal apart from the order of commutative operands, as in `a + b + c` and `c + a + b`.
pub fn is_same(a: &Expr, b: &Expr) -> bool {
    match (a, b) {
        _ if is_same_commutative(a, b) => are_same_in_any_order(terms(a), terms(b)),
        (Expr::ScalarFunction(a), Expr::ScalarFunction(b)) if a.func == b.func && a.args.len() == b.args.len() => {
            a.args.iter().zip(&b.args).all(|(a, b)| is_same(a, b))
        }
        (Expr::BinaryExpr(a), Expr::BinaryExpr(b)) => {
            (a.op == b.op && is_same(&a.left, &b.left) && is_same(&a.right, &b.right))
                || (a.op.swap() == Some(b.op) && is_same(&a.left, &b.right) && is_same(&a.right, &b.left))
        }
        (Expr::Cast(a), Expr::Cast(b)) => a.field == b.field && is_same(&a.expr, &b.expr),
        (Expr::Not(a), Expr::Not(b))
        | (Expr::IsNull(a), Expr::IsNull(b))
        | (Expr::IsNotNull(a), Expr::IsNotNull(b)) => is_same(a, b),
        (Expr::InList(a), Expr::InList(b)) if a.negated == b.negated && is_same(&a.expr, &b.expr) => {
            are_same_in_any_order(a.list.iter().collect(), b.list.iter().collect())
        }
        _ => a == b,
    }
}

fn are_same_in_any_order(some: Vec<&Expr>, mut others: Vec<&Expr>) -> bool {
    if some.len() != others.len() {
        return false;
    }
    some.into_iter().rev().all(|expr| {
        let partner = others.iter().rposition(|other| is_same(expr, other));
        partner.map(|at| others.remove(at)).is_some()
    })
}

/// Whether both are the same operation, whose operands may have any order and any parentheses.
fn is_same_commutative(a: &Expr, b: &Expr) -> bool {
    use Operator::{And, BitwiseAnd, BitwiseOr, BitwiseXor, Multiply, Or, Plus};
    match (a, b) {
        (Expr::ScalarFunction(a), Expr::ScalarFunction(b)) if a.func == b.func => {
            matches!(
                SparkFunction::kernel_of(a),
                Some(ScalarKernel::Arithmetic(arithmetic::Operator::Add | arithmetic::Operator::Multiply, _))
            ) || matches!(a.name(), "greatest" | "least")
        }
        (Expr::BinaryExpr(a), Expr::BinaryExpr(b)) => {
            a.op == b.op && matches!(a.op, Plus | Multiply | And | Or | BitwiseAnd | BitwiseOr | BitwiseXor)
        }
        _ => false,
    }
}

/// The operands of a chain of one commutative operation.
fn terms(chain: &Expr) -> Vec<&Expr> {
    let mut terms = Vec::new();
    let mut pending = vec![chain];
    while let Some(part) = pending.pop() {
        match part {
            Expr::ScalarFunction(call) if is_same_commutative(part, chain) => pending.extend(&call.args),
            Expr::BinaryExpr(binary) if is_same_commutative(part, chain) => {
                pending.extend([&*binary.left, &*binary.right])
            }
            term => terms.push(term),
        }
    }
    terms
}
