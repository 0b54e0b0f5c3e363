//! Tests of file formats through a session: round trips, partition columns, and agreement with Spark 3.5.

use std::path::Path;
use std::sync::Arc;

use andiron_connector_api::connector::{Capability, SinkWrite, TableWrite};
use andiron_files::paths;
use andiron_plan::spec::{ReadSource, Relation, RelationNode, SaveMode};
use andiron_values::datetime::Zone;
use andiron_values::print::Printer;
use andiron_values::{Options, SparkError};
use arrow::array::{Array, ArrayRef, StructArray};
use futures::TryStreamExt;

use andiron_engine::{Engine, EngineOptions, Session};

fn session() -> Arc<Session> {
    let session = Engine::new(EngineOptions { partitions: 2, ..EngineOptions::default() }).session("u", "s");
    session.conf().insert("spark.sql.session.timeZone", "UTC");
    session
}

fn reading(format: &str, path: &Path, schema: Option<&str>, options: &[(&str, &str)]) -> Relation {
    let schema = schema.map(|text| match andiron_plan::types::schema_from_text(text).unwrap() {
        andiron_plan::spec::DataType::Struct(fields) => fields,
        other => panic!("{other:?}"),
    });
    RelationNode::ReadSource(ReadSource {
        format: Some(format.to_owned()),
        schema,
        options: options.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
        paths: vec![path.to_str().unwrap().to_owned()],
        predicates: Vec::new(),
        source_name: None,
        is_streaming: false,
    })
    .into()
}

/// The schema, and the rows as `show` prints them, sorted.
async fn shown(session: &Session, relation: &Relation) -> Result<String, SparkError> {
    let execution = session.execute(relation).await?;
    let schema = andiron_plan::types::catalog_string(&andiron_plan::spec::DataType::Struct(execution.schema));
    let mut rows = Vec::new();
    for batch in execution.batches.try_collect::<Vec<_>>().await? {
        let batch: ArrayRef = Arc::new(StructArray::from(batch));
        let printer = Printer::new(&batch, Zone::UTC, true)?;
        rows.extend((0..batch.len()).map(|row| {
            let mut text = String::new();
            printer.write_or_null(row, &mut text);
            text
        }));
    }
    rows.sort();
    Ok(format!("{schema} {}", rows.join(" ")))
}

/// The schema, and the cells of each row separated by `|`.
async fn cells(session: &Session, relation: &Relation) -> Result<(String, Vec<String>), SparkError> {
    let execution = session.execute(relation).await?;
    let schema = andiron_plan::types::catalog_string(&andiron_plan::spec::DataType::Struct(execution.schema));
    let mut rows = Vec::new();
    for batch in execution.batches.try_collect::<Vec<_>>().await? {
        let columns = batch.columns().iter().map(|column| andiron_values::print::to_text(column, Zone::UTC));
        let columns = columns.collect::<Result<Vec<_>, _>>()?;
        if columns.is_empty() {
            continue;
        }
        rows.extend((0..batch.num_rows()).map(|row| {
            let cells = columns.iter().map(|c| if c.is_null(row) { "NULL" } else { c.value(row) });
            cells.collect::<Vec<_>>().join("|")
        }));
    }
    Ok((schema, rows))
}

/// `testdata/record.py` recorded the answers.
#[tokio::test]
async fn small_files_are_read_as_spark_reads_them() {
    let cases: Vec<serde_json::Value> = serde_json::from_str(include_str!("../../testdata/files.json")).unwrap();
    let session = session();
    let folder = tempfile::tempdir().unwrap();

    let mut mismatches = Vec::new();
    for case in cases.iter().filter(|case| case["query"].is_null()) {
        let text = |key: &str| case[key].as_str();
        let bytes = match text("bytes") {
            Some(hex) => (0..hex.len() / 2).map(|i| u8::from_str_radix(&hex[2 * i..2 * i + 2], 16).unwrap()).collect(),
            None => text("text").unwrap().as_bytes().to_vec(),
        };
        let path = folder.path().join("a.txt");
        std::fs::write(&path, bytes).unwrap();
        let options = case["options"].as_object().into_iter().flatten();
        let options: Vec<_> = options.map(|(key, value)| (key.as_str(), value.as_str().unwrap())).collect();
        let actual = cells(&session, &reading(text("format").unwrap(), &path, text("schema"), &options)).await;

        let spark = &case["spark"];
        let same = match (&actual, spark["error"].as_str()) {
            (Ok((schema, rows)), None) => spark["schema"] == **schema && spark["rows"] == serde_json::json!(rows),
            (Err(error), Some("AnalysisException")) => error.exception() == andiron_values::Exception::Analysis,
            (Err(error), Some("MALFORMED_RECORD_IN_PARSING")) => {
                error.class().is_some_and(|c| c.starts_with("MALFORMED_RECORD"))
            }
            (Err(_), Some(_)) => true,
            _ => false,
        };
        if !same {
            mismatches.push(format!("{case}\n    here: {actual:?}"));
        }
    }
    assert!(mismatches.is_empty(), "{} of {} differ:\n{}", mismatches.len(), cases.len(), mismatches.join("\n"));
}

#[tokio::test]
async fn text_is_written_as_spark_writes_it() {
    let cases: Vec<serde_json::Value> = serde_json::from_str(include_str!("../../testdata/files.json")).unwrap();
    let session = session();
    let folder = tempfile::tempdir().unwrap();
    let mut mismatches = Vec::new();
    for case in &cases {
        let Some(query) = case["query"].as_str() else { continue };
        let format = case["format"].as_str().unwrap();
        let options = case["options"].as_object().into_iter().flatten();
        let options: Vec<_> = options.map(|(key, value)| (key.as_str(), value.as_str().unwrap())).collect();
        let saved = save(&session, format, folder.path(), query, SaveMode::Overwrite, &options, &[]).await;
        let files = files_in(folder.path()).await;
        let actual =
            saved.map(|()| files.iter().map(|file| std::fs::read_to_string(file.path()).unwrap()).collect::<String>());

        let spark = &case["spark"];
        let same = match &actual {
            Ok(text) => spark["text"] == **text,
            Err(error) => !spark["error"].is_null() && error.exception() == andiron_values::Exception::Analysis,
        };
        if !same {
            mismatches.push(format!("{case}\n    here: {actual:?}"));
        }
    }
    assert!(mismatches.is_empty(), "{} differ:\n{}", mismatches.len(), mismatches.join("\n"));
}

async fn files_in(folder: &Path) -> Vec<paths::FoundFile> {
    let paths = [folder.to_string_lossy().into_owned()];
    paths::files_of(&paths, &Options::default(), &Default::default(), Zone::UTC).await.unwrap()
}

async fn save(
    session: &Session,
    format: &str,
    path: &Path,
    query: &str,
    mode: SaveMode,
    options: &[(&str, &str)],
    by: &[&str],
) -> Result<(), SparkError> {
    let relation = super::query(query);
    let mut options = Options::new(options.iter().copied());
    options.set("path", path.to_str().unwrap());
    let rows = session.resolve(&relation).await?;
    let partition_by = by.iter().map(|name| (*name).to_owned()).collect();
    session
        .connectors()
        .get(format, Capability::Write)?
        .write(
            session.for_connectors(),
            &rows,
            &SinkWrite { format: format.to_owned(), options, mode, partition_by, table: TableWrite::default() },
        )
        .await
}

const ROWS: &str = "SELECT * FROM VALUES (1, 'x y', date'1400-01-02'), (2, NULL, date'2024-01-31'), (3, 'a/b=c', NULL) AS t(n, word, day)";

#[tokio::test]
async fn partitioned_files_round_trip() {
    let session = session();
    for (format, options, reads) in [
        ("parquet", &[("compression", "gzip")][..], &[][..]),
        ("json", &[("compression", "gzip")], &[]),
        ("csv", &[("header", "true"), ("compression", "bzip2")], &[("header", "true"), ("inferSchema", "true")]),
        ("csv", &[("header", "true"), ("sep", "\t")], &[("header", "true"), ("inferSchema", "true"), ("sep", "\t")]),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("t");
        save(&session, format, &path, ROWS, SaveMode::ErrorIfExists, options, &["word"]).await.unwrap();
        assert!(path.join("word=a%2Fb%3Dc").is_dir() && path.join("word=__HIVE_DEFAULT_PARTITION__").is_dir());

        let day = if format == "json" { "string" } else { "date" };
        let columns = if format == "json" { format!("day:{day},n:bigint") } else { format!("n:int,day:{day}") };
        let read = shown(&session, &reading(format, &path, None, reads)).await.unwrap();
        let rows = match format {
            "json" => "{1400-01-02, 1, x y} {2024-01-31, 2, NULL} {NULL, 3, a/b=c}",
            _ => "{1, 1400-01-02, x y} {2, 2024-01-31, NULL} {3, NULL, a/b=c}",
        };
        assert_eq!(read, format!("struct<{columns},word:string> {rows}"), "{format:?}");

        let again = save(&session, format, &path, ROWS, SaveMode::ErrorIfExists, options, &[]).await.unwrap_err();
        assert_eq!(again.class(), Some("PATH_ALREADY_EXISTS"));

        let one = "SELECT 4 AS n, date'2024-02-01' AS day, 'x y' AS word";
        let dynamic: Vec<_> = options.iter().copied().chain([("partitionOverwriteMode", "dynamic")]).collect();
        save(&session, format, &path, one, SaveMode::Overwrite, &dynamic, &["word"]).await.unwrap();
        assert_eq!(shown(&session, &reading(format, &path, None, reads)).await.unwrap().matches('{').count(), 3);
        save(&session, format, &path, one, SaveMode::Overwrite, options, &["word"]).await.unwrap();
        assert_eq!(shown(&session, &reading(format, &path, None, reads)).await.unwrap().matches('{').count(), 1);
    }
}

#[tokio::test]
async fn partition_columns_are_typed_and_prune_files() {
    let session = session();
    let folder = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("k=1/d=2024-01-01/a.csv", "1,x"),
        ("k=22222222222/d=2024-01-02/b.csv", "2,y"),
        ("k=3/d=2024-01-03/c.csv", "3,z"),
    ] {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    let all = reading("csv", folder.path(), None, &[]);
    assert_eq!(
        shown(&session, &all).await.unwrap(),
        "struct<_c0:string,_c1:string,k:bigint,d:date> {1, x, 1, 2024-01-01} {2, y, 22222222222, 2024-01-02} {3, z, 3, 2024-01-03}"
    );

    let with_schema = reading("csv", folder.path(), Some("k string, a int, b string"), &[]);
    assert_eq!(
        shown(&session, &with_schema).await.unwrap(),
        "struct<a:int,b:string,k:string,d:date> {1, x, 1, 2024-01-01} {2, y, 22222222222, 2024-01-02} {3, z, 3, 2024-01-03}"
    );

    // The filter prunes this file, so deleting it does not fail the query.
    let filter = RelationNode::Filter {
        input: Box::new(all),
        condition: andiron_plan::sql::expression("k = 3 AND d > '2024-01-01'").unwrap(),
    };
    let rows = session.resolve(&filter.into()).await.unwrap();
    std::fs::remove_file(folder.path().join("k=1/d=2024-01-01/a.csv")).unwrap();
    let batches: Vec<_> = session.run(&rows).await.unwrap().try_collect().await.unwrap();
    assert_eq!(batches.iter().map(arrow::array::RecordBatch::num_rows).sum::<usize>(), 1);
}

#[tokio::test]
async fn partition_times_and_numbers_with_exponents_have_sparks_types() {
    let session = session();
    let cases: [(&[&str], &str); 8] = [
        (&["2024-01-02 03%3A04%3A05.1"], "timestamp> {x, 2024-01-02 03:04:05.1}"),
        (&["2024-01-02 03%3A04%3A05.123"], "string> {x, 2024-01-02 03:04:05.123}"),
        (&["2024-01-02T03%3A04%3A05"], "string> {x, 2024-01-02T03:04:05}"),
        (&["2024-01-02 03%3A04"], "string> {x, 2024-01-02 03:04}"),
        (&["0.0", "1.0E10"], "string> {x, 0.0} {x, 1.0E10}"),
        (&["1.0E10"], "decimal(11,0)> {x, 10000000000}"),
        (&["1", "1E0"], "decimal(10,0)> {x, 1} {x, 1}"),
        (&["1E50"], "double> {x, 1.0E50}"),
    ];
    for (values, expected) in cases {
        let folder = tempfile::tempdir().unwrap();
        for value in values {
            let partition = folder.path().join(format!("p={value}"));
            std::fs::create_dir(&partition).unwrap();
            std::fs::write(partition.join("a.txt"), "x").unwrap();
        }
        let rows = shown(&session, &reading("text", folder.path(), None, &[])).await.unwrap();
        assert_eq!(rows, format!("struct<value:string,p:{expected}"));
    }
}

#[tokio::test]
async fn text_is_read_by_line_or_by_file() {
    let session = session();
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a.txt");
    std::fs::write(&path, "a\r\nb\n\nc").unwrap();
    for (options, expected) in [
        (&[][..], "{a} {b} {c} {}"),
        (&[("wholetext", "true")], "{a\r\nb\n\nc}"),
        (&[("lineSep", "\r\n")], "{a} {b\n\nc}"),
    ] {
        let read = shown(&session, &reading("text", &path, None, options)).await.unwrap();
        let mut rows: Vec<&str> = expected.split_inclusive("} ").map(str::trim_end).collect();
        rows.sort_unstable();
        assert_eq!(read, format!("struct<value:string> {}", rows.join(" ")));
    }

    let out = folder.path().join("out");
    save(&session, "text", &out, "SELECT 'x' AS a", SaveMode::Append, &[], &[]).await.unwrap();
    assert!(shown(&session, &reading("text", &out, None, &[])).await.unwrap().ends_with("{x}"));
    assert!(save(&session, "text", &out, "SELECT 1 AS a", SaveMode::Append, &[], &[]).await.is_err());
}

#[tokio::test]
async fn parquet_files_name_the_version_that_spark_looks_for() {
    let session = session();
    let folder = tempfile::tempdir().unwrap();
    save(&session, "parquet", folder.path(), ROWS, SaveMode::Append, &[], &[]).await.unwrap();
    let file = std::fs::File::open(files_in(folder.path()).await[0].path()).unwrap();
    let reader = ::parquet::file::serialized_reader::SerializedFileReader::new(file).unwrap();
    let metadata =
        ::parquet::file::reader::FileReader::metadata(&reader).file_metadata().key_value_metadata().unwrap().clone();
    assert!(metadata.iter().any(|pair| pair.key == "org.apache.spark.version"), "{metadata:?}");
}

#[tokio::test]
async fn all_formats_are_written_to_a_bucket_and_read_back() {
    let session = session();
    let bucket = super::buckets::Bucket::new(session.conf(), "s3a://memory/");
    let (two, one) = ("SELECT * FROM VALUES ('a', 1), ('b', 2) AS t(value, k)", "SELECT 'c' AS value, 2 AS k");
    for format in ["avro", "csv", "json", "parquet", "text"] {
        let path = Path::new("s3a://memory/").join(format);
        let read = reading(format, &path, Some("value STRING"), &[]);
        for (query, mode, options, rows) in [
            (two, SaveMode::ErrorIfExists, &[][..], "{a, 1} {b, 2}"),
            (one, SaveMode::Ignore, &[], "{a, 1} {b, 2}"),
            (one, SaveMode::Append, &[], "{a, 1} {b, 2} {c, 2}"),
            (one, SaveMode::Overwrite, &[("partitionOverwriteMode", "dynamic")], "{a, 1} {c, 2}"),
            (one, SaveMode::Overwrite, &[], "{c, 2}"),
        ] {
            save(&session, format, &path, query, mode, options, &["k"]).await.unwrap();
            assert_eq!(shown(&session, &read).await.unwrap(), format!("struct<value:string,k:int> {rows}"), "{format}");
        }
        assert!(bucket.keys().await.contains(&format!("{format}/_SUCCESS")));
    }

    let keys = bucket.keys().await;
    for (path, mode, options, message) in [
        ("s3a://memory/csv", SaveMode::ErrorIfExists, &[][..], "already exists"),
        ("s3a://memory/", SaveMode::Overwrite, &[], "the whole bucket"),
        ("s3a://memory/csv", SaveMode::Append, &[("fs.s3a.access.key", "other")], "set it in the session"),
    ] {
        let error = save(&session, "csv", Path::new(path), one, mode, options, &[]).await.unwrap_err();
        assert!(error.message().contains(message), "{error}");
    }
    assert_eq!(bucket.keys().await, keys);
}
