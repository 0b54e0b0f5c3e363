//! Computes an aggregation once that a plan has several times, as it does for each use of a common table expression.
//!
//! The optimized plan is searched, so each use has had its own filters pushed down, and only what is still equal is
//! shared. Other operators are computed again: their results are seldom smaller than their inputs.
//! The relations that [`crate::once`] has marked are shared in the same way.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, OnceLock};

use andiron_functions::scalar::effects::Effects;
use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::common::{Result, Statistics};
use datafusion::datasource::source_as_provider;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Aggregate, LogicalPlan, UserDefinedLogicalNode};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::EmissionType;
use datafusion::physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties as _, Partitioning,
    PlanProperties, StatisticsArgs,
};
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};
use parking_lot::Mutex;

use super::stored::{PendingRows, Rows, filled};
use crate::codec::{Decoder, Encoder, NodeCodec};
use crate::once::Shared;
use crate::streaming::{extension, plan_of};

type Plan = Arc<dyn ExecutionPlan>;

/// Marks the aggregations that occur more than once.
pub(super) fn marked(plan: LogicalPlan) -> Result<LogicalPlan> {
    let (mut seen, mut repeated, mut has_marks) = (Vec::new(), Vec::new(), false);
    let end = plan.apply_with_subqueries(|node| match node {
        // Each iteration has other rows.
        LogicalPlan::RecursiveQuery(_) => Ok(TreeNodeRecursion::Stop),
        LogicalPlan::Aggregate(aggregate) if position(&seen, aggregate).is_some() => {
            repeated.push(aggregate.clone());
            Ok(TreeNodeRecursion::Jump)
        }
        LogicalPlan::Aggregate(aggregate) => {
            seen.push(aggregate.clone());
            Ok(TreeNodeRecursion::Continue)
        }
        other => {
            has_marks |= extension::<Shared>(other).is_some();
            Ok(TreeNodeRecursion::Continue)
        }
    })?;
    let plan = if has_marks { with_equal_inputs(plan, repeated.len())? } else { plan };
    if end == TreeNodeRecursion::Stop || repeated.is_empty() {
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
        Some(number) => Ok(Transformed::yes(plan_of(Shared { input, number: number as u64 }))),
        None => Ok(Transformed::no(input)),
    };
    plan.transform_down_up_with_subqueries(compare, mark).data()
}

/// Numbers the marks that the plan came with, from `first`. All of one number get the input of the first, because their
/// own may have been given other seeds.
fn with_equal_inputs(plan: LogicalPlan, first: usize) -> Result<LogicalPlan> {
    let mut known: Vec<Shared> = Vec::new();
    let renumbered = |node: LogicalPlan| {
        let Some(Shared { input, number }) = extension(&node) else { return Ok(Transformed::no(node)) };
        // A hidden column may have been added to one of them.
        let is_same = |it: &Shared| it.number == *number && it.input.schema().columns() == input.schema().columns();
        let index = known.iter().position(is_same).unwrap_or(known.len());
        if index == known.len() {
            known.push(Shared { input: input.clone(), number: *number });
        }
        Ok(Transformed::yes(plan_of(Shared { input: known[index].input.clone(), number: (first + index) as u64 })))
    };
    plan.transform_down_with_subqueries(renumbered).data()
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
    let end = LogicalPlan::Aggregate(aggregate.clone()).apply_with_subqueries(|node| {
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

/// Of the operators with one number, the first that is read runs its input and stores the rows for all.
pub(super) struct SharedExec {
    input: Plan,
    number: u64,
    rows: Rows,
    pending: OnceLock<PendingRows>,
    properties: Arc<PlanProperties>,
}

impl SharedExec {
    fn above(input: Plan, number: u64, rows: Rows) -> Plan {
        // The rows may come from an input that is partitioned and ordered differently.
        let properties = PlanProperties::new(
            EquivalenceProperties::new(input.schema()),
            Partitioning::UnknownPartitioning(input.output_partitioning().partition_count()),
            EmissionType::Final,
            input.boundedness(),
        );
        Arc::new(Self { input, number, rows, pending: OnceLock::new(), properties: Arc::new(properties) })
    }
}

impl fmt::Debug for SharedExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SharedExec: {}", self.number)
    }
}

impl DisplayAs for SharedExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl ExecutionPlan for SharedExec {
    fn name(&self) -> &str {
        "SharedExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        Ok(Self::above(children.swap_remove(0), self.number, Arc::clone(&self.rows)))
    }

    /// A plan that runs again must not see the stored rows, and shares nothing.
    fn reset_state(self: Arc<Self>) -> Result<Plan> {
        Ok(Arc::clone(&self.input))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let fill = || PendingRows::new(filled(&self.rows, Arc::clone(&self.input), self.schema(), true, context));
        Ok(self.pending.get_or_init(fill).read(
            self.schema(),
            partition,
            self.properties.partitioning.partition_count(),
        ))
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        Ok(Arc::clone(&inputs[0]))
    }
}

/// Is equal for the operators of a plan that share their rows; none for other operators.
pub fn shared_id(node: &Plan) -> Option<usize> {
    node.downcast_ref::<SharedExec>().map(|shared| Arc::as_ptr(&shared.rows).addr())
}

impl NodeCodec for SharedExec {
    type Node = Self;
    type Spec = ();

    fn encode(_: &Self, _: &Encoder<'_>) -> Result<Self::Spec> {
        Ok(())
    }

    fn decode((): Self::Spec, mut inputs: Vec<Plan>, _: &Decoder<'_>) -> Result<Plan> {
        // Its input has become a stage whose rows are stored.
        Ok(inputs.swap_remove(0))
    }
}
