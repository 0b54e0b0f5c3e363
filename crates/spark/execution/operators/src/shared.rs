//! Computes the rows once that several parts of a plan read.

use std::fmt;
use std::sync::{Arc, OnceLock};

use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_common::{Result, Statistics};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion_physical_plan::execution_plan::EmissionType;
use datafusion_physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties as _, Partitioning,
    PlanProperties, StatisticsArgs,
};

use crate::codec::{Decoder, Encoder, NodeCodec};
use crate::stored::{PendingRows, Rows, filled};

type Plan = Arc<dyn ExecutionPlan>;

/// Of the operators with one number, the first that is read runs its input and stores the rows for all.
pub struct SharedExec {
    input: Plan,
    number: u64,
    rows: Rows,
    pending: OnceLock<PendingRows>,
    properties: Arc<PlanProperties>,
}

impl SharedExec {
    pub fn above(input: Plan, number: u64, rows: Rows) -> Plan {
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
