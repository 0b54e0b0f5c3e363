//! What a stateful operator implements, and what it is given for a micro-batch.

use std::sync::Arc;

use andiron_execution::physical::{execute_in_order, used_bytes};
use andiron_execution::streaming::event_time_delay;
use andiron_state::{OperatorSpec, Table};
use andiron_streaming::progress::StateOperatorProgress;
use andiron_values::{Exception, SparkError};
use arrow::array::{Array as _, ArrayRef, AsArray as _, Int64Array, RecordBatch};
use arrow::buffer::NullBuffer;
use arrow::compute::filter_record_batch;
use arrow::datatypes::TimestampMicrosecondType;
use datafusion::common::{DFSchema, Result as DataFusionResult};
use datafusion::execution::memory_pool::MemoryReservation;
use datafusion::execution::{SendableRecordBatchStream, SessionState, TaskContext};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::ExecutionPlan;
use futures::TryStreamExt as _;
use futures::future::BoxFuture;

use crate::batch_tables::BatchTables;
use crate::subplan::Subplan;

/// A plan node that keeps state. Its data is in the tables of the [`Context`].
pub(crate) trait Operator: Send + Sync {
    fn spec(&self) -> Result<OperatorSpec, SparkError>;

    /// For each table of the spec, the names of its keys and values, as the reader `statestore` shows them. Columns of
    /// the plan have their internal names.
    fn column_names(&self) -> Vec<Vec<String>> {
        Vec::new()
    }

    /// The aggregation whose states the first table holds, if there is one.
    fn aggregation(&self) -> Option<&Aggregate> {
        None
    }

    /// What the operator reads of one of the node's inputs.
    fn input(&self, plan: LogicalPlan) -> DataFusionResult<LogicalPlan> {
        Ok(plan)
    }

    /// Whether it emits rows only in response to rows, so that a batch can run in several steps of which the last evicts.
    fn supports_real_time(&self) -> bool {
        false
    }

    /// Whether it has effects besides its state and its output.
    fn has_side_effects(&self) -> bool {
        false
    }

    /// Runs one batch over the results of [`Operator::input`].
    fn run<'a>(&'a self, inputs: &'a [Subplan], context: Context<'a>) -> BoxFuture<'a, Result<Output, SparkError>>;

    /// Whether a rising watermark calls for a batch without data.
    fn uses_watermark(&self) -> bool;

    /// Why the state grows without a bound, if it does.
    fn why_unbounded(&self) -> Option<&'static str> {
        None
    }

    /// Whether the following operators get a watermark through this one.
    fn passes_watermark(&self) -> bool {
        true
    }

    /// The watermark that the following operators get.
    fn output_watermark_ms(&self, input_ms: i64) -> i64 {
        input_ms
    }
}

pub(crate) struct Context<'a> {
    pub executor: &'a Executor<'a>,
    /// In the order of the operator's spec.
    pub tables: &'a mut [Table],
    /// Rows with an event time up to this one are late.
    pub late_us: i64,
    /// State that expires up to this time is evicted.
    pub eviction_us: i64,
    /// The processing time of the batch.
    pub batch_ms: i64,
}

#[derive(Default)]
pub(crate) struct Output {
    /// The node's columns, by position.
    pub batches: Vec<RecordBatch>,
    pub progress: StateOperatorProgress,
    /// The processing time at which the operator has work, even if no data arrives.
    pub due_ms: Option<i64>,
}

/// Runs the stateless parts of a batch's plan.
pub(crate) struct Executor<'a> {
    pub session: &'a SessionState,
    pub task_context: &'a Arc<TaskContext>,
    pub tables: &'a BatchTables,
    /// Counts the rows that the batch holds in memory.
    pub reservation: &'a MemoryReservation,
}

impl Executor<'_> {
    /// The rows of an input, partition after partition.
    pub async fn stream(&self, input: &Subplan) -> Result<SendableRecordBatchStream, SparkError> {
        self.execute(input.physical_plan(self.tables, self.session).await?)
    }

    pub fn execute(&self, plan: Arc<dyn ExecutionPlan>) -> Result<SendableRecordBatchStream, SparkError> {
        Ok(execute_in_order(plan, Arc::clone(self.task_context))?)
    }

    pub async fn collect_stream(&self, mut rows: SendableRecordBatchStream) -> Result<Vec<RecordBatch>, SparkError> {
        let mut batches = Vec::new();
        while let Some(batch) = rows.try_next().await? {
            self.reserve(&batch)?;
            batches.push(batch);
        }
        Ok(batches)
    }

    /// Counts rows against the memory limit until the micro-batch ends.
    pub fn reserve(&self, batch: &RecordBatch) -> Result<(), SparkError> {
        Ok(self.reservation.try_grow(used_bytes(batch))?)
    }

    pub fn compile(&self, expr: &Expr, schema: &DFSchema) -> Result<Arc<dyn PhysicalExpr>, SparkError> {
        let expr = andiron_functions::scalar::compiled::lazy(expr.clone(), schema)?;
        Ok(self.session.create_physical_expr(expr, schema)?)
    }
}

/// The only input or table of an operator.
pub(crate) fn only<T>(all: impl IntoIterator<Item = T>) -> Result<T, SparkError> {
    all.into_iter().next().ok_or_else(|| SparkError::internal("a stateful operator lacks its input or table"))
}

/// Looks up keys that have positions. Returns the positions of those that the table has, and the columns of their values.
pub(crate) fn stored_values<'k>(
    table: &Table,
    keys: impl IntoIterator<Item = (usize, &'k [u8])>,
) -> Result<(Vec<usize>, Vec<ArrayRef>), SparkError> {
    let (mut positions, mut values) = (Vec::new(), Vec::new());
    for (position, key) in keys {
        if let Some(entry) = table.get(key)? {
            positions.push(position);
            values.push(entry.value);
        }
    }
    Ok((positions, table.value_codec().decode(values)?))
}

/// The microseconds of a timestamp, or of a window's end.
pub(crate) fn event_times(column: &ArrayRef) -> Result<Int64Array, SparkError> {
    let times = column.as_struct_opt().and_then(|window| window.columns().get(1)).unwrap_or(column);
    let times = times.as_primitive_opt::<TimestampMicrosecondType>();
    let times = times.ok_or_else(|| SparkError::internal("an event time is neither a timestamp nor a window"))?;
    Ok(Int64Array::new(times.values().clone(), NullBuffer::union(column.nulls(), times.nulls())))
}

/// The rows whose event time in a column is null or after `late_us`, and the number of the others.
pub(crate) fn without_late_rows(
    batch: &RecordBatch,
    column: usize,
    late_us: i64,
) -> Result<(RecordBatch, i64), SparkError> {
    let times = event_times(batch.column(column))?;
    let is_timely: Vec<bool> = times.iter().map(|us| us.is_none_or(|us| us > late_us)).collect();
    let timely = filter_record_batch(batch, &is_timely.into())?;
    let late = batch.num_rows() - timely.num_rows();
    Ok((timely, late as i64))
}

/// The event time among the first `count` columns of a plan: its index, and its watermark's delay in milliseconds.
pub(crate) fn event_time_column(plan: &LogicalPlan, count: usize) -> Result<Option<(usize, i64)>, SparkError> {
    let fields = plan.schema().fields().iter().take(count).enumerate();
    let mut found = fields.filter_map(|(index, field)| Some((index, event_time_delay(plan, field.name())?)));
    let first = found.next();
    if found.next().is_some() {
        return Err(analysis_error(
            "More than one event time columns are available. Please ensure there is at most one event time column per stream.",
        ));
    }
    Ok(first)
}

pub(crate) fn analysis_error(message: &str) -> SparkError {
    SparkError::plain(Exception::Analysis, message)
}
