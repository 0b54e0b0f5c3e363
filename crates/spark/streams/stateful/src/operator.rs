//! What a stateful operator implements, and what it is given for a micro-batch.

use std::any::Any;
use std::sync::Arc;

use andiron_operators::codec::Plan;
use andiron_operators::{execute_in_order, used_bytes};
use andiron_planner::cluster;
use andiron_planner::streaming::event_time_delay;
use andiron_state::{OperatorSpec, ShardKeys, Table};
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
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::displayable;
use futures::TryStreamExt as _;
use futures::future::BoxFuture;
use futures::stream::Fuse;
use serde::{Deserialize, Serialize};

use crate::batch_tables::BatchTables;
use crate::subplan::Subplan;

/// Input is collected up to this size before its keys are looked up, so that each bucket of the state gets many.
const COLLECTED_BYTES: usize = 8 << 20;

/// A plan node that keeps state. Its data is in the tables of the [`Context`].
pub(crate) trait Operator: Any + Send + Sync {
    fn spec(&self) -> Result<OperatorSpec, SparkError>;

    /// For each table of the spec, the names of its keys and values, as the reader `statestore` shows them. Columns of
    /// the plan have their internal names.
    fn column_names(&self) -> Vec<Vec<String>> {
        Vec::new()
    }

    /// The aggregation whose states the first table holds, if there is one.
    fn aggregation(&self) -> Option<PlannedAggregation<'_>> {
        None
    }

    /// What the leading keys of the first table are, over the columns of the inputs.
    fn keys(&self) -> Vec<Expr> {
        Vec::new()
    }

    /// The key at whose event time the rows of the first table expire.
    fn time_key(&self) -> Option<usize> {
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

    /// The keys by which the state can be divided among workers, or why it cannot.
    fn shard_keys(&self) -> Result<ShardKeys, &'static str>;

    /// What is sent to the shards of the input with this index.
    fn keyed(&self, _input: usize, _rows: Plan, _executor: &Executor<'_>) -> Result<Keyed, SparkError> {
        Err(SparkError::internal("an operator without keys has shards"))
    }

    /// Runs one batch over the results of [`Operator::input`].
    fn run<'a>(&'a self, inputs: &'a [Input<'a>], context: Context<'a>) -> BoxFuture<'a, Result<Output, SparkError>>;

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

/// A plan's aggregation, and each of its functions with the number of its state columns.
pub(crate) type PlannedAggregation<'a> = (&'a Aggregate, Vec<(&'a AggregateFunctionExpr, usize)>);

/// The rows that an operator reads in a batch.
pub(crate) enum Input<'a> {
    Whole(&'a Subplan, &'a BatchTables),
    /// The rows of [`Operator::keyed`] that belong to one shard.
    Shard(Plan),
}

/// Rows, and their values for [`Operator::shard_keys`].
pub(crate) struct Keyed {
    pub rows: Plan,
    pub keys: Vec<Arc<dyn PhysicalExpr>>,
}

impl Keyed {
    pub fn by_columns(rows: Plan, columns: impl IntoIterator<Item = usize>) -> Self {
        let schema = rows.schema();
        let column = |index| Arc::new(Column::new(schema.field(index).name(), index)) as _;
        Self { rows, keys: columns.into_iter().map(column).collect() }
    }
}

pub(crate) const NO_KEYS: &str = "its state has no keys";

/// The [`ShardKeys`] of tables that all begin with the same keys.
pub(crate) fn leading_keys(keys: usize, tables: usize) -> Result<ShardKeys, &'static str> {
    if keys == 0 { Err(NO_KEYS) } else { Ok(vec![(0..keys).collect(); tables]) }
}

/// The size of an operator's state.
#[derive(Default, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct StateSize {
    pub memory_bytes: u64,
    pub spilled_bytes: u64,
}

impl StateSize {
    pub fn of(tables: &[Table]) -> Self {
        let memory_bytes = tables.iter().map(|table| table.memory_bytes() as u64).sum();
        Self { memory_bytes, spilled_bytes: tables.iter().map(Table::spilled_bytes).sum() }
    }

    pub fn bytes(self) -> u64 {
        self.memory_bytes + self.spilled_bytes
    }
}

/// The times of a [`Context`].
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Times {
    pub late_us: i64,
    pub eviction_us: i64,
    pub batch_ms: i64,
}

impl Times {
    pub fn context<'a>(self, executor: &'a Executor<'a>, tables: &'a mut [Table]) -> Context<'a> {
        let Self { late_us, eviction_us, batch_ms } = self;
        Context { executor, tables, late_us, eviction_us, batch_ms }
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
    /// Counts the rows that the batch holds in memory.
    pub reservation: &'a MemoryReservation,
}

impl Executor<'_> {
    /// The rows of an input, partition after partition.
    pub async fn stream(&self, input: &Input<'_>) -> Result<SendableRecordBatchStream, SparkError> {
        self.stream_through(input, Ok).await
    }

    /// Like [`Self::stream`], with operators on top that run where the input does. The rows of a shard have passed them
    /// in [`Operator::keyed`].
    pub async fn stream_through(
        &self,
        input: &Input<'_>,
        extend: impl FnOnce(Plan) -> Result<Plan, SparkError>,
    ) -> Result<SendableRecordBatchStream, SparkError> {
        let plan = match input {
            Input::Shard(plan) => Arc::clone(plan),
            Input::Whole(subplan, tables) => {
                let plan = extend(subplan.physical_plan(tables, self.session).await?)?;
                let plan = cluster::extended(plan, self.session.config())?;
                if tables.cluster().is_some_and(|cluster| tables.is_large() || cluster.is_distributed(&plan)) {
                    tables.explain(displayable(&*plan).indent(false));
                }
                plan
            }
        };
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

/// The next batches of a stream, up to [`COLLECTED_BYTES`]; none at its end.
pub(crate) async fn collect_some(
    rows: &mut Fuse<SendableRecordBatchStream>,
) -> Result<Option<Vec<RecordBatch>>, SparkError> {
    let (mut batches, mut bytes) = (Vec::new(), 0);
    while bytes < COLLECTED_BYTES
        && let Some(batch) = rows.try_next().await?
    {
        // A row's position and its flag take memory even if its columns take none.
        bytes += used_bytes(&batch) + batch.num_rows() * size_of::<usize>();
        batches.push(batch);
    }
    Ok((!batches.is_empty()).then_some(batches))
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
    if found.next().is_some() { Err(several_event_times()) } else { Ok(first) }
}

pub(crate) fn several_event_times() -> SparkError {
    analysis_error(
        "More than one event time columns are available. Please ensure there is at most one event time column per stream.",
    )
}

pub(crate) fn analysis_error(message: &str) -> SparkError {
    SparkError::plain(Exception::Analysis, message)
}
