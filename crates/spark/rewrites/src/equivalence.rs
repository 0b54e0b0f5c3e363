//! Whether two expressions are the same, as a select list and GROUP BY must be.

use andiron_functions::scalar::arithmetic;
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction};
use datafusion::logical_expr::{Expr, Operator};

/// Whether two expressions are equal apart from the order of commutative operands, as in `a + b` and `b + a`.
pub fn is_same(a: &Expr, b: &Expr) -> bool {
    match (a, b) {
        (Expr::ScalarFunction(a), Expr::ScalarFunction(b)) if a.func == b.func && a.args.len() == b.args.len() => {
            let is_commutative = matches!(
                SparkFunction::kernel_of(a),
                Some(ScalarKernel::Arithmetic(arithmetic::Operator::Add | arithmetic::Operator::Multiply, _))
            ) || matches!(a.name(), "greatest" | "least");
            a.args.iter().zip(&b.args).all(|(a, b)| is_same(a, b))
                || is_commutative && a.args.iter().zip(b.args.iter().rev()).all(|(a, b)| is_same(a, b))
        }
        (Expr::BinaryExpr(a), Expr::BinaryExpr(b)) => {
            (a.op == b.op && is_same(&a.left, &b.left) && is_same(&a.right, &b.right))
                || (swapped(a.op) == Some(b.op) && is_same(&a.left, &b.right) && is_same(&a.right, &b.left))
        }
        (Expr::Cast(a), Expr::Cast(b)) => a.field == b.field && is_same(&a.expr, &b.expr),
        (Expr::Not(a), Expr::Not(b)) | (Expr::IsNull(a), Expr::IsNull(b)) => is_same(a, b),
        _ => a == b,
    }
}

/// The operator that gives the same result with its operands exchanged.
fn swapped(operator: Operator) -> Option<Operator> {
    use Operator::{And, BitwiseAnd, BitwiseOr, BitwiseXor, Multiply, Or, Plus};
    let is_commutative = matches!(operator, Plus | Multiply | And | Or | BitwiseAnd | BitwiseOr | BitwiseXor);
    if is_commutative { Some(operator) } else { operator.swap() }
}
