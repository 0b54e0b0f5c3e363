//! Tests of Delta writes: the contents of the log and the rows that a reader gets.

mod change_feed;
mod concurrent;
mod history;
mod maintenance;
mod merge;
mod object_store;
mod rules;
mod scan;
mod schedule;
mod spark;
mod statements;
mod transactions;
mod writers;

use std::sync::Arc;

use andiron_connector_api::connector::{TableWrite, WriteInput};
use andiron_delta::{Assignment, DeltaOutcome, DeltaWrite, Txn, has_txn};
use andiron_operators::MemoryTable;
use andiron_plan::spec::SaveMode;
use andiron_values::print::to_text;
use andiron_values::{Options, SparkError, types};
use arrow::array::{Array, Int32Array, RecordBatch, StringViewArray, TimestampMicrosecondArray};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimeUnit};
use futures::TryStreamExt;

use super::buckets::{Bucket, DISK};
use andiron_engine::{Engine, EngineOptions};

async fn write(rows: WriteInput, schema: SchemaRef, write: &DeltaWrite) -> Result<DeltaOutcome, SparkError> {
    let session = Engine::new(EngineOptions::default()).session("u", "s");
    andiron_delta::write(session.for_connectors(), rows, &types::struct_from_arrow(schema.fields()).unwrap(), write)
        .await
}

fn batch(numbers: &[i32]) -> RecordBatch {
    let schema = Arc::new(Schema::new(vec![
        Field::new("n", DataType::Int32, true),
        Field::new("word", DataType::Utf8View, true),
        Field::new("at", DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())), true),
    ]));
    let words: StringViewArray =
        numbers.iter().map(|n| Some(format!("word {n}, longer than a view holds inline"))).collect();
    let times = TimestampMicrosecondArray::from_iter_values(numbers.iter().map(|n| i64::from(*n) * 1_000_001))
        .with_timezone("UTC");
    RecordBatch::try_new(schema, vec![Arc::new(Int32Array::from(numbers.to_vec())), Arc::new(words), Arc::new(times)])
        .unwrap()
}

/// Rows with one partition for each batch.
fn input(batches: &[RecordBatch]) -> WriteInput {
    let schema = batches[0].schema();
    let table = MemoryTable::new(Arc::clone(&schema), batches.iter().map(|batch| vec![batch.clone()]).collect());
    WriteInput { plan: table.plan(None).unwrap(), schema, context: Arc::default(), prefetch: false }
}

fn streams(parts: &[&[i32]]) -> WriteInput {
    input(&parts.iter().map(|numbers| batch(numbers)).collect::<Vec<_>>())
}

fn request(path: &std::path::Path, mode: SaveMode, txn: Option<(&str, i64)>) -> DeltaWrite {
    DeltaWrite {
        path: path.to_str().unwrap().to_owned(),
        mode,
        txn: txn.map(|(app, version)| Txn { app_id: app.to_owned(), version }),
        partition_by: Vec::new(),
        merge_schema: false,
        overwrite_schema: false,
        dynamic_partitions: false,
        replaced: None,
        assignment: Assignment::Lossless,
        streaming: None,
        user_metadata: None,
        table: TableWrite::default(),
        options: Options::default(),
    }
}

async fn numbers(path: &std::path::Path) -> Vec<i32> {
    let engine = Engine::new(EngineOptions::default());
    let session = engine.session("u", "s");
    let read = andiron_plan::spec::ReadSource {
        format: Some("delta".to_owned()),
        schema: None,
        options: Vec::new(),
        paths: vec![path.to_str().unwrap().to_owned()],
        predicates: Vec::new(),
        source_name: None,
        is_streaming: false,
    };
    let relation = andiron_plan::spec::RelationNode::ReadSource(read).into();

    let execution = session.execute(&relation).await.unwrap();
    let batches: Vec<RecordBatch> = execution.batches.try_collect().await.unwrap();
    let mut all: Vec<i32> = batches
        .iter()
        .flat_map(|b| b.column(0).as_any().downcast_ref::<Int32Array>().unwrap().values().to_vec())
        .collect();
    all.sort_unstable();
    all
}

#[tokio::test]
async fn a_transaction_version_is_written_once() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("t");
    let schema = batch(&[]).schema();

    let first = write(streams(&[&[1, 2], &[3]]), schema.clone(), &request(&path, SaveMode::Append, Some(("app", 7))))
        .await
        .unwrap();
    assert_eq!(first, DeltaOutcome::Committed { version: 0, rows: 3 });
    let again = write(streams(&[&[1, 2], &[3]]), schema.clone(), &request(&path, SaveMode::Append, Some(("app", 7))))
        .await
        .unwrap();
    assert_eq!(again, DeltaOutcome::Skipped);

    let next =
        write(streams(&[&[4]]), schema.clone(), &request(&path, SaveMode::Append, Some(("app", 8)))).await.unwrap();
    assert_eq!(next, DeltaOutcome::Committed { version: 1, rows: 1 });
    let other = write(streams(&[&[5]]), schema, &request(&path, SaveMode::Append, Some(("other", 0)))).await.unwrap();
    assert_eq!(other, DeltaOutcome::Committed { version: 2, rows: 1 });
    assert_eq!(numbers(&path).await, [1, 2, 3, 4, 5]);

    let at = |app: &str, version| Txn { app_id: app.to_owned(), version };
    let text = path.to_str().unwrap();
    let session = Engine::new(EngineOptions::default()).session("u", "s");
    assert!(has_txn(session.for_connectors(), text, &at("app", 8)).await.unwrap());
    assert!(!has_txn(session.for_connectors(), text, &at("app", 9)).await.unwrap());
    assert!(!has_txn(session.for_connectors(), text, &at("unknown", 0)).await.unwrap());
}

#[tokio::test]
async fn the_log_has_engine_info_and_file_statistics() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("t");
    write(streams(&[&[1, 2]]), batch(&[]).schema(), &request(&path, SaveMode::Append, Some(("app", 7)))).await.unwrap();

    let log = std::fs::read_to_string(path.join("_delta_log/00000000000000000000.json")).unwrap();
    let actions: Vec<serde_json::Value> = log.lines().map(|l| serde_json::from_str(l).unwrap()).collect();
    let find = |name: &str| actions.iter().find_map(|a| a.get(name)).unwrap();
    assert!(find("commitInfo")["engineInfo"].as_str().unwrap().starts_with("Andiron/"), "{log}");
    assert_eq!(find("txn")["appId"], "app");

    let stats: serde_json::Value = serde_json::from_str(find("add")["stats"].as_str().unwrap()).unwrap();
    assert_eq!(stats["numRecords"], 2);
    assert_eq!(
        (&stats["minValues"]["n"], &stats["maxValues"]["n"], &stats["nullCount"]["n"]),
        (&1.into(), &2.into(), &0.into())
    );
    assert_eq!(stats["minValues"]["at"], "1970-01-01T00:00:01.000Z");
    assert_eq!(stats["maxValues"]["at"], "1970-01-01T00:00:02.001Z");
}

#[tokio::test]
async fn each_save_mode_handles_an_existing_table() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("t");
    let schema = batch(&[]).schema();
    write(streams(&[&[1]]), schema.clone(), &request(&path, SaveMode::ErrorIfExists, None)).await.unwrap();
    let refused =
        write(streams(&[&[2]]), schema.clone(), &request(&path, SaveMode::ErrorIfExists, None)).await.unwrap_err();
    assert_eq!(refused.class(), Some("DELTA_PATH_EXISTS"));
    let ignored = write(streams(&[&[2]]), schema.clone(), &request(&path, SaveMode::Ignore, None)).await.unwrap();
    assert_eq!(ignored, DeltaOutcome::Skipped);
    write(streams(&[&[3]]), schema.clone(), &request(&path, SaveMode::Append, None)).await.unwrap();
    assert_eq!(numbers(&path).await, [1, 3]);
    write(streams(&[&[4]]), schema, &request(&path, SaveMode::Overwrite, None)).await.unwrap();
    assert_eq!(numbers(&path).await, [4]);
}

#[tokio::test]
async fn new_columns_require_merge_schema() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("t");
    let narrow = batch(&[1]).project(&[0]).unwrap();
    let stream = || input(std::slice::from_ref(&narrow));
    write(stream(), narrow.schema(), &request(&path, SaveMode::Append, None)).await.unwrap();

    let wide = batch(&[]).schema();
    let refused = write(streams(&[&[2]]), wide.clone(), &request(&path, SaveMode::Append, None)).await.unwrap_err();
    assert!(refused.to_string().contains("A schema mismatch detected when writing to the Delta table"), "{refused}");

    let merging = DeltaWrite { merge_schema: true, ..request(&path, SaveMode::Append, None) };
    write(streams(&[&[2]]), wide, &merging).await.unwrap();
    write(stream(), narrow.schema(), &request(&path, SaveMode::Append, None)).await.unwrap();
    assert_eq!(numbers(&path).await, [1, 1, 2]);
}

#[tokio::test]
async fn partition_columns_are_folders() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("t");
    let by = DeltaWrite { partition_by: vec!["word".to_owned()], ..request(&path, SaveMode::Append, None) };
    write(streams(&[&[1, 2, 1]]), batch(&[]).schema(), &by).await.unwrap();
    let folders = std::fs::read_dir(&path)
        .unwrap()
        .flatten()
        .filter(|e| e.file_name().to_string_lossy().starts_with("word="))
        .count();
    assert_eq!(folders, 2);
    assert_eq!(numbers(&path).await, [1, 1, 2]);
}

/// A session with its own warehouse, which runs SQL and DataFrame writes as a user's program does.
pub(super) struct Program {
    pub(super) folder: tempfile::TempDir,
    pub(super) session: Arc<andiron_engine::Session>,
}

impl Program {
    pub(super) fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let session = Self::session(&folder);
        session.conf().insert("spark.sql.session.timeZone", "UTC");
        Self { folder, session }
    }

    fn session(folder: &tempfile::TempDir) -> Arc<andiron_engine::Session> {
        let options = EngineOptions { warehouse_dir: folder.path().join("warehouse"), ..EngineOptions::default() };
        Engine::new(options).session("u", "s")
    }

    /// Starts a new engine over the same warehouse.
    pub(super) fn restart(&mut self) {
        self.session = Self::session(&self.folder);
        self.session.conf().insert("spark.sql.session.timeZone", "UTC");
    }

    /// The path of a name in the program's folder. A URL stays as it is.
    fn path(&self, name: &str) -> String {
        if name.contains("://") {
            return name.to_owned();
        }

        let path = self.folder.path().join(name).to_str().unwrap().to_owned();
        if std::env::var_os(object_store::AS_BUCKET).is_none() {
            return path;
        }
        Bucket::new(self.session.conf(), "s3a://memory/");
        format!("{DISK}{}", &path[1..])
    }

    /// The rows of a statement, sorted, each with its values as text.
    pub(super) async fn sql(&self, text: &str) -> Result<Vec<String>, SparkError> {
        let statement = andiron_plan::sql::statement(text, &andiron_plan::sql::Parameters::default())?;
        let command = andiron_plan::spec::Command::Sql(Box::new(statement));
        match self.session.command(&command).await? {
            andiron_engine::CommandOutcome::Query(rows) | andiron_engine::CommandOutcome::Rows(rows) => {
                self.rows(&rows).await
            }
            _ => Ok(Vec::new()),
        }
    }

    async fn rows(&self, relation: &andiron_plan::spec::Relation) -> Result<Vec<String>, SparkError> {
        let rows = self.session.resolve(relation).await?;
        let batches: Vec<RecordBatch> = self.session.run(&rows).await?.try_collect().await?;

        let mut out = Vec::new();
        for batch in batches {
            let columns =
                batch.columns().iter().map(|column| to_text(column, andiron_values::datetime::Zone::UTC).unwrap());
            let columns: Vec<StringViewArray> = columns.collect();
            let value = |column: &StringViewArray, row| match column.is_null(row) {
                true => "NULL".to_owned(),
                false => column.value(row).to_owned(),
            };
            out.extend(
                (0..batch.num_rows())
                    .map(|row| columns.iter().map(|column| value(column, row)).collect::<Vec<_>>().join(" ")),
            );
        }
        out.sort();
        Ok(out)
    }

    /// `spark.sql(query).write.format("delta").mode(..).options(..).save(path)`.
    async fn save(&self, query: &str, path: &str, mode: SaveMode, options: &[(&str, &str)]) -> Result<(), SparkError> {
        let (partitioning, options): (Vec<_>, Vec<_>) = options.iter().partition(|(key, _)| *key == "partitionBy");
        let write = andiron_plan::spec::Write {
            input: super::query(query),
            source: Some("delta".to_owned()),
            target: andiron_plan::spec::WriteTarget::Path(self.path(path)),
            mode,
            sort_columns: Vec::new(),
            partitioning_columns: partitioning.iter().map(|(_, column)| (*column).to_owned()).collect(),
            bucket_by: None,
            options: options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
            clustering_columns: Vec::new(),
        };
        self.session.command(&andiron_plan::spec::Command::Write(write)).await.map(|_| ())
    }

    /// The rows of the table at a path.
    async fn at(&self, path: &str) -> Vec<String> {
        self.sql(&format!("SELECT * FROM delta.`{}`", self.path(path))).await.unwrap()
    }

    /// The last action of a kind in the log of the table at a path.
    fn action(&self, path: &str, kind: &str) -> serde_json::Value {
        let mut entries: Vec<_> = std::fs::read_dir(self.folder.path().join(path).join("_delta_log"))
            .unwrap()
            .flatten()
            .map(|entry| entry.path())
            .filter(|path| path.extension().is_some_and(|ending| ending == "json"))
            .collect();
        entries.sort();
        let lines = entries.iter().flat_map(|path| {
            let text = std::fs::read_to_string(path).unwrap();
            text.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()).collect::<Vec<_>>()
        });
        lines.filter_map(|line| line.get(kind).cloned()).next_back().unwrap_or_default()
    }
}
