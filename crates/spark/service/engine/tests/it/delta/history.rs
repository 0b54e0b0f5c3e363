//! Table properties, checkpoints, the retention of the log, and time travel.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use andiron_plan::spec::SaveMode::Append;
use andiron_plan::spec::{ReadSource, Relation, RelationNode};
use andiron_values::SparkError;
use serde_json::json;

use super::Program;

type Pairs<'a> = &'a [(&'a str, &'a str)];

const DAY: Duration = Duration::from_secs(86_400);
/// 2024-01-01 in seconds.
const NEW_YEAR: u64 = 1_704_067_200;

impl Program {
    pub(super) fn log_file(&self, table: &str, version: u64, suffix: &str) -> PathBuf {
        self.folder.path().join(table).join(format!("_delta_log/{version:020}.{suffix}"))
    }

    /// Commits properties without validation, as another writer may have.
    pub(super) fn store_properties(&self, table: &str, properties: &[(&str, &str)]) {
        let mut metadata = self.action(table, "metaData");
        properties.iter().for_each(|(key, value)| metadata["configuration"][*key] = json!(value));
        let free = (0..).map(|version| self.log_file(table, version, "json")).find(|file| !file.exists()).unwrap();
        std::fs::write(free, json!({"metaData": metadata}).to_string()).unwrap();
    }

    fn set_time(&self, table: &str, version: u64, time: SystemTime) {
        for suffix in ["json", "checkpoint.parquet"] {
            if let Ok(file) = std::fs::File::open(self.log_file(table, version, suffix)) {
                file.set_modified(time).unwrap();
            }
        }
    }

    pub(super) fn load(&self, table: &str, options: &[(&str, &str)]) -> Relation {
        let read = ReadSource {
            format: Some("delta".to_owned()),
            schema: None,
            options: options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
            paths: vec![self.path(table)],
            predicates: Vec::new(),
            source_name: None,
            is_streaming: false,
        };
        RelationNode::ReadSource(read).into()
    }

    /// The rows of a read, or its error.
    async fn read(&self, table: &str, options: &[(&str, &str)]) -> String {
        self.rows(&self.load(table, options)).await.map_or_else(|error| error.to_string(), |rows| rows.join(","))
    }

    /// Appends one row for each number; the options are properties of a new table.
    pub(super) async fn append_each(&self, table: &str, numbers: std::ops::Range<u64>, options: &[(&str, &str)]) {
        for n in numbers {
            self.save(&format!("SELECT {n} n"), table, Append, options).await.unwrap();
        }
    }
}

#[tokio::test]
async fn the_hints_of_databricks_are_stored() {
    let program = Program::new();
    program
        .append_each("t", 0..1, &[("delta.targetFileSize", "32mb"), ("delta.tuneFileSizesForRewrites", "true")])
        .await;
    let stored = json!({"delta.targetFileSize": "32mb", "delta.tuneFileSizesForRewrites": "true"});
    assert_eq!(program.action("t", "metaData")["configuration"], stored);
}

#[tokio::test]
async fn invalid_properties_are_refused() {
    let program = Program::new();
    for (key, value, message) in [
        ("delta.appendOnyl", "true", "DELTA_UNKNOWN_CONFIGURATION"),
        ("delta.appendOnly", "yes", "For input string: \"yes\""),
        (
            "delta.checkpointInterval",
            "0",
            "requirement failed: delta.checkpointInterval needs to be a positive integer.",
        ),
        ("delta.logRetentionDuration", "1 year", "Months and years are not accepted"),
        ("delta.logRetentionDuration", "-1 day", "needs to be provided as a calendar interval"),
        ("delta.logRetentionDuration", "30", "DELTA_INVALID_INTERVAL"),
        ("delta.deletedFileRetentionDuration", "10 min", "DELTA_INVALID_INTERVAL"),
        ("delta.deletedFileRetentionDuration", " ", "DELTA_INVALID_CALENDAR_INTERVAL_EMPTY"),
        ("delta.isolationLevel", "WriteSerializable", "must be Serializable"),
        ("delta.columnMapping.maxColumnId", "3", "DELTA_CANNOT_MODIFY_TABLE_PROPERTY"),
        ("delta.dataSkippingStatsColumns", "N, `m`", "Couldn't find column m in"),
        ("delta.minWriterVersion", "8", "needs to be one of"),
        ("delta.feature.nothing", "supported", "DELTA_UNSUPPORTED_FEATURES_IN_CONFIG"),
        ("delta.feature.appendOnly", "true", "DELTA_UNSUPPORTED_FEATURE_STATUS"),
        ("delta.universalFormat.enabledFormats", "iceberg", "not supported"),
    ] {
        let created = program.sql(&format!("CREATE TABLE t (n INT) TBLPROPERTIES ('{key}' = '{value}')")).await;
        let saved = program.save("SELECT 1 n", "t", Append, &[(key, value)]).await;
        for error in [created.unwrap_err(), saved.unwrap_err()] {
            assert!(error.to_string().contains(message), "{key}: {error}");
        }
    }
}

#[tokio::test]
async fn properties_are_stored_under_the_keys_of_delta_and_replaced_with_the_table() {
    let program = Program::new();
    let stored = |kind: &str| program.action("warehouse/t", kind);
    program.session.conf().insert("spark.databricks.delta.properties.defaults.checkpointInterval", "7");
    let given = "'DELTA.LOGRETENTIONDURATION' = '2 WEEKS', 'Own' = 'x', 'delta.feature.DOMAINMETADATA' = 'supported'";
    program.sql(&format!("CREATE TABLE t COMMENT 'old' TBLPROPERTIES ({given}) AS SELECT 1 n")).await.unwrap();
    let expected = json!({"delta.checkpointInterval": "7", "delta.logRetentionDuration": "2 WEEKS", "Own": "x"});
    assert_eq!(stored("metaData")["configuration"], expected);
    assert!(stored("protocol")["writerFeatures"].as_array().unwrap().contains(&json!("domainMetadata")));

    let given = "'delta.appendonly' = 'TRUE', 'delta.minWriterVersion' = '7'";
    program.sql(&format!("CREATE OR REPLACE TABLE t TBLPROPERTIES ({given}) AS SELECT 2 n")).await.unwrap();
    assert_eq!(
        stored("metaData")["configuration"],
        json!({"delta.checkpointInterval": "7", "delta.appendOnly": "TRUE"})
    );
    assert_eq!(stored("metaData")["description"], json!(null));
}

#[tokio::test]
async fn append_only_is_enforced_whatever_the_case_of_its_key() {
    let program = Program::new();
    program.sql("CREATE TABLE t AS SELECT 1 n").await.unwrap();
    program.store_properties("warehouse/t", &[("delta.appendonly", "true")]);
    let merge = "MERGE INTO t USING (SELECT id FROM range(1, 3)) s ON n = id";
    for statement in ["DELETE FROM t", "INSERT OVERWRITE t VALUES (3)", &format!("{merge} WHEN MATCHED THEN DELETE")] {
        assert_eq!(program.sql(statement).await.unwrap_err().class(), Some("DELTA_CANNOT_MODIFY_APPEND_ONLY"));
    }
    program.sql(&format!("{merge} WHEN NOT MATCHED THEN INSERT (n) VALUES (id)")).await.unwrap();
    assert_eq!(program.sql("SELECT * FROM t").await.unwrap(), ["1", "2"]);
}

#[tokio::test]
async fn log_files_are_kept_as_long_as_the_property_says() {
    let expired = "Cannot time travel Delta table to version 0. Available versions: [2, 4].";
    for (retention, first) in
        [("365 days", "0"), ("INTERVAL 1 WEEK 60 DAYS", "0"), ("interval 1 year", "0"), ("8 Weeks", expired)]
    {
        let program = Program::new();
        program.append_each("t", 0..1, &[("delta.checkpointInterval", "2")]).await;
        program.store_properties("t", &[("delta.logRetentionDuration", retention)]);
        program.append_each("t", 2..3, &[]).await;
        (0..3).for_each(|version| program.set_time("t", version, SystemTime::now() - 60 * DAY));
        program.append_each("t", 3..5, &[]).await;
        assert_eq!(program.read("t", &[("versionAsOf", "0")]).await, first, "{retention}");
        assert_eq!(program.read("t", &[]).await, "0,2,3,4");
    }
}

#[tokio::test]
async fn checkpoints_keep_tombstones_and_transaction_ids_as_long_as_the_properties_say() {
    for (retention, kept) in [("365 DAYS", 1), ("interval 1 week 60 days", 1), ("59 days", 0)] {
        let program = Program::new();
        let keys = ["delta.deletedFileRetentionDuration", "delta.setTransactionRetentionDuration"];
        program
            .append_each("t", 0..1, &[("delta.checkpointInterval", "2"), (keys[0], retention), (keys[1], retention)])
            .await;
        let then = andiron_values::datetime::now_ms() - 60 * 86_400_000;
        let remove = json!({"remove": {"path": "gone.parquet", "deletionTimestamp": then, "dataChange": true}});
        let txn = json!({"txn": {"appId": "app", "version": 1, "lastUpdated": then}});
        std::fs::write(program.log_file("t", 1, "json"), format!("{remove}\n{txn}")).unwrap();

        program.append_each("t", 1..2, &[("txnAppId", "app"), ("txnVersion", "1")]).await;
        assert_eq!(program.at("t").await.len(), 2 - kept, "{retention}");
        program.append_each("t", 2..3, &[]).await;
        let checkpoint = program.log_file("t", 2, "checkpoint.parquet");
        let columns = format!("count(remove), max(metaData.configuration['{}'])", keys[0]);
        let found = program.sql(&format!("SELECT {columns} FROM parquet.`{}`", checkpoint.display())).await.unwrap();
        assert_eq!(found, [format!("{kept} {retention}")]);
    }
}

#[tokio::test]
async fn a_table_opens_without_its_last_checkpoint_if_its_log_is_complete() {
    let damages: [fn(PathBuf) -> std::io::Result<()>; 3] =
        [|file| std::fs::write(file, ""), |file| std::fs::write(file, "PAR1 torn"), std::fs::remove_file];
    for damage in damages {
        let program = Program::new();
        program.append_each("t", 0..5, &[("delta.checkpointInterval", "2")]).await;
        damage(program.log_file("t", 4, "checkpoint.parquet")).unwrap();
        program.append_each("t", 5..6, &[("txnAppId", "app"), ("txnVersion", "1")]).await;
        assert_eq!(program.read("t", &[("versionAsOf", "4")]).await, "0,1,2,3,4");
        damage(program.log_file("t", 2, "checkpoint.parquet")).unwrap();
        assert_eq!(program.read("t", &[]).await, "0,1,2,3,4,5");

        let first = std::fs::read_to_string(program.log_file("t", 0, "json")).unwrap();
        let definition: Vec<&str> = first.lines().filter(|line| !line.starts_with("{\"add")).collect();
        std::fs::write(program.log_file("t", 1, "json"), definition.join("\n")).unwrap();
        std::fs::remove_file(program.log_file("t", 0, "json")).unwrap();
        assert!(program.rows(&program.load("t", &[])).await.is_err());
    }
}

#[tokio::test]
async fn time_travel_stays_within_the_history() {
    let program = Program::new();
    program.append_each("t", 0..3, &[("delta.enableChangeDataFeed", "true")]).await;
    // The time of version 2 lies before that of version 1, and counts as one millisecond after it.
    for (version, day) in [(0, 0), (1, 2), (2, 1)] {
        program.set_time("t", version, SystemTime::UNIX_EPOCH + Duration::from_secs(NEW_YEAR) + DAY * day);
    }

    let feed = ("readChangeFeed", "true");
    let cases: [(&str, Pairs<'_>, &str); 15] = [
        ("t", &[("timestampAsOf", "2024-01-02 12:00:00")], "0"),
        ("t", &[("timestampAsOf", "2024-01-03")], "0,1"),
        ("t", &[("timestampAsOf", "2024-01-03 00:00:00.001")], "0,1,2"),
        ("t", &[("timestampAsOf", "2023-12-31")], "(2023-12-31 00:00:00.0) is before the earliest version"),
        ("t", &[("timestampAsOf", "2024-01-04")], "is after the latest commit timestamp"),
        ("t", &[("timestampAsOf", "then")], "DELTA_TIMESTAMP_INVALID"),
        ("t", &[("versionAsOf", "3")], "Available versions: [0, 2]"),
        ("t", &[("versionAsOf", "1"), ("timestampAsOf", "2024-01-03")], "DELTA_ONEOF_IN_TIMETRAVEL"),
        ("t@v1", &[], "0,1"),
        ("t@20240102000000000", &[], "0"),
        ("t@v1", &[("versionAsOf", "1")], "DELTA_UNSUPPORTED_TIME_TRAVEL_MULTIPLE_FORMATS"),
        ("t", &[feed, ("startingVersion", "2")], "2 insert 2 2024-01-03 00:00:00.001"),
        ("t", &[feed, ("startingTimestamp", "2001-01-01"), ("endingVersion", "0")], "0 insert 0 2024-01-01 00:00:00"),
        ("t", &[feed, ("startingTimestamp", "2024-01-04")], "DELTA_TIMESTAMP_GREATER_THAN_COMMIT"),
        ("t", &[feed, ("startingVersion", "0"), ("endingTimestamp", "2001-01-01")], "is before the earliest version"),
    ];
    for (path, options, expected) in cases {
        let found = program.read(path, options).await;
        let is_rows = expected.starts_with(char::is_numeric);
        assert!(if is_rows { found == expected } else { found.contains(expected) }, "{path} {options:?}: {found}");
    }

    let schema = program.session.analyze_schema(&program.load("t", &[feed, ("startingVersion", "0")])).await.unwrap();
    let types: Vec<_> =
        schema.fields.iter().map(|field| andiron_plan::types::simple_string(&field.data_type)).collect();
    assert_eq!(types, ["int", "string", "bigint", "timestamp"]);
}

#[tokio::test]
async fn in_commit_timestamps_hold_after_a_table_was_copied() -> Result<(), SparkError> {
    let program = Program::new();
    program.sql("CREATE TABLE t AS SELECT 0 n").await?;
    program
        .sql("CREATE OR REPLACE TABLE t TBLPROPERTIES (delta.enableInCommitTimestamps = true) AS SELECT 1 n")
        .await?;
    let enabled = program.action("warehouse/t", "commitInfo")["inCommitTimestamp"].as_i64().unwrap();
    assert_eq!(
        program.action("warehouse/t", "metaData")["configuration"]["delta.inCommitTimestampEnablementVersion"],
        "1"
    );
    program.sql("INSERT INTO t VALUES (2)").await?;

    (0..3).for_each(|version| program.set_time("warehouse/t", version, SystemTime::now() + DAY));
    let time = chrono::DateTime::from_timestamp_millis(enabled).unwrap().naive_utc().to_string();
    assert_eq!(program.read("warehouse/t", &[("timestampAsOf", &time)]).await, "1");
    Ok(())
}

#[tokio::test]
async fn a_directory_may_have_any_name() {
    let program = Program::new();
    for name in ["a%20b", "a b#c?d", "100%", "ü+ä;[1]|^", "t@v1", "a-b/c", "a/b-c"] {
        let properties = [("delta.checkpointInterval", "2"), ("delta.enableChangeDataFeed", "true")];
        program.append_each(name, 0..4, &properties).await;
        program.sql(&format!("DELETE FROM delta.`{}` WHERE n = 1", program.path(name))).await.unwrap();
        assert_eq!(program.read(name, &[]).await, "0,2,3", "{name}");
        assert!(program.log_file(name, 4, "checkpoint.parquet").exists(), "{name}");
        let changes = program.read(name, &[("readChangeFeed", "true"), ("startingVersion", "4")]).await;
        assert!(changes.starts_with("1 delete 4 "), "{name}: {changes}");
    }
}

#[tokio::test]
async fn the_change_feed_has_partitions_of_any_name() {
    let program = Program::new();
    let options = [("delta.enableChangeDataFeed", "true"), ("partitionBy", "p")];
    program.save("SELECT 1 n, 'ü: 1%' p", "t", Append, &options).await.unwrap();
    let changes = program.read("t", &[("readChangeFeed", "true"), ("startingVersion", "0")]).await;
    assert!(changes.starts_with("1 ü: 1% insert 0 "), "{changes}");

    let refused = program.save("SELECT 1 _change_type, 'a' p", "u", Append, &options).await.unwrap_err();
    assert_eq!(refused.class(), Some("DELTA_TABLE_ALREADY_CONTAINS_CDC_COLUMNS"));
}

#[tokio::test]
async fn create_table_must_match_an_existing_table() {
    let program = Program::new();
    program.save("SELECT 1 n, 2 p", "t", Append, &[("delta.appendOnly", "false"), ("partitionBy", "p")]).await.unwrap();
    for (clause, class) in [
        ("TBLPROPERTIES (delta.appendOnly = true)", Some("DELTA_CREATE_TABLE_WITH_DIFFERENT_PROPERTY")),
        ("PARTITIONED BY (n)", Some("DELTA_CREATE_TABLE_WITH_DIFFERENT_PARTITIONING")),
        ("PARTITIONED BY (p) TBLPROPERTIES (delta.appendonly = false)", None),
    ] {
        let created =
            program.sql(&format!("CREATE TABLE t (n INT, p INT) {clause} LOCATION '{}'", program.path("t"))).await;
        assert_eq!(created.err().as_ref().and_then(SparkError::class), class, "{clause}");
    }
}

#[tokio::test]
async fn a_column_mapping_mode_is_stored_in_lower_case_and_read_in_any() {
    let program = Program::new();
    program.append_each("t", 0..1, &[("delta.columnMapping.mode", "Name")]).await;
    assert_eq!(program.read("t", &[]).await, "0");
    program.store_properties("t", &[("delta.columnMapping.mode", "Name")]);
    assert_eq!(program.read("t", &[]).await, "0");
}
