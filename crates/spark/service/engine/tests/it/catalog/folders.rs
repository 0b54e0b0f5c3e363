//! A table claims its folder, and DROP TABLE deletes no other.

use andiron_catalog::tables::{self, TableEntry};
use andiron_plan::spec::{Command, SaveMode, Write, WriteTarget};
use andiron_values::SparkError;

use super::{Bucket, Program};

/// The formats with a log and without, and the error of each for a folder with other data.
const FORMATS: [(&str, &str); 2] =
    [("delta", "DELTA_CREATE_TABLE_WITH_NON_EMPTY_LOCATION"), ("json", "LOCATION_ALREADY_EXISTS")];

impl Program {
    fn full_path(&self, path: &str) -> String {
        self.folder.path().join(path).display().to_string()
    }

    fn put(&self, path: &str, content: &str) {
        andiron_store::local::write(&self.folder.path().join(path), content.as_bytes()).unwrap();
    }

    /// Writes the row `n` to the table `t` with `saveAsTable`.
    async fn save_row(
        &self,
        n: i32,
        format: Option<&str>,
        mode: SaveMode,
        path: Option<&str>,
    ) -> Result<(), SparkError> {
        let write = Write {
            input: crate::query(&format!("SELECT {n} AS n")),
            source: format.map(str::to_owned),
            target: WriteTarget::SaveAsTable(vec!["t".to_owned()]),
            mode,
            sort_columns: Vec::new(),
            partitioning_columns: Vec::new(),
            bucket_by: None,
            options: Vec::from_iter(path.map(|path| ("path".to_owned(), path.to_owned()))),
            clustering_columns: Vec::new(),
        };
        self.session.command(&Command::Write(write)).await.map(drop)
    }

    fn set_hadoop_catalog(&self, name: &str, warehouse: &str) {
        let warehouse = self.full_path(warehouse);
        let class = "org.apache.iceberg.spark.SparkCatalog";
        for (property, value) in [("", class), (".type", "hadoop"), (".warehouse", warehouse.as_str())] {
            self.session.conf().insert(format!("spark.sql.catalog.{name}{property}"), value);
        }
    }
}

#[tokio::test]
async fn a_managed_table_does_not_take_a_folder_with_files() {
    for (format, class) in FORMATS {
        let program = Program::new();
        program.put("warehouse/t/part-0.json", r#"{"n": 7}"#);
        for rest in ["(n INT) USING FORMAT", "USING FORMAT AS SELECT 1 AS n"] {
            let create = format!("CREATE TABLE IF NOT EXISTS t {}", rest.replace("FORMAT", format));
            assert_eq!(program.error_class(&create).await, class);
        }
        for mode in [SaveMode::ErrorIfExists, SaveMode::Ignore, SaveMode::Append, SaveMode::Overwrite] {
            assert_eq!(program.save_row(1, Some(format), mode, None).await.unwrap_err().class(), Some(class));
        }
        let files = "DROP TABLE IF EXISTS t; SELECT * FROM json.`@/warehouse/t`";
        assert_eq!(program.all(files).await, ["7"]);
    }
}

#[tokio::test]
async fn a_new_delta_table_does_not_hide_the_files_at_its_location() {
    let program = Program::new();
    program.put("text/000000_0", "7\n");
    let folder = program.full_path("text");
    for create in [
        format!("CREATE TABLE t (n INT) LOCATION '{folder}'"),
        format!("CREATE TABLE IF NOT EXISTS delta.`{folder}` (n INT)"),
        format!("CREATE OR REPLACE TABLE delta.`{folder}` (n INT)"),
    ] {
        assert_eq!(program.error_class(&create).await, "DELTA_CREATE_TABLE_WITH_NON_EMPTY_LOCATION", "{create}");
    }
    assert_eq!(program.all("CREATE TABLE t (n INT) USING csv LOCATION '@/text'; SELECT * FROM t").await, ["7"]);
}

#[tokio::test]
async fn a_table_takes_the_folder_of_its_interrupted_creation() {
    for ((format, class), left) in FORMATS.into_iter().zip(["part-0.parquet", "_temporary-1/part-0.json"]) {
        let program = Program::new();
        let create = format!("CREATE TABLE t USING {format} AS SELECT 1 AS n");
        program.put(&format!("warehouse/t/{left}"), r#"{"n": 7}"#);
        program.put("warehouse/t/_andiron_claim", "csv");
        assert_eq!(program.error_class(&create).await, class);

        program.put("warehouse/t/_andiron_claim", format);
        assert_eq!(program.all(&format!("{create}; SELECT * FROM t")).await, ["1"]);
        assert!(!program.has("warehouse/t/_andiron_claim"));
    }
}

#[tokio::test]
async fn a_failed_creation_leaves_nothing() {
    for (format, _) in FORMATS {
        let program = Program::new();
        program.all("CREATE DATABASE d").await;
        let create =
            format!("CREATE TABLE d.t USING {format} AS SELECT string(raise_error(string(id))) AS n FROM range(1)");
        program.sql(&create).await.unwrap_err();
        assert!(!program.has("warehouse/d.db/t"), "{format}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_sessions_that_create_a_table_exactly_one_succeeds() {
    for (format, is_in_bucket) in [("json", false), ("json", true), ("delta", false)] {
        let program = Program::new();
        if is_in_bucket {
            Bucket::new(program.session.conf(), "s3a://memory/");
            program.session.conf().insert("spark.sql.warehouse.dir", "s3a://memory/warehouse");
        }
        let [one, two] = [1, 2].map(|n| format!("CREATE TABLE t USING {format} AS SELECT {n} AS n"));
        let outcomes = futures::join!(program.sql(&one), program.sql(&two));
        let winner = match outcomes {
            (Ok(_), Err(_)) => "1",
            (Err(_), Ok(_)) => "2",
            both => panic!("{format}: {both:?}"),
        };
        assert_eq!(program.all("SELECT * FROM t").await, [winner], "{format}");
    }
}

#[tokio::test]
async fn a_new_entry_does_not_replace_the_table_of_its_name() {
    for (format, _) in FORMATS {
        let program = Program::new();
        program.all(&format!("CREATE TABLE t USING {format} AS SELECT 1 AS n")).await;
        let late = TableEntry::new("csv", program.full_path("other"), true);
        let error = tables::add(&program.session, &["t".to_owned()], late).await.unwrap_err();
        assert_eq!(error.class(), Some("TABLE_OR_VIEW_ALREADY_EXISTS"));
        assert_eq!(program.all("SELECT * FROM t").await, ["1"]);
    }
}

/// The folders are those that Spark 3.5 with Delta 3.2.1 has registered.
#[tokio::test]
async fn a_relative_location_is_below_the_folder_of_the_database() {
    for (format, _) in FORMATS {
        let program = Program::new();
        program.all("CREATE DATABASE d; USE d").await;
        program.all(&format!("CREATE TABLE a USING {format} LOCATION './x/../one' AS SELECT 1 AS n")).await;
        program
            .all(&format!("CREATE TABLE b (n INT) USING {format} OPTIONS (path 'two'); INSERT INTO b VALUES (2)"))
            .await;
        program.save_row(3, Some(format), SaveMode::Overwrite, Some("three")).await.unwrap();
        program.save_row(4, Some(format), SaveMode::Append, Some("three")).await.unwrap();
        for (table, folder) in [("a", "one"), ("b", "two"), ("t", "three")] {
            assert_eq!(program.entry(table).await.location, program.full_path(&format!("warehouse/d.db/{folder}")));
        }
        assert_eq!(program.all("SHOW TABLES").await, ["d a false", "d b false", "d t false"]);
        assert_eq!(program.all("FROM a, b, t SELECT *").await, ["1 2 3", "1 2 4"]);

        program.all("ALTER TABLE a SET LOCATION 'two'; DROP TABLE b; DROP TABLE t").await;
        assert_eq!(program.all("SHOW TABLES").await, ["d a false"]);
        assert_eq!(program.all("SELECT * FROM a").await, ["2"]);
    }
}

#[tokio::test]
async fn a_stored_table_in_the_working_directory_is_still_written_by_its_relative_path() {
    let program = Program::new();
    let to_root = "../".repeat(std::env::current_dir().unwrap().components().count() - 1);
    let relative = format!("{to_root}{}", &program.full_path("stored")[1..]);
    let stored = std::path::absolute(&relative).unwrap().display().to_string();
    program.save_row(1, Some("delta"), SaveMode::ErrorIfExists, Some(&stored)).await.unwrap();
    program.save_row(2, Some("delta"), SaveMode::Overwrite, Some(&relative)).await.unwrap();
    assert_eq!(program.entry("t").await.location, stored);
    assert_eq!(program.all("SELECT * FROM delta.`@/stored`").await, ["2"]);
}

#[tokio::test]
async fn another_path_does_not_move_a_delta_table() {
    let program = Program::new();
    let other = program.full_path("other");
    program.all("CREATE TABLE t AS SELECT 1 AS n").await;
    let replace = format!("CREATE OR REPLACE TABLE t LOCATION '{other}' AS SELECT 2 AS n");
    assert_eq!(program.error_class(&replace).await, "DELTA_TABLE_LOCATION_MISMATCH");
    for (format, mode) in [(Some("delta"), SaveMode::Overwrite), (None, SaveMode::Append)] {
        let error = program.save_row(2, format, mode, Some(&other)).await.unwrap_err();
        assert_eq!(error.class(), Some("DELTA_TABLE_LOCATION_MISMATCH"));
    }
    assert_eq!(program.all("SELECT * FROM t").await, ["1"]);
    assert!(!program.has("other"));
}

#[tokio::test]
async fn an_overwrite_moves_what_spark_would_store_as_files() {
    for format in [Some("json"), None] {
        let program = Program::new();
        let other = program.full_path("other");
        program.save_row(1, format, SaveMode::ErrorIfExists, None).await.unwrap();
        let error = program.save_row(2, format, SaveMode::Append, Some(&other)).await.unwrap_err();
        assert!(error.message().contains("doesn't match the specified location"), "{error}");

        program.save_row(3, format, SaveMode::Overwrite, Some(&other)).await.unwrap();
        assert_eq!(program.all("SELECT * FROM t").await, ["3"]);
        assert!(program.all("DROP TABLE t; SHOW TABLES").await.is_empty());
        assert!(program.has("other") && !program.has("warehouse/t"));
    }
}

#[tokio::test]
async fn set_location_neither_claims_the_new_folder_nor_leaves_a_table_in_the_old_one() {
    for free_the_name in ["DROP TABLE t", "ALTER TABLE t RENAME TO u; DROP TABLE u"] {
        let program = Program::new();
        program.all("CREATE TABLE t AS SELECT 1 AS n; CREATE TABLE other LOCATION '@/other' AS SELECT 2 AS n").await;
        program.all(&format!("ALTER TABLE t SET LOCATION '@/other'; {free_the_name}")).await;
        assert_eq!(program.all("SHOW TABLES").await, ["default other false"]);
        assert_eq!(program.all("SELECT * FROM other, delta.`@/warehouse/t`").await, ["2 1"]);
        assert_eq!(program.error_class("CREATE TABLE t (n INT)").await, "DELTA_CREATE_TABLE_WITH_NON_EMPTY_LOCATION");
    }
}

#[tokio::test]
async fn a_folder_that_an_earlier_release_has_left_does_not_become_a_table() {
    let program = Program::new();
    program.all("CREATE TABLE t AS SELECT 1 AS n; CREATE TABLE delta.`@/other` AS SELECT 2 AS n").await;
    let moved = TableEntry::new("delta", program.full_path("other"), false);
    tables::remember(&program.session, &["t".to_owned()], moved).await.unwrap();
    assert!(program.all("DROP TABLE t; SHOW TABLES").await.is_empty());
}

#[tokio::test]
async fn a_managed_table_and_a_namespace_of_a_hadoop_catalog_share_no_folder() {
    for (format, class) in FORMATS {
        let program = Program::new();
        program.set_hadoop_catalog("lake", "warehouse");
        program.all(&format!("CREATE TABLE lake.a.t AS SELECT 1 AS n; CREATE TABLE b (n INT) USING {format}")).await;
        assert_eq!(program.error_class(&format!("CREATE TABLE a (n INT) USING {format}")).await, class);
        for create in ["CREATE NAMESPACE IF NOT EXISTS lake.b", "CREATE TABLE lake.b.t (n INT)"] {
            assert_eq!(program.error_class(create).await, "LOCATION_ALREADY_EXISTS");
        }

        // Another program can still write there.
        program.all("CREATE TABLE iceberg.`@/warehouse/b/t` USING iceberg AS SELECT 2 AS n").await;
        let error = program.sql("DROP TABLE b").await.unwrap_err();
        assert!(error.message().contains("contains the Iceberg table t"), "{error}");
        assert_eq!(program.all("SELECT * FROM lake.a.t, lake.b.t").await, ["1 2"]);
    }
}

#[tokio::test]
async fn a_table_needs_its_database() {
    let program = Program::new();
    for create in
        ["CREATE TABLE typo.t (n INT)", "CREATE TABLE typo.t USING json AS SELECT 1", "CREATE TABLE kafka.t (n INT)"]
    {
        assert_eq!(program.error_class(create).await, "SCHEMA_NOT_FOUND", "{create}");
    }
    program.all("CREATE DATABASE d; USE d; DROP DATABASE d").await;
    let error = program.save_row(1, None, SaveMode::Append, None).await.unwrap_err();
    assert_eq!(error.class(), Some("SCHEMA_NOT_FOUND"));
    assert_eq!(program.all("SHOW DATABASES").await, ["default"]);
}

#[tokio::test]
async fn icebergs_plain_class_as_the_sessions_catalog_has_the_databases_and_all_new_tables() {
    let program = Program::new();
    program.all("CREATE DATABASE stored; CREATE TABLE stored.t AS SELECT 1 AS n").await;
    program.set_hadoop_catalog("spark_catalog", "lake");
    program.all("CREATE DATABASE d; USE d; CREATE TABLE t AS SELECT n + 1 AS n FROM stored.t").await;
    assert!(program.has("lake/d/t/metadata") && !program.has("warehouse/d.db"));
    assert_eq!(program.all("SHOW DATABASES").await, ["d"]);
    assert_eq!(program.all("SHOW TABLES").await, ["d t false"]);
    assert_eq!(program.all("SELECT * FROM d.t").await, ["2"]);
    assert_eq!(program.error_class("CREATE TABLE u (n INT) USING delta").await, "UNSUPPORTED_FEATURE.ANDIRON");
}
