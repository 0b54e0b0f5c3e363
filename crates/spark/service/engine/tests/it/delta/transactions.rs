//! Conflicts between two writers, idempotent writes, and what a failed transaction leaves.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use andiron_plan::spec::SaveMode::{Append, ErrorIfExists, Ignore, Overwrite};

use super::Program;
use super::object_store::AS_BUCKET;
use super::schedule::Writer;
use crate::power_loss::{Disk, Fault};

const APP_ID: &str = "spark.databricks.delta.write.txnAppId";
const VERSION: &str = "spark.databricks.delta.write.txnVersion";

impl Program {
    /// The files in a table's directory that no commit has added, and the temporary files of its log. Waits for their
    /// removal from an object store, which a task in the background does without reporting its end.
    pub(super) async fn stray_files(&self, table: &str) -> Vec<String> {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            let files = self.unlogged_files(table);
            if files.is_empty() || std::env::var_os(AS_BUCKET).is_none() || Instant::now() > deadline {
                return files;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    fn unlogged_files(&self, table: &str) -> Vec<String> {
        fn below(directory: &Path) -> Vec<std::path::PathBuf> {
            let entries = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
            entries.flat_map(|path| if path.is_dir() { below(&path) } else { vec![path] }).collect()
        }
        let files = below(&self.folder.path().join(table));
        let commits = files.iter().filter(|file| file.extension().is_some_and(|extension| extension == "json"));
        let log: String = commits.map(|file| std::fs::read_to_string(file).unwrap()).collect();
        let names = files.iter().map(|file| file.file_name().unwrap().to_str().unwrap().to_owned());
        names.filter(|name| !name.starts_with(['0', '_']) && !log.contains(name)).collect()
    }
}

/// What [`conflict`] returns for a statement that runs again, and then succeeds.
const RERUN: Option<&str> = Some("rerun");

/// The error class of a statement on the table `t` if another one commits between its reads and its commit.
async fn conflict(program: &Program, loser: &str, winner: &str) -> Option<String> {
    let mut writer = Writer::new(program.sql(loser)).before_commit().await;
    program.sql(winner).await.unwrap();
    let class = match writer.step().await {
        Some(result) => result.err().map(|error| error.class().unwrap_or(error.message()).to_owned()),
        None => writer.finish().await.map(|()| RERUN.map(str::to_owned)).unwrap(),
    };
    assert_eq!(program.stray_files("warehouse/t").await, Vec::<String>::new(), "{loser}");
    class
}

#[tokio::test]
async fn conflicts_have_the_classes_of_delta() {
    let dynamic = "INSERT OVERWRITE t VALUES (7, 'a')";
    for (loser, winner, class) in [
        ("UPDATE t SET n = 0 WHERE p = 'a'", "INSERT INTO t VALUES (3, 'a')", RERUN),
        ("UPDATE t SET n = 0 WHERE n > 0 AND upper(t.p) = 'A'", "INSERT INTO t VALUES (3, 'b'), (4, NULL)", None),
        ("UPDATE t SET n = 0 WHERE p = 'a' OR n = 9", "INSERT INTO t VALUES (3, 'b')", RERUN),
        ("DELETE FROM t WHERE p = 'a' OR p IS NULL", "INSERT INTO t VALUES (3, NULL)", RERUN),
        ("UPDATE t SET n = 0 WHERE p = 'a'", "DELETE FROM t WHERE p = 'a'", RERUN),
        ("DELETE FROM t WHERE n = 1", "DELETE FROM t WHERE n = 2", None),
        (dynamic, "INSERT INTO t VALUES (3, 'a')", Some("DELTA_CONCURRENT_APPEND")),
        (dynamic, "DELETE FROM t WHERE p = 'a'", Some("DELTA_CONCURRENT_DELETE_DELETE")),
        ("INSERT INTO t SELECT n, 'c' FROM t WHERE p = 'a'", "DELETE FROM t", Some("DELTA_CONCURRENT_DELETE_READ")),
        ("INSERT INTO t SELECT n, 'c' FROM t WHERE p = 'a'", "DELETE FROM t WHERE p = 'b'", None),
        ("UPDATE t SET n = (SELECT max(n) FROM t) WHERE p = 'a'", "INSERT INTO t VALUES (3, 'b')", RERUN),
        ("INSERT INTO t VALUES (3, 'a')", "CREATE OR REPLACE TABLE t (x INT)", Some("DELTA_METADATA_CHANGED")),
    ] {
        let program = Program::new();
        program.session.conf().insert("spark.sql.sources.partitionOverwriteMode", "dynamic");
        let rows = "SELECT * FROM VALUES (1, 'a'), (2, 'b') v(n, p)";
        program.sql(&format!("CREATE TABLE t PARTITIONED BY (p) AS {rows}")).await.unwrap();
        assert_eq!(conflict(&program, loser, winner).await.as_deref(), class, "{loser} after {winner}");
    }
}

#[tokio::test]
async fn two_changes_of_the_clustering_columns_conflict() {
    let (by_a, by_b, insert) =
        ("ALTER TABLE t CLUSTER BY (a)", "ALTER TABLE t CLUSTER BY (b)", "INSERT INTO t VALUES (1, 2, 3)");
    let conflicting = Some("DELTA_CONFLICTING_METADATA_DOMAIN");
    for (loser, winner, class, columns) in [
        (by_a, by_b, conflicting, "[b]"),
        (by_a, "ALTER TABLE t CLUSTER BY NONE", conflicting, "[]"),
        ("ALTER TABLE t DROP COLUMN b", by_b, conflicting, "[b]"),
        // Each INSERT changes the domain of row ids, which is no conflict.
        (by_a, insert, None, "[a]"),
        (insert, by_b, None, "[b]"),
        (insert, insert, None, "[c]"),
    ] {
        let program = Program::new();
        let create = "CREATE TABLE t (a INT, b INT, c INT) CLUSTER BY (c) \
             TBLPROPERTIES (delta.enableRowTracking = true, delta.columnMapping.mode = 'name')";
        program.sql(create).await.unwrap();
        assert_eq!(conflict(&program, loser, winner).await.as_deref(), class, "{loser} after {winner}");

        let detail = program.sql("DESCRIBE DETAIL t").await.unwrap().concat();
        assert!(detail.contains(&format!("[] {columns} ")), "{loser} after {winner}: {detail}");
    }
}

#[tokio::test]
async fn a_statement_that_runs_again_has_the_result_of_running_after_the_other() {
    let insert = "INSERT INTO t VALUES (5)";
    let merge = "MERGE INTO t USING (SELECT max(n) m FROM v) ON n = m WHEN MATCHED THEN UPDATE SET n = n * 10";
    for (loser, winner, rows) in [
        ("UPDATE t SET n = n + (SELECT max(n) FROM t)", insert, "10,6,7"),
        ("DELETE FROM t WHERE n > 1", insert, "1"),
        (merge, insert, "1,2,50"),
        (merge, "DELETE FROM t WHERE n = 2", "10"),
        ("UPDATE t SET n = -n", "ALTER TABLE t ADD COLUMNS (s STRING)", "-1 NULL,-2 NULL"),
    ] {
        let program = Program::new();
        program.sql("CREATE TABLE t AS SELECT * FROM VALUES (1), (2) v(n)").await.unwrap();
        program.sql("CREATE TEMPORARY VIEW v AS SELECT * FROM t").await.unwrap();
        assert_eq!(conflict(&program, loser, winner).await.as_deref(), RERUN, "{loser}");
        assert_eq!(program.sql("SELECT * FROM t").await.unwrap().join(","), rows, "{loser}");
    }
}

#[tokio::test]
async fn a_statement_that_always_loses_reports_its_conflict() {
    let program = Program::new();
    program.sql("CREATE TABLE t AS SELECT 1 n").await.unwrap();
    let (mut update, mut runs) = (Writer::new(program.sql("UPDATE t SET n = 0 WHERE n = 1")), 0);
    let error = loop {
        if let Some(result) = update.step().await {
            break result.unwrap_err();
        }
        assert_eq!(update.step().await, None);
        program.sql("INSERT INTO t VALUES (2)").await.unwrap();
        runs += 1;
    };
    assert_eq!((error.class(), runs), (Some("DELTA_CONCURRENT_APPEND"), 32));
    assert_eq!(program.stray_files("warehouse/t").await, Vec::<String>::new());
}

#[tokio::test]
async fn a_statement_that_runs_again_keeps_its_transaction_version() {
    let program = Program::new();
    program.sql("CREATE TABLE t AS SELECT 1 n").await.unwrap();
    let (conf, update) = (program.session.conf(), "UPDATE t SET n = n + 10");
    conf.insert(APP_ID, "app");
    conf.insert(VERSION, "1");
    let writer = Writer::new(program.sql(update)).before_commit().await;
    program.save("SELECT 2 n", "warehouse/t", Append, &[("txnAppId", "other"), ("txnVersion", "1")]).await.unwrap();
    writer.finish().await.unwrap();
    program.sql(update).await.unwrap();
    assert_eq!(program.sql("SELECT * FROM t").await.unwrap(), ["11", "12"]);

    conf.insert(VERSION, "2");
    assert_eq!(conflict(&program, update, update).await.as_deref(), Some("DELTA_CONCURRENT_TRANSACTION"));
    assert_eq!(program.sql("SELECT * FROM t").await.unwrap(), ["21", "22"]);
}

#[tokio::test]
async fn old_partitions_of_any_type_are_deleted_beside_an_append() {
    for (old, new, condition) in [
        ("date'2001-01-01'", "current_date()", "p < date_sub(current_date(), 7)"),
        ("timestamp'2001-01-01 10:00:00'", "timestamp'2001-01-01 11:00:00'", "p <= '2001-01-01 10:00:00'"),
        ("9.5", "9.6", "p BETWEEN 1 AND 9.5"),
        ("'a%3Ab'", "'a:b'", "p IN ('a%3Ab', 'c')"),
    ] {
        let program = Program::new();
        program.session.conf().insert("spark.sql.session.timeZone", "Asia/Tokyo");
        program.sql(&format!("CREATE TABLE t PARTITIONED BY (p) AS SELECT 1 n, {old} p")).await.unwrap();
        let (delete, insert) = (format!("DELETE FROM t WHERE {condition}"), |p| format!("INSERT INTO t SELECT 2, {p}"));
        assert_eq!(conflict(&program, &delete, &insert(old)).await.as_deref(), RERUN, "{old}");
        program.sql(&insert(old)).await.unwrap();
        assert_eq!(conflict(&program, &delete, &insert(new)).await, None, "{condition}");
    }
}

#[tokio::test]
async fn a_commit_between_resolving_a_query_and_writing_it_is_a_conflict() {
    for source in ["t", "v"] {
        let program = Program::new();
        program.sql("CREATE TABLE t AS SELECT 1 n").await.unwrap();
        program.sql("CREATE TEMPORARY VIEW v AS SELECT * FROM t").await.unwrap();
        let text = format!("INSERT OVERWRITE t SELECT n * 10 FROM {source}");
        let mut overwrite = Writer::new(program.sql(&text));
        assert_eq!(overwrite.step().await, None);
        program.sql("INSERT INTO t VALUES (2)").await.unwrap();
        let class = overwrite.finish().await.err().map(|error| error.class().map(str::to_owned));
        assert_eq!(class, Some(Some("DELTA_CONCURRENT_APPEND".to_owned())), "{source}");
    }
}

#[tokio::test]
async fn under_write_serializable_only_blind_appends_are_no_conflict() {
    let program = Program::new();
    program.sql("CREATE TABLE t AS SELECT 1 n").await.unwrap();
    program.store_properties("warehouse/t", &[("delta.isolationLevel", "WriteSerializable")]);
    assert_eq!(conflict(&program, "UPDATE t SET n = 5", "INSERT INTO t VALUES (2)").await, None);
    let class = conflict(&program, "UPDATE t SET n = 6", "INSERT INTO t SELECT * FROM t").await;
    assert_eq!(class.as_deref(), RERUN);
    assert_eq!(program.action("warehouse/t", "commitInfo")["isBlindAppend"], false);
}

#[tokio::test]
async fn an_overwrite_at_a_weaker_level_removes_no_rows_that_its_query_has_missed() {
    for options in [&[][..], &[("dataChange", "false")]] {
        let program = Program::new();
        program.save("SELECT 1 n", "t", Append, &[]).await.unwrap();
        program.store_properties("t", &[("delta.isolationLevel", "WriteSerializable")]);
        let query = format!("SELECT * FROM delta.`{}`", program.path("t"));

        let mut early = Writer::new(program.save(&query, "t", Overwrite, options));
        assert_eq!(early.step().await, None);
        program.save("SELECT 2 n", "t", Append, &[]).await.unwrap();
        assert_eq!(early.finish().await.unwrap_err().class(), Some("DELTA_CONCURRENT_APPEND"), "{options:?}");

        let late = Writer::new(program.save(&query, "t", Overwrite, options)).before_commit().await;
        program.save("SELECT 3 n", "t", Append, &[]).await.unwrap();
        late.finish().await.unwrap();
        assert_eq!(program.at("t").await, ["1", "2", "3"], "{options:?}");
    }
}

#[tokio::test]
async fn only_an_append_succeeds_after_losing_the_race_to_create_a_table() {
    let refused = Some("DELTA_PROTOCOL_CHANGED");
    for (mode, class, rows) in
        [(Append, None, 2), (Ignore, None, 1), (Overwrite, refused, 1), (ErrorIfExists, refused, 1)]
    {
        let program = Program::new();
        let writer = Writer::new(program.save("SELECT 1 n", "t", mode, &[])).before_commit().await;
        program.save("SELECT 2 n", "t", Append, &[]).await.unwrap();
        assert_eq!(writer.finish().await.err().as_ref().and_then(|error| error.class()), class, "{mode:?}");
        assert_eq!((program.at("t").await.len(), program.stray_files("t").await.len()), (rows, 0), "{mode:?}");
    }
}

#[tokio::test]
async fn a_commit_does_not_go_into_a_table_that_was_created_again() {
    let program = Program::new();
    program.sql("CREATE TABLE t AS SELECT 1 n").await.unwrap();
    let writer = Writer::new(program.sql("INSERT INTO t VALUES (2)")).before_commit().await;
    program.sql("DROP TABLE t").await.unwrap();
    program.sql("CREATE TABLE t AS SELECT 'x' s").await.unwrap();
    assert_eq!(writer.finish().await.unwrap_err().class(), Some("DELTA_METADATA_CHANGED"));
    assert_eq!(program.sql("SELECT * FROM t").await.unwrap(), ["x"]);
}

#[tokio::test]
async fn the_number_of_attempts_is_a_setting() {
    let program = Program::new();
    program.sql("CREATE TABLE t AS SELECT 1 n").await.unwrap();
    for (retries, class) in [("0", Some("DELTA_MAX_COMMIT_RETRIES_EXCEEDED")), ("1", None)] {
        program.session.conf().insert("spark.databricks.delta.maxCommitAttempts", retries);
        assert_eq!(conflict(&program, "INSERT INTO t VALUES (2)", "INSERT INTO t VALUES (3)").await.as_deref(), class);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn all_appends_of_many_writers_succeed() {
    let program = Arc::new(Program::new());
    program.session.conf().insert("spark.databricks.delta.properties.defaults.checkpointInterval", "5");
    let mut tasks = tokio::task::JoinSet::new();
    for n in 0..32 {
        let program = Arc::clone(&program);
        tasks.spawn(async move { program.save(&format!("SELECT {n} n"), "t", Append, &[]).await.unwrap() });
    }
    tasks.join_all().await;
    assert_eq!(program.at("t").await.len(), 32);
}

#[tokio::test]
async fn a_statement_with_a_committed_version_is_skipped() {
    let program = Program::new();
    let conf = program.session.conf();
    conf.insert(APP_ID, "app");
    conf.insert(VERSION, "0");
    program.sql("CREATE TABLE t (n INT)").await.unwrap();
    let merge = "MERGE INTO t USING (SELECT 10 m) s ON true WHEN MATCHED THEN UPDATE SET n = n + m";
    for (version, statement, rows) in [
        ("0", "INSERT INTO t VALUES (1), (2)", "1 2"),
        ("1", "UPDATE t SET n = n + 1", "2 3"),
        ("1", "UPDATE t SET n = n + 1", "2 3"),
        ("2", merge, "12 13"),
        ("2", merge, "12 13"),
        ("2", "DELETE FROM t", "12 13"),
        // An UPDATE that changes nothing records its version; a DELETE does not.
        ("3", "UPDATE t SET n = 0 WHERE n < 0", "12 13"),
        ("3", "DELETE FROM t", "12 13"),
        ("4", "DELETE FROM t WHERE n < 0", "12 13"),
        ("4", "DELETE FROM t WHERE n = 12", "13"),
    ] {
        conf.insert(VERSION, version);
        program.sql(statement).await.unwrap();
        assert_eq!(program.sql("SELECT * FROM t").await.unwrap().join(" "), rows, "{version}: {statement}");
    }

    conf.insert(format!("{VERSION}.autoReset.enabled"), "true");
    program.sql("DELETE FROM t").await.unwrap();
    let refused = program.sql("DELETE FROM t").await.unwrap_err();
    assert!(refused.to_string().contains("DELTA_INVALID_IDEMPOTENT_WRITES_OPTIONS"), "{refused}");
}

#[tokio::test]
async fn a_write_without_rows_makes_no_version() {
    let program = Program::new();
    for rows in ["SELECT 1 n", "SELECT 1 n WHERE false"] {
        program.save(rows, "t", Append, &[]).await.unwrap();
    }
    assert_eq!(program.action("t", "commitInfo").get("readVersion"), None);
}

#[tokio::test]
async fn after_an_error_at_any_operation_the_table_has_all_files_of_its_log_and_no_others() {
    for operations in 0.. {
        let program = Program::new();
        let disk = Disk::record(program.folder.path());
        program.save("SELECT 1 n, 1 p", "t", Append, &[("partitionBy", "p")]).await.unwrap();
        disk.set_fault(Some((Fault::Error, operations)));
        let result = program.save("SELECT 2 n, 2 p", "t", Overwrite, &[]).await;

        let rows = program.at("t").await;
        assert!(rows == ["2 2"] || (result.is_err() && rows == ["1 1"]), "{result:?}: {rows:?}");
        // After a failed rename it is not known whether the commit has happened.
        let is_unknown = result.as_ref().is_err_and(|error| error.message().contains("cannot write"));
        assert!(is_unknown || program.stray_files("t").await.is_empty(), "{result:?}");
        if result.is_ok() {
            assert!(operations >= 6, "{operations}");
            break;
        }
    }
}
