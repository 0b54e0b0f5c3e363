//! Tests of SHOW, DESCRIBE and views. Apart from times and `Created By`, the expected texts are Apache Spark's.

use std::sync::Arc;

use andiron_plan::spec::Command;
use andiron_plan::sql::{Parameters, statement};
use andiron_values::SparkError;
use andiron_values::conf::SparkVersion;
use andiron_values::datetime::Zone;
use andiron_values::print::to_text;
use arrow::array::{Array as _, RecordBatch};
use futures::TryStreamExt as _;

use andiron_engine::{CommandOutcome, Engine, EngineOptions, Session};

struct Warehouse {
    folder: tempfile::TempDir,
    session: Arc<Session>,
}

impl Warehouse {
    /// With the session of a client of this major version, which has run these statements.
    async fn new(major: u16, statements: &[&str]) -> Self {
        let warehouse = Self::open(tempfile::tempdir().unwrap(), major);
        warehouse.run(statements).await;
        warehouse
    }

    fn open(folder: tempfile::TempDir, major: u16) -> Self {
        let options = EngineOptions { warehouse_dir: folder.path().to_owned(), ..EngineOptions::default() };
        let session = Engine::new(options).session("ann", "s");
        session.conf().set_version(SparkVersion { major, minor: 5 });
        Self { folder, session }
    }

    /// A line for each row, with `|` between the values, `@` for the warehouse and `TIME` for a time.
    async fn answer(&self, text: &str) -> Result<String, SparkError> {
        let command = Command::Sql(Box::new(statement(text, &Parameters::default())?));
        let (CommandOutcome::Query(rows) | CommandOutcome::Rows(rows)) = self.session.command(&command).await? else {
            return Ok(String::new());
        };
        let rows = self.session.resolve(&rows).await?;
        let mut lines = Vec::new();
        for batch in self.session.run(&rows).await?.try_collect::<Vec<RecordBatch>>().await? {
            let columns = Vec::from_iter(batch.columns().iter().map(|column| to_text(column, Zone::UTC).unwrap()));
            let cells =
                |row| columns.iter().map(move |column| if column.is_null(row) { "null" } else { column.value(row) });
            lines.extend((0..batch.num_rows()).map(|row| Vec::from_iter(cells(row)).join("|")));
        }
        let times = regex::Regex::new(r"\w{3} \w{3} \d\d [\d:]{8} UTC \d{4}|[\d-]{10}T[\d:]{8}Z").unwrap();
        Ok(times.replace_all(&lines.join("\n"), "TIME").replace(self.folder.path().to_str().unwrap(), "@"))
    }

    async fn sql(&self, text: &str) -> String {
        self.answer(text).await.unwrap_or_else(|error| panic!("{text}: {error}"))
    }

    async fn run(&self, statements: &[&str]) {
        for text in statements {
            self.sql(text).await;
        }
    }

    /// Each statement gives these rows, or fails with the class in brackets.
    async fn check(&self, cases: &[(&str, &str)]) {
        for (text, expected) in cases {
            let found =
                self.answer(text).await.unwrap_or_else(|error| format!("[{}]", error.class().unwrap_or_default()));
            assert_eq!(found, *expected, "{text}");
        }
    }
}

const FILES: [&str; 3] = [
    "CREATE DATABASE d COMMENT 'dc' WITH DBPROPERTIES (b = '1', password = 'x')",
    "CREATE TABLE d.f (a INT DEFAULT 7 COMMENT 'ca', `k k` STRING, n INT) USING parquet PARTITIONED BY (`k k`, n) \
     CLUSTERED BY (a) INTO 2 BUCKETS COMMENT 'it\\'s' OPTIONS (compression 'gzip') TBLPROPERTIES (z = '1', myurl = 'u')",
    "INSERT INTO d.f VALUES (1, 'a/b', 1), (2, NULL, 2)",
];

#[tokio::test]
async fn a_table_of_files_is_described_with_its_partitions_and_without_secrets() {
    let columns = "a|int|ca\nk k|string|null\nn|int|null\n# Partition Information||\n# col_name|data_type|comment\n\
                   k k|string|null\nn|int|null\n||\n";
    let (buckets, defaults) =
        ("Num Buckets|2|\nBucket Columns|[`a`]|\nSort Columns|[]|\n", "||\n# Column Default Values||\na|int|7");
    let storage = "Location|file:@/d.db/f|\nStorage Properties|[compression=gzip]|\n";
    let table = format!(
        "{columns}# Detailed Table Information||\nCatalog|spark_catalog|\nDatabase|d|\nTable|f|\nCreated Time|TIME|\n\
         Last Access|UNKNOWN|\nCreated By|Andiron|\nType|MANAGED|\nProvider|parquet|\n{buckets}Comment|it's|\n\
         Table Properties|[myurl=*********(redacted), z=1]|\n{storage}Partition Provider|Catalog|\n{defaults}"
    );
    let partition = format!(
        "{columns}# Detailed Partition Information||\nDatabase|d|\nTable|f|\nPartition Values|[k k=a/b, n=1]|\n\
         Location|file:@/d.db/f/k k=a%2Fb/n=1|\nStorage Properties|[compression=gzip]|\nCreated Time|UNKNOWN|\n\
         Last Access|UNKNOWN|\n||\n# Storage Information||\n{buckets}{storage}{defaults}"
    );
    let created = "CREATE TABLE spark_catalog.d.f (\n  a INT DEFAULT 7 COMMENT 'ca',\n  `k k` STRING,\n  n INT)\nUSING parquet\n\
                   OPTIONS (\n  'compression' = 'gzip')\nPARTITIONED BY (`k k`, n)\nCLUSTERED BY (a)\nINTO 2 BUCKETS\n\
                   COMMENT 'it\\'s'\nTBLPROPERTIES (\n  'myurl' = '*********(redacted)',\n  'z' = '1')\n";
    let warehouse = Warehouse::new(3, &FILES).await;
    warehouse
        .check(&[
            ("DESCRIBE EXTENDED d.f", &table),
            ("DESC FORMATTED d.f PARTITION (N = 1, `k k` = 'a/b')", &partition),
            ("DESCRIBE d.f PARTITION (n = 5, `k k` = 'a/b')", "[PARTITIONS_NOT_FOUND]"),
            ("DESCRIBE d.f f.A", "col_name|A\ndata_type|int\ncomment|ca"),
            ("DESCRIBE d.f b", "[COLUMN_NOT_FOUND]"),
            ("SHOW CREATE TABLE d.f", created),
            ("SHOW PARTITIONS d.f", "k k=__HIVE_DEFAULT_PARTITION__/n=2\nk k=a%2Fb/n=1"),
            ("SHOW PARTITIONS d.f PARTITION (n = 1)", "k k=a%2Fb/n=1"),
            ("SHOW COLUMNS IN f FROM d", "a\nk k\nn"),
            ("SHOW COLUMNS IN d.f FROM e", "[SHOW_COLUMNS_WITH_CONFLICT_NAMESPACE]"),
            ("SHOW TBLPROPERTIES d.f", "myurl|*********(redacted)\noption.compression|gzip\nz|1"),
            ("SHOW TBLPROPERTIES d.f ('y')", "y|Table spark_catalog.d.f does not have property: y"),
            ("SET spark.sql.redaction.options.regex = ^z", "spark.sql.redaction.options.regex|^z"),
            ("SHOW TBLPROPERTIES d.f (z)", "z|*********(redacted)"),
        ])
        .await;

    let json: serde_json::Value = serde_json::from_str(&warehouse.sql("DESC EXTENDED d.f AS JSON").await).unwrap();
    let column = r#"{"name":"a","type":{"name":"int"},"nullable":true,"comment":"ca","default":"7"}"#;
    let found =
        [&json["columns"][0], &json["num_buckets"], &json["partition_columns"], &json["table_properties"]["myurl"]];
    assert_eq!(found.map(ToString::to_string), [column, "2", r#"["k k","n"]"#, r#""*********(redacted)""#]);
}

#[tokio::test]
async fn a_delta_table_has_the_form_of_delta() {
    let create = "CREATE TABLE t (a INT) USING delta COMMENT 'tc' TBLPROPERTIES (password = 'x')";
    let described = "a|int|null\n||\n# Detailed Table Information||\nName|spark_catalog.default.t|\nType|MANAGED|\nComment|tc|\n\
                     Location|file:@/t|\nProvider|delta|\nTable Properties|\
                     [delta.minReaderVersion=1,delta.minWriterVersion=2,password=*********(redacted)]|";
    let cases =
        [("DESCRIBE EXTENDED t", described), ("DESCRIBE EXTENDED t a", "col_name|a\ndata_type|int\ncomment|NULL")];
    Warehouse::new(3, &[create]).await.check(&cases).await;
}

#[tokio::test]
async fn the_shown_statement_creates_an_equal_table() {
    let create = "CREATE TABLE t (a INT COMMENT 'ca', s STRUCT<x: INT>) USING delta CLUSTER BY (a)";
    let warehouse = Warehouse::new(4, &[create]).await;
    let shown = warehouse.sql("SHOW CREATE TABLE t").await;
    let nested = "CREATE TABLE spark_catalog.default.n (\n  s STRUCT<x: INT>)\nUSING parquet\nCLUSTER BY (s.x)\n";
    warehouse
        .check(&[
            ("DROP TABLE t", ""),
            (&shown, ""),
            ("SHOW CREATE TABLE t", &shown),
            ("SHOW TBLPROPERTIES t (delta.feature.clustering)", "delta.feature.clustering|supported"),
            ("DESCRIBE SELECT a FROM t", "a|int|ca"),
            ("DESCRIBE SELECT a FROM t UNION ALL SELECT 1D", "a|double|null"),
            (nested, ""),
            ("SHOW CREATE TABLE n", nested),
            ("CREATE TABLE f USING json PARTITIONED BY (d) AS SELECT 1 a, DATE '2020-01-02' d", ""),
            ("SHOW PARTITIONS f PARTITION (d = DATE '2020-01-02')", "d=2020-01-02"),
        ])
        .await;
}

#[tokio::test]
async fn catalogs_databases_and_functions_are_listed() {
    let database = "Catalog Name|spark_catalog\nNamespace Name|d\nComment|dc\nLocation|file:@/d.db\nOwner|ann\n\
                    Properties|((b,1), (password,*********(redacted)))";
    let cases = [
        ("SHOW CATALOGS", "spark_catalog"),
        ("SHOW CURRENT NAMESPACE", "spark_catalog|default"),
        ("SHOW SCHEMAS IN spark_catalog", "d\ndefault"),
        ("SHOW NAMESPACES LIKE 'D.f*|('", "default"),
        ("SHOW DATABASES FROM d", ""),
        ("SHOW DATABASES FROM e", "[SCHEMA_NOT_FOUND]"),
        ("SHOW TABLES IN spark_catalog.d", "d|f|false"),
        ("DESCRIBE SCHEMA EXTENDED d", database),
        ("SHOW FUNCTIONS LIKE 'ab*|ucase'", "abs\nucase"),
        ("SHOW USER FUNCTIONS", ""),
        ("DESCRIBE FUNCTION <>", "Function: <>\nUsage: N/A."),
        ("DESCRIBE FUNCTION nothing", "[UNRESOLVED_ROUTINE]"),
    ];
    Warehouse::new(3, &FILES[..2]).await.check(&cases).await;
}

#[tokio::test]
async fn a_view_keeps_its_clauses_through_changes_and_a_restart() {
    let create = "CREATE VIEW v (`1d` COMMENT 'c\\'x', Y) COMMENT 'vc' TBLPROPERTIES (p = '1', q = '2') AS /* a */ SELECT 1 a, 2 b -- b";
    let changes = ["ALTER VIEW v SET TBLPROPERTIES (comment = 'new', p = '3')", "ALTER VIEW v UNSET TBLPROPERTIES (q)"];
    let warehouse = Warehouse::new(4, &[create, changes[0], changes[1], "ALTER VIEW v RENAME TO w"]).await;
    let described = "1d|int|c'x\nY|int|null\n||\n# Detailed Table Information||\nCatalog|spark_catalog|\nDatabase|default|\n\
                     Table|w|\nCreated Time|TIME|\nLast Access|UNKNOWN|\nCreated By|Andiron|\nType|VIEW|\nComment|new|\n\
                     View Text|SELECT 1 a, 2 b|\nView Original Text|SELECT 1 a, 2 b|\nView Schema Mode|COMPENSATION|\n\
                     View Catalog and Namespace|spark_catalog.default|\nView Query Output Columns|[`a`, `b`]|\n\
                     Table Properties|[p=3]|";
    let created = "CREATE VIEW default.w (\n  z)\nCOMMENT 'new'\nTBLPROPERTIES (\n  'p' = '3')\nWITH SCHEMA COMPENSATION\nAS SELECT 5 z\n";
    Warehouse::open(warehouse.folder, 4)
        .check(&[
            ("DESCRIBE EXTENDED w", described),
            ("DESCRIBE SELECT * FROM w", "1d|int|c'x\nY|int|null"),
            ("SELECT * FROM v", "[TABLE_OR_VIEW_NOT_FOUND]"),
            ("CREATE VIEW above AS SELECT * FROM w", ""),
            ("ALTER VIEW w AS SELECT * FROM above", "[RECURSIVE_VIEW]"),
            ("ALTER VIEW w RENAME TO above", "[TABLE_OR_VIEW_ALREADY_EXISTS]"),
            ("CACHE TABLE w", ""),
            ("ALTER VIEW w SELECT 5 z", ""),
            ("SELECT * FROM w", "5"),
            ("SHOW CREATE TABLE w", created),
            ("SELECT * FROM above", "[INCOMPATIBLE_VIEW_SCHEMA_CHANGE]"),
            ("SHOW COLUMNS IN above", "1d\nY"),
            ("CREATE VIEW x (a, b) AS SELECT 1", "[CREATE_VIEW_COLUMN_ARITY_MISMATCH.NOT_ENOUGH_DATA_COLUMNS]"),
            ("CREATE TABLE t (a INT) USING parquet", ""),
            ("ALTER VIEW t AS SELECT 1 a", "[EXPECT_VIEW_NOT_TABLE.NO_ALTERNATIVE]"),
        ])
        .await;
}

#[tokio::test]
async fn the_schema_mode_decides_how_a_view_follows_its_query() {
    let warehouse = Warehouse::new(4, &["CREATE VIEW base AS SELECT 1 a"]).await;
    for (name, mode) in [("b", "BINDING"), ("c", "COMPENSATION"), ("t", "TYPE EVOLUTION"), ("e", "EVOLUTION")] {
        warehouse.sql(&format!("CREATE VIEW {name} WITH SCHEMA {mode} AS SELECT * FROM base")).await;
    }
    warehouse
        .check(&[
            ("ALTER VIEW base AS SELECT 'new' z, 2.5D a", ""),
            ("SELECT * FROM b", "[CANNOT_UP_CAST_DATATYPE]"),
            ("SELECT * FROM c", "2"),
            ("SELECT * FROM t", "2.5"),
            ("SELECT * FROM e", "new|2.5"),
            ("DESCRIBE t", "a|double|null"),
            ("ALTER VIEW e WITH SCHEMA BINDING", ""),
            ("ALTER VIEW base AS SELECT 3 a, 'z' z, 0 more", ""),
            ("SELECT * FROM e", "z|3.0"),
            ("SET spark.sql.legacy.viewSchemaBindingMode = false", "spark.sql.legacy.viewSchemaBindingMode|false"),
            ("ALTER VIEW e WITH SCHEMA EVOLUTION", "[FEATURE_NOT_ENABLED]"),
        ])
        .await;
}

#[tokio::test]
async fn temporary_views_are_renamed_replaced_and_cached() {
    let listed = "global_temp|h|true|Database: global_temp\nTable: h\nCreated Time: TIME\nLast Access: UNKNOWN\nCreated By: Andiron\n\
                  Type: VIEW\nView Text: SELECT 2 b\nView Catalog and Namespace: spark_catalog.default\n\
                  View Query Output Columns: [b]\nSchema: root\n |-- b: integer (nullable = false)\n\n";
    let warehouse =
        Warehouse::new(3, &["CREATE GLOBAL TEMP VIEW g AS SELECT 1 a", "CREATE TEMP VIEW v AS SELECT 1 a"]).await;
    warehouse
        .check(&[
            ("ALTER VIEW global_temp.g RENAME TO h", ""),
            ("ALTER VIEW global_temp.h AS SELECT 2 b", ""),
            ("SHOW TABLE EXTENDED IN global_temp LIKE 'g|h'", listed),
            ("CACHE TABLE c OPTIONS ('storageLevel' 'disk_only') AS SELECT uuid() u", ""),
            ("SELECT count(DISTINCT u) FROM (TABLE c UNION ALL TABLE c)", "1"),
            ("CACHE LAZY TABLE c SELECT 1", "[TEMP_TABLE_OR_VIEW_ALREADY_EXISTS]"),
            ("ALTER VIEW v RENAME TO C", "[TABLE_OR_VIEW_ALREADY_EXISTS]"),
            ("ALTER VIEW v RENAME TO w", ""),
            ("CACHE TABLE failing AS SELECT raise_error('no') a", "[USER_RAISED_EXCEPTION]"),
            ("SHOW VIEWS", "|c|true\n|w|true"),
            ("SHOW CREATE TABLE w", "[EXPECT_PERMANENT_VIEW_NOT_TEMP]"),
            ("DESCRIBE w PARTITION (a = 1)", "[FORBIDDEN_OPERATION]"),
        ])
        .await;
}

#[tokio::test]
#[expect(clippy::disallowed_methods, reason = "the test writes the entries of an earlier version")]
async fn views_of_earlier_versions_are_read_and_altered() {
    let warehouse = Warehouse::new(3, &["CREATE VIEW first AS SELECT 1"]).await;
    let write = |name: &str, entry: serde_json::Value| {
        let file = warehouse.folder.path().join(format!("_andiron_tables/default.{name}.view"));
        std::fs::write(file, entry.to_string()).unwrap();
    };
    for (name, text) in [
        ("plain", "create view plain (x comment 'cx') as select 1 + 1;"),
        ("foreign", "CREATE OR ALTER SECURE VIEW foreign IF NOT EXISTS (x) WITH (a = 1) CLUSTER BY (x) AS SELECT 2"),
        ("damaged", "CREATE VIEW damaged AS )"),
    ] {
        write(name, serde_json::json!({"database": "default", "statement": text}));
    }
    let column = |data_type| serde_json::json!({"name": "scalarsubquery()", "type": data_type, "nullable": true});
    let columns = serde_json::json!({"type": "struct", "fields": [column("boolean"), column("integer")]}).to_string();
    let text = "CREATE VIEW unnamed AS SELECT 1 IN (SELECT 1), (SELECT 5)";
    write("unnamed", serde_json::json!({"database": "default", "statement": text, "columns": columns}));
    warehouse
        .check(&[
            ("SELECT * FROM unnamed", "true|5"),
            ("ALTER VIEW plain SET TBLPROPERTIES (a = 'b')", ""),
            ("SELECT plain.x, foreign.x FROM plain, foreign", "2|2"),
            ("DESCRIBE plain", "x|int|cx"),
        ])
        .await;
    assert_eq!(warehouse.sql("SHOW TABLE EXTENDED LIKE '*'").await.matches("Type: VIEW").count(), 5);
}

#[tokio::test]
#[expect(clippy::disallowed_methods, reason = "the test writes entries that no statement can make")]
async fn only_stored_views_and_functions_may_have_what_spark_rejects() {
    let setup = ["CREATE FUNCTION pick(i BIGINT) RETURN element_at(array(7, 8), int(i))"];
    let warehouse = Warehouse::new(4, &setup).await;
    let entries = warehouse.folder.path().join("_andiron_tables");
    warehouse.run(&["SET spark.sql.caseSensitive = true"]).await;

    for (query, rows, error) in [
        ("SELECT element_at(array(7, 8), 2L) n", "8", "[DATATYPE_MISMATCH.UNEXPECTED_INPUT_TYPE]"),
        ("SELECT from_json(binary('{\"a\": 1}'), 'a INT').a n", "1", "[DATATYPE_MISMATCH.UNEXPECTED_INPUT_TYPE]"),
        ("WITH Totals AS (SELECT 9 n) SELECT totals.n FROM totals", "9", "[TABLE_OR_VIEW_NOT_FOUND]"),
        ("SELECT * EXCEPT (nothing) FROM VALUES (4) t (n)", "4", "[UNRESOLVED_COLUMN.WITH_SUGGESTION]"),
        ("SELECT count(t.*) n FROM VALUES (4) t (k)", "1", "[INVALID_USAGE_OF_STAR_WITH_TABLE_IDENTIFIER_IN_COUNT]"),
    ] {
        let statement = format!("CREATE OR REPLACE VIEW v AS {query}");
        let settings = serde_json::json!({"spark.sql.caseSensitive": "true"});
        let entry = serde_json::json!({"database": "default", "statement": statement, "settings": settings});
        std::fs::write(entries.join("default.v.view"), entry.to_string()).unwrap();
        warehouse.check(&[("SELECT * FROM v", rows), (query, error), (&statement, error)]).await;
    }

    let function = entries.join("default.pick.function");
    let entry = std::fs::read_to_string(&function).unwrap();
    std::fs::write(&function, entry.replace("int(i)", "i")).unwrap();
    warehouse.check(&[("SELECT default.pick(2)", "8")]).await;
}

#[tokio::test]
#[expect(clippy::disallowed_methods, reason = "the test writes the entries of an earlier version")]
async fn views_and_functions_of_earlier_versions_keep_the_names_of_their_casts() {
    let casts =
        "SELECT CAST(s.id AS INT), CAST(CAST(n AS STRING) AS INT) FROM VALUES (named_struct('id', 1L), 2) t (s, n)";
    let of_spark = "`CAST(s.id AS INT)` + `CAST(CAST(n AS STRING) AS INT)`";
    let view = format!("CREATE VIEW later AS SELECT {of_spark} AS total FROM ({casts})");
    let function = format!("CREATE FUNCTION total() RETURN SELECT {of_spark} FROM ({casts})");
    let warehouse = Warehouse::new(4, &[&view, &function]).await;
    warehouse.check(&[("SELECT total, default.total() FROM later", "3|3")]).await;

    let entries = warehouse.folder.path().join("_andiron_tables");
    let statement = format!("CREATE VIEW earlier AS SELECT id + n + total AS total FROM ({casts}), later");
    let entry = serde_json::json!({"database": "default", "statement": statement});
    std::fs::write(entries.join("default.earlier.view"), entry.to_string()).unwrap();
    let file = entries.join("default.total.function");
    let text = std::fs::read_to_string(&file).unwrap().replace(of_spark, "id + n");
    let mut entry: serde_json::Value = serde_json::from_str(&text).unwrap();
    entry.as_object_mut().unwrap().remove("has_spark_names").unwrap();
    std::fs::write(&file, entry.to_string()).unwrap();

    warehouse
        .check(&[
            ("ALTER VIEW earlier SET TBLPROPERTIES (a = 'b')", ""),
            ("SELECT total, default.total() FROM earlier", "6|3"),
            (&format!("SELECT id FROM ({casts})"), "[UNRESOLVED_COLUMN.WITH_SUGGESTION]"),
        ])
        .await;
}

#[tokio::test]
async fn use_of_a_missing_database_fails() {
    let warehouse = Warehouse::new(4, &[]).await;
    warehouse
        .check(&[
            ("USE shop", "[SCHEMA_NOT_FOUND]"),
            ("CREATE DATABASE shop", ""),
            ("SELECT current_database()", "default"),
        ])
        .await;
}
