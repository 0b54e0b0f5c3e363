//! Merges small batches up to a number of rows or bytes, and counts them in the memory pool. DataFusion's operators
//! gather 8,192 rows of any size outside the pool.

use std::sync::Arc;

use andiron_values::limits::{BATCH_BYTES, BATCH_ROWS};
use arrow::array::RecordBatch;
use arrow::compute::BatchCoalescer;
use datafusion_common::{DataFusionError, Result as DataFusionResult};
use datafusion_execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use futures::TryStreamExt as _;

use crate::memory::pool_bytes;

struct Coalescer {
    input: SendableRecordBatchStream,
    batches: BatchCoalescer,
    bytes_max: usize,
    is_exhausted: bool,
    pool: Arc<dyn MemoryPool>,
    reservation: MemoryReservation,
}

impl Coalescer {
    async fn next(&mut self) -> DataFusionResult<Option<RecordBatch>> {
        loop {
            if let Some(batch) = self.batches.next_completed_batch() {
                return Ok(Some(batch));
            }
            if self.is_exhausted {
                return Ok(None);
            }

            match self.input.try_next().await? {
                Some(batch) => self.batches.push_batch(batch)?,
                None => self.is_exhausted = true,
            }
            let bytes = self.batches.size();
            if !self.reserve(bytes.min(self.bytes_max)) || bytes >= self.bytes_max || self.is_exhausted {
                self.batches.finish_buffered_batch()?;
            }
        }
    }

    /// Merging only saves time, so it leaves half the pool to operators that would fail without memory.
    fn reserve(&self, bytes: usize) -> bool {
        let others = self.pool.reserved().saturating_sub(self.reservation.size());
        let fits = others + bytes <= pool_bytes(self.pool.as_ref()) / 2;
        self.reservation.resize(if fits { bytes } else { 0 });
        fits
    }
}

/// The same rows in batches of up to [`BATCH_ROWS`] rows and about [`BATCH_BYTES`] bytes. Large batches pass unchanged.
pub fn coalesced(input: SendableRecordBatchStream, context: &TaskContext) -> SendableRecordBatchStream {
    coalesced_to(input, BATCH_ROWS, BATCH_BYTES, context)
}

/// As [`coalesced`], with other limits.
pub fn coalesced_to(
    input: SendableRecordBatchStream,
    rows: usize,
    bytes_max: usize,
    context: &TaskContext,
) -> SendableRecordBatchStream {
    let schema = input.schema();
    // Batches without columns carry only a row count.
    if schema.fields().is_empty() {
        return input;
    }

    let batches = BatchCoalescer::new(Arc::clone(&schema), rows);
    let coalescer = Coalescer {
        input,
        batches: batches.with_biggest_coalesce_batch_size(Some(rows / 2)),
        bytes_max,
        is_exhausted: false,
        pool: Arc::clone(context.memory_pool()),
        reservation: MemoryConsumer::new("Coalescer").register(context.memory_pool()),
    };
    let rows = futures::stream::try_unfold(coalescer, |mut coalescer| async move {
        Ok::<_, DataFusionError>(coalescer.next().await?.map(|batch| (batch, coalescer)))
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}
