//! Separates adjacent operators that one of DataFusion's rules must not treat as one.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_plan::with_stack;
use andiron_traversal::{Traverse as _, TraversePlan as _};
use andiron_values::limits::MERGED_EXPRESSION_DEPTH_MAX;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan, Window, lit};
use datafusion::optimizer::common_subexpr_eliminate::CommonSubexprEliminate;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule, optimize_projections};

use super::filters::filtered;
use super::projection_effects;
use crate::workarounds::without_dependencies;

/// DataFusion's rule, which prunes columns and merges projections. While it runs, `WHERE true` separates those that
/// must not be merged: a random function could end up in a branch of CASE or keep filters from the other columns, and
/// the time to plan an expression grows with the cube of its depth.
#[derive(Debug)]
pub(super) struct OptimizeProjections;

impl OptimizerRule for OptimizeProjections {
    fn name(&self) -> &str {
        "optimize_projections"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        // For each column of the projection that was visited last, the depth of its expression after merging.
        let mut depths: HashMap<String, usize> = HashMap::new();
        let separated = plan.transform_up_into_subqueries(|node| {
            let LogicalPlan::Projection(mut projection) = node else {
                depths.clear();
                return without_dependencies(node);
            };
            let separates = !projection_effects(&projection.input).is_deterministic()
                || depths.values().any(|depth| *depth > MERGED_EXPRESSION_DEPTH_MAX);
            if separates {
                projection.input = filtered(projection.input, [lit(true)]);
                depths.clear();
            }

            let columns = projection.schema.fields().iter().zip(&projection.expr);
            let merged =
                columns.map(|(field, expr)| (field.name(), depth(expr, &depths))).filter(|(_, depth)| *depth > 0);
            depths = merged.map(|(name, depth)| (name.clone(), depth)).collect();
            Ok(Transformed::new_transformed(LogicalPlan::Projection(projection), separates))
        })?;

        rewrite_separated(&optimize_projections::OptimizeProjections::new(), separated, config)
    }
}

/// DataFusion's rule would compute the common parts of adjacent windows below both, where the first one's results are
/// missing. It would also move a window function that occurs twice into a projection.
#[derive(Debug)]
pub(super) struct EliminateCommonSubexpressions;

impl OptimizerRule for EliminateCommonSubexpressions {
    fn name(&self) -> &str {
        "common_sub_expression_eliminate"
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let separated = plan.transform_up_into_subqueries(|node| {
            Ok(match node {
                LogicalPlan::Window(window) if has_equal_calls(&window) => {
                    let mut plan = window.input;
                    for call in window.window_expr {
                        let single = Window::try_new(vec![call], filtered(plan, [lit(true)]))?;
                        plan = Arc::new(LogicalPlan::Window(single));
                    }
                    Transformed::yes(Arc::unwrap_or_clone(plan))
                }
                LogicalPlan::Window(mut window) if matches!(*window.input, LogicalPlan::Window(_)) => {
                    window.input = filtered(window.input, [lit(true)]);
                    Transformed::yes(LogicalPlan::Window(window))
                }
                other => Transformed::no(other),
            })
        })?;
        rewrite_separated(&CommonSubexprEliminate::new(), separated, config)
    }
}

/// Calls become equal when their arguments are simplified, as `count(a IS NULL)` of two columns without nulls do.
fn has_equal_calls(window: &Window) -> bool {
    let calls = Vec::from_iter(window.window_expr.iter().map(|call| call.clone().unalias_nested().data));
    (1..calls.len()).any(|index| calls[..index].contains(&calls[index]))
}

/// Applies a rule, and then removes each `WHERE true` that was added to the plan.
fn rewrite_separated(
    rule: &dyn OptimizerRule,
    separated: Transformed<LogicalPlan>,
    config: &dyn OptimizerConfig,
) -> Result<Transformed<LogicalPlan>> {
    let optimized = rule.rewrite(separated.data, config)?;
    if !separated.transformed {
        return Ok(optimized);
    }
    optimized.data.transform_up_into_subqueries(|node| {
        Ok(match node {
            LogicalPlan::Filter(filter) if filter.predicate == lit(true) => {
                Transformed::yes(Arc::unwrap_or_clone(filter.input))
            }
            other => Transformed::no(other),
        })
    })
}

fn depth(expr: &Expr, columns: &HashMap<String, usize>) -> usize {
    match expr {
        Expr::Column(column) => columns.get(&column.name).copied().unwrap_or(0),
        Expr::Alias(alias) => depth(&alias.expr, columns),
        other => {
            let mut deepest = 0;
            // The visitor cannot fail.
            let _ = other.apply_children(|part| {
                deepest = deepest.max(with_stack(|| depth(part, columns)));
                Ok(TreeNodeRecursion::Continue)
            });
            deepest + 1
        }
    }
}
