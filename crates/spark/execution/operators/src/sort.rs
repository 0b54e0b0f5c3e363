//! Sorts that spill.

mod first_rows;
mod keys;
mod runs;
mod within;

use std::fmt;
use std::sync::Arc;

use andiron_values::limits::BATCH_ROWS;
use arrow::array::RecordBatch;
use arrow::compute::BatchCoalescer;
use arrow::datatypes::SchemaRef;
use datafusion_common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion_common::{DataFusionError, Result as DataFusionResult};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::{LexOrdering, PhysicalExpr};
use datafusion_physical_plan::sorts::sort::SortExec;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, replace_children_if_necessary,
};
use futures::StreamExt;

use crate::compact::compact;
use crate::memory::{pool_bytes, sort_batch_bytes};
use crate::operator::lazy;
use first_rows::FirstRows;

pub(crate) use keys::SortKeys;
pub use within::SortWithinExec;

/// Runs in the place of DataFusion's sort, which sorts each batch and merges them.
#[derive(Debug)]
pub(crate) struct LargeSortExec {
    pub(crate) sort: Arc<dyn ExecutionPlan>,
    order: LexOrdering,
    input: Arc<dyn ExecutionPlan>,
    limit: Option<FirstRows>,
}

impl LargeSortExec {
    /// Replaces a sort, after it has passed its dynamic filter to a scan. Other plans are unchanged.
    pub(crate) fn replace(plan: Arc<dyn ExecutionPlan>) -> DataFusionResult<Transformed<Arc<dyn ExecutionPlan>>> {
        let Some(sort) = plan.downcast_ref::<SortExec>() else {
            return Ok(Transformed::no(plan));
        };
        let order = sort.expr().clone();
        let input = Arc::clone(sort.input());
        let limit = sort.fetch().map(|count| FirstRows::new(&plan, count)).transpose()?;
        Ok(Transformed::yes(Arc::new(Self { sort: plan, order, input, limit })))
    }
}

impl DisplayAs for LargeSortExec {
    fn fmt_as(&self, kind: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Large")?;
        self.sort.fmt_as(kind, f)
    }
}

impl ExecutionPlan for LargeSortExec {
    fn name(&self) -> &str {
        "LargeSortExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.sort.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn fetch(&self) -> Option<usize> {
        self.sort.fetch()
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DataFusionResult<TreeNodeRecursion>,
    ) -> DataFusionResult<TreeNodeRecursion> {
        self.sort.apply_expressions(f)
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        Ok(Self::replace(replace_children_if_necessary(Arc::clone(&self.sort), children)?)?.data)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        let rows = self.input.execute(partition, Arc::clone(&context))?;
        match &self.limit {
            Some(first_rows) => first_rows.of(rows, self.order.clone(), partition, context),
            None => Ok(sorted(rows, self.order.clone(), context)),
        }
    }
}

/// Sorts a stream. Rows that do not fit in memory are merged from spill files.
pub(crate) fn sorted(
    mut rows: SendableRecordBatchStream,
    order: LexOrdering,
    context: Arc<TaskContext>,
) -> SendableRecordBatchStream {
    let schema = rows.schema();
    if schema.fields().is_empty() {
        return rows;
    }

    let input_schema = Arc::clone(&schema);
    let result = async move {
        let first = loop {
            match rows.next().await.transpose()? {
                Some(batch) if batch.num_rows() == 0 => {}
                Some(batch) => break batch,
                None => {
                    let empty = RecordBatchStreamAdapter::new(input_schema, futures::stream::empty());
                    return Ok(Box::pin(empty) as SendableRecordBatchStream);
                }
            }
        };

        let batch_rows = batch_rows(&first, &context)?;
        let rows = futures::stream::iter([Ok(first)]).chain(rows).boxed();
        runs::sort(rebatched(rows, input_schema, batch_rows), order, batch_rows, &context).await
    };
    lazy(schema, result)
}

/// The number of rows per batch, estimated from the first batch so that a batch takes a small part of the pool.
fn batch_rows(first: &RecordBatch, context: &TaskContext) -> DataFusionResult<usize> {
    let bytes = sort_batch_bytes(pool_bytes(context.memory_pool().as_ref()));
    let row = compact(first)?.get_array_memory_size().div_ceil(first.num_rows().max(1)).max(1);
    Ok((bytes / row).clamp(1, BATCH_ROWS))
}

type Rows = futures::stream::BoxStream<'static, DataFusionResult<RecordBatch>>;

/// Regroups a stream into batches of `batch_rows` rows.
fn rebatched(rows: Rows, schema: SchemaRef, batch_rows: usize) -> SendableRecordBatchStream {
    let batches = BatchCoalescer::new(Arc::clone(&schema), batch_rows);
    let rows = futures::stream::try_unfold((rows, batches, false), |(mut rows, mut batches, mut ended)| async move {
        loop {
            if let Some(batch) = batches.next_completed_batch() {
                return Ok::<_, DataFusionError>(Some((compact(&batch)?, (rows, batches, ended))));
            }
            if ended {
                return Ok(None);
            }
            match rows.next().await.transpose()? {
                Some(batch) => batches.push_batch(batch)?,
                None => {
                    ended = true;
                    batches.finish_buffered_batch()?;
                }
            }
        }
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}
