//! Tests of queries over what a session's commands and connectors provide: views, tables and files.

use std::sync::Arc;

use andiron_codecs::result_text::text_rows;
use andiron_engine::{CommandOutcome, Engine, EngineOptions, Session};
use andiron_operators::used_bytes;
use andiron_plan::spec::{Command, Relation, RelationNode};
use andiron_values::SparkError;
use arrow::array::RecordBatch;
use futures::TryStreamExt as _;

use crate::query;

const PEOPLE: &str = "(values (1, 'Ann', 10.5D), (2, 'Bob', null), (3, null, 2.0D)) as people(id, name, score)";

fn session() -> Arc<Session> {
    let session = Engine::new(EngineOptions { partitions: 2, ..EngineOptions::default() }).session("u", "s");
    session.conf().insert("spark.sql.session.timeZone", "UTC");
    session
}

/// The rows as `show` prints them, one string for each.
async fn rows(session: &Session, relation: &Relation) -> Result<Vec<String>, SparkError> {
    let stream = session.execute(relation).await?.into_one_stream().await?;
    let line =
        |row: Vec<Option<String>>| Vec::from_iter(row.iter().map(|cell| cell.as_deref().unwrap_or("NULL"))).join("|");
    Ok(text_rows(&stream, "UTC")?.into_iter().map(line).collect())
}

async fn sorted(session: &Session, text: &str) -> Vec<String> {
    let mut all = rows(session, &query(text)).await.unwrap();
    all.sort();
    all
}

#[tokio::test]
async fn the_schema_of_a_table_of_files_has_its_comments() {
    let folder = tempfile::tempdir().unwrap();
    let options = EngineOptions { warehouse_dir: folder.path().to_owned(), ..EngineOptions::default() };
    let session = Engine::new(options).session("u", "s");
    let create = "create table t (a int comment 'key', b int) using parquet";
    let create = andiron_plan::sql::statement(create, &andiron_plan::sql::Parameters::default()).unwrap();
    session.command(&Command::Sql(Box::new(create))).await.unwrap();
    let columns = session.resolve(&query("select * from t")).await.unwrap().columns;
    assert_eq!(columns[0].metadata["comment"], "key");
    assert!(columns[1].metadata.is_empty());
}

#[tokio::test]
async fn the_name_of_a_dataframes_view_may_be_in_backticks() {
    let session = session();
    for (name, is_global, used) in [("`a.b`", false, "`a.b`"), ("`t`", true, "global_temp.t"), ("c-d", false, "`c-d`")]
    {
        let view = Command::CreateView { input: query("select 1"), name: name.to_owned(), is_global, replace: false };
        session.command(&view).await.unwrap();
        assert_eq!(sorted(&session, &format!("select * from {used}")).await, ["1"]);
    }
}

#[tokio::test]
async fn a_view_is_shown_and_its_schema_is_printed() {
    let session = session();
    let view = Command::CreateView {
        input: query(&format!("select * from {PEOPLE}")),
        name: "People".to_owned(),
        is_global: false,
        replace: true,
    };
    assert!(matches!(session.command(&view).await.unwrap(), CommandOutcome::Done));
    assert_eq!(sorted(&session, "select people.id from PEOPLE where id > 2").await, ["3"]);

    let shown: Relation = RelationNode::ShowString {
        input: Box::new(query("select * from people order by id")),
        num_rows: 2,
        truncate: 20,
        vertical: false,
    }
    .into();
    let text = rows(&session, &shown).await.unwrap();
    assert_eq!(
        text,
        [
            "+---+----+-----+\n| id|name|score|\n+---+----+-----+\n|  1| Ann| 10.5|\n|  2| Bob| NULL|\n+---+----+-----+\nonly showing top 2 rows\n"
        ]
    );

    let tree = session.tree_string(&query("select * from people"), None).await.unwrap();
    assert_eq!(
        tree,
        "root\n |-- id: integer (nullable = false)\n |-- name: string (nullable = true)\n |-- score: double (nullable = true)\n"
    );
}

#[tokio::test]
async fn a_bound_on_a_float_prunes_parquet_files() {
    let (session, folder) = (session(), tempfile::tempdir().unwrap());
    let values: arrow::array::ArrayRef = Arc::new(arrow::array::Float64Array::from(vec![1.0, f64::NAN, -f64::NAN]));
    let batch = RecordBatch::try_from_iter([("d", values)]).unwrap();
    let file = std::fs::File::create(folder.path().join("a.parquet")).unwrap();
    let mut writer = parquet::arrow::ArrowWriter::try_new(file, batch.schema(), None).unwrap();
    writer.write(&batch).unwrap();
    writer.close().unwrap();

    let filtered = |condition: &str| format!("select d from parquet.`{}` where {condition}", folder.path().display());
    assert_eq!(sorted(&session, &filtered("d < 5")).await, ["1.0"]);
    assert_eq!(sorted(&session, &filtered("d > 5")).await, ["NaN", "NaN"]);

    let plan = session.physical_plan(&session.resolve(&query(&filtered("d < 5"))).await.unwrap()).await.unwrap();
    let plan = datafusion::physical_plan::get_plan_string(&plan).concat();
    assert!(plan.contains("d_min"), "{plan}");
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_of_long_values_are_bounded_by_bytes() {
    let session =
        Engine::new(EngineOptions { partitions: 2, memory_bytes_max: Some(128 << 20), ..EngineOptions::default() })
            .session("u", "s");
    let long = "(SELECT id, repeat(string(id) || repeat('x', 1000), 200) v FROM range(0, 500, 1, 1))";
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("long.parquet");
    let rows = session.run(&session.resolve(&query(&format!("SELECT * FROM {long}"))).await.unwrap()).await.unwrap();
    let batches: Vec<RecordBatch> = rows.try_collect().await.unwrap();
    let file = std::fs::File::create(&path).unwrap();
    let mut writer = parquet::arrow::ArrowWriter::try_new(file, batches[0].schema(), None).unwrap();
    batches.iter().for_each(|batch| writer.write(batch).unwrap());
    writer.close().unwrap();

    for text in [
        format!("SELECT * FROM {long}"),
        format!("SELECT * FROM {long} WHERE length(v) > 0"),
        format!("SELECT * FROM {long} DISTRIBUTE BY id"),
        format!("SELECT * FROM parquet.`{}`", path.display()),
        format!("SELECT * FROM parquet.`{}` JOIN range(500) USING (id)", path.display()),
    ] {
        let batches = session.run(&session.resolve(&query(&text)).await.unwrap()).await.unwrap();
        let sizes: Vec<_> = batches.map_ok(|batch| (batch.num_rows(), used_bytes(&batch))).try_collect().await.unwrap();
        assert_eq!(sizes.iter().map(|(rows, _)| rows).sum::<usize>(), 500, "{text}");
        let largest = sizes.into_iter().map(|(_, bytes)| bytes).max().unwrap();
        assert!(largest <= 3 * andiron_values::limits::BATCH_BYTES, "{text}: {largest} bytes");
    }
}
