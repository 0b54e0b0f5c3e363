//! Sorts with a limit. DataFusion's heap finds the first rows, and tells the scan below it which rows can no longer be
//! among them. It cannot spill, so it gets input only while there is memory for it. If any input is left then, that is
//! sorted together with the heap's rows.

use std::sync::Arc;

use datafusion_common::Result;
use datafusion_execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation, UnboundedMemoryPool};
use datafusion_execution::runtime_env::RuntimeEnv;
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::LexOrdering;
use datafusion_physical_plan::limit::LimitStream;
use datafusion_physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet};
use datafusion_physical_plan::replace_children_if_necessary;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;

use super::sorted;
use crate::codec::Plan;
use crate::compact::used_bytes;
use crate::memory::{pool_bytes, sort_batch_bytes};
use crate::no_properties::NoPropertiesExec;
use crate::operator::lazy;
use crate::stream_input::StreamInput;

#[derive(Debug)]
pub(super) struct FirstRows {
    /// DataFusion's sort, which must not know any order of its input. All partitions share its dynamic filter.
    heap: Plan,
    count: usize,
}

impl FirstRows {
    pub(super) fn new(sort: &Plan, count: usize) -> Result<Self> {
        let input = NoPropertiesExec::above(Arc::clone(sort.children()[0]));
        Ok(Self { heap: replace_children_if_necessary(Arc::clone(sort), vec![input])?, count })
    }

    pub(super) fn of(
        &self,
        rows: SendableRecordBatchStream,
        order: LexOrdering,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let schema = rows.schema();
        let consumer = MemoryConsumer::new("TopK").with_can_spill(true);
        let feed = Arc::new(Feed {
            heap_memory: Arc::new(UnboundedMemoryPool::default()),
            reservation: consumer.register(context.memory_pool()),
            rest: Mutex::default(),
        });

        let input = StreamInput::in_place_of(self.heap.children()[0], Arc::clone(&feed).while_it_fits(rows));
        let heap = replace_children_if_necessary(Arc::clone(&self.heap), vec![input])?;
        let first = heap.execute(partition, feed.heap_context(&context))?;

        let count = self.count;
        Ok(lazy(Arc::clone(&schema), async move {
            let first: Vec<_> = first.try_collect().await?;
            // The heap's batches are slices of one, which a merge would count again for each.
            let bytes = first.iter().map(used_bytes).sum::<usize>();
            let is_small = bytes <= sort_batch_bytes(pool_bytes(context.memory_pool().as_ref()));
            let rest = feed.rest.lock().take();
            let is_result = is_small && rest.is_none();
            let rows = stream::iter(first).map(Ok).chain(stream::iter(rest).flatten());
            let rows: SendableRecordBatchStream = Box::pin(RecordBatchStreamAdapter::new(schema, rows));
            feed.reservation.free();
            if is_result {
                return Ok(rows);
            }
            let all = sorted(rows, order, context);
            let metrics = BaselineMetrics::new(&ExecutionPlanMetricsSet::new(), partition);
            Ok(Box::pin(LimitStream::new(all, 0, Some(count), metrics)))
        }))
    }
}

/// Stands between the input and the heap.
struct Feed {
    /// Counts what the heap holds, and refuses nothing.
    heap_memory: Arc<dyn MemoryPool>,
    /// The same bytes in the pool of all queries, and as many for the copy that the heap returns.
    reservation: MemoryReservation,
    /// The input that the heap has not got.
    rest: Mutex<Option<SendableRecordBatchStream>>,
}

impl Feed {
    fn heap_context(&self, context: &TaskContext) -> Arc<TaskContext> {
        let mut runtime = RuntimeEnv::clone(&context.runtime_env());
        runtime.memory_pool = Arc::clone(&self.heap_memory);
        let config = context.session_config().clone();
        Arc::new(TaskContext::default().with_session_config(config).with_runtime(Arc::new(runtime)))
    }

    fn while_it_fits(self: Arc<Self>, rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
        let schema = rows.schema();
        let batches = stream::try_unfold((self, rows), |(feed, mut rows)| async move {
            if feed.reservation.try_resize(2 * feed.heap_memory.reserved()).is_err() {
                *feed.rest.lock() = Some(rows);
                return Ok(None);
            }
            Ok(rows.try_next().await?.map(|batch| (batch, (feed, rows))))
        });
        Box::pin(RecordBatchStreamAdapter::new(schema, batches))
    }
}
