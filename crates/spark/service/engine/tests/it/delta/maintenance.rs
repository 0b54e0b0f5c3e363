//! OPTIMIZE, VACUUM, RESTORE and ALTER TABLE beside other writers, and what the generator `delta-maintenance` cannot compare.

use andiron_plan::spec::SaveMode::{Append, Overwrite};
use andiron_values::datetime::now_ms;

use super::Program;
use super::schedule::Writer;

/// A table with one file for each of the rows 1 to 3, in partitions whose names need escapes.
async fn table(program: &Program) -> String {
    for row in ["1 n, 'a b%' p", "2 n, 'a b%' p", "3 n, 'é/' p"] {
        program.save(&format!("SELECT {row}"), "t", Append, &[("partitionBy", "p")]).await.unwrap();
    }
    format!("delta.`{}`", program.path("t"))
}

/// Deletes whatever is not needed now, and returns the number of deleted files.
async fn vacuum(program: &Program, table: &str) -> usize {
    let start_ms = now_ms();
    while now_ms() == start_ms {
        std::hint::spin_loop();
    }
    program.session.conf().insert("spark.databricks.delta.retentionDurationCheck.enabled", "false");
    let statement = format!("VACUUM {table} RETAIN 0 HOURS");
    let files = program.sql(&format!("{statement} DRY RUN")).await.unwrap();
    program.sql(&statement).await.unwrap();
    assert_eq!(program.sql(&format!("{statement} DRY RUN")).await.unwrap(), [""; 0]);
    files.len()
}

#[tokio::test]
async fn vacuum_keeps_the_files_of_the_table_and_of_running_writers() {
    let program = Program::new();
    let table = table(&program).await;
    program.sql(&format!("DELETE FROM {table} WHERE n = 1")).await.unwrap();
    let refused = program.sql(&format!("VACUUM {table} RETAIN 167 HOURS")).await.unwrap_err();
    assert!(refused.message().contains("168 hours"), "{refused}");
    assert_eq!(program.sql(&format!("VACUUM {table} DRY RUN")).await.unwrap(), [""; 0]);

    let append = Writer::new(program.save("SELECT 4 n, 'new' p", "t", Append, &[])).before_commit().await;
    assert_eq!(vacuum(&program, &table).await, 1);
    append.finish().await.unwrap();
    assert_eq!(program.at("t").await, ["2 a b%", "3 é/", "4 new"]);

    let refused = program.sql(&format!("RESTORE {table} VERSION AS OF 2")).await.unwrap_err();
    assert!(refused.message().starts_with("Not all files from version 2"), "{refused}");
}

#[tokio::test]
async fn vacuum_keeps_the_files_that_a_restore_has_brought_back() {
    let program = Program::new();
    let table = table(&program).await;
    program.save("SELECT 9 n, 'x' p", "t", Overwrite, &[]).await.unwrap();
    program.sql(&format!("RESTORE {table} VERSION AS OF 2")).await.unwrap();
    assert_eq!(vacuum(&program, &table).await, 1);
    assert_eq!(program.at("t").await, ["1 a b%", "2 a b%", "3 é/"]);
}

#[tokio::test]
async fn vacuum_keeps_only_the_deletion_vectors_of_active_and_recently_removed_files() {
    let program = super::spark::with_table("deletion_vectors");
    let (folder, unused) = (program.folder.path().join("deletion_vectors"), "deletion_vector_unused.bin");
    std::fs::write(folder.join(unused), "x").unwrap();
    for file in std::fs::read_dir(folder).unwrap() {
        std::fs::File::open(file.unwrap().path()).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    }

    let statement = format!("VACUUM delta.`{}` DRY RUN", program.path("deletion_vectors"));
    for _ in ["active", "removed"] {
        let files = program.sql(&statement).await.unwrap();
        assert!(matches!(files.as_slice(), [file] if file.ends_with(unused)), "{files:?}");
        program.save("SELECT 7 id, 'x' name", "deletion_vectors", Overwrite, &[]).await.unwrap();
    }
}

#[tokio::test]
async fn optimize_succeeds_beside_an_append_and_fails_beside_a_delete_of_its_rows() {
    let program = Program::new();
    let table = table(&program).await;
    let statement = format!("OPTIMIZE {table}");

    let optimize = Writer::new(program.sql(&statement)).before_commit().await;
    program.save("SELECT 4 n, 'a b%' p", "t", Append, &[]).await.unwrap();
    optimize.finish().await.unwrap();
    assert_eq!(vacuum(&program, &table).await, 2);

    let optimize = Writer::new(program.sql(&statement)).before_commit().await;
    program.sql(&format!("DELETE FROM {table} WHERE n = 4")).await.unwrap();
    assert_eq!(optimize.finish().await.unwrap_err().class(), Some("DELTA_CONCURRENT_DELETE_READ"));
    assert_eq!(program.at("t").await, ["1 a b%", "2 a b%", "3 é/"]);
}

#[tokio::test]
async fn a_constraint_or_a_restore_fails_if_rows_were_added_meanwhile() {
    for action in ["ALTER TABLE # ADD CONSTRAINT small CHECK (n < 4)", "RESTORE # VERSION AS OF 0"] {
        let program = Program::new();
        let statement = action.replace('#', &table(&program).await);
        let writer = Writer::new(program.sql(&statement)).before_commit().await;
        program.save("SELECT 4 n, 'x' p", "t", Append, &[]).await.unwrap();
        assert_eq!(writer.finish().await.unwrap_err().class(), Some("DELTA_CONCURRENT_APPEND"), "{action}");
    }
}

#[tokio::test]
async fn z_order_puts_rows_that_are_close_in_both_columns_together() {
    let program = Program::new();
    program.sql("CREATE TABLE t USING delta AS SELECT id % 64 x, id DIV 64 y FROM range(0, 4096, 1, 4)").await.unwrap();
    program.sql("OPTIMIZE t ZORDER BY (x, y)").await.unwrap();
    let first = program.sql("SELECT max(x), max(y) FROM (SELECT * FROM t LIMIT 256)").await.unwrap();
    assert_eq!(first, ["15 15"]);
    assert_eq!(program.sql("SELECT count(DISTINCT x, y) FROM t").await.unwrap(), ["4096"]);
}

#[tokio::test]
async fn a_named_table_of_parquet_files_is_converted() {
    let mut program = Program::new();
    program.sql("CREATE TABLE t (n INT, p STRING) USING parquet PARTITIONED BY (p)").await.unwrap();
    program.sql("INSERT INTO t VALUES (1, 'a b%'), (2, NULL)").await.unwrap();
    assert_eq!(program.sql("OPTIMIZE t").await.unwrap_err().class(), Some("DELTA_ONLY_OPERATION"));

    program.sql("CONVERT TO DELTA t").await.unwrap();
    program.restart();
    assert_eq!(program.sql("UPDATE t SET n = 3 WHERE p = 'a b%'").await.unwrap(), ["1"]);
    assert_eq!(program.sql("SELECT * FROM t").await.unwrap(), ["2 NULL", "3 a b%"]);
}
