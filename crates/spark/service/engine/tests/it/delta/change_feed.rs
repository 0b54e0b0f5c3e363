//! The change feed in batches, and files that are missing.

use std::path::PathBuf;

use andiron_connector_api::folders::unescaped;
use andiron_plan::spec::SaveMode::{Append, Overwrite};

use super::Program;
use super::spark::with_table;

const FEED: (&str, &str) = ("delta.enableChangeDataFeed", "true");
const SETTINGS: &str = "spark.databricks.delta.changeDataFeed";

impl Program {
    /// Some columns of the feed of the table at a path, or the class of the error.
    async fn changes(&self, columns: &str, table: &str, bounds: &str) -> String {
        self.answer(&format!("SELECT {columns} FROM table_changes_by_path('{}', {bounds})", self.path(table))).await
    }

    fn newest_file(&self, table: &str) -> PathBuf {
        self.folder.path().join(table).join(unescaped(self.action(table, "add")["path"].as_str().unwrap()))
    }

    async fn answer(&self, query: &str) -> String {
        let class = |error: andiron_values::SparkError| error.class().unwrap_or(error.message()).to_owned();
        self.sql(query).await.map_or_else(class, |rows| rows.join(","))
    }
}

#[tokio::test]
async fn the_feed_has_the_rows_that_deletion_vectors_leave_delete_and_bring_back() {
    // Version 1 has the ids 0 to 19 in one file, and a vector of version 2 leaves every fifth.
    let (name, columns) = ("deletion_vectors", "_change_type, count(*), sum(id)");
    let program = with_table(name);
    let table = format!("delta.`{}`", program.path(name));
    let first = program.log_file(name, 0, "json");
    let text = std::fs::read_to_string(&first).unwrap();
    let text = text.replace(r#""configuration":{"#, r#""configuration":{"delta.enableChangeDataFeed":"true","#);
    std::fs::write(first, text.replace(r#""writerFeatures":["#, r#""writerFeatures":["changeDataFeed","#)).unwrap();

    program.save("SELECT 100 id, 'x' name", name, Overwrite, &[]).await.unwrap();
    for version in [2, 1] {
        program.sql(&format!("RESTORE {table} VERSION AS OF {version}")).await.unwrap();
    }
    for (version, expected) in
        [(2, "delete 16 160"), (3, "delete 4 30,insert 1 100"), (4, "delete 1 100,insert 4 30"), (5, "insert 16 160")]
    {
        let query = format!("SELECT {columns} FROM table_changes('{table}', {version}, {version}) GROUP BY 1");
        assert_eq!(program.answer(&query).await, expected, "{version}");
    }

    let files = std::fs::read_dir(program.folder.path().join(name)).unwrap().map(|entry| entry.unwrap().path());
    let vector = files.filter(|path| path.extension().is_some_and(|ending| ending == "bin")).last().unwrap();
    let mut content = std::fs::read(&vector).unwrap();
    *content.last_mut().unwrap() ^= 1;
    std::fs::write(vector, content).unwrap();
    assert!(program.changes("id", name, "2, 2").await.ends_with("is damaged."));
}

#[tokio::test]
async fn a_partition_time_without_a_zone_is_the_same_in_the_table_and_its_feed() {
    let program = Program::new();
    program
        .save("SELECT 1 n, timestamp'2024-01-01 10:00:00' t", "t", Append, &[FEED, ("partitionBy", "t")])
        .await
        .unwrap();
    program.session.conf().insert("spark.sql.session.timeZone", "America/New_York");
    assert_eq!(program.changes("hour(t)", "t", "0").await, "5");

    // Spark names its files otherwise, and stores no zone.
    let file = program.newest_file("t");
    std::fs::rename(&file, file.to_str().unwrap().replace("-c000.", ".c000.")).unwrap();
    let log = program.log_file("t", 0, "json");
    let text = std::fs::read_to_string(&log).unwrap().replace("-c000.", ".c000.");
    std::fs::write(log, text.replace(r#""2024-01-01T10:00:00.000000Z""#, r#""2024-01-01 10:00:00""#)).unwrap();
    assert_eq!(program.changes("hour(t)", "t", "0").await, "10");
    assert_eq!(program.answer(&format!("SELECT hour(t) FROM delta.`{}`", program.path("t"))).await, "10");
}

#[tokio::test]
async fn the_feed_is_not_read_with_an_incompatible_schema() {
    let program = Program::new();
    let replace = [FEED, ("overwriteSchema", "true")];
    for row in ["1.75D price", "2.5D price, 'tea' name", "5 price", "6 price"] {
        program.save(&format!("SELECT {row}"), "t", Overwrite, &replace).await.unwrap();
    }
    for (bounds, expected) in [
        ("0, 0", "DELTA_CHANGE_DATA_FEED_INCOMPATIBLE_DATA_SCHEMA"),
        ("0, 1", "DELTA_CHANGE_DATA_FEED_INCOMPATIBLE_SCHEMA_CHANGE"),
        ("3", "5 delete,6 insert"),
    ] {
        assert_eq!(program.changes("price, _change_type", "t", bounds).await, expected, "{bounds}");
    }
}

#[tokio::test]
async fn the_rows_that_a_new_partitioning_replaces_keep_their_values() {
    let program = Program::new();
    program.save("SELECT 1 a, 2 b", "t", Append, &[FEED, ("partitionBy", "a")]).await.unwrap();
    program
        .save("SELECT 3 a, 4 b", "t", Overwrite, &[("overwriteSchema", "true"), ("partitionBy", "b")])
        .await
        .unwrap();
    assert_eq!(program.changes("a, b, _change_type", "t", "0").await, "1 2 delete,1 2 insert,3 4 insert");
}

#[tokio::test]
async fn a_feed_with_column_mapping_has_the_columns_of_its_last_version() {
    let program = Program::new();
    let (table, options) = (program.path("t"), [FEED, ("delta.columnMapping.mode", "name"), ("partitionBy", "p")]);
    program.save("SELECT named_struct('x', 1) s, 'a' p", "t", Append, &options).await.unwrap();
    program.sql(&format!("ALTER TABLE delta.`{table}` RENAME COLUMN s.x TO y")).await.unwrap();
    program.sql(&format!("UPDATE delta.`{table}` SET s.y = 2")).await.unwrap();

    assert_eq!(program.changes("s.x, p", "t", "0, 0").await, "1 a");
    assert_eq!(program.changes("s.y, p, _change_type", "t", "1").await, "1 a update_preimage,2 a update_postimage");
    assert_eq!(program.changes("p", "t", "0").await, "DELTA_CHANGE_DATA_FEED_INCOMPATIBLE_DATA_SCHEMA");
    program.session.conf().insert(format!("{SETTINGS}.unsafeBatchReadOnIncompatibleSchemaChanges.enabled"), "true");
    assert_eq!(program.changes("s.y", "t", "0").await, "1,1,2");
}

#[tokio::test]
async fn bounds_after_the_last_commit_need_a_setting() {
    let program = Program::new();
    program.save("SELECT 1 n", "t", Append, &[FEED]).await.unwrap();
    let late = [("0, '2100-01-01'", "1"), ("current_timestamp() + INTERVAL 1 DAY", ""), ("1", "")];
    for (bounds, rows) in late {
        assert_ne!(program.changes("n", "t", bounds).await, rows, "{bounds}");
    }
    program.session.conf().insert(format!("{SETTINGS}.timestampOutOfRange.enabled"), "true");
    for (bounds, rows) in late {
        assert_eq!(program.changes("n", "t", bounds).await, rows, "{bounds}");
    }
}

#[tokio::test]
async fn a_feed_starts_at_any_commit_of_the_log() {
    let program = Program::new();
    program.append_each("t", 0..5, &[FEED, ("delta.checkpointInterval", "4")]).await;
    std::fs::remove_file(program.log_file("t", 0, "json")).unwrap();
    assert_eq!(program.changes("n", "t", "2").await, "2,3,4");
    assert!(program.changes("n", "t", "0").await.starts_with("Cannot time travel"));
}

#[tokio::test]
async fn table_changes_reads_only_delta_tables_and_none_in_a_confined_session() {
    let program = Program::new();
    program.sql("CREATE TABLE t TBLPROPERTIES (delta.enableChangeDataFeed = true) AS SELECT 1 n").await.unwrap();
    program.sql("CREATE TABLE files USING parquet AS SELECT 1 n").await.unwrap();
    program.sql("CREATE TEMPORARY VIEW v AS SELECT * FROM t").await.unwrap();
    for (arguments, expected) in [
        ("'default.t', 0", "1"),
        ("'files', 0", "DELTA_TABLE_ONLY_OPERATION"),
        ("'v', 0", "DELTA_TABLE_ONLY_OPERATION"),
        ("'none', 0", "TABLE_OR_VIEW_NOT_FOUND"),
        ("'t', NULL", "DELTA_TIMESTAMP_INVALID"),
        ("'t'", "WRONG_NUM_ARGS.WITHOUT_SUGGESTION"),
    ] {
        assert_eq!(program.answer(&format!("SELECT n FROM table_changes({arguments})")).await, expected, "{arguments}");
    }

    program.session.conf().insert(andiron_engine::settings::CONFINED.key, "true");
    assert_eq!(program.answer("SELECT n FROM table_changes('t', 0)").await, "INSUFFICIENT_PERMISSIONS");
    assert_eq!(program.changes("n", "warehouse/t", "0").await, "INSUFFICIENT_PERMISSIONS");
}

#[tokio::test]
async fn a_missing_file_has_no_rows_if_the_option_or_else_the_setting_says_so() {
    let program = Program::new();
    program.append_each("t", 0..2, &[FEED]).await;
    std::fs::remove_file(program.newest_file("t")).unwrap();

    let feed = [("readChangeFeed", "true"), ("startingVersion", "0")];
    for (setting, option, is_read) in
        [("false", None, false), ("false", Some("true"), true), ("true", None, true), ("true", Some("false"), false)]
    {
        program.session.conf().insert("spark.sql.files.ignoreMissingFiles", setting);
        for options in [&[][..], &[("versionAsOf", "1")], &feed] {
            let options = Vec::from_iter(options.iter().copied().chain(option.map(|it| ("ignoreMissingFiles", it))));
            let count = program.rows(&program.load("t", &options)).await.map(|rows| rows.len());
            assert_eq!(count.ok(), is_read.then_some(1), "{setting} {options:?}");
        }
    }
}
