//! The files in `testdata/format-1` must open in every later release. They are never written again.

use std::path::Path;

use super::*;
use crate::codec::tests::columns;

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
