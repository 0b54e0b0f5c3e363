//! The rules for logical plans. `docs/development/optimizer.md` says why each runs, and why DataFusion's others do not.
//!
//! DataFusion assumes that any expression may be evaluated for any row, and any number of times. Here that holds only
//! for pure expressions (see [`Effects`]). The others see no row that an earlier filter or condition has removed, and
//! are not copied unless they are deterministic and small.

mod distinct;
mod expressions;
mod filters;
mod lowering;
mod separation;
mod unions;
mod uniqueness;

use std::sync::Arc;

use andiron_functions::scalar::effects::Effects;
use andiron_functions::scalar::prune::PruneJsonFields;
use andiron_functions::scalar::shared_json::ShareJsonParsing;
use andiron_traversal::TraversePlan as _;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan};
use datafusion::optimizer::ApplyOrder::{BottomUp, TopDown};
use datafusion::optimizer::decorrelate_predicate_subquery::DecorrelatePredicateSubquery;
use datafusion::optimizer::eliminate_cross_join::EliminateCrossJoin;
use datafusion::optimizer::eliminate_filter::EliminateFilter;
use datafusion::optimizer::eliminate_group_by_constant::EliminateGroupByConstant;
use datafusion::optimizer::eliminate_limit::EliminateLimit;
use datafusion::optimizer::eliminate_outer_join::EliminateOuterJoin;
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::propagate_empty_relation::PropagateEmptyRelation;
use datafusion::optimizer::push_down_limit::PushDownLimit;
use datafusion::optimizer::scalar_subquery_to_join::ScalarSubqueryToJoin;
use datafusion::optimizer::{ApplyOrder, Optimizer, OptimizerConfig, OptimizerRule};

use crate::workarounds;
use filters::PushDownFilters;
use separation::{EliminateCommonSubexpressions, OptimizeProjections};

pub use lowering::lowered;

type Rule = Arc<dyn OptimizerRule + Send + Sync>;

/// The rules that plan a query, as `spark.andiron.optimizer.enabled` chooses them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rules {
    All,
    /// Only those without which a plan cannot run, or joins its tables by a cross product.
    Necessary,
}

pub(crate) fn rules(rules: Rules) -> Vec<Rule> {
    let distinct = Arc::new(EachOperator("distinct_as_groups", BottomUp, distinct::as_groups));
    let join_keys = unless(|plan| Ok(workarounds::is_null_safe_join(plan)), ExtractEquijoinPredicate::new());
    let cross_joins = unless(has_immovable_join_conditions, EliminateCrossJoin::new());
    match rules {
        Rules::Necessary => vec![
            Arc::new(EachOperator("bind_time", BottomUp, expressions::bind_time)),
            distinct,
            Arc::new(DecorrelatePredicateSubquery::new()),
            Arc::new(ScalarSubqueryToJoin::new()),
            join_keys,
            cross_joins,
            unless(|plan| Ok(!is_above_join(plan)), PushDownFilters),
        ],
        Rules::All => vec![
            Arc::new(EachOperator("merge_unions", TopDown, unions::merged)),
            Arc::new(EachOperator("simplify", BottomUp, expressions::simplify)),
            Arc::new(EachOperator("remove_distinct", TopDown, uniqueness::remove_distinct)),
            distinct,
            Arc::new(DecorrelatePredicateSubquery::new()),
            Arc::new(ScalarSubqueryToJoin::new()),
            join_keys,
            Arc::new(EliminateFilter::new()),
            cross_joins,
            Arc::new(EliminateLimit::new()),
            Arc::new(PropagateEmptyRelation::new()),
            unless(is_filter_over_computations, EliminateOuterJoin::new()),
            unless(is_limit_over_state, PushDownLimit::new()),
            // A filter between two projections would keep a column from moving into the branch of CASE that uses it.
            Arc::new(OptimizeProjections),
            Arc::new(PushDownFilters),
            Arc::new(EliminateGroupByConstant::new()),
            Arc::new(ShareJsonParsing),
            Arc::new(EliminateCommonSubexpressions),
            Arc::new(OptimizeProjections),
            Arc::new(PruneJsonFields),
        ],
    }
}

/// Coerces types and pushes filters down, before a streaming plan is cut at its stateful operators. Where a filter stands
/// decides which rows reach the state and the watermark; no other rule may change the operators or their columns.
pub fn before_staging(plan: LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
    crate::products::check(&plan).map_err(andiron_values::SparkError::into_datafusion)?;
    let plan = session.analyzer().execute_and_check(plan, session.config_options(), |_, _| {})?;
    with_filters_pushed_down(plan, session)
}

/// Applies only the rule that pushes filters down.
pub fn with_filters_pushed_down(plan: LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
    Optimizer::with_rules(vec![unless(is_correlated_filter, PushDownFilters)]).optimize(plan, session, |_, _| {})
}

/// Whether the filters at the top of a plan have a subquery that refers to their input, or refer to an outer query. Until
/// the subquery has become a join, they would be pushed below the columns that it needs.
fn is_correlated_filter(mut plan: &LogicalPlan) -> Result<bool> {
    let mut is_correlated = false;
    while let LogicalPlan::Filter(filter) = plan {
        plan.apply_subqueries(|subquery| {
            is_correlated |= matches!(subquery, LogicalPlan::Subquery(query) if !query.outer_ref_columns.is_empty());
            Ok(TreeNodeRecursion::Continue)
        })?;
        is_correlated |= filter.predicate.contains_outer();
        plan = &filter.input;
    }
    Ok(is_correlated)
}

/// A rule by its name, its order, and the function that rewrites one operator.
#[derive(Debug)]
struct EachOperator(
    &'static str,
    ApplyOrder,
    fn(LogicalPlan, &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>>,
);

impl OptimizerRule for EachOperator {
    fn name(&self) -> &str {
        self.0
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(self.1)
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        self.2(plan, config)
    }
}

/// Skips a rule for the plans that meet a condition.
fn unless(condition: fn(&LogicalPlan) -> Result<bool>, rule: impl OptimizerRule + Send + Sync + 'static) -> Rule {
    Arc::new(Unless(condition, Arc::new(rule)))
}

#[derive(Debug)]
struct Unless(fn(&LogicalPlan) -> Result<bool>, Rule);

impl OptimizerRule for Unless {
    fn name(&self) -> &str {
        self.1.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.1.apply_order()
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if self.0(&plan)? { Ok(Transformed::no(plan)) } else { self.1.rewrite(plan, config) }
    }
}

/// Whether a plan is a join, with any filters and projections above it.
fn is_above_join(mut plan: &LogicalPlan) -> bool {
    while let LogicalPlan::Filter(_) | LogicalPlan::Projection(_) = plan {
        plan = plan.inputs()[0];
    }
    matches!(plan, LogicalPlan::Join(_))
}

/// Whether a limit is above a stateful projection. Pushed below it, an offset would change row ids and seeded random
/// numbers.
fn is_limit_over_state(plan: &LogicalPlan) -> Result<bool> {
    Ok(match plan {
        LogicalPlan::Limit(limit) => {
            is_limit_over_state(&limit.input)? || projection_effects(&limit.input).is_stateful()
        }
        _ => false,
    })
}

/// The effects of a projection's expressions; none for any other operator.
fn projection_effects(plan: &LogicalPlan) -> Effects {
    match plan {
        LogicalPlan::Projection(projection) => Effects::of_all(&projection.expr),
        _ => Effects::default(),
    }
}

/// Whether a filter is above several computing projections. The search for an outer join below a filter inlines all
/// projections on the way into the condition, without a size limit.
fn is_filter_over_computations(plan: &LogicalPlan) -> Result<bool> {
    let LogicalPlan::Filter(filter) = plan else { return Ok(false) };
    let is_column = |expr: &Expr| match expr {
        Expr::Alias(alias) => matches!(*alias.expr, Expr::Column(_)),
        other => matches!(other, Expr::Column(_)),
    };

    let mut below = &*filter.input;
    let mut computing = 0;
    while let LogicalPlan::Projection(projection) = below {
        computing += usize::from(!projection.expr.iter().all(is_column));
        below = &projection.input;
    }
    Ok(computing > 1)
}

/// Whether the conditions of an inner join must stay as they are. Reordering such joins reverses their conditions, and
/// takes keys from the filter above them.
fn has_immovable_join_conditions(plan: &LogicalPlan) -> Result<bool> {
    let found = plan.apply_into_subqueries(|node| {
        let is_immovable = match node {
            LogicalPlan::Join(join) if join.join_type == JoinType::Inner => {
                !Effects::of_all(&join.filter).is_pure()
                    || workarounds::is_null_safe_join(node)
                    || workarounds::has_key_of_no_single_column(join)
            }
            LogicalPlan::Filter(filter) => {
                matches!(*filter.input, LogicalPlan::Join(_)) && !Effects::of(&filter.predicate).is_deterministic()
            }
            _ => false,
        };
        Ok(if is_immovable { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    Ok(found == TreeNodeRecursion::Stop)
}
