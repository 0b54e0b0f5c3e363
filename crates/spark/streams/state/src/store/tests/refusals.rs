//! What `open` refuses.

use arrow::datatypes::{Field, Fields};
use twox_hash::XxHash3_64;

use super::*;

/// The text of the error. Checks that no file appears or disappears.
async fn refusal(checkpoint: &Location, operators: &[OperatorSpec], version: i64) -> String {
    let before = names(checkpoint).await;
    let error = StateStore::open(checkpoint, operators, version, 100, budget(usize::MAX)).await.map(drop).unwrap_err();
    assert_eq!(names(checkpoint).await, before);
    error.to_string()
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{text}");
}

/// A checkpoint whose version 3 needs all three files.
async fn chain(value: &str) -> (Location, [OperatorSpec; 1]) {
    let checkpoint = in_memory();
    let mut store = open(&checkpoint, 0).await;
    for keys in [0..12, 0..1, 1..2] {
        let value = format!("{value}{}", store.version);
        commit(&mut store, keys, &value).await;
    }
    assert_eq!(store.oldest_needed(), 1);
    (checkpoint, [operator("stateStoreSave")])
}

async fn read(checkpoint: &Location, name: &str) -> Vec<u8> {
    files(checkpoint).get(name).await.unwrap().unwrap()
}

#[tokio::test]
async fn every_damaged_byte_truncation_and_missing_file_is_named() {
    let (checkpoint, operators) = chain("a").await;

    for (version, name) in (1..).zip(names(&checkpoint).await) {
        let content = read(&checkpoint, &name).await;
        for index in 0..content.len() {
            let mut flipped = content.clone();
            flipped[index] ^= 1 << (index % 8);
            for damaged in [&flipped[..], &content[..index]] {
                overwrite(&checkpoint, &name, damaged).await;
                assert_has(&refusal(&checkpoint, &operators, 3).await, &["CANNOT_LOAD_STATE_STORE", &name, "damaged"]);
            }
        }

        files(&checkpoint).discard(&name).await;
        let missing = format!("version {version} does not exist");
        assert_has(&refusal(&checkpoint, &operators, 3).await, &["CANNOT_READ_DELTA_FILE_NOT_EXISTS", &missing]);
        overwrite(&checkpoint, &name, &content).await;
    }
    open(&checkpoint, 3).await;
}

#[tokio::test]
async fn a_file_of_another_version_or_checkpoint_is_refused() {
    let ((checkpoint, operators), (other, _)) = (chain("a").await, chain("b").await);

    overwrite(&checkpoint, "1.0.state", &read(&other, "1.0.state").await).await;
    assert_has(&refusal(&checkpoint, &operators, 3).await, &["does not follow the file of version 1"]);

    overwrite(&checkpoint, "3.0.state", &read(&checkpoint, "2.0.state").await).await;
    assert_has(&refusal(&checkpoint, &operators, 3).await, &["3.0.state", "it holds version 2"]);
}

#[tokio::test]
async fn a_newer_format_is_refused() {
    let (checkpoint, operators) = chain("a").await;
    let mut content = b"ANDSTATE\x03\0\0\0\0\0\0\0anything".to_vec();
    content.extend(XxHash3_64::oneshot(&content).to_le_bytes());

    overwrite(&checkpoint, "3.0.state", &content).await;
    assert_has(&refusal(&checkpoint, &operators, 3).await, &["format 3, from a newer release"]);
}

#[tokio::test]
async fn a_checkpoint_without_state_or_with_that_of_spark_is_refused() {
    let (checkpoint, operators) = (in_memory(), [operator("dedupe")]);
    assert_has(&refusal(&checkpoint, &operators, 1).await, &["STREAMING_STATEFUL_OPERATOR_MISSING_STATE_DIRECTORY"]);

    overwrite(&checkpoint, "0/0/1.delta", b"").await;
    for version in [0, 1] {
        assert_has(&refusal(&checkpoint, &operators, version).await, &["the state that Apache Spark wrote"]);
    }
    assert_has(&refusal(&checkpoint, &[], 1).await, &["NOT_MATCH_IN_STATE_METADATA"]);
}

#[tokio::test]
async fn added_removed_and_exchanged_operators_are_refused() {
    let checkpoint = in_memory();
    let plan = |names: &[&'static str]| names.iter().copied().map(operator).collect::<Vec<_>>();
    open_with(&checkpoint, &plan(&["a", "b"]), 0, 100).await.commit().await.unwrap();

    for names in [&[][..], &["a"], &["b", "a"], &["a", "c"], &["a", "b", "b"]] {
        let error = refusal(&checkpoint, &plan(names), 1).await;
        assert_has(&error, &["STREAMING_STATEFUL_OPERATOR_NOT_MATCH_IN_STATE_METADATA", "0 (a), 1 (b)"]);
    }
}

#[tokio::test]
async fn changed_types_and_signatures_are_refused() {
    let (checkpoint, [unchanged]) = chain("a").await;
    let changed = async |change: fn(&mut OperatorSpec)| {
        let mut operator = unchanged.clone();
        change(&mut operator);
        refusal(&checkpoint, &[operator], 3).await
    };

    let error = changed(|spec| spec.tables[0].keys = vec![DataType::Int32]).await;
    assert_has(&error, &["STATE_STORE_KEY_SCHEMA_NOT_COMPATIBLE", "(int64)", "(int32)"]);
    let error = changed(|spec| spec.tables[0].values.push(DataType::Date32)).await;
    assert_has(&error, &["STATE_STORE_VALUE_SCHEMA_NOT_COMPATIBLE", "(string, date)"]);
    assert_has(&changed(|spec| spec.signature[0].1 = "min".into()).await, &["functions", "from `max` to `min`"]);
    assert_has(&changed(|spec| spec.signature.clear()).await, &["functions"]);
    assert_has(&changed(|spec| spec.signature.push(("gap", "5".into()))).await, &["gap"]);
    assert_has(&changed(|spec| spec.tables.clear()).await, &["tables"]);
    assert_has(&changed(|spec| spec.tables[0].keys = vec![DataType::Float16]).await, &["the type Float16"]);
}

#[tokio::test]
async fn names_nullability_and_layout_may_change() {
    let checkpoint = in_memory();
    let plan = |field: Field| {
        let mut operator = operator("dedupe");
        operator.tables[0].keys = vec![DataType::Struct(Fields::from(vec![field]))];
        [operator]
    };
    let mut store = open_with(&checkpoint, &plan(Field::new("a", DataType::Utf8, false)), 0, 100).await;
    store.tables(0)[0].put(b"\x01\x02k", b"\x02v", 5).unwrap();
    store.commit().await.unwrap();

    let reopened = open_with(&checkpoint, &plan(Field::new("b", DataType::Utf8View, true)), 1, 100).await;
    assert_eq!(contents(&reopened), contents(&store));
}
