//! Tests with tables that Apache Spark 3.5 and Delta 3.2 wrote, one for each feature. Each is read, and appended to or
//! refused by name.

use andiron_plan::spec::SaveMode::{Append, Overwrite};

use super::Program;

fn copy_directory(from: &std::path::Path, to: &std::path::Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().flatten() {
        let to = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_directory(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
}

pub(super) fn with_table(name: &str) -> Program {
    let program = Program::new();
    let from = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/delta").join(name);
    copy_directory(&from, &program.folder.path().join(name));
    program
}

#[tokio::test]
async fn tables_of_spark_are_read_and_appended_to() {
    let people = "SELECT 7 id, 'x' name";
    for (name, rows, more, after) in [
        ("plain", "1 a, 2 b", people, "1 a, 2 b, 7 x"),
        ("append_only", "1 a", people, "1 a, 7 x"),
        ("not_null", "1 {1}", "SELECT 7 id, named_struct('x', 2) s", "1 {1}, 7 {2}"),
        ("check", "1 a", people, "1 a, 7 x"),
        ("lengths", "1 abc a  ", "SELECT 7 id, 'x' v, 'y' c", "1 abc a  , 7 x y  "),
        ("defaults", "1 new", "SELECT 7 id", "1 new, 7 new"),
        ("feed", "1 a, 2 B", people, "1 a, 2 B, 7 x"),
        ("mapped_by_name", "1 {2} q", "SELECT 7 number, named_struct('x', 3) `a b`, 'r' p", "1 {2} q, 7 {3} r"),
        ("mapped_by_id", "1 {2}", "SELECT 7 id, named_struct('x', 3) `a b`", "1 {2}, 7 {3}"),
        ("deletion_vectors", "0 0, 10 10, 15 15, 5 5", people, "0 0, 10 10, 15 15, 5 5, 7 x"),
        ("row_tracking", "1 a", people, "1 a, 7 x"),
        ("ntz", "1 2024-05-01 10:00:00", "SELECT 7 id", "1 2024-05-01 10:00:00, 7 NULL"),
        ("v2_checkpoint", "1 a, 2 b, 3 c", people, "1 a, 2 b, 3 c, 7 x"),
    ] {
        let program = with_table(name);
        assert_eq!(program.at(name).await.join(", "), rows, "{name}");
        program.save(more, name, Append, &[]).await.unwrap_or_else(|error| panic!("{name}: {error}"));
        assert_eq!(program.at(name).await.join(", "), after, "{name}");
    }
}

#[tokio::test]
async fn constraints_and_features_of_spark_tables_are_enforced() {
    for (name, row, class) in [
        ("not_null", "SELECT int(null) id", "DELTA_NOT_NULL_CONSTRAINT_VIOLATED"),
        ("check", "SELECT 20 id, 'x' name", "DELTA_VIOLATE_CONSTRAINT_WITH_VALUES"),
        ("lengths", "SELECT 7 id, 'abcd' v", "DELTA_EXCEED_CHAR_VARCHAR_LIMIT"),
        ("iceberg", "SELECT 7 id", "DELTA_UNSUPPORTED_FEATURES_FOR_WRITE"),
    ] {
        let refused = with_table(name).save(row, name, Append, &[]).await.unwrap_err();
        assert_eq!(refused.class(), Some(class), "{name}: {refused}");
    }

    let program = with_table("append_only");
    let refused = program.save("SELECT 7 id", "append_only", Overwrite, &[]).await.unwrap_err();
    assert_eq!(refused.class(), Some("DELTA_CANNOT_MODIFY_APPEND_ONLY"));
}

#[tokio::test]
async fn rows_of_spark_tables_are_deleted_whatever_their_file_paths() {
    let program = with_table("times");
    program.session.conf().insert("spark.sql.session.timeZone", "Europe/Berlin");
    let table = format!("delta.`{}`", program.path("times"));
    let rows = ["1 2024-01-01 12:00:00 ö ä", "2 9999-12-31 23:59:59 x/y=1%"];
    assert_eq!(program.sql(&format!("SELECT id, string(t), s FROM {table}")).await.unwrap(), rows);
    let condition = "id = 1 AND NOT coalesce(s = 'ö ä', false)";
    assert!(program.sql(&format!("SELECT id FROM {table} WHERE {condition}")).await.unwrap().is_empty());

    program.sql(&format!("DELETE FROM {table} WHERE s = 'ö ä'")).await.unwrap();
    assert_eq!(program.sql(&format!("SELECT id FROM {table}")).await.unwrap(), ["2"]);

    program.save("SELECT 3 id, timestamp'2024-01-01 12:00:00' t, 'z' s", "times", Overwrite, &[]).await.unwrap();
    assert_eq!(program.sql(&format!("SELECT id, string(t) FROM {table}")).await.unwrap(), ["3 2024-01-01 12:00:00"]);

    for name in ["feed", "deletion_vectors", "mapped_by_name"] {
        let program = with_table(name);
        program.sql(&format!("DELETE FROM delta.`{}` WHERE true", program.path(name))).await.unwrap();
        assert!(program.at(name).await.is_empty(), "{name}");
    }
}
