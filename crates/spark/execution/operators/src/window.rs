//! Computes window functions for many rows at a time, over sorted input. It holds the rows of a partition until the
//! partition ends. DataFusion's operators work a row at a time, and one of them holds all its input.

mod chunk;
mod frames;
mod functions;
mod group_limit;

use std::fmt;
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, make_comparator};
use arrow::compute::SortOptions;
use datafusion_common::Result;
use datafusion_common::tree_node::Transformed;
use datafusion_execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::window::WindowExpr;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::windows::BoundedWindowAggExec;
use datafusion_physical_plan::{InputOrderMode, replace_children_if_necessary};
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};

use crate::codec::{Plan, call_flags, window_calls, window_function};
use crate::compact::compact_column;
use crate::memory::pool_bytes;
use crate::operator::{Exec, Operator, partition_count};
use crate::stream_input::StreamInput;
use crate::used_bytes;
use chunk::{Chunk, group_starts};

pub use group_limit::GroupLimit;

type Call = Arc<dyn WindowExpr>;
type Batches = BoxStream<'static, Result<RecordBatch>>;

/// The estimated bytes of a call's arguments and state for each row.
const CALL_ROW_BYTES: usize = 16;

/// Runs in the place of DataFusion's operator, which it has.
pub(crate) struct Window(pub(crate) Plan);

impl Window {
    /// A window without keys has no sort below it. It stays if DataFusion need not hold its rows.
    pub(crate) fn replace(plan: Plan) -> Result<Transformed<Plan>> {
        let Some(call) = window_calls(&plan).first() else { return Ok(Transformed::no(plan)) };
        let has_keys = !call.partition_by().is_empty() || !call.order_by().is_empty();
        let bounded = plan.downcast_ref::<BoundedWindowAggExec>();
        if bounded.is_some_and(|window| !has_keys || window.input_order_mode != InputOrderMode::Sorted) {
            return Ok(Transformed::no(plan));
        }
        let (input, properties) = (Arc::clone(plan.children()[0]), Arc::clone(plan.properties()));
        Ok(Transformed::yes(Self(plan).into_plan(vec![input], properties)))
    }
}

impl Operator for Window {
    const NAME: &'static str = "WindowExec";

    fn describe(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let call = |call: &Call| format!("{}: {}", call.name(), call.get_window_frame());
        write!(f, ": [{}]", Vec::from_iter(window_calls(&self.0).iter().map(call)).join(", "))
    }

    fn execute(node: &Exec<Self>, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let reader = Reader {
            window: Arc::clone(&node.0),
            input: node.inputs[0].execute(partition, Arc::clone(&context))?.boxed(),
            open: Vec::new(),
            last_keys: None,
            reservation: MemoryConsumer::new(Self::NAME).register(context.memory_pool()),
            context,
        };
        let rows = stream::try_unfold(Some(reader), |reader| async move {
            match reader {
                Some(reader) => reader.next().await.map(Some),
                None => Ok(None),
            }
        });
        // DataFusion's cooperative stream takes from the task's budget before it polls, so a poll through 128 windows would
        // never reach their input.
        let rows = rows.try_flatten().then(|batch| tokio::task::coop::consume_budget().map(|()| batch));
        Ok(Box::pin(RecordBatchStreamAdapter::new(node.0.schema(), rows)))
    }
}

/// Cuts the input into chunks of whole partitions.
struct Reader {
    window: Plan,
    input: Batches,
    /// The rows of the partition that has not ended.
    open: Vec<RecordBatch>,
    /// The partition keys of the last row.
    last_keys: Option<Vec<ArrayRef>>,
    reservation: MemoryReservation,
    context: Arc<TaskContext>,
}

impl Reader {
    /// The output for the next chunk, and the reader if there are more.
    async fn next(mut self) -> Result<(Batches, Option<Self>)> {
        while let Some(batch) = self.input.try_next().await? {
            if batch.num_rows() == 0 {
                continue;
            }
            let starts = self.partition_starts(&batch)?;
            if let Err(error) = self.reserve(&batch) {
                self.open.push(batch);
                return if self.can_stream() { Ok((self.row_by_row()?, None)) } else { Err(error) };
            }
            let Some(&last) = starts.last() else {
                self.open.push(batch);
                continue;
            };

            let mut ended = std::mem::replace(&mut self.open, vec![batch.slice(last, batch.num_rows() - last)]);
            let held: usize = ended.iter().map(RecordBatch::num_rows).sum();
            ended.extend((last > 0).then(|| batch.slice(0, last)));
            let memory = self.reservation.split(self.reservation.size().saturating_sub(self.bytes(&self.open[0])));
            return Ok((self.output(ended, starts.iter().map(|start| held + start).collect(), memory)?, Some(self)));
        }
        let (ended, memory) = (std::mem::take(&mut self.open), self.reservation.take());
        let rows = ended.iter().map(RecordBatch::num_rows).sum();
        Ok((self.output(ended, vec![rows], memory)?, None))
    }

    fn partition_starts(&mut self, batch: &RecordBatch) -> Result<Vec<usize>> {
        let keys = window_calls(&self.window)[0].partition_by().iter();
        let keys = keys.map(|key| key.evaluate(batch)?.into_array(batch.num_rows())).collect::<Result<Vec<_>>>()?;
        let last = self.last_keys.replace(keys.iter().map(|key| key.slice(key.len() - 1, 1)).collect());

        let mut continues = last.is_some();
        for (key, last) in keys.iter().zip(last.iter().flatten()) {
            continues &= make_comparator(key, last, SortOptions::default())?(0, 0).is_eq();
        }
        Ok(group_starts(&keys)?.split_off(usize::from(continues)))
    }

    fn bytes(&self, batch: &RecordBatch) -> usize {
        used_bytes(batch) + batch.num_rows() * window_calls(&self.window).len() * CALL_ROW_BYTES
    }

    /// Whether DataFusion's operator needs only the rows of a frame. Its `lead` with IGNORE NULLS returns wrong rows.
    fn can_stream(&self) -> bool {
        let is_lead = |call: &Call| window_function(call).is_some_and(|function| function.fun().name() == "lead");
        let is_wrong = |call: &Call| is_lead(call) && call_flags(call).is_none_or(|flags| flags.ignore_nulls);
        self.window.is::<BoundedWindowAggExec>() && !window_calls(&self.window).iter().any(is_wrong)
    }

    /// Calls that need not hold their partitions take at most a quarter of the pool for them.
    fn reserve(&self, batch: &RecordBatch) -> Result<()> {
        let share = pool_bytes(self.context.memory_pool().as_ref()) / 4 / partition_count(&self.window);
        if self.can_stream() && self.reservation.size() > share {
            return datafusion_common::resources_err!("a partition of a window has more than {share} bytes");
        }
        self.reservation.try_grow(self.bytes(batch))
    }

    /// Leaves the remaining rows to DataFusion's operator, which holds only those of a frame.
    fn row_by_row(self) -> Result<Batches> {
        let Self { window, input, open, reservation, context, .. } = self;
        let held = stream::iter(open).map(move |batch| {
            reservation.shrink(used_bytes(&batch).min(reservation.size()));
            Ok(batch)
        });
        let original = Arc::clone(window.children()[0]);
        let rows = Box::pin(RecordBatchStreamAdapter::new(original.schema(), held.chain(input)));
        let window = replace_children_if_necessary(window, vec![StreamInput::in_place_of(&original, rows)])?;
        Ok(window.execute(0, context)?.boxed())
    }

    /// The batches with the results of the calls. `ends` are the rows before which a partition ends.
    fn output(&self, batches: Vec<RecordBatch>, ends: Vec<usize>, memory: MemoryReservation) -> Result<Batches> {
        if batches.is_empty() {
            return Ok(stream::empty().boxed());
        }
        let (calls, schema) = (window_calls(&self.window), self.window.schema());
        let chunk = Chunk::new(batches, ends, calls[0].order_by(), memory);
        let mut results = calls.iter().map(|call| functions::results(call, &chunk)).collect::<Result<Vec<_>>>()?;

        let mut rows = 0..0;
        let output = (0..chunk.batches.len()).map(move |index| {
            let batch = &chunk.batches[index];
            rows = rows.end..rows.end + batch.num_rows();
            let mut columns = batch.columns().to_vec();
            for result in &mut results {
                // The strings of a result point into the buffers of the whole chunk.
                columns.push(compact_column(&result(&chunk, rows.clone())?)?);
            }
            Ok(RecordBatch::try_new(Arc::clone(&schema), columns)?)
        });
        Ok(stream::iter(output).boxed())
    }
}
