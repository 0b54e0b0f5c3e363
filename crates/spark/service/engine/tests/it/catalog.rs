//! Tests of the statements that change tables, partitions and databases.

mod folders;
mod renames;

use super::buckets::Bucket;
use super::delta::Program;

impl Program {
    /// Runs statements that are separated by `;`, and returns the rows of the last. `@` stands for the folder.
    async fn all(&self, statements: &str) -> Vec<String> {
        let mut rows = Vec::new();
        for text in statements.replace('@', self.folder.path().to_str().unwrap()).split(';') {
            rows = self.sql(text).await.unwrap_or_else(|error| panic!("{text}: {error}"));
        }
        rows
    }

    async fn error_class(&self, text: &str) -> String {
        let Err(error) = self.sql(text).await else { panic!("{text} was accepted") };
        error.class().unwrap_or_default().to_owned()
    }

    async fn entry(&self, table: &str) -> andiron_catalog::tables::TableEntry {
        andiron_catalog::tables::get(&self.session, &[table.to_owned()]).await.unwrap()
    }

    fn has(&self, path: &str) -> bool {
        self.folder.path().join(path).exists()
    }
}

const PARTITIONED: &str = "CREATE TABLE t (n INT, k STRING, j INT) USING parquet PARTITIONED BY (k, j)";
const ROWS: &str = "INSERT INTO t VALUES (1, 'a', 1), (2, 'a', 2), (3, 'b/c', 1), (4, NULL, 1)";

#[tokio::test]
async fn partitions_are_added_renamed_truncated_and_dropped() {
    for warehouse in [None, Some("s3a://memory/warehouse")] {
        let program = Program::new();
        if let Some(warehouse) = warehouse {
            Bucket::new(program.session.conf(), "s3a://memory/");
            program.session.conf().insert("spark.sql.warehouse.dir", warehouse);
        }
        program.all(&format!("{PARTITIONED}; {ROWS}; CACHE TABLE t")).await;
        let changes = "ALTER TABLE t ADD PARTITION (J = 07, k = 'e'); ALTER TABLE t DROP PARTITION (k = NULL);
            TRUNCATE TABLE t PARTITION (j = 2); INSERT OVERWRITE t PARTITION (k = 'b/c', j) VALUES (5, 3)";
        program.all(changes).await;
        assert_eq!(program.all("SHOW PARTITIONS t").await, ["k=a/j=1", "k=a/j=2", "k=b%2Fc/j=3", "k=e/j=7"]);
        assert_eq!(program.all("SELECT * FROM t").await, ["1 a 1", "5 b/c 3"]);

        let rename = "ALTER TABLE t PARTITION (k = 'a', j = 1) RENAME TO PARTITION (k = 'z', j = 9)";
        if warehouse.is_some() {
            assert_eq!(program.error_class(rename).await, "UNSUPPORTED_FEATURE.ANDIRON");
        } else {
            assert_eq!(program.all(&format!("{rename}; SELECT * FROM t")).await, ["1 z 9", "5 b/c 3"]);
        }
    }
}

#[tokio::test]
async fn an_external_table_keeps_the_files_of_its_partitions() {
    let mut program = Program::new();
    program.all(&format!("{PARTITIONED} LOCATION '@/t'; {ROWS}; ALTER TABLE t DROP PARTITION (j = 1)")).await;
    program.all("ALTER TABLE t PARTITION (k = 'a', j = 2) RENAME TO PARTITION (k = 'z', j = 2)").await;
    program.restart();
    assert_eq!(program.all("SELECT * FROM t").await, ["2 z 2"]);
    assert!(program.has("t/k=a/j=1") && program.has("t/k=a/j=2") && !program.has("t/k=z"));

    program.all("ALTER TABLE t DROP PARTITION (k = 'z'); INSERT INTO t VALUES (5, 'a', 1)").await;
    assert_eq!(program.all("SELECT * FROM t").await, ["1 a 1", "5 a 1"]);
    assert_eq!(program.all("MSCK REPAIR TABLE t; SELECT n FROM t").await, ["1", "2", "3", "4", "5"]);
}

#[tokio::test]
async fn a_partition_is_read_and_written_at_its_own_location() {
    let program = Program::new();
    program.all("CREATE TABLE other USING parquet LOCATION '@/other' AS SELECT 7 AS n").await;
    program.all(&format!("{PARTITIONED}; INSERT INTO t VALUES (1, 'a', 1)")).await;
    program
        .all("ALTER TABLE t ADD PARTITION (k = 'x', j = 1) LOCATION '@/other' PARTITION (k = 'y', j = 1) LOCATION 'y'")
        .await;
    program
        .all("INSERT INTO t PARTITION (k = 'x', j = 1) VALUES (8); INSERT INTO t PARTITION (k = 'y', j = 1) VALUES (9)")
        .await;
    assert_eq!(program.all("REFRESH TABLE other; SELECT * FROM other").await, ["7", "8"]);
    assert_eq!(program.error_class("INSERT INTO t VALUES (1, 'x', 1)").await, "UNSUPPORTED_FEATURE.ANDIRON");

    program.all("ALTER TABLE t RENAME TO u").await;
    assert_eq!(program.all("SELECT * FROM u").await, ["1 a 1", "7 x 1", "8 x 1", "9 y 1"]);
    program.all("ALTER TABLE u SET LOCATION '@/new'; INSERT INTO u PARTITION (k = 'n', j) VALUES (2, 2)").await;
    assert_eq!(program.all("SELECT n FROM u").await, ["1", "2", "7", "8", "9"]);
    assert!(program.has("new/k=n/j=2"));
}

#[tokio::test]
async fn the_value_of_a_char_partition_is_padded() {
    let program = Program::new();
    program.all("CREATE TABLE t (n INT, k CHAR(3)) USING json PARTITIONED BY (k); INSERT INTO t VALUES (1, 'a')").await;
    program
        .all("ALTER TABLE t DROP PARTITION (k = 'a'); ALTER TABLE t ADD PARTITION (k = 'b') PARTITION (k = NULL)")
        .await;
    assert_eq!(program.all("SHOW PARTITIONS t").await, ["k=__HIVE_DEFAULT_PARTITION__", "k=b  "]);
}

#[tokio::test]
async fn columns_of_files_get_comments_and_defaults() {
    let program = Program::new();
    program.all("CREATE TABLE t (n INT NOT NULL, w STRING DEFAULT 'none', k INT) USING csv PARTITIONED BY (k)").await;
    program.all("INSERT INTO t (n, k) VALUES (NULL, 1); CACHE TABLE t; ALTER TABLE t ADD COLUMN m BIGINT").await;
    program
        .all("ALTER TABLE t ALTER COLUMN M SET DEFAULT 1 + 1, w DROP DEFAULT; COMMENT ON COLUMN t.n IS 'number'")
        .await;
    program.all("INSERT INTO t VALUES (1, DEFAULT, DEFAULT, 2), (2, 'w', 5, 2)").await;
    assert_eq!(program.all("SELECT * FROM t").await, ["1 NULL 2 2", "2 w 5 2", "NULL none NULL 1"]);
    assert!(program.all("DESCRIBE t").await.contains(&"n int number".to_owned()));

    program
        .all("CREATE TABLE d (n INT, w STRING) TBLPROPERTIES ('delta.feature.allowColumnDefaults' = 'supported')")
        .await;
    program.all("ALTER TABLE d ALTER COLUMN w SET DEFAULT 'none'").await;
    assert_eq!(program.all("INSERT INTO d VALUES (1, DEFAULT); SELECT * FROM d").await, ["1 none"]);
}

#[tokio::test]
async fn statistics_last_until_the_next_write() {
    let program = Program::new();
    program.all(&format!("{PARTITIONED}; {ROWS}; ANALYZE TABLE t COMPUTE STATISTICS FOR COLUMNS K, n")).await;
    program
        .all("ANALYZE TABLES COMPUTE STATISTICS NOSCAN; ANALYZE TABLE t PARTITION (k = 'a', j) COMPUTE STATISTICS")
        .await;
    let entry = program.entry("t").await;
    let statistics = entry.statistics.unwrap();
    let (k, n) = (&statistics.columns["k"], &statistics.columns["n"]);
    let values = [&n.min, &n.max, &k.null_count, &k.distinct_count, &k.average_length, &k.max_length];
    assert_eq!(
        (statistics.rows, values.map(|value| value.as_deref().unwrap())),
        (Some(4), ["1", "4", "1", "2", "2", "3"])
    );
    let rows =
        entry.partitions.iter().map(|(name, partition)| (name.as_str(), partition.statistics.as_ref().unwrap().rows));
    assert_eq!(Vec::from_iter(rows), [("k=a/j=1", Some(1)), ("k=a/j=2", Some(1))]);

    program.all(ROWS).await;
    assert_eq!(program.entry("t").await.statistics, None);
}

#[tokio::test]
async fn like_copies_a_definition_without_rows() {
    let program = Program::new();
    program
        .all(&format!("{PARTITIONED} CLUSTERED BY (n) INTO 2 BUCKETS COMMENT 'own'; {ROWS}; CREATE TABLE u LIKE t"))
        .await;
    let (source, copy) = (program.entry("t").await, program.entry("u").await);
    assert_eq!(
        (&copy.schema, &copy.partition_by, &copy.buckets),
        (&source.schema, &source.partition_by, &source.buckets)
    );
    assert!(copy.buckets.is_some() && copy.comment.is_none() && program.all("SELECT * FROM u").await.is_empty());

    program.all("CREATE TABLE d (n INT NOT NULL) TBLPROPERTIES ('delta.columnMapping.mode' = 'name')").await;
    program.all("ALTER TABLE d ADD CONSTRAINT positive CHECK (n > 0); CREATE TABLE e LIKE d; CREATE TABLE f LIKE d USING json").await;
    assert_eq!(program.error_class("INSERT INTO e VALUES (0)").await, "DELTA_VIOLATE_CONSTRAINT_WITH_VALUES");
    assert_eq!(program.all("INSERT INTO e VALUES (1); INSERT INTO f VALUES (0); FROM e, f SELECT *").await, ["1 0"]);
}

#[tokio::test]
async fn a_database_keeps_its_managed_tables_at_its_location() {
    let mut program = Program::new();
    program.all("CREATE SCHEMA spark_catalog.s COMMENT 'first' LOCATION '@/one'; CREATE TABLE s.a AS SELECT 1").await;
    program.all("ALTER NAMESPACE s SET LOCATION '@/two'; CREATE TABLE s.b USING json AS SELECT 2 AS n").await;
    program.restart();
    assert!(program.has("one/a/_delta_log") && program.has("two/b"));
    assert_eq!(program.all("SHOW TABLES IN s").await, ["s a false", "s b false"]);
    assert_eq!(program.all("ALTER TABLE s.a RENAME TO c; SELECT * FROM s.b, spark_catalog.s.c").await, ["2 1"]);

    std::fs::write(program.folder.path().join("two/other"), "").unwrap();
    program.all("DROP DATABASE s CASCADE; CREATE DATABASE s; CREATE TABLE s.a AS SELECT 1").await;
    assert!(
        !program.has("two/b") && !program.has("two/c") && program.has("two/other") && program.has("warehouse/s.db/a")
    );
}

#[tokio::test]
async fn invalid_changes_have_the_errors_of_spark() {
    let program = Program::new();
    program.all(&format!("{PARTITIONED}; {ROWS}; CREATE TABLE d (n INT); CREATE VIEW v AS SELECT 1 AS n")).await;
    for (text, class) in [
        ("ALTER TABLE t RENAME TO v", "TABLE_OR_VIEW_ALREADY_EXISTS"),
        ("ALTER TABLE t RENAME TO other.t", "RENAME_TABLE_SOURCE_DESTINATION_DATABASE_MISMATCH"),
        ("ALTER TABLE t RENAME TO `../t`", "INVALID_SCHEMA_OR_RELATION_NAME"),
        ("ALTER TABLE v RENAME TO w", "EXPECT_TABLE_NOT_VIEW.USE_ALTER_VIEW"),
        ("ALTER TABLE v ADD COLUMN m INT", "EXPECT_TABLE_NOT_VIEW.NO_ALTERNATIVE"),
        ("ALTER TABLE t ADD COLUMN K INT", "COLUMN_ALREADY_EXISTS"),
        ("ALTER TABLE t ALTER COLUMN n TYPE BIGINT", "NOT_SUPPORTED_CHANGE_COLUMN"),
        ("ALTER TABLE t ALTER COLUMN n SET DEFAULT 'x'", "INVALID_DEFAULT_VALUE.DATA_TYPE"),
        ("ALTER TABLE t ALTER COLUMN k COMMENT 'x'", "CANNOT_ALTER_PARTITION_COLUMN"),
        ("ALTER TABLE t RENAME COLUMN n TO m", "UNSUPPORTED_FEATURE.TABLE_OPERATION"),
        ("ALTER TABLE t SET TBLPROPERTIES (owner = 'x')", "UNSUPPORTED_FEATURE.SET_TABLE_PROPERTY"),
        ("ALTER TABLE t ADD PARTITION (k = 'new', j = 1) PARTITION (k = 'a', j = 1)", "PARTITIONS_ALREADY_EXIST"),
        ("ALTER TABLE t ADD PARTITION (k = 'a', j = 'x')", "CAST_INVALID_INPUT"),
        ("ALTER TABLE t DROP PARTITION (k = 'a'), PARTITION (k = 'absent')", "PARTITIONS_NOT_FOUND"),
        ("ALTER TABLE d ADD PARTITION (n = 1)", "INVALID_PARTITION_OPERATION.PARTITION_MANAGEMENT_IS_UNSUPPORTED"),
        ("ALTER TABLE d ALTER n SET DEFAULT 1", "WRONG_COLUMN_DEFAULTS_FOR_DELTA_FEATURE_NOT_ENABLED"),
        ("ANALYZE TABLE d COMPUTE STATISTICS", "NOT_SUPPORTED_COMMAND_FOR_V2_TABLE"),
        ("CREATE TABLE x (n INT) USING json CLUSTERED BY (m) INTO 2 BUCKETS", "COLUMN_NOT_DEFINED_IN_TABLE"),
        ("CREATE TABLE a.b.c (n INT)", "REQUIRES_SINGLE_PART_NAMESPACE"),
        ("CREATE DATABASE s LOCATION ''", "INVALID_EMPTY_LOCATION"),
    ] {
        assert_eq!(program.error_class(text).await, class, "{text}");
    }
    assert_eq!(program.all("SELECT n FROM t").await.len(), program.all("SHOW PARTITIONS t").await.len());
    assert_eq!(program.all("SELECT n FROM t").await, ["1", "2", "3", "4"]);
}

#[test]
fn what_tables_lack_is_parsed_to_its_end_and_refused_by_name() {
    let error = |text: &str| andiron_plan::sql::statement(text, &Default::default()).unwrap_err();
    for (text, name) in [
        ("CREATE TABLE t (n INT) ROW FORMAT DELIMITED FIELDS TERMINATED BY ',' STORED AS textfile", "ROW FORMAT"),
        ("CREATE TABLE t (n INT) SKEWED BY (n) ON ((1), (2)) STORED AS DIRECTORIES", "SKEWED BY"),
        ("ALTER TABLE t ADD COLUMN n BIGINT GENERATED ALWAYS AS IDENTITY (START WITH -1 INCREMENT BY 2)", "identity"),
        ("CREATE TABLE t (n INT, CONSTRAINT c FOREIGN KEY (n) REFERENCES u (m) NOT ENFORCED)", "constraints"),
        ("CREATE TABLE t (d DATE) PARTITIONED BY (week(d))", "transform week"),
        ("CREATE TABLE t SHALLOW CLONE u VERSION AS OF 1 LOCATION 'x'", "CLONE"),
        ("CREATE INDEX i ON TABLE t USING btree (n OPTIONS (a = 1))", "CREATE INDEX"),
        ("ALTER TABLE t REPLACE COLUMNS (n INT COMMENT 'x')", "REPLACE COLUMNS"),
        ("ALTER TABLE t PARTITION (k = 1) SET SERDE 'x' WITH SERDEPROPERTIES (a = 1)", "SET SERDE"),
        ("ALTER TABLE t DROP FEATURE deletionVectors TRUNCATE HISTORY", "DROP FEATURE"),
        ("LOAD DATA LOCAL INPATH 'x' OVERWRITE INTO TABLE t PARTITION (k = 1)", "LOAD DATA"),
        ("REORG TABLE t APPLY (UPGRADE UNIFORM (ICEBERG_COMPAT_VERSION = 2))", "REORG with UPGRADE UNIFORM"),
    ] {
        let refusal = error(text);
        assert!(refusal.error_class() == "UNSUPPORTED_FEATURE" && refusal.to_string().contains(name), "{refusal}");
        assert_eq!(error(&format!("{text} )")).error_class(), "PARSE_SYNTAX_ERROR", "{text}");
    }
}
