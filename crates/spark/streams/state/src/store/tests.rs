//! The store against a model, and the length of its chains.

mod fixture;
mod refusals;
mod reruns;
mod rewinds;
mod shards;

use std::sync::Arc;

use andiron_store::{Location, Remote, Store};
use arrow::array::{Int64Array, StringArray};
use arrow::datatypes::DataType;
use object_store::memory::InMemory;

use super::{PRUNE_INTERVAL, StateStore};
use crate::table::BUCKETS;
use crate::table::tests::{Budget, Random, Rows, change, rows_of};
use crate::{NEVER, OperatorSpec, Resources, Table, TableSpec};

fn in_memory() -> Location {
    Remote::new("s3a://bucket".parse().unwrap(), Arc::new(InMemory::new())).join("checkpoint").into()
}

fn operator(name: &'static str) -> OperatorSpec {
    let table = TableSpec { name: "rows", keys: vec![DataType::Int64], values: vec![DataType::Utf8] };
    OperatorSpec { name, signature: vec![("functions", "max".to_owned())], tables: vec![table] }
}

/// Lets each table hold rows of this size in memory.
fn budget(row_bytes: usize) -> impl Fn() -> Box<dyn Resources> {
    move || Box::new(Budget::of_rows(row_bytes))
}

async fn open_with(checkpoint: &Location, operators: &[OperatorSpec], version: i64, retained: i64) -> StateStore {
    open_within(checkpoint, operators, version, retained, usize::MAX).await
}

/// Opens a store that copies few buckets, so that small state has a long chain.
async fn open_within(
    checkpoint: &Location,
    operators: &[OperatorSpec],
    version: i64,
    retained: i64,
    row_bytes: usize,
) -> StateStore {
    let mut store = StateStore::open(checkpoint, operators, version, retained, budget(row_bytes)).await.unwrap();
    store.copied_bytes_min = 0;
    store
}

async fn open(checkpoint: &Location, version: i64) -> StateStore {
    open_with(checkpoint, &[operator("stateStoreSave")], version, 100).await
}

/// Encodes a row for a table of [`operator`], or for one that lacks its keys or its values.
fn encode(table: &Table, key: i64, value: &str) -> (Vec<u8>, Vec<u8>) {
    let encode = |codec: Arc<crate::Codec>, column: arrow::array::ArrayRef| {
        codec.encode(&[column][..codec.types().len()], 1).unwrap().row(0).to_vec()
    };
    (
        encode(table.key_codec(), Arc::new(Int64Array::from(vec![key]))),
        encode(table.value_codec(), Arc::new(StringArray::from(vec![value]))),
    )
}

/// Puts rows into the first table, and commits.
async fn commit(store: &mut StateStore, keys: std::ops::Range<i64>, value: &str) {
    let table = &mut store.tables(0)[0];
    for key in keys {
        let (key, value) = encode(table, key, value);
        table.put(&key, &value, NEVER).unwrap();
    }
    store.commit().await.unwrap();
}

fn contents(store: &StateStore) -> Vec<Rows> {
    store.tables.iter().flatten().map(rows_of).collect()
}

fn files(checkpoint: &Location) -> Store {
    Store::new(checkpoint.join("state"))
}

async fn names(checkpoint: &Location) -> Vec<String> {
    let mut names = files(checkpoint).list("").await.unwrap();
    names.sort();
    names
}

async fn overwrite(checkpoint: &Location, name: &str, content: &[u8]) {
    files(checkpoint).discard(name).await;
    assert!(files(checkpoint).put_if_absent(name, content.to_vec(), &[]).await.unwrap());
}

/// Batches change random rows. Some runs end before a commit, and some go back to a retained version. Each run
/// has all, some or none of its rows in memory.
async fn run_against_model(checkpoint: &Location, seed: u64) {
    let mut random = Random(seed);
    let retained = 1 + random.below(6);
    let mut join = operator("symmetricHashJoin");
    join.tables.push(TableSpec { name: "keys", keys: vec![DataType::Int64], values: vec![] });
    join.tables.push(TableSpec { name: "single", keys: vec![], values: vec![DataType::Utf8] });
    let operators = [operator("stateStoreSave"), join];

    let open = async |version, random: &mut Random| {
        open_within(checkpoint, &operators, version, retained, [0, 2_000, usize::MAX][random.below(3) as usize]).await
    };

    let mut store = open(0, &mut random).await;
    let mut versions = vec![vec![Rows::new(); 4]];
    let mut highest = 0;
    for _ in 0..120 {
        let mut model = versions.last().unwrap().clone();
        let changes = [0, 2, 2, 5, 5, 10, 10, 150][random.below(8) as usize];
        for (table, model) in store.tables.iter_mut().flatten().zip(&mut model) {
            for _ in 0..random.below(changes + 1) {
                let row = encode(table, random.below(150) - 20, &"v".repeat(random.below(4) as usize));
                change(table, model, row, 20, &mut random);
            }
            assert_eq!(table.len(), model.len(), "seed {seed}");
        }

        let is_killed = random.below(20) == 0;
        if !is_killed {
            store.commit().await.unwrap();
            versions.push(model);
            highest = highest.max(store.version);
        }

        if is_killed || random.below(5) == 0 {
            let back = random.below(2) * random.below(retained + 1);
            let version = (store.version - back).max(highest - retained).max(0);
            versions.truncate(version as usize + 1);
            store = open(version, &mut random).await;
        }
        assert_eq!(&contents(&store), versions.last().unwrap(), "seed {seed}");
    }
}

#[tokio::test]
async fn the_store_agrees_with_a_model_on_an_object_store() {
    for seed in 0..12 {
        run_against_model(&in_memory(), seed).await;
    }
}

#[tokio::test]
async fn the_store_agrees_with_a_model_on_disk_and_can_run_in_a_task() {
    let directory = tempfile::tempdir().unwrap();
    let checkpoint = Location::Local(directory.path().to_owned());
    tokio::spawn(async move { run_against_model(&checkpoint, 100).await }).await.unwrap();
}

#[tokio::test]
async fn a_file_of_many_record_batches_is_written_and_read_with_little_memory() {
    let directory = tempfile::tempdir().unwrap();
    let (checkpoint, operators) = (Location::Local(directory.path().to_owned()), [operator("stateStoreSave")]);
    let mut store = open_within(&checkpoint, &operators, 0, 100, 1 << 20).await;
    commit(&mut store, 0..20_000, &"a".repeat(200)).await;

    let mut reopened = open_within(&checkpoint, &operators, 1, 100, 1 << 20).await;
    assert!(contents(&reopened) == contents(&store));
    assert_eq!(reopened.tables(0)[0].len(), 20_000);
    assert!(reopened.tables(0)[0].memory_bytes() < 2 << 20);
}

#[tokio::test]
async fn small_state_needs_only_its_latest_file() {
    let checkpoint = in_memory();
    let mut store =
        StateStore::open(&checkpoint, &[operator("stateStoreSave")], 0, 2, budget(usize::MAX)).await.unwrap();
    overwrite(&checkpoint, ".1.0.state.0f3a.tmp", b"left by a killed process").await;
    overwrite(&checkpoint, "notes", b"").await;

    for batch in 0..8 {
        commit(&mut store, batch * 100..batch * 100 + 100, "a").await;
        assert_eq!(store.oldest_needed(), store.version);
    }
    assert_eq!(names(&checkpoint).await, ["6.0.state", "7.0.state", "8.0.state", "notes"]);
}

#[tokio::test]
async fn large_state_has_small_files_and_a_bounded_chain() {
    let checkpoint = in_memory();
    let mut store = open(&checkpoint, 0).await;
    commit(&mut store, 0..20_000, "a").await;

    for batch in 1..1200 {
        commit(&mut store, batch..batch + batch % 2, "b").await;
        assert!(store.version - store.oldest_needed() < BUCKETS as i64);
    }

    let names = names(&checkpoint).await;
    assert!(names.len() <= BUCKETS + 100 + PRUNE_INTERVAL as usize);
    for name in names {
        assert!(files(&checkpoint).get(&name).await.unwrap().unwrap().len() < 4096, "{name}");
    }
    assert_eq!(contents(&open(&checkpoint, 1200).await), contents(&store));
    assert_eq!(open(&checkpoint, 1100).await.tables(0)[0].len(), 20_000);
}

#[tokio::test]
async fn a_batch_that_changes_every_row_ends_the_chain() {
    let checkpoint = in_memory();
    let mut store = open(&checkpoint, 0).await;
    commit(&mut store, 0..3000, "a").await;
    commit(&mut store, 0..1, "b").await;
    assert_eq!(store.oldest_needed(), 1);

    commit(&mut store, 0..3000, "c").await;
    assert_eq!(store.oldest_needed(), 3);
}
