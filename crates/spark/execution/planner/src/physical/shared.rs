//! Computes an aggregation once that a plan has several times, as it does for each use of a common table expression.
//!
//! The optimized plan is searched, so each use has had its own filters pushed down, and only what is still equal is
//! shared. Other operators are computed again: their results are seldom smaller than their inputs.
//! The relations that [`crate::once`] has marked are shared in the same way.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_functions::scalar::effects::Effects;
use andiron_operators::shared::SharedExec;
use andiron_operators::stored::Rows;
use andiron_traversal::TraversePlan as _;
use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Aggregate, LogicalPlan, Projection, UserDefinedLogicalNode};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};
use parking_lot::Mutex;

use crate::once::Shared;
use crate::optimizer::Rules;
use crate::streaming::{extension, plan_of};

type Plan = Arc<dyn ExecutionPlan>;

/// Marks the aggregations that occur more than once.
pub(super) fn marked(plan: LogicalPlan, rules: Rules) -> Result<LogicalPlan> {
    let mut seen = Vec::new();
    let mut repeated = Vec::new();
    let mut has_marks = false;
    let end = plan.apply_into_subqueries(|node| match node {
        // Each iteration has other rows.
        LogicalPlan::RecursiveQuery(_) => Ok(TreeNodeRecursion::Stop),
        LogicalPlan::Aggregate(aggregate) if position(&seen, aggregate).is_some() => {
            repeated.push(aggregate.clone());
            Ok(TreeNodeRecursion::Jump)
        }
        LogicalPlan::Aggregate(aggregate) if rules == Rules::All => {
            seen.push(aggregate.clone());
            Ok(TreeNodeRecursion::Continue)
        }
        other => {
            has_marks |= extension::<Shared>(other).is_some();
            Ok(TreeNodeRecursion::Continue)
        }
    })?;
    // The search has not seen the marks behind a recursion.
    let is_recursive = end == TreeNodeRecursion::Stop;
    let plan = if has_marks || is_recursive { with_equal_inputs(plan, repeated.len())? } else { plan };
    if is_recursive || repeated.is_empty() {
        return Ok(plan);
    }

    // An aggregation is compared before those below it are marked.
    let numbers = std::cell::RefCell::new(Vec::new());
    let compare = |node: LogicalPlan| {
        let number = if let LogicalPlan::Aggregate(aggregate) = &node { position(&repeated, aggregate) } else { None };
        numbers.borrow_mut().push(number);
        Ok(Transformed::no(node))
    };
    let mark = |input: LogicalPlan| match numbers.borrow_mut().pop().flatten() {
        Some(number) => Ok(Transformed::yes(plan_of(Shared { input, number: number as u64, is_pruned: false }))),
        None => Ok(Transformed::no(input)),
    };
    plan.transform_down_up_with_subqueries(compare, mark).data()
}

/// Numbers the marks that the plan came with, from `first`. Each gets the input of an earlier one with its number, because
/// its own may have been given other seeds or fewer columns.
fn with_equal_inputs(plan: LogicalPlan, first: usize) -> Result<LogicalPlan> {
    let mut known: Vec<(u64, LogicalPlan)> = Vec::new();
    let renumbered = |node: LogicalPlan| {
        let Some(&Shared { ref input, number, is_pruned }) = extension(&node) else { return Ok(Transformed::no(node)) };
        let columns = input.schema().columns();
        let earlier = if is_pruned {
            // A read is followed by its copies, and then by the next use of the same view.
            let last = known.iter().rposition(|(other, _)| *other == number);
            last.filter(|at| columns.iter().all(|column| known[*at].1.schema().has_column(column)))
        } else {
            // A hidden column may have been added to one of them.
            known.iter().position(|(other, rows)| *other == number && rows.schema().columns() == columns)
        };
        let index = earlier.unwrap_or(known.len());
        if earlier.is_none() {
            known.push((number, input.clone()));
        }
        let shared = plan_of(Shared { input: known[index].1.clone(), number: (first + index) as u64, is_pruned });
        if shared.schema().columns() == columns {
            return Ok(Transformed::yes(shared));
        }
        let own = Projection::new_from_schema(Arc::new(shared), Arc::clone(input.schema()));
        Ok(Transformed::yes(LogicalPlan::Projection(own)))
    };
    plan.transform_up_into_subqueries(renumbered).data()
}

/// Finds an aggregation that has the same result.
fn position(known: &[Aggregate], wanted: &Aggregate) -> Option<usize> {
    // The schemas are quick to compare.
    known.iter().position(|other| {
        other.schema == wanted.schema
            && other == wanted
            && tables(other).is_some_and(|read| Some(read) == tables(wanted))
    })
}

/// The addresses of the tables that an aggregation reads, which DataFusion compares only by name. `None` if a second run
/// could have other rows or side effects.
fn tables(aggregate: &Aggregate) -> Option<Vec<usize>> {
    let mut addresses = Vec::new();
    let end = LogicalPlan::Aggregate(aggregate.clone()).apply_into_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            addresses.push(Arc::as_ptr(&source_as_provider(&scan.source)?).addr());
        }
        let varies =
            matches!(node, LogicalPlan::Extension(_)) || !Effects::of_all(&node.expressions()).is_deterministic();
        Ok(if varies { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    (end.ok()? != TreeNodeRecursion::Stop).then_some(addresses)
}

/// Plans the shared relations of one query.
#[derive(Default)]
pub(super) struct SharedPlanner(Mutex<HashMap<u64, Rows>>);

#[async_trait]
impl ExtensionPlanner for SharedPlanner {
    async fn plan_extension(
        &self,
        _planner: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _logical_inputs: &[&LogicalPlan],
        physical_inputs: &[Plan],
        _session: &dyn Session,
        _context: &PhysicalPlanningContext,
    ) -> Result<Option<Plan>> {
        let (Some(&Shared { number, .. }), [input]) = (node.as_any().downcast_ref(), physical_inputs) else {
            return Ok(None);
        };
        let rows = Arc::clone(self.0.lock().entry(number).or_default());
        Ok(Some(SharedExec::above(Arc::clone(input), number, rows)))
    }
}
