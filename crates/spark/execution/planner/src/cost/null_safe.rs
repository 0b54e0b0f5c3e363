//! Makes `<=>` the key of a join that has no other. The resolver wraps it in `IS TRUE`, which hides it from the logical
//! optimizer, so that `=` takes precedence.

use andiron_functions::scalar::effects::{Effects, has_subquery};
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule as _};

pub(super) fn with_keys(node: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    match node {
        LogicalPlan::Join(mut join) if join.on.is_empty() && !join.null_aware => {
            join.filter = conjunction(join.filter.into_iter().flat_map(split_conjunction_owned).map(unwrapped));
            ExtractEquijoinPredicate::new().rewrite(LogicalPlan::Join(join), config)
        }
        other => Ok(Transformed::no(other)),
    }
}

/// A key is computed for all rows, so it must not fail.
fn unwrapped(condition: Expr) -> Expr {
    let is_key = |test: &Expr| {
        matches!(test, Expr::BinaryExpr(BinaryExpr { op: Operator::IsNotDistinctFrom, .. }))
            && Effects::of(test).is_pure()
            && !has_subquery(test)
    };
    match condition {
        Expr::IsTrue(test) if is_key(&test) => *test,
        other => other,
    }
}
