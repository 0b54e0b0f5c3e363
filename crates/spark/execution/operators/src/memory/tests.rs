//! Tests of the memory pool and of spill files.

use std::io::Write as _;
use std::sync::Arc;

use datafusion::catalog::TableFunctionArgs;
use datafusion::common::DataFusionError;
use datafusion::execution::memory_pool::{
    MemoryConsumer, MemoryPool, MemoryReservation, TrackConsumersPool, UnboundedMemoryPool,
};
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::spill_file::TempFileFactory as _;
use datafusion::functions_aggregate::sum::sum;
use datafusion::functions_table;
use datafusion::prelude::{DataFrame, SessionConfig, SessionContext, col, lit};
use futures::TryStreamExt;

use super::QueryMemory;
use super::pool::{SORT_CONSUMER_PREFIX, SharedPool};
use super::spill::SpillFolders;

const MIB: usize = 1 << 20;

fn pool() -> Arc<dyn MemoryPool> {
    Arc::new(SharedPool::new(80 * MIB))
}

fn spillable(pool: &Arc<dyn MemoryPool>, name: &str) -> MemoryReservation {
    MemoryConsumer::new(name).with_can_spill(true).register(pool)
}

#[test]
fn single_operator_gets_half_of_the_pool() {
    let pool = pool();
    let sort = spillable(&pool, "sort");
    sort.try_grow(40 * MIB).unwrap();
    let error = sort.try_grow(MIB).unwrap_err();
    assert!(
        matches!(&error, DataFusionError::ResourcesExhausted(text)
        if text.starts_with("Unable to acquire 1048576 bytes of memory, got 0.")),
        "{error}"
    );
}

#[test]
fn new_consumer_gets_its_share_and_the_largest_spills() {
    let pool = pool();
    let (sort, join) = (spillable(&pool, "sort"), spillable(&pool, "join"));
    sort.try_grow(40 * MIB).unwrap();
    join.try_grow(10 * MIB).unwrap();
    join.try_grow(MIB).unwrap_err();

    // The sort holds half: it is refused, spills, and there is room for both.
    sort.try_grow(1).unwrap_err();
    sort.free();
    join.try_grow(20 * MIB).unwrap();
    sort.try_grow(20 * MIB).unwrap();
    assert_eq!(pool.reserved(), 50 * MIB);
    drop((sort, join));
    assert_eq!(pool.reserved(), 0);
}

#[test]
fn memory_is_reserved_for_unspillable_consumers() {
    let pool = pool();
    let (sort, other) = (spillable(&pool, "sort"), spillable(&pool, "other"));
    sort.try_grow(40 * MIB).unwrap();
    other.try_grow(10 * MIB).unwrap();
    let merge = MemoryConsumer::new("merge").register(&pool);
    merge.try_grow(25 * MIB).unwrap();

    // A consumer that holds nothing cannot spill, so it is not refused.
    spillable(&pool, "late").try_grow(5 * MIB).unwrap();
    merge.try_grow(5 * MIB).unwrap();
    merge.try_grow(1).unwrap_err();
}

#[test]
fn a_sort_that_spills_leaves_room_for_the_merge_of_another() {
    let pool = pool();
    let merge = |name: &str| MemoryConsumer::new(name).register(&pool);
    let (first, second) = (merge("ExternalSorterMerge[0]"), merge("ExternalSorterMerge[1]"));
    let buffer = spillable(&pool, "ExternalSorter[1]");
    first.try_grow(40 * MIB).unwrap();
    buffer.try_grow(20 * MIB).unwrap();
    spillable(&pool, "ExternalSorter[0]").try_grow(20 * MIB).unwrap_err();
    second.try_grow(30 * MIB).unwrap();
    drop((first, second, buffer));
    merge("other").try_grow(81 * MIB).unwrap_err();
}

/// The numbers from 0 as the column `value`, in one partition and without our rules.
fn range(end: i64, runtime: Arc<RuntimeEnv>) -> DataFrame {
    let context = SessionContext::new_with_config_rt(SessionConfig::new().with_target_partitions(1), runtime);
    let (arguments, state) = ([lit(end)], context.state());
    let table = functions_table::range().create_table_provider_with_args(TableFunctionArgs::new(&arguments, &state));
    context.read_table(table.unwrap()).unwrap()
}

#[tokio::test]
async fn the_memory_consumers_of_a_sort_are_found_by_name() {
    let pool = Arc::new(TrackConsumersPool::new(UnboundedMemoryPool::default(), 2.try_into().unwrap()));
    let runtime = RuntimeEnvBuilder::new().with_memory_pool(Arc::clone(&pool) as _).build_arc().unwrap();

    let sums = range(3, runtime).aggregate(vec![col("value") % lit(2i64)], vec![sum(col("value")).alias("s")]).unwrap();
    let sorted = sums.sort_by(vec![col("s")]).unwrap();
    let mut stream = sorted.execute_stream().await.unwrap();
    let consumers = pool.metrics();
    let sorts = consumers.iter().filter(|consumer| consumer.name.starts_with(SORT_CONSUMER_PREFIX));
    let mut can_spill: Vec<bool> = sorts.map(|consumer| consumer.can_spill).collect();
    can_spill.sort_unstable();

    assert_eq!(can_spill, [false, true], "the merge and the buffer");
    stream.try_next().await.unwrap().unwrap();
}

#[tokio::test]
async fn an_aggregation_merges_its_spill_files_while_joins_hold_their_shares() {
    let folder = tempfile::tempdir().unwrap();
    let runtime = QueryMemory::new(Some(80 * MIB), &[folder.path().to_owned()]).runtime().unwrap();
    let joins = ["first", "second"].map(|name| spillable(&runtime.memory_pool, name));
    joins.iter().for_each(|join| join.try_grow(25 * MIB).unwrap());

    let key = (col("value") % lit(1_000_000i64)).alias("k");
    let sums = range(2_000_000, runtime).aggregate(vec![key], vec![sum(col("value")).alias("s")]).unwrap();
    let correct = sums.filter(col("s").eq(lit(2i64) * col("k") + lit(1_000_000i64))).unwrap();
    assert_eq!(correct.count().await.unwrap(), 1_000_000);
}

#[tokio::test]
async fn spill_file_is_read_back_and_has_no_directory_entry() {
    let folder = tempfile::tempdir().unwrap();
    let folders = SpillFolders::new(&[folder.path().join("made")]);
    let file = folders.create_temp_file("test").unwrap();
    let bytes: Vec<u8> = (0..3_000_000u32).map(|i| (i % 251) as u8).collect();

    let mut writer = file.open_writer().unwrap();
    for part in bytes.chunks(70_001) {
        writer.write_all(part).unwrap();
    }
    writer.finish().unwrap();

    for _ in 0..2 {
        let read: Vec<bytes::Bytes> = file.read_stream().unwrap().try_collect().await.unwrap();
        assert!(read.concat() == bytes);
    }
    assert_eq!(file.size(), Some(3_000_000));
    // The file is unlinked, so not even a killed process leaves it behind.
    assert_eq!(std::fs::read_dir(folder.path().join("made")).unwrap().count(), 0);
}
