//! Passes rows through, without any properties about constant, equal or sorted columns.

use std::fmt;
use std::sync::{Arc, OnceLock};

use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_common::{Result, Statistics};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion_physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, StatisticsArgs,
};

use crate::codec::{Decoder, Encoder, NodeCodec};

type Plan = Arc<dyn ExecutionPlan>;

#[derive(Debug)]
pub struct NoPropertiesExec {
    input: Plan,
    properties: Arc<PlanProperties>,
    /// Those of all partitions. The planner asks for them once for each operator above.
    statistics: OnceLock<Arc<Statistics>>,
}

impl NoPropertiesExec {
    pub fn above(input: Plan) -> Plan {
        let properties =
            PlanProperties::clone(input.properties()).with_eq_properties(EquivalenceProperties::new(input.schema()));
        Arc::new(Self { input, properties: Arc::new(properties), statistics: OnceLock::new() })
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
        let is_known = partition.is_none() && self.statistics.get().is_some();
        vec![if is_known { ChildStats::Skip } else { ChildStats::At(partition) }]
    }

    fn statistics_from_inputs(&self, inputs: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        let of_input = || Arc::clone(&inputs[0]);
        Ok(if args.partition().is_some() { of_input() } else { Arc::clone(self.statistics.get_or_init(of_input)) })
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
