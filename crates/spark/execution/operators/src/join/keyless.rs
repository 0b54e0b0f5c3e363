//! A join without equal keys. DataFusion's nested loop runs only the inner and right joins that must test all pairs of
//! rows. For other types it would not stop at the first match, or would not spill correctly with several partitions. Its
//! cross join never spills, so it runs only with a small build side.

use std::fmt;
use std::sync::Arc;

use datafusion_common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion_common::{JoinType, Result};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_plan::joins::{CrossJoinExec, NestedLoopJoinExec};
use datafusion_physical_plan::metrics::{ExecutionPlanMetricsSet, MetricsSet};
use datafusion_physical_plan::statistics::{StatisticsArgs, StatisticsContext};
use datafusion_physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, replace_children_if_necessary,
};

use super::broadcast::Broadcast;
use super::definition::{Expression, Join, tests_existence};
use super::grace::Work;
use super::inequalities::Inequalities;
use crate::codec::Plan;

/// A nested loop over so few pairs costs nothing.
const LOOP_PAIRS_MAX: usize = 4096;

/// The build side of a cross join fits in memory with so few rows.
const CROSS_ROWS_MAX: usize = 64;

pub(crate) struct KeylessJoinExec {
    pub(crate) nested_loop: Plan,
    join: Arc<Join>,
    broadcast: Broadcast,
    metrics: ExecutionPlanMetricsSet,
}

fn known_rows(plan: &Plan) -> Option<usize> {
    StatisticsContext::new().compute(plan.as_ref(), &StatisticsArgs::new()).ok()?.num_rows.get_value().copied()
}

fn skips_pairs(join: &NestedLoopJoinExec) -> bool {
    tests_existence(*join.join_type()) || join.filter().and_then(Inequalities::of).is_some()
}

/// The join, if [`KeylessJoinExec`] is to run it.
fn replaced(plan: &Plan) -> Option<&NestedLoopJoinExec> {
    plan.downcast_ref::<NestedLoopJoinExec>().filter(|join| {
        let pairs = || Some(known_rows(join.left())?.saturating_mul(known_rows(join.right())?));
        (skips_pairs(join) || matches!(join.join_type(), JoinType::Left | JoinType::Full))
            && pairs().is_none_or(|pairs| pairs > LOOP_PAIRS_MAX)
    })
}

/// Makes the right input the build side of a join that skips pairs, as in Spark, unless only the left is of known size.
/// DataFusion swaps the sides again if it finds the left smaller.
pub fn building_right(plan: Plan) -> Result<Transformed<Plan>> {
    match replaced(&plan).filter(|join| skips_pairs(join)) {
        Some(join) if known_rows(join.left()).is_none() || known_rows(join.right()).is_some() => {
            join.swap_inputs().map(Transformed::yes)
        }
        _ => Ok(Transformed::no(plan)),
    }
}

impl KeylessJoinExec {
    pub(crate) fn replace(plan: Plan) -> Result<Transformed<Plan>> {
        let is_large = |join: &&CrossJoinExec| known_rows(join.left()).is_none_or(|rows| rows > CROSS_ROWS_MAX);
        let cross = || plan.downcast_ref().filter(is_large).map(Join::cross);
        let Some(join) = replaced(&plan).map(Join::without_keys).or_else(cross) else {
            return Ok(Transformed::no(plan));
        };
        let (broadcast, metrics) = Default::default();
        Ok(Transformed::yes(Arc::new(Self { nested_loop: plan, join: Arc::new(join), broadcast, metrics })))
    }
}

impl fmt::Debug for KeylessJoinExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl DisplayAs for KeylessJoinExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self.join.inequalities {
            Some(_) => "RangeJoinExec",
            None if self.join.is_cross() => "SpillingCrossJoinExec",
            None => "SpillingNestedLoopJoinExec",
        };
        write!(f, "{name}: join_type={:?}", self.join.kind)?;
        self.join.filter.iter().try_for_each(|filter| write!(f, ", filter={}", filter.expression()))
    }
}

impl ExecutionPlan for KeylessJoinExec {
    fn name(&self) -> &str {
        "KeylessJoinExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.nested_loop.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.nested_loop.children()
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Expression) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.nested_loop.apply_expressions(f)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        let nested_loop = replace_children_if_necessary(Arc::clone(&self.nested_loop), children)?;
        let (broadcast, metrics) = Default::default();
        Ok(Arc::new(Self { nested_loop, join: Arc::clone(&self.join), broadcast, metrics }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (work, inputs) = (Work::new(Arc::clone(&self.join), context, &self.metrics, partition), self.children());
        Ok(work.result(self.broadcast.joined(Arc::clone(&work), [inputs[0], inputs[1]], &[], partition, true)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
