//! Tests of constraints, generated columns, matching by name, overwrites and statistics.

use andiron_plan::spec::SaveMode::{Append, Overwrite};

use super::Program;

#[tokio::test]
async fn nested_fields_are_matched_by_name() {
    let program = Program::new();
    let first = "SELECT named_struct('name', 'Ann', 'age', 7) who, array(named_struct('a', 1, 'b', 'x')) list";
    program.save(first, "t", Append, &[]).await.unwrap();
    let second = "SELECT array(named_struct('b', 'y', 'a', 2)) list, named_struct('age', 30, 'name', 'Bo') WHO";
    program.save(second, "t", Append, &[]).await.unwrap();
    assert_eq!(program.at("t").await, ["{Ann, 7} [{1, x}]", "{Bo, 30} [{2, y}]"]);

    let more = "SELECT named_struct('town', 'Oslo', 'name', 'Cy') who, array(named_struct('c', true)) list";
    let refused = program.save(more, "t", Append, &[]).await.unwrap_err();
    assert!(refused.to_string().contains("schema mismatch"), "{refused}");
    program.save(more, "t", Append, &[("mergeSchema", "true")]).await.unwrap();
    let rows =
        ["{Ann, 7, null} [{1, x, null}]", "{Bo, 30, null} [{2, y, null}]", "{Cy, null, Oslo} [{null, null, true}]"];
    assert_eq!(program.at("t").await, rows);
}

#[tokio::test]
async fn merge_schema_adds_a_field_within_a_map() {
    let program = Program::new();
    program.save("SELECT 1 id, map('x', named_struct('n', 1)) m", "t", Append, &[]).await.unwrap();
    let more = "SELECT 2 id, map('y', named_struct('o', 5, 'n', 2)) m";
    program.save(more, "t", Append, &[("mergeSchema", "true")]).await.unwrap();
    assert_eq!(program.at("t").await, ["1 {x -> {1, null}}", "2 {y -> {2, 5}}"]);
}

#[tokio::test]
async fn values_fit_the_column_or_are_refused() {
    let program = Program::new();
    program.sql("CREATE TABLE t (n INT, d DECIMAL(5,2)) USING delta").await.unwrap();
    program.sql("INSERT INTO t VALUES (1.75, 1)").await.unwrap();
    assert_eq!(program.sql("SELECT * FROM t").await.unwrap(), ["1 1.00"]);
    for (values, class) in [("3000000000, 1", "OVERFLOW"), ("1, 1234.5", "OVERFLOW"), ("'x', 1", "CAST_INVALID_INPUT")]
    {
        let refused = program.sql(&format!("INSERT INTO t VALUES ({values})")).await.unwrap_err();
        assert!(refused.class().unwrap_or_default().contains(class), "{values}: {refused}");
    }

    program.save("SELECT 1 n", "u", Append, &[]).await.unwrap();
    for value in ["1.75", "2L", "'2'", "2.0D"] {
        let refused = program.save(&format!("SELECT {value} n"), "u", Append, &[]).await.unwrap_err();
        assert_eq!(refused.class(), Some("DELTA_FAILED_TO_MERGE_FIELDS"), "{value}");
    }
    program.save("SELECT smallint(2) n", "u", Append, &[]).await.unwrap();
    program.save("SELECT null n", "u", Append, &[]).await.unwrap();
    assert_eq!(program.at("u").await, ["1", "2", "NULL"]);
}

#[tokio::test]
async fn rows_that_violate_a_constraint_are_refused() {
    let program = Program::new();
    let columns = "id INT NOT NULL, name VARCHAR(3), code CHAR(2), s STRUCT<x: INT NOT NULL>";
    let properties = "'delta.constraints.small' = 'id < 10'";
    program.sql(&format!("CREATE TABLE t ({columns}) USING delta TBLPROPERTIES ({properties})")).await.unwrap();
    program.sql("INSERT INTO t VALUES (1, 'abc  ', 'a', named_struct('x', 1)), (2, null, null, null)").await.unwrap();

    for (row, class) in [
        ("null, 'a', 'a', null", "DELTA_NOT_NULL_CONSTRAINT_VIOLATED"),
        ("3, 'a', 'a', named_struct('x', int(null))", "DELTA_NOT_NULL_CONSTRAINT_VIOLATED"),
        ("3, 'abcd', 'a', null", "DELTA_EXCEED_CHAR_VARCHAR_LIMIT"),
        ("3, 'a', 'abc', null", "DELTA_EXCEED_CHAR_VARCHAR_LIMIT"),
        ("10, 'a', 'a', null", "DELTA_VIOLATE_CONSTRAINT_WITH_VALUES"),
    ] {
        let refused = program.sql(&format!("INSERT INTO t VALUES ({row})")).await.unwrap_err();
        assert_eq!(refused.class(), Some(class), "{row}: {refused}");
    }
    assert_eq!(program.sql("SELECT * FROM t").await.unwrap(), ["1 abc a  {1}", "2 NULL NULL NULL"]);
}

#[tokio::test]
async fn generated_columns_are_computed_and_checked() {
    let program = Program::new();
    let columns = "id INT, at TIMESTAMP, day DATE GENERATED ALWAYS AS (CAST(at AS DATE)), kind STRING DEFAULT 'new'";
    program.sql(&format!("CREATE TABLE t ({columns}) USING delta PARTITIONED BY (day)")).await.unwrap();
    program.sql("INSERT INTO t (id, at) VALUES (1, timestamp'2024-05-01 10:00:00')").await.unwrap();

    let insert_all =
        |day: &str| format!("INSERT INTO t VALUES (2, timestamp'2024-05-02 10:00:00', date'{day}', 'old')");
    program.sql(&insert_all("2024-05-02")).await.unwrap();
    let refused = program.sql(&insert_all("2024-05-03")).await.unwrap_err();
    assert!(refused.to_string().contains("Generated Column"), "{refused}");
    let rows = ["1 2024-05-01 10:00:00 2024-05-01 new", "2 2024-05-02 10:00:00 2024-05-02 old"];
    assert_eq!(program.sql("SELECT * FROM t").await.unwrap(), rows);
}

#[tokio::test]
async fn mapped_columns_are_written_under_their_physical_names() {
    let program = Program::new();
    for mode in ["name", "id"] {
        let table = format!("CREATE TABLE t_{mode} (id INT, `a b` STRUCT<x: INT>, p STRING) USING delta");
        let properties = format!("PARTITIONED BY (p) TBLPROPERTIES ('delta.columnMapping.mode' = '{mode}')");
        program.sql(&format!("{table} {properties}")).await.unwrap();
        program.sql(&format!("INSERT INTO t_{mode} VALUES (1, named_struct('x', 2), 'q')")).await.unwrap();

        let path = format!("warehouse/t_{mode}");
        let add = program.action(&path, "add");
        let schema: serde_json::Value =
            serde_json::from_str(program.action(&path, "metaData")["schemaString"].as_str().unwrap()).unwrap();
        let name = schema["fields"][2]["metadata"]["delta.columnMapping.physicalName"].as_str().unwrap();
        assert!(name.starts_with("col-") && add["partitionValues"][name] == "q", "{add}");
        assert_eq!(program.sql(&format!("SELECT * FROM t_{mode}")).await.unwrap(), ["1 {2} q"]);

        let more = "SELECT 2 id, 'new' note, named_struct('x', 3, 'y', 4) `a b`, 'r' p";
        program.save(more, &path, Append, &[("mergeSchema", "true")]).await.unwrap();
        let rows = program.sql(&format!("SELECT * FROM t_{mode}")).await.unwrap();
        assert_eq!(rows, ["1 {2, null} q NULL", "2 {3, 4} r new"]);
    }
}

#[tokio::test]
async fn overwrite_replaces_only_the_selected_rows() {
    let program = Program::new();
    let start = "SELECT * FROM VALUES ('mon', 1), ('tue', 2), ('tue', 3) t(day, v)";
    let next = "SELECT 'tue' day, 20 v";
    for (name, options, setting, rows) in [
        ("a", vec![("replaceWhere", "day = 'tue'")], "static", vec!["mon 1", "tue 20"]),
        ("b", vec![("partitionOverwriteMode", "dynamic")], "static", vec!["mon 1", "tue 20"]),
        ("c", vec![], "dynamic", vec!["mon 1", "tue 20"]),
        ("d", vec![("partitionOverwriteMode", "static")], "dynamic", vec!["tue 20"]),
        ("e", vec![("replaceWhere", "v = 20 OR v = 2")], "dynamic", vec!["mon 1", "tue 20", "tue 3"]),
    ] {
        program.session.conf().insert("spark.sql.sources.partitionOverwriteMode", "static");
        program.save(start, name, Append, &[("partitionBy", "day")]).await.unwrap();
        program.session.conf().insert("spark.sql.sources.partitionOverwriteMode", setting);
        program.save(next, name, Overwrite, &options).await.unwrap();
        assert_eq!(program.at(name).await, rows, "{name}");
    }

    let refused = program.save(next, "a", Overwrite, &[("replaceWhere", "day = 'mon'")]).await.unwrap_err();
    assert_eq!(refused.class(), Some("DELTA_REPLACE_WHERE_MISMATCH"), "{refused}");
    assert_eq!(program.at("a").await, ["mon 1", "tue 20"]);
}

#[tokio::test]
async fn unsupported_options_and_settings_are_refused_by_name() {
    let program = Program::new();
    program.save("SELECT 1 n", "t", Append, &[]).await.unwrap();
    let refused = program.save("SELECT 2 n", "t", Overwrite, &[("replaceUsing", "n")]).await.unwrap_err();
    assert!(refused.to_string().contains("replaceUsing"), "{refused}");
    let setting = "spark.databricks.delta.replaceWhere.constraintCheck.enabled";
    program.session.conf().insert(setting, "false");
    let refused = program.save("SELECT 2 n", "t", Append, &[]).await.unwrap_err();
    assert!(refused.to_string().contains(setting), "{refused}");
    assert_eq!(program.at("t").await, ["1"]);
}

#[tokio::test]
async fn the_transaction_version_of_the_session_makes_a_write_idempotent() {
    let program = Program::new();
    for (number, rows) in [("1", 1), ("1", 1), ("2", 2)] {
        program.session.conf().insert("spark.databricks.delta.write.txnAppId", "app");
        program.session.conf().insert("spark.databricks.delta.write.txnVersion", number);
        program.save("SELECT 1 n", "t", Append, &[]).await.unwrap();
        assert_eq!(program.at("t").await.len(), rows, "{number}");
    }
}

#[tokio::test]
async fn bounds_hold_for_every_value() {
    let program = Program::new();
    let rows = "(double('NaN'), 'zz' , timestamp'2024-01-01 00:00:00.000001', 12345678901234567.89BD), \
                (3.0D, repeat('z', 40), timestamp'1969-12-31 23:59:59.999999', 1BD)";
    program
        .save(&format!("SELECT x, s, t, cast(d AS DECIMAL(38,2)) d FROM VALUES {rows} v(x, s, t, d)"), "t", Append, &[])
        .await
        .unwrap();

    let stats: serde_json::Value = serde_json::from_str(program.action("t", "add")["stats"].as_str().unwrap()).unwrap();
    let (min, max) = (&stats["minValues"], &stats["maxValues"]);
    assert_eq!((&min["x"], max.get("x")), (&3.0.into(), None), "{stats}");
    assert_eq!((&min["s"], max.get("s")), (&"zz".into(), None), "{stats}");
    assert_eq!(min["t"], "1969-12-31T23:59:59.999Z");
    assert_eq!(max["t"], "2024-01-01T00:00:00.001Z");
    assert_eq!(max.get("d"), None);

    for condition in ["x > 5", "s > 'zzz'", "t < timestamp'1970-01-01 00:00:00'", "d > 12345678901234567.88"] {
        let found =
            program.sql(&format!("SELECT 1 FROM delta.`{}` WHERE {condition}", program.path("t"))).await.unwrap();
        assert_eq!(found.len(), 1, "{condition}");
    }
}
