//! Record batches that do not fit into memory.

use std::fmt;
use std::sync::Arc;

use andiron_connector_api::connector::ConnectorSession;
use andiron_values::SparkError;
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::catalog::TableProvider;
use datafusion::catalog::streaming::StreamingTable;
use datafusion::execution::spill_file::SpillFile;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::SpillManager;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, SpillMetrics};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use futures::TryStreamExt as _;
use futures::stream::BoxStream;

/// Rows in a spill file, which is deleted when this is dropped.
pub(crate) struct Spilled {
    schema: SchemaRef,
    manager: SpillManager,
    file: Arc<dyn SpillFile>,
}

impl Spilled {
    /// There must be at least one batch.
    pub(crate) async fn write(
        session: &dyn ConnectorSession,
        schema: SchemaRef,
        mut rows: BoxStream<'_, Result<RecordBatch, SparkError>>,
    ) -> Result<Self, SparkError> {
        let metrics = SpillMetrics::new(&ExecutionPlanMetricsSet::new(), 0);
        let manager = SpillManager::new(session.context().runtime_env(), metrics, Arc::clone(&schema));
        let mut file = manager.create_in_progress_file("storing the source of a MERGE")?;
        while let Some(batch) = rows.try_next().await? {
            file.append_batch(&batch)?;
        }

        let file = file.finish()?.ok_or_else(|| SparkError::internal("the spill file of a MERGE's source is empty"))?;
        Ok(Self { schema, manager, file })
    }

    /// Returns the batches as they were written.
    pub(crate) fn read(&self) -> SendableRecordBatchStream {
        let opened = self.manager.read_spill_as_stream(Arc::clone(&self.file), None);
        let batches = futures::stream::iter([opened]).try_flatten();
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches))
    }

    pub(crate) fn into_table(self) -> Result<Arc<dyn TableProvider>, SparkError> {
        Ok(Arc::new(StreamingTable::try_new(Arc::clone(&self.schema), vec![Arc::new(self)])?))
    }
}

impl fmt::Debug for Spilled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Spilled").field("schema", &self.schema).finish_non_exhaustive()
    }
}

impl PartitionStream for Spilled {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _context: Arc<TaskContext>) -> SendableRecordBatchStream {
        self.read()
    }
}
