//! Gives the Python functions in the expressions of an operator a task for each partition.

use std::fmt;
use std::sync::Arc;

use andiron_functions::scalar::effects::Effects;
use andiron_python::{CancelGuard, Task};
use andiron_traversal::Traverse as _;
use datafusion_common::Result;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::StreamExt as _;

use crate::concatenate::ahead;

type Plan = Arc<dyn ExecutionPlan>;

/// Whether the expressions of an operator call Python.
pub(crate) fn calls_python(plan: &Plan) -> bool {
    let is_call = |part: &Arc<dyn PhysicalExpr>| {
        let call = part.downcast_ref::<ScalarFunctionExpr>();
        Ok(call.is_some_and(|call| Effects::of(&call.fun().call(Vec::new())).calls_python))
    };
    let found = plan.apply_expressions(&mut |expr| {
        Ok(if expr.exists(is_call)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    matches!(found, Ok(TreeNodeRecursion::Stop))
}

/// Cancels a task when the stream of its results is dropped.
pub(crate) fn guarded(rows: SendableRecordBatchStream, guard: CancelGuard) -> SendableRecordBatchStream {
    let schema = rows.schema();
    let rows = rows.inspect(move |_| {
        let _kept = &guard;
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}

/// Polls its input inside a [`Task`]. A call blocks the poll, so that happens apart from the reader, which can then be
/// dropped at any time.
#[derive(Debug)]
pub(crate) struct PythonTaskExec(pub(crate) Plan);

impl DisplayAs for PythonTaskExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for PythonTaskExec {
    fn name(&self) -> &str {
        "PythonTaskExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.0.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.0]
    }

    fn apply_expressions(
        &self,
        _visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self(children.swap_remove(0))))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (task, guard) = Task::new(partition);
        let mut rows = task.enter(|| self.0.execute(partition, context))?;
        let rows = futures::stream::poll_fn(move |cx| task.enter(|| rows.poll_next_unpin(cx)));
        let rows: SendableRecordBatchStream = Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows));

        // With a budget of one byte, one batch is computed ahead.
        Ok(guarded(ahead(self.schema(), 1, || Ok(rows)), guard))
    }
}
