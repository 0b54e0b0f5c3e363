//! Memory accounting for operators that buffer their entire input. DataFusion's `WindowAggExec` reserves no memory for
//! it.

use std::fmt;
use std::sync::Arc;

use datafusion_common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion_common::utils::memory::RecordBatchMemoryCounter;
use datafusion_common::{DataFusionError, Result as DataFusionResult};
use datafusion_execution::memory_pool::MemoryConsumer;
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::windows::WindowAggExec;
use datafusion_physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, replace_children_if_necessary,
};
use futures::StreamExt;

/// Reserves memory for every batch that passes through, until the stream is dropped.
#[derive(Debug)]
pub(crate) struct HeldRowsExec {
    input: Arc<dyn ExecutionPlan>,
}

impl HeldRowsExec {
    /// Inserts this operator below a `WindowAggExec`.
    pub(crate) fn below(plan: Arc<dyn ExecutionPlan>) -> DataFusionResult<Transformed<Arc<dyn ExecutionPlan>>> {
        if !plan.is::<WindowAggExec>() {
            return Ok(Transformed::no(plan));
        }
        let children = plan.children().into_iter();
        let children = children.map(|child| Arc::new(Self { input: Arc::clone(child) }) as Arc<dyn ExecutionPlan>);
        let children = children.collect();
        Ok(Transformed::yes(replace_children_if_necessary(plan, children)?))
    }
}

impl DisplayAs for HeldRowsExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HeldRowsExec")
    }
}

impl ExecutionPlan for HeldRowsExec {
    fn name(&self) -> &str {
        "HeldRowsExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DataFusionResult<TreeNodeRecursion>,
    ) -> DataFusionResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self { input: children.swap_remove(0) }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        let reservation = MemoryConsumer::new(format!("HeldRowsExec[{partition}]")).register(context.memory_pool());
        let rows = self.input.execute(partition, context)?;
        let mut counter = RecordBatchMemoryCounter::new();
        let counted = rows.map(move |batch| {
            let batch = batch?;
            reservation.try_grow(counter.count_batch(&batch))?;
            Ok::<_, DataFusionError>(batch)
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), counted)))
    }
}
