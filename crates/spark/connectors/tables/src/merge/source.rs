//! The source of a MERGE. It is joined with the table several times and must have the same rows each time, so it is
//! computed once and kept: in memory if it is small, else in a spill file.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use andiron_connector_api::connector::ConnectorSession;
use andiron_planner::Resolved;
use andiron_values::limits::MERGE_SOURCE_KEPT_BYTES_MAX;
use andiron_values::{SparkError, types};
use arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::TableProvider;
use datafusion::common::utils::memory::RecordBatchMemoryCounter;
use datafusion::datasource::MemTable;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation};
use futures::{StreamExt, TryStreamExt};

use crate::spilled::Spilled;

/// The computed source.
pub struct StoredSource {
    pub rows: Resolved,
    /// The same rows with [`numbered`] columns.
    pub table: Arc<dyn TableProvider>,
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
    let mut rows = rows.map(move |batch| types::conformed(&batch?, &renamed)).boxed();
    let (mut batches, mut counter) = (Vec::new(), RecordBatchMemoryCounter::new());
    while let Some(batch) = rows.try_next().await? {
        let bytes = counter.count_batch(&batch);
        batches.push(batch);
        if memory.size() + bytes > bytes_max || memory.try_grow(bytes).is_err() {
            let all = futures::stream::iter(batches.into_iter().map(Ok)).chain(rows).boxed();
            memory.free();
            let table = Spilled::write(session, schema, all).await?.into_table()?;
            return Ok(StoredSource {
                rows: with_columns_of(session, Arc::clone(&table), source)?,
                table,
                count: count.load(Ordering::Relaxed),
                _memory: memory,
            });
        }
    }

    let table: Arc<dyn TableProvider> = Arc::new(MemTable::try_new(schema, vec![batches])?);
    Ok(StoredSource {
        rows: with_columns_of(session, Arc::clone(&table), source)?,
        table,
        count: count.load(Ordering::Relaxed),
        _memory: memory,
    })
}

/// The source's schema with unique column names.
pub fn numbered(source: &Resolved) -> SchemaRef {
    let fields = source.plan.schema().fields().iter().enumerate();
    let fields = fields.map(|(index, field)| Field::new(format!("c{index}"), field.data_type().clone(), true));
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

/// Scans a table with [`numbered`] columns under the names of the source.
pub fn with_columns_of(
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
