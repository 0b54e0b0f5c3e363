//! Tests of several writers on one table, and of metadata that other programs commit.

use std::sync::Arc;

use andiron_plan::spec::SaveMode::{Append, Overwrite};

use super::{Program, batch, request};

/// Adds an entry to the log of a table, as another writer does.
fn commit(program: &Program, path: &str, version: u64, actions: &[serde_json::Value]) {
    let lines: Vec<String> = actions.iter().map(ToString::to_string).collect();
    let file = program.folder.path().join(path).join(format!("_delta_log/{version:020}.json"));
    std::fs::write(file, lines.join("\n")).unwrap();
}

#[tokio::test]
async fn an_append_keeps_a_column_that_another_writer_added() {
    let program = Program::new();
    program.save("SELECT 1 n", "t", Append, &[]).await.unwrap();
    let table = program.path("t");
    let append = super::DeltaWrite { path: table, ..request(std::path::Path::new("-"), Append, None) };
    let schema = andiron_values::types::struct_from_arrow(batch(&[]).project(&[0]).unwrap().schema().fields()).unwrap();
    let prepared = andiron_delta::prepare(program.session.for_connectors(), &schema, &append).await.unwrap().unwrap();

    // The files are written for the old schema; then another writer adds a column.
    let mut metadata = program.action("t", "metaData");
    let columns = metadata["schemaString"]
        .as_str()
        .unwrap()
        .replace("]}", r#",{"name":"note","type":"string","nullable":true,"metadata":{}}]}"#);
    metadata["schemaString"] = columns.into();
    commit(&program, "t", 1, &[serde_json::json!({"metaData": metadata})]);
    let rows = super::input(&[batch(&[2]).project(&[0]).unwrap()]);
    prepared.run(rows).await.unwrap();
    assert_eq!(program.at("t").await, ["1 NULL", "2 NULL"]);

    // A new constraint makes the write fail.
    let prepared = andiron_delta::prepare(program.session.for_connectors(), &schema, &append).await.unwrap().unwrap();
    let mut metadata = program.action("t", "metaData");
    metadata["configuration"]["delta.constraints.c"] = "n > 5".into();
    commit(&program, "t", 3, &[serde_json::json!({"metaData": metadata})]);
    let rows = super::input(&[batch(&[3]).project(&[0]).unwrap()]);
    assert_eq!(prepared.run(rows).await.unwrap_err().class(), Some("DELTA_METADATA_CHANGED"));
}

#[tokio::test]
async fn unsupported_features_are_refused_before_anything_is_written() {
    let program = Program::new();
    program.save("SELECT 1 n", "t", Append, &[]).await.unwrap();
    let features = ["appendOnly", "invariants", "materializePartitionColumns", "domainMetadata"];
    let protocol = serde_json::json!({"minReaderVersion": 1, "minWriterVersion": 7, "writerFeatures": features});
    commit(&program, "t", 1, &[serde_json::json!({"protocol": protocol})]);

    let files = || std::fs::read_dir(program.folder.path().join("t")).unwrap().count();
    let before = files();
    for mode in [Append, Overwrite] {
        let refused = program.save("SELECT 2 n", "t", mode, &[]).await.unwrap_err();
        assert_eq!(refused.class(), Some("DELTA_UNSUPPORTED_FEATURES_FOR_WRITE"));
        assert!(refused.to_string().contains("materializePartitionColumns"), "{refused}");
    }
    assert_eq!((program.at("t").await, files()), (vec!["1".to_owned()], before));
}

#[tokio::test]
async fn rules_that_bind_only_writers_do_not_stop_a_reader() {
    let iceberg = ("icebergCompatV2", serde_json::json!({"delta.enableIcebergCompatV2": "true"}));
    let suspended = serde_json::json!({"delta.enableRowTracking": "true", "delta.rowTrackingSuspended": "true"});
    let plain = |feature| (feature, serde_json::json!({}));
    let string = |metadata| format!(r#""type":"string","nullable":true,"metadata":{metadata}"#);
    let array = r#""type":{"type":"array","elementType":"long","containsNull":true},"nullable":true"#;
    let cases = [
        (iceberg.clone(), format!(r#"{array},"metadata":{{"parquet.field.nested.ids":{{"added.element":3}}}}"#)),
        (iceberg, r#""type":"void","nullable":true,"metadata":{}"#.to_owned()),
        (("rowTracking", suspended), string("{}")),
        (plain("appendOnly"), string(r#"{"__COLLATIONS":{"added":"spark.UTF8_LCASE"}}"#)),
        (plain("collations"), string(r#"{"__COLLATIONS":{"added":"spark.UTF8_BINARY"}}"#)),
        (plain("collations"), string(r#"{"__COLLATIONS":{"renamed":"spark.UTF8_LCASE"}}"#)),
    ];

    let program = Program::new();
    for (index, ((feature, properties), column)) in cases.into_iter().enumerate() {
        let table = format!("t{index}");
        program.save("SELECT 1 n", &table, Append, &[]).await.unwrap();
        let mut metadata = program.action(&table, "metaData");
        let columns = metadata["schemaString"].as_str().unwrap();
        metadata["schemaString"] = columns.replace("]}", &format!(r#",{{"name":"added",{column}}}]}}"#)).into();
        metadata["configuration"] = properties;
        let features = [feature, "domainMetadata"];
        let protocol = serde_json::json!({"minReaderVersion": 1, "minWriterVersion": 7, "writerFeatures": features});
        let actions = [serde_json::json!({"metaData": metadata}), serde_json::json!({"protocol": protocol})];
        commit(&program, &table, 1, &actions);
        assert_eq!(program.at(&table).await, ["1 NULL"], "{feature}: {column}");
    }
}

#[tokio::test]
async fn overwrite_schema_updates_protocol_and_partitioning() {
    let program = Program::new();
    program.save("SELECT 1 a, 2 p", "t", Append, &[("partitionBy", "p")]).await.unwrap();
    program
        .save("SELECT 3 b, timestamp_ntz'2024-01-01 00:00:00' t", "t", Overwrite, &[("overwriteSchema", "true")])
        .await
        .unwrap();
    assert_eq!(program.action("t", "metaData")["partitionColumns"], serde_json::json!([]));
    assert_eq!(program.action("t", "protocol")["readerFeatures"], serde_json::json!(["timestampNtz"]));
    assert_eq!(program.at("t").await, ["3 2024-01-01 00:00:00"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_appends_and_updates_lose_no_rows() {
    let program = Arc::new(Program::new());
    program.save("SELECT -1 id, 'start' who", "t", Append, &[]).await.unwrap();

    let mut tasks = tokio::task::JoinSet::new();
    for who in 0..2 {
        let program = Arc::clone(&program);
        tasks.spawn(async move {
            for id in 0..8 {
                program.save(&format!("SELECT {id} id, 'w{who}' who"), "t", Append, &[]).await.unwrap();
            }
        });
    }

    let updating = Arc::clone(&program);
    tasks.spawn(async move {
        for id in 0..4 {
            let table = updating.path("t");
            let update = format!("UPDATE delta.`{table}` SET who = 'gone' WHERE id = {}", -1 - id);
            updating.sql(&update).await.unwrap();
        }
    });

    while let Some(done) = tasks.join_next().await {
        done.unwrap();
    }
    let mut rows: Vec<String> = (0..8).flat_map(|id| [format!("{id} w0"), format!("{id} w1")]).collect();
    rows.push("-1 gone".to_owned());
    rows.sort();
    assert_eq!(program.at("t").await, rows);
}
