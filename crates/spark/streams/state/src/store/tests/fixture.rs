//! The files in `testdata` must open in every later release. They are never written again.

use std::path::Path;

use super::*;
use crate::codec::tests::columns;
use crate::{Shard, ShardStore};

/// The second operator has every type in its key and its value.
fn operators() -> [OperatorSpec; 2] {
    let types: Vec<DataType> = columns().iter().map(|(_, column)| column.data_type().clone()).collect();
    let table = TableSpec { name: "types", keys: types.clone(), values: types };
    [operator("stateStoreSave"), OperatorSpec { name: "dedupe", signature: vec![], tables: vec![table] }]
}

/// Runs the batches that wrote the fixture. The second one runs twice.
async fn write(checkpoint: &Location) -> StateStore {
    let mut store = open_with(checkpoint, &operators(), 0, 100).await;
    let table = &mut store.tables(1)[0];
    let columns: Vec<_> = columns().into_iter().map(|(_, column)| column).collect();
    let rows = table.key_codec().encode(&columns, 3).unwrap();
    for (row, expiry) in [-5, 1_700_000_000_000_000, NEVER].into_iter().enumerate() {
        table.put(rows.row(row), rows.row((row + 1) % 3), expiry).unwrap();
    }
    commit(&mut store, 0..60, "first").await;
    commit(&mut store, 0..1, "superseded").await;

    let mut store = open_with(checkpoint, &operators(), 1, 100).await;
    commit(&mut store, 58..62, "second").await;

    let table = &mut store.tables(0)[0];
    (10..14).for_each(|key| assert!(table.remove(&encode(table, key, "").0).unwrap()));
    commit(&mut store, 0..0, "").await;
    store
}

#[tokio::test]
async fn format_1_opens() {
    let fixture = Location::Local(Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/format-1"));
    let checkpoint = in_memory();
    let expected = contents(&write(&checkpoint).await);
    assert_eq!((expected[0].len(), expected[1].len()), (58, 3));

    assert_eq!(contents(&open_with(&checkpoint, &operators(), 3, 100).await), expected);
    assert_eq!(contents(&open_with(&fixture, &operators(), 3, 100).await), expected);
}

/// Three workers have run `dropDuplicates` over the numbers below 20, then over those below 40.
#[tokio::test]
async fn format_2_opens_with_any_number_of_shards() {
    let fixture = Location::Local(Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/format-2"));
    let tables = [TableSpec { name: "default", keys: vec![DataType::Int64], values: vec![] }];
    let signature = vec![("eviction by an event time key", "no".to_owned())];
    let store =
        open_with(&fixture, &[OperatorSpec { name: "dedupe", signature, tables: tables.to_vec() }], 2, 100).await;
    assert_eq!(store.shard_count(0), 6);

    let origin = store.origin(0).unwrap();
    for shard in (1..8).flat_map(|count| (0..count).map(move |index| Shard { index, count })) {
        let mut task = ShardStore::open(&fixture, &origin, shard, &[vec![0]], &tables, &budget(0)).await.unwrap();
        let table = &task.tables()[0];
        let keys = (0..40).map(|key| encode(table, key, "").0).filter(|key| Shard::of_key(key, shard.count) == shard);
        assert_eq!(rows_of(table), keys.map(|key| (key, (vec![], NEVER))).collect());
    }
}
