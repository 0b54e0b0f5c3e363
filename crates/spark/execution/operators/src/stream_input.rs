//! A stream as the input of an operator.

use std::fmt;
use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use datafusion_catalog::TableProvider;
use datafusion_catalog::streaming::StreamingTable;
use datafusion_common::{DataFusionError, Result as DataFusionResult};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_plan::ExecutionPlan;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::streaming::PartitionStream;
use parking_lot::Mutex;

use crate::operator::{Exec, Operator};

/// Wraps an open stream as the input of an operator, which may execute it only once.
pub struct StreamInput {
    schema: SchemaRef,
    rows: Mutex<Option<SendableRecordBatchStream>>,
}

impl StreamInput {
    /// An input that claims the order and the other properties of `plan`.
    pub(crate) fn in_place_of(
        plan: &Arc<dyn ExecutionPlan>,
        rows: SendableRecordBatchStream,
    ) -> Arc<dyn ExecutionPlan> {
        Self { schema: rows.schema(), rows: Mutex::new(Some(rows)) }
            .into_plan(Vec::new(), Arc::clone(plan.properties()))
    }

    pub fn table(rows: SendableRecordBatchStream) -> DataFusionResult<Arc<dyn TableProvider>> {
        let input = Arc::new(Self { schema: rows.schema(), rows: Mutex::new(Some(rows)) });
        Ok(Arc::new(StreamingTable::try_new(Arc::clone(&input.schema), vec![input])?))
    }
}

impl Operator for StreamInput {
    const NAME: &'static str = "StreamInputExec";

    fn execute(node: &Exec<Self>, _: usize, context: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        Ok(PartitionStream::execute(node.operator.as_ref(), context))
    }
}

impl fmt::Debug for StreamInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamInput").field("schema", &self.schema).finish_non_exhaustive()
    }
}

impl PartitionStream for StreamInput {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _context: Arc<TaskContext>) -> SendableRecordBatchStream {
        self.rows.lock().take().unwrap_or_else(|| {
            let error = DataFusionError::Internal("a stream input was executed twice".to_owned());
            let failed = futures::stream::once(async { Err(error) });
            Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), failed))
        })
    }
}
