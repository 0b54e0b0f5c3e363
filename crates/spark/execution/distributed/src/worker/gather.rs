//! Combines the small batches of a task, because the library cuts each batch into a message for each reader.

use andiron_operators::coalesced_to;
use andiron_operators::memory::pool_bytes;
use andiron_values::limits::{BATCH_BYTES, BATCH_ROWS};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};

/// The values that are gathered for each reader.
const MESSAGE_VALUES: usize = 8192;
/// What a task gathers takes at most this part of the memory pool.
const POOL_DIVISOR: usize = 128;
/// Twice the widest value. Arrow allocates all rows of a batch at once, which must not reach the limit of bytes by itself.
const VALUE_BYTES: usize = 32;

pub(super) fn gathered(
    input: SendableRecordBatchStream,
    readers: usize,
    context: &TaskContext,
) -> SendableRecordBatchStream {
    let bytes_max = BATCH_BYTES.min(pool_bytes(context.memory_pool().as_ref()) / POOL_DIVISOR);
    let values = (MESSAGE_VALUES * readers).min(bytes_max / VALUE_BYTES);
    let rows = values / input.schema().fields().len().max(1);
    coalesced_to(input, rows.max(BATCH_ROWS), bytes_max, context)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, Int64Array, RecordBatch};
    use datafusion::execution::runtime_env::RuntimeEnvBuilder;
    use datafusion::physical_plan::memory::MemoryStream;
    use futures::TryStreamExt as _;

    use super::*;

    /// The rows of each batch that 2,000 batches of 100 rows become.
    fn sizes(readers: usize, pool_bytes: usize) -> Vec<usize> {
        let column: ArrayRef = Arc::new(Int64Array::from_iter_values(0..100));
        let batch = RecordBatch::try_from_iter([("a", Arc::clone(&column)), ("b", column)]).unwrap();
        let input = MemoryStream::try_new(vec![batch.clone(); 2_000], batch.schema(), None).unwrap();
        let runtime = RuntimeEnvBuilder::new().with_memory_limit(pool_bytes, 1.0).build_arc().unwrap();
        let batches = gathered(Box::pin(input), readers, &TaskContext::default().with_runtime(runtime));
        futures::executor::block_on(batches.map_ok(|batch| batch.num_rows()).try_collect()).unwrap()
    }

    #[test]
    fn batches_grow_with_the_readers_as_far_as_the_pool_allows() {
        for (readers, pool_mib, rows) in [(1, 1024, 8192), (16, 1024, 65_536), (16, 128, 16_384), (16, 32, 8192)] {
            let sizes = sizes(readers, pool_mib << 20);
            assert_eq!(sizes[0], rows, "{readers} readers, {pool_mib} MiB");
            assert_eq!(sizes.iter().sum::<usize>(), 200_000);
        }
    }
}
