//! Sorts the rows that fit in memory at once. If there are more, each such run goes to a spill file, and DataFusion
//! merges the files.

use std::sync::Arc;

use andiron_values::limits::SORT_RUN_BYTES_MAX;
use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::take_record_batch;
use datafusion_common::Result;
use datafusion_execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::LexOrdering;
use datafusion_physical_plan::SpillManager;
use datafusion_physical_plan::coop::make_cooperative;
use datafusion_physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, SpillMetrics};
use datafusion_physical_plan::sorts::streaming_merge::{SortedSpillFile, StreamingMergeBuilder};
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use futures::TryStreamExt as _;

use super::SortKeys;
use crate::columns::concatenated;
use crate::compact::compact;
use crate::memory::SORT_CONSUMER_PREFIX;

/// The bytes of a row's number.
const ENTRY_BYTES: usize = size_of::<u64>();

struct Sorter {
    order: LexOrdering,
    batch_rows: usize,
    spills: SpillManager,
    /// The rows that are not sorted yet, and their bytes with an entry for each.
    batches: Vec<RecordBatch>,
    bytes: usize,
    reservation: MemoryReservation,
    runs: Vec<SendableRecordBatchStream>,
    files: Vec<SortedSpillFile>,
}

/// Sorts batches that share no buffers into batches of `batch_rows` rows.
pub(super) async fn sort(
    mut rows: SendableRecordBatchStream,
    order: LexOrdering,
    batch_rows: usize,
    context: &TaskContext,
) -> Result<SendableRecordBatchStream> {
    let (metrics, pool) = (ExecutionPlanMetricsSet::new(), context.memory_pool());
    let mut sorter = Sorter {
        order,
        batch_rows,
        spills: SpillManager::new(context.runtime_env(), SpillMetrics::new(&metrics, 0), rows.schema()),
        batches: Vec::new(),
        bytes: 0,
        reservation: MemoryConsumer::new(SORT_CONSUMER_PREFIX).with_can_spill(true).register(pool),
        runs: Vec::new(),
        files: Vec::new(),
    };
    let merge = MemoryConsumer::new(format!("{SORT_CONSUMER_PREFIX}Merge")).register(pool);

    while let Some(batch) = rows.try_next().await? {
        // The second half is for the keys, and then for the copy of one column at a time.
        let bytes = batch.get_array_memory_size() + batch.num_rows() * ENTRY_BYTES;
        if sorter.reservation.try_grow(2 * bytes).is_err() {
            sorter.spill().await?;
            merge.try_resize(context.session_config().options().execution.sort_spill_reservation_bytes)?;
            sorter.reservation.try_grow(2 * bytes)?;
        }
        sorter.batches.push(batch);
        sorter.bytes += bytes;
        if sorter.bytes >= SORT_RUN_BYTES_MAX {
            sorter.finish_run()?;
        }
    }

    if sorter.files.is_empty() {
        sorter.finish_run()?;
    } else {
        sorter.spill().await?;
    }
    if sorter.runs.len() == 1 {
        return Ok(sorter.runs.swap_remove(0));
    }
    StreamingMergeBuilder::new()
        .with_streams(sorter.runs)
        .with_sorted_spill_files(sorter.files)
        .with_spill_manager(sorter.spills)
        .with_schema(rows.schema())
        .with_expressions(&sorter.order)
        .with_metrics(BaselineMetrics::new(&metrics, 0))
        .with_batch_size(batch_rows)
        .with_reservation(merge)
        .with_round_robin_tie_breaker(false)
        .build()
        .map(compacted)
}

impl Sorter {
    /// Sorts the batches. The run keeps their memory, and gathers its rows as it is read.
    fn finish_run(&mut self) -> Result<()> {
        if self.batches.is_empty() {
            return Ok(());
        }
        let order = SortKeys::new(&self.order, &self.batches)?.order();

        let schema = Arc::clone(self.spills.schema());
        let parts = |index| Vec::from_iter(self.batches.iter().map(|batch| ArrayRef::clone(batch.column(index))));
        let columns = Vec::from_iter((0..schema.fields().len()).map(parts));
        self.batches.clear();
        let columns = columns.into_iter().map(|parts| concatenated(&parts)).collect::<Result<_>>()?;
        let all = RecordBatch::try_new(Arc::clone(&schema), columns)?;
        let reservation = self.reservation.split(std::mem::take(&mut self.bytes));
        self.reservation.free();

        let batch_rows = self.batch_rows;
        let batches =
            futures::stream::try_unfold((all, order, reservation), move |(all, order, reservation)| async move {
                let rows = order.len().min(batch_rows);
                if rows == 0 {
                    return Ok(None);
                }
                let batch = take_record_batch(&all, &order.slice(0, rows))?;
                Ok(Some((batch, (all, order.slice(rows, order.len() - rows), reservation))))
            });
        self.runs.push(compacted(Box::pin(RecordBatchStreamAdapter::new(schema, batches))));
        Ok(())
    }

    async fn spill(&mut self) -> Result<()> {
        self.finish_run()?;
        for mut run in std::mem::take(&mut self.runs) {
            let (mut writer, mut max_record_batch_memory) = (self.spills.create_in_progress_file("sort")?, 0);
            while let Some(batch) = run.try_next().await? {
                max_record_batch_memory = writer.append_batch(&batch)?.max(max_record_batch_memory);
            }
            self.files.extend(writer.finish()?.map(|file| SortedSpillFile { file, max_record_batch_memory }));
        }
        Ok(())
    }
}

/// The strings of a sorted batch point into the buffers of all rows, so keeping it would keep them all in memory.
fn compacted(rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let schema = rows.schema();
    let batches = rows.and_then(|batch| std::future::ready(compact(&batch).map_err(Into::into)));
    make_cooperative(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
}
