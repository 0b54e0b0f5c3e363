//! Conditions that the statistics of files can evaluate.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, binary_expr, lit};

use super::scope::Scope;

impl Scope<'_> {
    /// A condition that a comparison of normalized floats implies and that file statistics can evaluate. There is none
    /// for `>`: NaN is greater than every number, but statistics exclude it.
    pub fn pruning_bound(&self, condition: &Expr) -> Option<Expr> {
        let Expr::BinaryExpr(BinaryExpr { left, op, right }) = condition else { return None };
        let (value, op, bound) = if left.any_column_refs() { (left, *op, right) } else { (right, op.swap()?, left) };
        let (Expr::ScalarFunction(call), Operator::Eq | Operator::Lt | Operator::LtEq) = (&**value, op) else {
            return None;
        };
        let ("normalize", [stored @ Expr::Column(_)]) = (call.name(), call.args.as_slice()) else { return None };
        let bound = self.constant_value(bound).ok()??;
        let is_ordinary =
            matches!(bound.cast_to(&DataType::Float64), Ok(ScalarValue::Float64(Some(number))) if number.is_normal());
        is_ordinary.then(|| binary_expr(stored.clone(), op, lit(bound)))
    }
}
