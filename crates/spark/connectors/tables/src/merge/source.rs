//! The source of a MERGE. It is joined with the table several times and must have the same rows each time, so it is
//! computed once and kept: in memory if it is small, else in a spill file.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use andiron_connector_api::connector::ConnectorSession;
use andiron_planner::Resolved;
use andiron_planner::resolved::BatchStream;
use andiron_values::limits::MERGE_SOURCE_KEPT_BYTES_MAX;
use andiron_values::{SparkError, types};
use arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::TableProvider;
use datafusion::catalog::streaming::StreamingTable;
use datafusion::common::utils::memory::RecordBatchMemoryCounter;
use datafusion::datasource::MemTable;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation};
use datafusion::execution::spill_file::SpillFile;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::SpillManager;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, SpillMetrics};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::PartitionStream;
use futures::{StreamExt, TryStreamExt};

/// The computed source.
pub struct StoredSource {
    pub rows: Resolved,
    pub count: u64,
    _memory: MemoryReservation,
}

/// An empty relation with the source's columns, for analysis before the source is computed.
pub fn without_rows(session: &dyn ConnectorSession, source: &Resolved) -> Result<Resolved, SparkError> {
    with_columns_of(session, Arc::new(MemTable::try_new(numbered(source), vec![Vec::new()])?), source)
}

/// Computes the source.
pub async fn store(session: &dyn ConnectorSession, source: &Resolved) -> Result<StoredSource, SparkError> {
    let schema = numbered(source);
    let pool = Arc::clone(&session.context().runtime_env().memory_pool);
    let memory = MemoryConsumer::new("the source of a MERGE").register(&pool);
    // Leave the rest of the pool to the joins.
    let bytes_max = match pool.memory_limit() {
        MemoryLimit::Finite(bytes) => MERGE_SOURCE_KEPT_BYTES_MAX.min(bytes / 4),
        _ => MERGE_SOURCE_KEPT_BYTES_MAX,
    };

    let renamed = Arc::clone(&schema);
    let count = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&count);
    let rows = session
        .run(source)
        .await?
        .inspect_ok(move |batch| _ = counted.fetch_add(batch.num_rows() as u64, Ordering::Relaxed));
    let mut rows = rows.map(move |batch| types::to_client(&batch?, &renamed)).boxed();
    let (mut batches, mut counter) = (Vec::new(), RecordBatchMemoryCounter::new());
    while let Some(batch) = rows.try_next().await? {
        let bytes = counter.count_batch(&batch);
        batches.push(batch);
        if memory.size() + bytes > bytes_max || memory.try_grow(bytes).is_err() {
            let all = futures::stream::iter(batches.into_iter().map(Ok)).chain(rows).boxed();
            memory.free();
            let table = spilled(session, schema, all).await?;
            return Ok(StoredSource {
                rows: with_columns_of(session, table, source)?,
                count: count.load(Ordering::Relaxed),
                _memory: memory,
            });
        }
    }

    let table = Arc::new(MemTable::try_new(schema, vec![batches])?);
    Ok(StoredSource {
        rows: with_columns_of(session, table, source)?,
        count: count.load(Ordering::Relaxed),
        _memory: memory,
    })
}

/// The source's schema with unique column names.
fn numbered(source: &Resolved) -> SchemaRef {
    let fields = source.plan.schema().fields().iter().enumerate();
    let fields = fields.map(|(index, field)| Field::new(format!("c{index}"), field.data_type().clone(), true));
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

fn with_columns_of(
    session: &dyn ConnectorSession,
    table: Arc<dyn TableProvider>,
    source: &Resolved,
) -> Result<Resolved, SparkError> {
    let mut rows = session.table(table, &[])?;
    for (column, original) in rows.columns.iter_mut().zip(&source.columns) {
        let internal = std::mem::take(&mut column.internal);
        *column = andiron_planner::resolved::OutputColumn { internal, ..original.clone() };
    }
    Ok(rows)
}

async fn spilled(
    session: &dyn ConnectorSession,
    schema: SchemaRef,
    mut rows: BatchStream,
) -> Result<Arc<dyn TableProvider>, SparkError> {
    let metrics = SpillMetrics::new(&ExecutionPlanMetricsSet::new(), 0);
    let manager = SpillManager::new(session.context().runtime_env(), metrics, Arc::clone(&schema));
    let mut file = manager.create_in_progress_file("storing the source of a MERGE")?;
    while let Some(batch) = rows.try_next().await? {
        file.append_batch(&batch)?;
    }

    let file = file.finish()?.ok_or_else(|| SparkError::internal("the spill file of a MERGE's source is empty"))?;
    let rows = Arc::new(Spilled { schema: Arc::clone(&schema), manager, file });
    Ok(Arc::new(StreamingTable::try_new(schema, vec![rows])?))
}

/// Rows in a spill file, which is deleted when this is dropped.
struct Spilled {
    schema: SchemaRef,
    manager: SpillManager,
    file: Arc<dyn SpillFile>,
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
        let opened = self.manager.read_spill_as_stream(Arc::clone(&self.file), None);
        let batches = futures::stream::iter([opened]).try_flatten();
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), batches))
    }
}
