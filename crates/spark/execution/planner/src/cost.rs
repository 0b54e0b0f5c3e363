//! Cost-based planning: the order of joins, their build sides, and where a scan evaluates its filter.
//! `docs/development/plans.md` describes it. Estimates never decide which rows a query returns.

mod distinct;
mod eager;
mod estimate;
mod existence;
mod filtered_calls;
mod footers;
mod graph;
mod null_safe;
mod search;
mod selectivity;
mod strategy;
mod tables;

use std::sync::Arc;

use andiron_functions::scalar::effects::Effects;
use andiron_operators::memory::pool_bytes;
use andiron_operators::ordered::is_ordered_function;
use andiron_plan::with_stack;
use andiron_traversal::{Traverse as _, TraversePlan as _};
use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan};

use crate::optimizer::Rules;
use estimate::Estimate;
use graph::JoinGraph;

pub(crate) use strategy::StrategyPlanner;

/// A plan and the estimate of its result.
type Estimated = (LogicalPlan, Estimate);

/// Rewrites an optimized plan. If it has used statistics, it also returns the state with which to plan the result.
pub(crate) async fn optimized(
    plan: LogicalPlan,
    session: &dyn Session,
    rules: Rules,
) -> Result<(LogicalPlan, Option<SessionState>)> {
    let (mut joins, mut has_cross_join, mut has_aggregate) = (0, false, false);
    plan.apply_into_subqueries(|node| {
        if let LogicalPlan::Join(join) = node {
            joins += 1;
            has_cross_join |= join.on.is_empty();
        }
        has_aggregate |= matches!(node, LogicalPlan::Aggregate(_));
        Ok(TreeNodeRecursion::Continue)
    })?;
    let state = session.as_any().downcast_ref::<SessionState>();
    let Some(state) = state.filter(|_| joins > 0 || has_aggregate) else { return Ok((plan, None)) };

    let plan = plan.transform_up_into_subqueries(|node| null_safe::with_keys(node, state)).data()?;
    let (plan, has_statistics) = match rules {
        Rules::All => tables::with_statistics(plan, state).await?,
        Rules::Necessary => (plan, false),
    };
    let rewriter = Rewriter { has_statistics, pool_bytes: pool_bytes(state.runtime_env().memory_pool.as_ref()) };
    if !has_statistics {
        let plan = if has_cross_join && joins > 1 { rewriter.query(plan)? } else { plan };
        return Ok((if rules == Rules::All { existence::all_grouped(plan)? } else { plan }, None));
    }

    // DataFusion must not revise these decisions.
    let mut state = state.clone();
    let options = state.config_mut().options_mut();
    options.optimizer.join_reordering = false;
    options.execution.parquet.pushdown_filters = false;
    Ok((rewriter.query(plan)?, Some(state)))
}

struct Rewriter {
    /// Without them, joins are reordered only to avoid cross products.
    has_statistics: bool,
    pool_bytes: usize,
}

impl Rewriter {
    fn query(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let subquery = |node| match node {
            LogicalPlan::Subquery(_) => Ok(Transformed::yes(self.rewritten(node, false)?.0)),
            other => Ok(Transformed::no(other)),
        };
        Ok(self.rewritten(plan.transform_up_into_subqueries(subquery).data()?, true)?.0)
    }

    fn rewritten(&self, plan: LogicalPlan, order_matters: bool) -> Result<Estimated> {
        if let Some(graph) = JoinGraph::of(&plan) {
            return self.reordered(&graph, order_matters);
        }
        let plan = if self.has_statistics { distinct::in_two_steps(&plan)?.unwrap_or(plan) } else { plan };
        let plan = if self.has_statistics { filtered_calls::with_filters(&plan)?.unwrap_or(plan) } else { plan };
        if let Some(aggregated) = self.aggregated_joins(&plan)? {
            return Ok(aggregated);
        }

        let mut orders = input_order_matters(&plan, order_matters).into_iter().cycle();
        let mut inputs = Vec::new();
        let plan = plan.map_children(|input| {
            let (input, estimate) = with_stack(|| self.rewritten(input, orders.next() == Some(true)))?;
            inputs.push(estimate);
            Ok(Transformed::yes(input))
        })?;

        if let (LogicalPlan::Join(join), [left, right], true) = (&plan.data, &inputs[..], self.has_statistics)
            && existence::may_have_many_matches(join, left, right)
            && let Some(join) = existence::grouped(join)?
        {
            inputs[1] = Estimate::of(&join.right, &inputs[1..]);
            return Ok(self.finished(LogicalPlan::Join(join), &inputs, order_matters));
        }
        Ok(self.finished(plan.data, &inputs, order_matters))
    }

    fn inputs(&self, graph: &JoinGraph<'_>, order_matters: bool) -> Result<Vec<Estimated>> {
        graph.inputs.iter().map(|input| with_stack(|| self.rewritten((*input).clone(), order_matters))).collect()
    }

    /// Rewrites an aggregation of inner joins that can be computed in two steps. None for other plans.
    fn aggregated_joins(&self, plan: &LogicalPlan) -> Result<Option<Estimated>> {
        let (LogicalPlan::Aggregate(aggregate), true) = (plan, self.has_statistics) else { return Ok(None) };
        let Some((split, graph)) = eager::Split::of(aggregate).zip(JoinGraph::of(&aggregate.input)) else {
            return Ok(None);
        };
        let inputs = self.inputs(&graph, false)?;
        let order = search::cheapest(&graph, &inputs);
        let finish = |node, inputs: &[Estimate]| self.finished(node, inputs, false);
        if let Some(in_two_steps) = split.around_last_join(&graph, &order, &inputs, &finish)? {
            return Ok(Some(in_two_steps));
        }

        let (joins, rows) = graph.joined(&order, &inputs, &finish)?;
        let mut aggregate = aggregate.clone();
        aggregate.input = Arc::new(joins);
        Ok(Some(finish(LogicalPlan::Aggregate(aggregate), &[rows])))
    }

    fn reordered(&self, graph: &JoinGraph<'_>, order_matters: bool) -> Result<Estimated> {
        let inputs = self.inputs(graph, order_matters)?;

        // If Spark broadcasts all inputs but one, the result has the order of that one.
        let keeps_order = order_matters && inputs.iter().filter(|(_, input)| !input.is_small()).count() <= 1;
        let order = match self.has_statistics && !keeps_order {
            true => search::cheapest(graph, &inputs),
            false => search::connected(graph),
        };
        graph.joined(&order, &inputs, &|node, inputs| self.finished(node, inputs, keeps_order))
    }

    /// Estimates an operator whose inputs are rewritten, and chooses the strategy of a join.
    fn finished(&self, node: LogicalPlan, inputs: &[Estimate], order_matters: bool) -> Estimated {
        let estimate = tables::estimate_of(&node).unwrap_or_else(|| Estimate::of(&node, inputs));
        match (node, inputs) {
            (LogicalPlan::Join(join), [left, right]) if self.has_statistics && !join.null_aware => {
                (strategy::chosen(join, [left, right], order_matters, self.pool_bytes), estimate)
            }
            (other, _) => (other, estimate),
        }
    }
}

/// Whether the order of an operator's first and second input can show in the result of the query.
fn input_order_matters(node: &LogicalPlan, order_matters: bool) -> [bool; 2] {
    use JoinType::{LeftAnti, LeftMark, LeftSemi};
    let is_ordered =
        |part: &Expr| Ok(matches!(part, Expr::AggregateFunction(call) if is_ordered_function(call.func.name())));

    match node {
        LogicalPlan::Sort(_) => [false; 2],
        LogicalPlan::Limit(_) | LogicalPlan::Extension(_) => [true; 2],
        LogicalPlan::Aggregate(node) => [node.aggr_expr.iter().any(|call| call.exists(is_ordered).unwrap_or(true)); 2],
        LogicalPlan::Projection(node) => [order_matters || Effects::of_all(&node.expr).is_stateful(); 2],
        LogicalPlan::Filter(node) => [order_matters || Effects::of(&node.predicate).is_stateful(); 2],
        LogicalPlan::Join(join) if matches!(join.join_type, LeftSemi | LeftAnti | LeftMark) => [order_matters, false],
        _ => [order_matters; 2],
    }
}
