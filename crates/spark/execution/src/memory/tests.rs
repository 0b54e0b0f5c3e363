//! Tests of the memory pool and of spill files.

use std::io::Write as _;
use std::sync::Arc;

use datafusion::common::DataFusionError;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use datafusion::execution::spill_file::TempFileFactory as _;
use datafusion::prelude::{SessionConfig, SessionContext};
use futures::TryStreamExt;

use super::QueryMemory;
use super::pool::SharedPool;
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

#[tokio::test]
async fn an_aggregation_merges_its_spill_files_while_joins_hold_their_shares() {
    let folder = tempfile::tempdir().unwrap();
    let runtime = QueryMemory::new(Some(80 * MIB), &[folder.path().to_owned()]).runtime().unwrap();
    let joins = ["first", "second"].map(|name| spillable(&runtime.memory_pool, name));
    joins.iter().for_each(|join| join.try_grow(25 * MIB).unwrap());

    let context = SessionContext::new_with_config_rt(SessionConfig::new().with_target_partitions(1), runtime);
    let sums = "SELECT value % 1000000 AS k, sum(value) AS s FROM range(2000000) GROUP BY 1";
    let correct = context.sql(&format!("SELECT k FROM ({sums}) WHERE s = 2 * k + 1000000")).await.unwrap();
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
