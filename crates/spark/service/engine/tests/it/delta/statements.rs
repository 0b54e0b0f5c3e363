//! Tests of SQL statements that create, read and change tables.

use andiron_plan::spec::SaveMode::Append;

use super::Program;

#[tokio::test]
async fn a_table_and_its_metadata_survive_a_restart() {
    let mut program = Program::new();
    let clauses = "COMMENT 'all of it' PARTITIONED BY (day) TBLPROPERTIES ('delta.appendOnly' = 'true', own.key = 5)";
    program
        .sql(&format!("CREATE TABLE t (id INT NOT NULL COMMENT 'the key', day STRING) {clauses} USING delta"))
        .await
        .unwrap();
    let metadata = program.action("warehouse/t", "metaData");
    assert_eq!(metadata["description"], "all of it");
    assert_eq!(metadata["partitionColumns"], serde_json::json!(["day"]));
    assert_eq!(metadata["configuration"], serde_json::json!({"delta.appendOnly": "true", "own.key": "5"}));

    program.sql("INSERT INTO t VALUES (1, 'mon')").await.unwrap();
    for text in ["INSERT OVERWRITE t VALUES (2, 'tue')", "DELETE FROM t WHERE id = 1", "UPDATE t SET id = 2"] {
        let refused = program.sql(text).await.unwrap_err();
        assert_eq!(refused.class(), Some("DELTA_CANNOT_MODIFY_APPEND_ONLY"), "{text}: {refused}");
    }

    let refused = program.sql("CREATE TABLE t (id INT) USING delta").await.unwrap_err();
    assert_eq!(refused.class(), Some("TABLE_OR_VIEW_ALREADY_EXISTS"));
    program.sql("CREATE TABLE IF NOT EXISTS t (id INT) USING delta").await.unwrap();

    program.restart();
    assert_eq!(program.sql("SELECT * FROM t").await.unwrap(), ["1 mon"]);
    assert_eq!(program.sql("SHOW TABLES").await.unwrap(), ["default t false"]);
    let described = program.sql("DESCRIBE t").await.unwrap();
    assert!(described.contains(&"id int the key".to_owned()), "{described:?}");

    program.sql("DROP TABLE t").await.unwrap();
    assert!(program.sql("SELECT * FROM t").await.is_err());
    program.sql("DROP TABLE IF EXISTS t").await.unwrap();
}

#[tokio::test]
async fn file_based_tables_survive_a_restart() {
    let mut program = Program::new();
    for format in ["parquet", "csv", "json"] {
        let table = format!("t_{format}");
        program
            .sql(&format!("CREATE TABLE {table} (id INT, day STRING, n BIGINT) USING {format} PARTITIONED BY (day)"))
            .await
            .unwrap();
        assert!(program.sql(&format!("SELECT * FROM {table}")).await.unwrap().is_empty(), "{format}");
        program.sql(&format!("INSERT INTO {table} VALUES (1, 5, 'mon')")).await.unwrap();
        program.restart();
        program.sql(&format!("INSERT INTO {table} (day, id) VALUES ('tue', 2)")).await.unwrap();
        assert_eq!(program.sql(&format!("SELECT id, n, day FROM {table}")).await.unwrap(), ["1 5 mon", "2 NULL tue"]);
        program.sql(&format!("CREATE TABLE {table}_2 USING {format} AS SELECT id, n FROM {table}")).await.unwrap();
        assert_eq!(program.sql(&format!("SELECT * FROM {table}_2")).await.unwrap(), ["1 5", "2 NULL"]);
        program.sql(&format!("DROP TABLE {table}")).await.unwrap();
        assert!(program.sql(&format!("SELECT * FROM {table}")).await.is_err());
    }
}

#[tokio::test]
async fn dropping_an_external_table_keeps_its_files() {
    let program = Program::new();
    program.save("SELECT 1 id", "place", Append, &[]).await.unwrap();
    let location = program.path("place");
    program.sql(&format!("CREATE TABLE t USING delta LOCATION '{location}'")).await.unwrap();
    assert_eq!(program.sql("SELECT id FROM t").await.unwrap(), ["1"]);
    let refused =
        program.sql(&format!("CREATE TABLE u (name STRING) USING delta LOCATION '{location}'")).await.unwrap_err();
    assert_eq!(refused.class(), Some("DELTA_CREATE_TABLE_SCHEME_MISMATCH"));
    program.sql("DROP TABLE t").await.unwrap();
    assert_eq!(program.at("place").await, ["1"]);
}

#[tokio::test]
async fn replace_table_replaces_schema_and_rows() {
    let program = Program::new();
    program.session.conf().insert("spark.sql.sources.partitionOverwriteMode", "dynamic");
    program.sql("CREATE TABLE t USING delta PARTITIONED BY (a) AS SELECT 1 a, 2 b").await.unwrap();
    program.sql("CREATE OR REPLACE TABLE t USING delta AS SELECT 'x' c").await.unwrap();
    assert_eq!(program.sql("SELECT * FROM t").await.unwrap(), ["x"]);
    program.sql("CREATE OR REPLACE TABLE t (d INT) USING delta").await.unwrap();
    assert!(program.sql("SELECT d FROM t").await.unwrap().is_empty());
}

#[tokio::test]
async fn partitions_are_overwritten_one_by_one() {
    let program = Program::new();
    program.sql("CREATE TABLE t (id INT, day STRING) USING delta PARTITIONED BY (day)").await.unwrap();
    program.sql("INSERT INTO t VALUES (1, 'mon'), (2, 'tue')").await.unwrap();
    program.sql("INSERT OVERWRITE t PARTITION (day = 'tue') SELECT 3").await.unwrap();
    assert_eq!(program.sql("SELECT * FROM t").await.unwrap(), ["1 mon", "3 tue"]);
    program.sql("INSERT OVERWRITE TABLE t SELECT 4, 'wed'").await.unwrap();
    assert_eq!(program.sql("SELECT * FROM t").await.unwrap(), ["4 wed"]);
}

#[tokio::test]
async fn rows_are_deleted_and_updated() {
    let program = Program::new();
    let rows = "SELECT * FROM VALUES (1, 'a', 'x'), (2, null, 'x'), (3, 'c', 'y'), (4, 'd', 'ö z') t(id, name, part)";
    program.sql(&format!("CREATE TABLE t USING delta PARTITIONED BY (part) AS {rows}")).await.unwrap();
    program.sql("DELETE FROM t WHERE name = 'a'").await.unwrap();
    assert_eq!(program.sql("SELECT id FROM t").await.unwrap(), ["2", "3", "4"]);
    program.sql("UPDATE t u SET name = concat(u.part, '!'), u.id = id + 10 WHERE id > 2").await.unwrap();
    assert_eq!(program.sql("SELECT id, name FROM t").await.unwrap(), ["13 y!", "14 ö z!", "2 NULL"]);
    program.sql("DELETE FROM t WHERE part = 'ö z'").await.unwrap();
    assert_eq!(program.sql("SELECT id FROM t").await.unwrap(), ["13", "2"]);
    program.sql("DELETE FROM t").await.unwrap();
    assert!(program.sql("SELECT id FROM t").await.unwrap().is_empty());
}

#[tokio::test]
async fn a_source_is_merged() {
    let program = Program::new();
    program
        .sql("CREATE TABLE t USING delta AS SELECT * FROM VALUES (1, 'a', 1), (2, 'b', 2), (3, 'c', 3) v(id, name, n)")
        .await
        .unwrap();
    program
        .sql("CREATE TEMP VIEW s AS SELECT * FROM VALUES ('B', 2, 20), ('D', 4, 40), ('C', 3, 0) v(name, id, n)")
        .await
        .unwrap();

    let clauses = "WHEN MATCHED AND s.n = 0 THEN DELETE WHEN MATCHED THEN UPDATE SET * WHEN NOT MATCHED THEN INSERT *";
    program.sql(&format!("MERGE INTO t USING s ON t.id = s.id {clauses}")).await.unwrap();
    assert_eq!(program.sql("SELECT * FROM t").await.unwrap(), ["1 a 1", "2 B 20", "4 D 40"]);
    program
        .sql("MERGE INTO t USING s ON t.id = s.id WHEN NOT MATCHED THEN INSERT (id, name) VALUES (s.id, 'new')")
        .await
        .unwrap();
    let clauses = "WHEN MATCHED THEN UPDATE SET t.n = t.n + s.n WHEN NOT MATCHED BY SOURCE THEN UPDATE SET n = -1";
    program
        .sql(&format!("MERGE INTO t USING (SELECT * FROM s WHERE id = 2) s ON t.id = s.id {clauses}"))
        .await
        .unwrap();
    assert_eq!(program.sql("SELECT * FROM t").await.unwrap(), ["1 a -1", "2 B 40", "3 new -1", "4 D -1"]);

    program.sql("CREATE TEMP VIEW twice AS SELECT * FROM VALUES (2, 1), (2, 2) v(id, n)").await.unwrap();
    let refused = program
        .sql("MERGE INTO t USING twice s ON t.id = s.id WHEN MATCHED THEN UPDATE SET n = s.n")
        .await
        .unwrap_err();
    assert_eq!(refused.class(), Some("DELTA_MULTIPLE_SOURCE_ROW_MATCHING_TARGET_ROW_IN_MERGE"), "{refused}");
}

#[tokio::test]
async fn the_change_feed_reports_inserts_and_deletes() {
    let program = Program::new();
    let table = "CREATE TABLE t (part STRING, id INT) USING delta PARTITIONED BY (part)";
    program.sql(&format!("{table} TBLPROPERTIES (delta.enableChangeDataFeed = true)")).await.unwrap();
    program.sql("INSERT INTO t VALUES ('x', 1), ('x', 2), ('y', 3)").await.unwrap();
    program.sql("DELETE FROM t WHERE id = 1").await.unwrap();
    program.sql("DELETE FROM t WHERE part = 'y'").await.unwrap();

    let changes = |options: &[(&str, &str)]| {
        let read = andiron_plan::spec::ReadSource {
            format: Some("delta".to_owned()),
            schema: None,
            options: options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
            paths: vec![program.path("warehouse/t")],
            predicates: Vec::new(),
            source_name: None,
            is_streaming: false,
        };
        let names = ["part", "id", "_change_type", "_commit_version"];
        andiron_plan::spec::Relation::new(andiron_plan::spec::RelationNode::Project {
            input: Box::new(andiron_plan::spec::RelationNode::ReadSource(read).into()),
            expressions: names.map(|name| andiron_plan::spec::Expr::attribute([name])).to_vec(),
        })
    };

    let all = program.rows(&changes(&[("readChangeFeed", "true"), ("startingVersion", "0")])).await.unwrap();
    assert_eq!(all, ["x 1 delete 2", "x 1 insert 1", "x 2 insert 1", "y 3 delete 3", "y 3 insert 1"]);
    let one = &[("readChangeFeed", "true"), ("startingVersion", "2"), ("endingVersion", "2")];
    assert_eq!(program.rows(&changes(one)).await.unwrap(), ["x 1 delete 2"]);
    let refused = program.rows(&changes(&[("readChangeFeed", "true")])).await.unwrap_err();
    assert_eq!(refused.class(), Some("DELTA_NO_START_FOR_CDC_READ"));
}

#[tokio::test]
async fn credentials_are_left_out_of_a_table_entry() {
    let program = Program::new();
    let options = "OPTIONS (header 'true', 'fs.s3a.secret.key' 'hidden')";
    let properties = "TBLPROPERTIES ('spark.hadoop.fs.azure.account.key.a' = 'hidden')";
    program.sql(&format!("CREATE TABLE t (id INT) USING csv {options} {properties}")).await.unwrap();

    let entry =
        std::fs::read_to_string(program.folder.path().join("warehouse/_andiron_tables/default.t.json")).unwrap();
    assert!(entry.contains("header") && !entry.contains("hidden"), "{entry}");
}

#[tokio::test]
async fn a_warehouse_in_another_file_system_is_refused_and_paths_still_work() {
    let program = Program::new();
    program.session.conf().insert("spark.sql.warehouse.dir", "hdfs://node/warehouse");
    for statement in ["CREATE TABLE t (id INT) USING parquet", "CREATE DATABASE d", "SHOW TABLES"] {
        assert!(program.sql(statement).await.unwrap_err().message().contains("hdfs://"), "{statement}");
    }

    program.save("SELECT 1 AS id", "t", Append, &[]).await.unwrap();
    assert_eq!(program.at("t").await, ["1"]);
}
