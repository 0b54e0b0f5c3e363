//! Gives DataFusion wide plans in a form that it does not need cubic time for, and refuses those that it would not finish.

use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::simplify::balanced;
use andiron_traversal::{Traverse as _, TraversePlan as _};
use andiron_values::SparkError;
use andiron_values::limits::SUBQUERY_DEPTH_MAX;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::functions::core::expr_fn::r#struct;
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::utils::{split_binary, split_binary_owned};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};
use datafusion::optimizer::AnalyzerRule;

use super::kernel_call;
use crate::plans::with_changed_expressions;

/// The longest chain of AND or OR that keeps its shape.
const CHAIN_LENGTH_MAX: usize = 32;

/// The keys of a window's partitions, or of its order, that stay apart.
const WINDOW_KEYS_MAX: usize = 8;

/// Turns long chains of AND and OR into balanced trees. Type coercion looks up all columns below each operator again.
#[derive(Debug)]
pub(crate) struct BalanceConditions;

impl AnalyzerRule for BalanceConditions {
    fn analyze(&self, plan: LogicalPlan, _config: &ConfigOptions) -> Result<LogicalPlan> {
        let balanced = plan.transform_up_into_subqueries(|node| {
            let mut has_chain = false;
            node.apply_exprs(|expr| {
                has_chain |= expr.exists(|part| Ok(long_chain(part).is_some()))?;
                Ok(TreeNodeRecursion::Continue)
            })?;
            if !has_chain {
                return Ok(Transformed::no(node));
            }
            with_changed_expressions(node, &|expr| with_balanced_chains(expr).data())
        });
        balanced.data()
    }

    fn name(&self) -> &str {
        "BalanceConditions"
    }
}

fn long_chain(expr: &Expr) -> Option<Operator> {
    let Expr::BinaryExpr(BinaryExpr { op: op @ (Operator::And | Operator::Or), .. }) = expr else { return None };
    (split_binary(expr, *op).len() > CHAIN_LENGTH_MAX).then_some(*op)
}

fn with_balanced_chains(expr: Expr) -> Result<Transformed<Expr>> {
    let Some(op) = long_chain(&expr) else { return expr.map_children(with_balanced_chains) };
    let parts = split_binary_owned(expr, op).into_iter().map(|part| with_balanced_chains(part).data());
    Ok(Transformed::yes(balanced(op, parts.collect::<Result<_>>()?, 1)))
}

/// Must run after caches have replaced their plans.
#[derive(Debug)]
pub(crate) struct LimitSubqueryDepth;

impl AnalyzerRule for LimitSubqueryDepth {
    fn analyze(&self, plan: LogicalPlan, _config: &ConfigOptions) -> Result<LogicalPlan> {
        check_subquery_depth(&plan, 0)?;
        Ok(plan)
    }

    fn name(&self) -> &str {
        "LimitSubqueryDepth"
    }
}

fn check_subquery_depth(plan: &LogicalPlan, depth: usize) -> Result<TreeNodeRecursion> {
    if depth > SUBQUERY_DEPTH_MAX {
        let unit = "subqueries within each other. Use a join, checkpoint() or a table for an inner one";
        return Err(SparkError::too_large("The plan", SUBQUERY_DEPTH_MAX, unit).into_datafusion());
    }
    plan.apply(|node| node.apply_subqueries(|subquery| check_subquery_depth(subquery, depth + 1)))
}

/// Combines the many keys of a window function into binary values with the same order. DataFusion's operator compares its
/// order with each prefix of it, whenever a rule rebuilds it.
pub(crate) fn with_few_window_keys(call: Expr) -> Result<Transformed<Expr>> {
    let mut call = match call {
        Expr::Alias(_) => return call.map_children(with_few_window_keys),
        Expr::WindowFunction(call) => call,
        other => return Ok(Transformed::no(other)),
    };

    let keys = &mut call.params;
    if keys.partition_by.len() > WINDOW_KEYS_MAX {
        keys.partition_by = vec![combined(std::mem::take(&mut keys.partition_by))?];
    }
    if keys.order_by.len() > WINDOW_KEYS_MAX {
        // The bytes are ascending with nulls first, which reversed is descending with nulls last.
        let is_alike = |a: &Sort, b: &Sort| [a.nulls_first, b.asc, b.nulls_first] == [a.asc; 3];
        let runs = keys.order_by.chunk_by(is_alike).map(|run| match run {
            [key] => Ok(key.clone()),
            _ => Ok(run[0].with_expr(combined(run.iter().map(|key| key.expr.clone()).collect())?)),
        });
        keys.order_by = runs.collect::<Result<_>>()?;
    }
    Ok(Transformed::yes(Expr::WindowFunction(call)))
}

fn combined(keys: Vec<Expr>) -> Result<Expr> {
    kernel_call("sortable", KernelId::Sortable, DataType::Binary, r#struct(keys))
}
