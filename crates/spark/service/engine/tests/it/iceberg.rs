//! Tests of Iceberg tables in a hadoop catalog: their columns, partitions and snapshots.

mod dml;
mod streams;

use super::delta::Program;

/// A session with the catalog `lake` in a temporary folder.
struct Lake {
    program: Program,
}

impl Lake {
    fn new() -> Self {
        let lake = Self { program: Program::new() };
        let conf = lake.program.session.conf();
        conf.insert("spark.sql.catalog.lake", "org.apache.iceberg.spark.SparkCatalog");
        conf.insert("spark.sql.catalog.lake.type", "hadoop");
        conf.insert("spark.sql.catalog.lake.warehouse", lake.path("lake").as_str());
        lake
    }

    fn path(&self, name: &str) -> String {
        self.program.folder.path().join(name).display().to_string()
    }

    /// Returns the sorted rows of a statement.
    async fn sql(&self, text: &str) -> Vec<String> {
        self.program.sql(text).await.unwrap_or_else(|error| panic!("{text}: {error}"))
    }

    async fn assert_refused(&self, text: &str, reason: &str) {
        let error = self.program.sql(text).await.expect_err(text).to_string();
        assert!(error.contains(reason), "{text}: {error}");
    }

    /// Returns the id of the current snapshot of `lake.db.t`.
    async fn snapshot(&self) -> String {
        self.sql("SELECT snapshot_id FROM lake.db.t.refs WHERE name = 'main'").await.remove(0)
    }
}

#[tokio::test]
async fn old_files_are_read_by_field_id_after_the_columns_change() {
    let lake = Lake::new();
    lake.sql("CREATE TABLE lake.db.t (id INT, name STRING, note STRING, s STRUCT<x: FLOAT>) USING iceberg").await;
    lake.sql("INSERT INTO lake.db.t VALUES (1, 'a', 'dropped', named_struct('x', 1.5))").await;
    for change in [
        "RENAME COLUMN name TO label",
        "ALTER COLUMN label FIRST",
        "DROP COLUMN note",
        "ADD COLUMNS (note STRING, s.y INT)",
        "ALTER COLUMN id TYPE BIGINT",
        "ALTER COLUMN s.x TYPE DOUBLE",
    ] {
        lake.sql(&format!("ALTER TABLE lake.db.t {change}")).await;
    }
    lake.sql("INSERT INTO lake.db.t VALUES ('b', 5000000000, named_struct('x', 0.1, 'y', 7), 'new')").await;

    let rows = lake.sql("SELECT label, id, s.x, s.y, note FROM lake.db.t").await;
    assert_eq!(rows, ["a 1 1.5 NULL NULL", "b 5000000000 0.1 7 new"]);
    assert_eq!(lake.sql("SELECT * FROM lake.db.t WHERE id > 1").await, ["b 5000000000 {0.1, 7} new"]);
    // The bounds of the first file have the old type and the dropped column.
    assert_eq!(lake.sql("SELECT label FROM lake.db.t WHERE id = 1 AND note IS NULL").await, ["a"]);
}

#[tokio::test]
async fn files_keep_their_partitions_until_they_are_rewritten() {
    let lake = Lake::new();
    lake.sql("CREATE TABLE lake.db.t (id INT, kind STRING) USING iceberg PARTITIONED BY (kind)").await;
    lake.sql("INSERT INTO lake.db.t VALUES (1, 'a'), (12, 'a'), (3, 'b')").await;
    lake.sql("ALTER TABLE lake.db.t REPLACE PARTITION FIELD kind WITH truncate(10, id) AS tens").await;
    lake.sql("INSERT INTO lake.db.t VALUES (14, 'a'), (15, 'b'), (-1, 'b')").await;

    let files = "SELECT spec_id, `partition`.kind, `partition`.tens, record_count FROM lake.db.t.files";
    assert_eq!(lake.sql(files).await, ["0 a NULL 2", "0 b NULL 1", "1 NULL -10 1", "1 NULL 10 2"]);
    assert_eq!(lake.sql("SELECT id FROM lake.db.t WHERE kind = 'a'").await, ["1", "12", "14"]);
    assert_eq!(lake.sql("SELECT id FROM lake.db.t WHERE id > 11").await, ["12", "14", "15"]);

    lake.sql("DELETE FROM lake.db.t WHERE id = 12").await;
    assert_eq!(lake.sql(files).await, ["0 b NULL 1", "1 NULL -10 1", "1 NULL 0 1", "1 NULL 10 2"]);
}

#[tokio::test]
async fn a_snapshot_has_its_rows_and_columns_until_it_expires() {
    let lake = Lake::new();
    lake.sql("CREATE TABLE lake.db.t USING iceberg AS SELECT 1 AS id").await;
    let first = lake.snapshot().await;
    lake.sql("ALTER TABLE lake.db.t ADD COLUMN name STRING").await;
    lake.sql("INSERT OVERWRITE lake.db.t VALUES (2, 'b')").await;
    let second = lake.snapshot().await;

    let at_version = |id: &str| format!("SELECT * FROM lake.db.t VERSION AS OF {id}");
    let at_time = |time: &str| format!("SELECT * FROM lake.db.t TIMESTAMP AS OF '{time}'");
    assert_eq!(lake.sql(&at_version(&first)).await, ["1"]);
    let times = lake.sql("SELECT string(min(committed_at)) FROM lake.db.t.snapshots").await;
    assert_eq!(lake.sql(&at_time(&times[0])).await, ["1"]);
    assert_eq!(lake.sql(&at_time("2200-01-01")).await, ["2 b"]);
    lake.assert_refused(&at_time("2000-01-01"), "Cannot find a snapshot older than").await;

    lake.sql(&format!("CALL lake.system.rollback_to_snapshot('db.t', {first})")).await;
    assert_eq!(lake.sql(&at_version(&second)).await, ["2 b"]);
    lake.sql("CALL lake.system.expire_snapshots('db.t', TIMESTAMP '2200-01-01')").await;
    lake.assert_refused(&at_version(&second), &format!("Cannot find snapshot with ID {second}")).await;
    assert_eq!(lake.sql("SELECT * FROM lake.db.t").await, ["1 NULL"]);
}
