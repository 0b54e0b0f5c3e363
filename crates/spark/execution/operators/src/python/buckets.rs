//! A stable sort in memory that compares only the distinct keys: a hash table collects the rows of each key.

use std::sync::Arc;

use andiron_values::limits::{BATCH_ROWS, SORT_BATCH_BYTES};
use arrow::array::RecordBatch;
use arrow::compute::interleave_record_batch;
use arrow::row::{RowConverter, SortField};
use datafusion_common::utils::memory::RecordBatchMemoryCounter;
use datafusion_common::{HashMap, Result};
use datafusion_execution::SendableRecordBatchStream;
use datafusion_execution::memory_pool::{MemoryConsumer, MemoryPool};
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::Batches;
use crate::compact::compact;

/// The number of a batch, and of a row in it.
type Position = (u32, u32);

/// An estimate for an entry of the table with its two allocations, without the key.
const BUCKET_BYTES: usize = 160;

/// Sorts by `keys`, ascending. If the rows do not fit in the pool, `spilling` gets them all, in their original order.
pub(super) async fn sorted_by_buckets(
    mut rows: SendableRecordBatchStream,
    keys: Vec<usize>,
    pool: Arc<dyn MemoryPool>,
    spilling: impl FnOnce(SendableRecordBatchStream) -> Result<Batches>,
) -> Result<Batches> {
    let schema = rows.schema();
    let fields = keys.iter().map(|key| SortField::new(schema.field(*key).data_type().clone()));
    let converter = RowConverter::new(fields.collect())?;
    let reservation = MemoryConsumer::new("buckets of groups").with_can_spill(true).register(&pool);
    let (mut batches, mut counter) = (Vec::new(), RecordBatchMemoryCounter::new());
    let mut buckets: HashMap<Box<[u8]>, Vec<Position>> = HashMap::new();

    while let Some(batch) = rows.try_next().await? {
        // Half of a vector's capacity may be unused.
        let mut bytes = counter.count_batch(&batch) + 2 * size_of::<Position>() * batch.num_rows();
        for (row, key) in converter.convert_columns(batch.project(&keys)?.columns())?.iter().enumerate() {
            let position = (batches.len() as u32, row as u32);
            if let Some(bucket) = buckets.get_mut(key.data()) {
                bucket.push(position);
            } else {
                bytes += BUCKET_BYTES + key.data().len();
                buckets.insert(key.data().into(), vec![position]);
            }
        }
        batches.push(batch);
        if reservation.try_grow(bytes).is_err() {
            return spilling(Box::pin(RecordBatchStreamAdapter::new(
                schema,
                stream::iter(batches).map(Ok).chain(rows),
            )));
        }
    }

    let mut buckets: Vec<_> = buckets.into_iter().collect();
    buckets.sort_unstable();
    let mut positions = buckets.into_iter().flat_map(|(_, bucket)| bucket);
    let rows_in_all: usize = batches.iter().map(RecordBatch::num_rows).sum();
    let row_bytes = (reservation.size() / rows_in_all.max(1)).max(1);
    let batch_rows = (SORT_BATCH_BYTES / row_bytes).clamp(1, BATCH_ROWS);

    let next = move || {
        let _kept = &reservation;
        let taken = positions.by_ref().take(batch_rows);
        let taken: Vec<_> = taken.map(|(batch, row)| (batch as usize, row as usize)).collect();
        (!taken.is_empty()).then(|| compact(&interleave_record_batch(&Vec::from_iter(&batches), &taken)?))
    };
    Ok(stream::iter(std::iter::from_fn(next)).err_into().boxed())
}

#[cfg(test)]
mod tests {
    use arrow::array::{ArrayRef, AsArray as _, Int32Array, StringViewArray};
    use arrow::datatypes::Int32Type;
    use datafusion_execution::memory_pool::GreedyMemoryPool;

    use super::*;

    const ROWS: i32 = 20_000;

    fn key(id: i32) -> Option<String> {
        (id % 11 > 0).then(|| format!("a key that is not inlined {}", id * 7919 % 101))
    }

    /// The ids of the result, if the spilling sort leaves its rows as they are.
    async fn ids(pool_bytes: usize) -> Vec<i32> {
        let batch = |first: i32| {
            let keys: ArrayRef = Arc::new(StringViewArray::from_iter((first..first + 1000).map(key)));
            let ids: ArrayRef = Arc::new(Int32Array::from_iter_values(first..first + 1000));
            RecordBatch::try_from_iter([("id", ids), ("key", keys)]).unwrap()
        };
        let rows = stream::iter((0..ROWS).step_by(1000)).map(batch).map(Ok);
        let rows = Box::pin(RecordBatchStreamAdapter::new(batch(0).schema(), rows));
        let pool: Arc<dyn MemoryPool> = Arc::new(GreedyMemoryPool::new(pool_bytes));

        let sorted = sorted_by_buckets(rows, vec![1], Arc::clone(&pool), |rows| Ok(rows.boxed())).await.unwrap();
        let sorted: Vec<_> = sorted.try_collect().await.unwrap();
        assert_eq!(pool.reserved(), 0);
        sorted.iter().flat_map(|batch| batch.column(0).as_primitive::<Int32Type>().values().to_vec()).collect()
    }

    #[tokio::test]
    async fn rows_of_a_key_keep_their_order() {
        let mut expected = Vec::from_iter(0..ROWS);
        expected.sort_by_cached_key(|id| key(*id));
        assert_eq!(ids(1 << 30).await, expected);
    }

    #[tokio::test]
    async fn the_spilling_sort_gets_all_rows_that_do_not_fit() {
        assert_eq!(ids(500_000).await, Vec::from_iter(0..ROWS));
    }
}
