//! Spark evaluates the right side of AND and OR only for the rows that the left side leaves open, so `n <> 0 AND x / n > 1` never
//! fails. DataFusion evaluates both sides for all rows. Calls that can fail are therefore put inside a CASE.

use datafusion::common::tree_node::{Transformed, TreeNode as _, TreeNodeRecursion};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, when};

use crate::SparkError;
use crate::functions::udf::SparkFunction;

/// A guard repeats its condition, so a long chain of conditions would grow exponentially without a limit.
const CONDITION_NODES_MAX: usize = 500;

fn may_fail(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if SparkFunction::rejects_values(call) && expr.any_column_refs())
}

/// The expression with null in place of calls that can fail, in the rows where a condition does not hold.
pub(in crate::resolve) fn guarded(expr: Expr, condition: impl FnOnce() -> Expr) -> Result<Expr, SparkError> {
    // The keys of a join must each depend on one side only.
    let is_join_key = matches!(&expr, Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) if left.any_column_refs() && right.any_column_refs());
    if is_join_key || !expr.exists(|part| Ok(may_fail(part)))? {
        return Ok(expr);
    }
    let (condition, mut nodes) = (condition(), 0);
    let cannot_repeat = condition.exists(|part| {
        nodes += 1;
        let is_subquery = matches!(
            part,
            Expr::Exists(_) | Expr::InSubquery(_) | Expr::ScalarSubquery(_) | Expr::OuterReferenceColumn(..)
        );
        Ok(is_subquery || part.is_volatile_node() || nodes > CONDITION_NODES_MAX)
    })?;
    if cannot_repeat {
        return Ok(expr);
    }
    let guard = |part: Expr| {
        Ok(match part {
            Expr::WindowFunction(_) => Transformed::new(part, false, TreeNodeRecursion::Jump),
            _ if may_fail(&part) => {
                Transformed::new(when(condition.clone(), part).end()?, true, TreeNodeRecursion::Jump)
            }
            _ => Transformed::no(part),
        })
    };
    Ok(expr.transform_down(guard)?.data)
}
