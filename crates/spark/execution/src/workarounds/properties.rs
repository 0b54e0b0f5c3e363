//! Hides constant and equal columns where DataFusion draws wrong conclusions from them.
//!
//! - It assumes that a column that is constant below an outer join is constant above it, although the join adds nulls. It
//!   would then drop the column from the keys of sorts and windows.
//! - It moves the sort of a window below a join or union, drops such columns from its keys, and then rejects its own plan.
//!   The cases are in `random.txt` of the golden corpus.
//! - It drops the repartitioning below a window whose keys are constant, and then rejects its own plan.

use std::fmt;
use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNode as _, TreeNodeRecursion};
use datafusion::common::{Result, Statistics};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, StatisticsArgs,
    replace_children_if_necessary,
};

use crate::codec::{Decoder, Encoder, NodeCodec};

type Plan = Arc<dyn ExecutionPlan>;

/// Must run before the rules that add and remove sorts.
#[derive(Debug)]
pub(crate) struct HideProperties;

impl PhysicalOptimizerRule for HideProperties {
    fn optimize(&self, plan: Plan, _config: &ConfigOptions) -> Result<Plan> {
        plan.transform_up(|step| {
            if window_keys(&step).is_some_and(|keys| misleads_window(step.children()[0], keys)) {
                let input = NoPropertiesExec::above(Arc::clone(step.children()[0]));
                return replace_children_if_necessary(step, vec![input]).map(Transformed::yes);
            }

            let is_outer = step.downcast_ref::<HashJoinExec>().is_some_and(|join| join.join_type().is_outer())
                || step.downcast_ref::<NestedLoopJoinExec>().is_some_and(|join| join.join_type().is_outer());
            Ok(if is_outer { Transformed::yes(NoPropertiesExec::above(step)) } else { Transformed::no(step) })
        })
        .data()
    }

    fn name(&self) -> &str {
        "HideProperties"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn window_keys(plan: &Plan) -> Option<&[Arc<dyn PhysicalExpr>]> {
    let bounded = plan.downcast_ref::<BoundedWindowAggExec>().map(BoundedWindowAggExec::window_expr);
    let calls = bounded.or_else(|| plan.downcast_ref::<WindowAggExec>().map(WindowAggExec::window_expr))?;
    Some(calls.first()?.partition_by())
}

fn misleads_window(input: &Plan, keys: &[Arc<dyn PhysicalExpr>]) -> bool {
    let is_constant = |key| input.properties().eq_properties.is_expr_constant(key).is_some();
    is_join_or_union(input) || (!keys.is_empty() && keys.iter().all(is_constant))
}

fn is_join_or_union(mut plan: &Plan) -> bool {
    while plan.is::<ProjectionExec>() || plan.is::<FilterExec>() {
        plan = plan.children()[0];
    }
    plan.is::<HashJoinExec>() || plan.is::<UnionExec>()
}

/// Passes rows through, without any properties about constant, equal or sorted columns.
#[derive(Debug)]
pub(crate) struct NoPropertiesExec {
    input: Plan,
    properties: Arc<PlanProperties>,
}

impl NoPropertiesExec {
    fn above(input: Plan) -> Plan {
        let properties =
            PlanProperties::clone(input.properties()).with_eq_properties(EquivalenceProperties::new(input.schema()));
        Arc::new(Self { input, properties: Arc::new(properties) })
    }
}

impl DisplayAs for NoPropertiesExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for NoPropertiesExec {
    fn name(&self) -> &str {
        "NoPropertiesExec"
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
        Ok(Self::above(children.swap_remove(0)))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        Ok(Arc::clone(&inputs[0]))
    }
}

impl NodeCodec for NoPropertiesExec {
    type Node = Self;
    type Spec = ();

    fn encode(_: &Self, _: &Encoder<'_>) -> Result<Self::Spec> {
        Ok(())
    }

    fn decode((): Self::Spec, mut inputs: Vec<Plan>, _: &Decoder<'_>) -> Result<Plan> {
        Ok(Self::above(inputs.swap_remove(0)))
    }
}
