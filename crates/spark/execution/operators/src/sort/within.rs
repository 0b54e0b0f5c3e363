//! `sortWithinPartitions`.

use std::fmt;
use std::sync::Arc;

use datafusion_common::Result as DataFusionResult;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion_physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};

use super::sorted;
use crate::codec::{Blob, Decoder, Encoder, NodeCodec, Plan};

/// Sorts each partition. The planner takes DataFusion's own sort for one of all rows.
#[derive(Debug)]
pub struct SortWithinExec {
    order: LexOrdering,
    input: Arc<dyn ExecutionPlan>,
}

impl SortWithinExec {
    pub fn above(order: Vec<PhysicalSortExpr>, input: Plan) -> Plan {
        match LexOrdering::new(order) {
            Some(order) => Arc::new(Self { order, input }),
            None => input,
        }
    }
}

impl DisplayAs for SortWithinExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SortWithinExec: [{}]", self.order)
    }
}

impl ExecutionPlan for SortWithinExec {
    fn name(&self) -> &str {
        "SortWithinExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        // Do not advertise the ordering, so that no parent relies on it.
        self.input.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DataFusionResult<TreeNodeRecursion>,
    ) -> DataFusionResult<TreeNodeRecursion> {
        datafusion_physical_plan::apply_expression_roots(self.order.iter().map(|sort| &sort.expr), f)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self { order: self.order.clone(), input: children.swap_remove(0) }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        let rows = self.input.execute(partition, Arc::clone(&context))?;
        Ok(sorted(rows, self.order.clone(), context))
    }
}

impl NodeCodec for SortWithinExec {
    type Node = Self;
    type Spec = Blob;

    fn encode(node: &Self, encoder: &Encoder<'_>) -> DataFusionResult<Self::Spec> {
        encoder.order(&node.order)
    }

    fn decode(order: Self::Spec, mut inputs: Vec<Plan>, decoder: &Decoder<'_>) -> DataFusionResult<Plan> {
        let input = inputs.swap_remove(0);
        Ok(Self::above(decoder.order(order, &input.schema())?, input))
    }
}
