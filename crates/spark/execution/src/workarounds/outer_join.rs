//! DataFusion assumes that a column that is constant below an outer join is constant above it, although the join adds
//! nulls. It would then drop the column from the keys of sorts and windows.

use std::fmt;
use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNode as _, TreeNodeRecursion};
use datafusion::common::{Result, Statistics};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, StatisticsArgs,
};

type Plan = Arc<dyn ExecutionPlan>;

/// Must run before the rules that add and remove sorts.
#[derive(Debug)]
pub(crate) struct OuterJoinRule;

impl PhysicalOptimizerRule for OuterJoinRule {
    fn optimize(&self, plan: Plan, _config: &ConfigOptions) -> Result<Plan> {
        plan.transform_up(|step| {
            let is_outer = step.downcast_ref::<HashJoinExec>().is_some_and(|join| join.join_type().is_outer())
                || step.downcast_ref::<NestedLoopJoinExec>().is_some_and(|join| join.join_type().is_outer());
            Ok(if is_outer { Transformed::yes(OuterJoinOutputExec::above(step)) } else { Transformed::no(step) })
        })
        .data()
    }

    fn name(&self) -> &str {
        "OuterJoinRule"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Passes rows through, without any properties about constant, equal or sorted columns.
#[derive(Debug)]
struct OuterJoinOutputExec {
    input: Plan,
    properties: Arc<PlanProperties>,
}

impl OuterJoinOutputExec {
    fn above(input: Plan) -> Plan {
        let properties =
            PlanProperties::clone(input.properties()).with_eq_properties(EquivalenceProperties::new(input.schema()));
        Arc::new(Self { input, properties: Arc::new(properties) })
    }
}

impl DisplayAs for OuterJoinOutputExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for OuterJoinOutputExec {
    fn name(&self) -> &str {
        "OuterJoinOutputExec"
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
