//! Tests of loading logs that are written by hand.

use std::sync::Arc;

use andiron_store::{Remote, catalog};
use object_store::memory::InMemory;
use serde_json::{Value, json};

use super::{Log, Table, commit_name};

impl Log {
    /// A table in memory whose version 0 has these properties and no files.
    pub async fn in_memory(name: &str, properties: Value) -> Self {
        let bucket = Remote::new("s3a://memory/".parse().unwrap(), Arc::new(InMemory::new()));
        let schema =
            json!({"type": "struct", "fields": [{"name": "n", "type": "long", "nullable": true, "metadata": {}}]});
        let metadata = json!({"metaData": {
            "id": name, "format": {"provider": "parquet", "options": {}}, "schemaString": schema.to_string(),
            "partitionColumns": [], "configuration": properties,
        }});

        let log = Self::new(bucket.join(name).into());
        log.write(0, &[json!({"protocol": {"minReaderVersion": 1, "minWriterVersion": 2}}), metadata]).await;
        log
    }

    /// Commits these actions and returns the content of the commit.
    pub async fn write(&self, version: u64, actions: &[Value]) -> Vec<u8> {
        let content = actions.iter().map(|action| format!("{action}\n")).collect::<String>().into_bytes();
        assert!(self.files().put_if_absent(&commit_name(version), content.clone(), &[]).await.unwrap());
        content
    }

    async fn checkpoint(&self, version: u64) {
        let (table, log) = (self.open_at(version).await.unwrap(), self.clone());
        table.with_snapshot(version, move |snapshot, engine| log.write_checkpoint(snapshot, engine)).await.unwrap();
    }

    async fn names(&self) -> Vec<String> {
        self.list("").await.unwrap().iter().map(|file| file.name[19..].to_owned()).collect()
    }
}

impl Table {
    pub fn sorted_paths(&self) -> Vec<&str> {
        let mut paths: Vec<_> = self.files().unwrap().iter().map(|file| file.path.as_str()).collect();
        paths.sort_unstable();
        paths
    }
}

pub fn add(path: &str) -> Value {
    let stats = json!({"numRecords": 2, "minValues": {"n": 5}, "maxValues": {"n": 6}, "nullCount": {"n": 0}});
    json!({"add": {
        "path": path, "partitionValues": {}, "size": 1, "modificationTime": 1, "dataChange": true, "stats": stats.to_string(),
    }})
}

pub fn remove(path: &str, time_ms: i64) -> Value {
    json!({"remove": {"path": path, "deletionTimestamp": time_ms, "dataChange": true}})
}

#[tokio::test]
async fn a_loaded_file_has_every_field_of_its_action() {
    let (log, mut action) = (Log::in_memory("a b%~", json!({})).await, add("a%20b+%c3%a9"));
    let more = json!({
        "tags": {"t": "u", "v": null}, "baseRowId": 3, "defaultRowCommitVersion": 4, "clusteringProvider": "liquid",
        "deletionVector": {"storageType": "p", "pathOrInlineDv": "s3://b/v", "offset": 1, "sizeInBytes": 2, "cardinality": 1},
    });
    action["add"].as_object_mut().unwrap().extend(more.as_object().cloned().unwrap());
    log.write(1, &[action.clone()]).await;

    for _ in ["from the commit", "from the checkpoint"] {
        let table = log.open().await.unwrap().unwrap();
        assert_eq!(
            Vec::from_iter(table.files().unwrap().iter().map(|file| crate::commit::add(file, true))),
            [action.clone()]
        );
        log.checkpoint(1).await;
    }
}

#[tokio::test]
async fn a_checkpoint_has_all_files_in_small_row_groups() {
    use parquet::file::reader::{FileReader as _, SerializedFileReader};

    let log = Log::in_memory("row groups", json!({})).await;
    let paths = Vec::from_iter((0..=super::checkpoint_file::ROW_GROUP_ACTIONS).map(|number| format!("{number:05}")));
    log.write(1, &Vec::from_iter(paths.iter().map(|path| add(path)))).await;
    log.checkpoint(1).await;
    log.write(2, &[remove("00000", 1)]).await;
    log.checkpoint(2).await;

    assert!(log.files().discard(&commit_name(1)).await);
    assert_eq!(log.open().await.unwrap().unwrap().sorted_paths(), paths[1..]);
    let file = log.files().get("00000000000000000002.checkpoint.parquet").await.unwrap().unwrap();
    let hint: Value = serde_json::from_slice(&log.get(super::file::LAST_CHECKPOINT).await.unwrap().unwrap()).unwrap();
    assert_eq!([&hint["version"], &hint["numOfAddFiles"], &hint["sizeInBytes"]], [2, paths.len() - 1, file.len()]);
    assert_eq!(SerializedFileReader::new(bytes::Bytes::from(file)).unwrap().num_row_groups(), 2);
}

#[tokio::test]
async fn statistics_are_read_from_a_checkpoint_that_has_them_only_as_a_struct() {
    let properties =
        json!({"delta.checkpoint.writeStatsAsJson": "false", "delta.checkpoint.writeStatsAsStruct": "true"});
    let log = Log::in_memory("struct", properties).await;
    log.write(1, &[add("a")]).await;
    log.checkpoint(1).await;

    let table = log.open().await.unwrap().unwrap();
    let stats: Value = serde_json::from_str(table.files().unwrap()[0].stats.as_ref().unwrap()).unwrap();
    assert_eq!([&stats["numRecords"], &stats["minValues"]["n"], &stats["maxValues"]["n"]], [2, 5, 6]);
}

#[tokio::test]
async fn removed_files_are_found_with_their_deletion_vectors_in_commits_and_checkpoints() {
    let (log, now_ms) = (Log::in_memory("removed", json!({})).await, andiron_values::datetime::now_ms());
    let mut with_vector = remove("b", now_ms);
    with_vector["remove"]["deletionVector"] =
        json!({"storageType": "p", "pathOrInlineDv": "s3://b/v%201", "sizeInBytes": 2, "cardinality": 1});
    log.write(1, &[remove("a", now_ms - 1), with_vector, add("kept")]).await;
    log.checkpoint(1).await;
    log.write(2, &[remove("c", now_ms), remove("d", now_ms - 1)]).await;

    let table = log.open().await.unwrap().unwrap();
    let removed = table.removed_files(now_ms).await.unwrap();
    let paths: Vec<_> = removed.iter().flat_map(|file| file.needed_paths(table.table_url()).unwrap()).collect();
    assert_eq!(paths, ["c", "b", "s3://b/v 1"]);
}

#[tokio::test]
async fn a_table_loads_after_its_expired_files_are_removed_whatever_its_last_checkpoint_says() {
    let log = Log::in_memory("expired", json!({})).await;
    for version in 1..=5 {
        log.write(version, &[add(&version.to_string())]).await;
    }
    log.checkpoint(2).await;
    log.checkpoint(4).await;

    log.remove_expired(5, 0).await.unwrap();
    assert_eq!(log.names().await.len(), 8);
    log.remove_expired(5, i64::MAX).await.unwrap();
    assert_eq!(log.names().await, ["4.checkpoint.parquet", "4.json", "5.json"]);

    for hint in [r#"{"version":2,"size":4}"#, r#"{"version":9,"size":4}"#, "{"] {
        catalog::replace(&log.files().root().join("_last_checkpoint"), hint.into()).await.unwrap();
        assert_eq!(log.open().await.unwrap().unwrap().sorted_paths(), ["1", "2", "3", "4", "5"], "{hint}");
    }
    assert_eq!(log.open_at(3).await.unwrap_err().class(), Some("DELTA_MISSING_DELTA_TABLE"));
}
