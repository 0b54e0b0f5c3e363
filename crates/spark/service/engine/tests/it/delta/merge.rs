//! MERGE, UPDATE and INSERT: matches, names, nested fields and schema evolution.

use super::Program;
use andiron_engine::{Engine, EngineOptions};

const AUTO_MERGE: &str = "spark.databricks.delta.schema.autoMerge.enabled";
const UPSERT: &str = "WHEN MATCHED THEN UPDATE SET * WHEN NOT MATCHED THEN INSERT *";
const NUMBERS: &str = "SELECT * FROM VALUES (1, 10), (2, 20) v(id, n)";

impl Program {
    async fn with_table(query: &str) -> Self {
        let program = Self::new();
        program.sql(&format!("CREATE TABLE t USING delta AS {query}")).await.unwrap();
        program
    }

    /// The counts of a MERGE by `id`, or the class of its error.
    async fn merge(&self, source: &str, clauses: &str) -> String {
        self.outcome(&format!("MERGE INTO t USING ({source}) s ON t.id = s.id {clauses}")).await
    }

    async fn outcome(&self, statement: &str) -> String {
        match self.sql(statement).await {
            Ok(rows) => rows.concat(),
            Err(error) => {
                assert!(!error.to_string().contains("__andiron"), "{error}");
                error.class().map_or_else(|| error.to_string(), str::to_owned)
            }
        }
    }

    async fn table(&self) -> Vec<String> {
        self.sql("SELECT * FROM t").await.unwrap()
    }
}

#[tokio::test]
async fn several_matches_are_refused_whatever_the_conditions() {
    let program = Program::with_table(NUMBERS).await;
    let twice = "SELECT * FROM VALUES (1, 5), (1, 30), (3, 1), (3, 2) v(id, n)";
    for clauses in [
        "WHEN MATCHED AND s.n > t.n THEN UPDATE SET *",
        "WHEN MATCHED AND s.n > 99 THEN UPDATE SET * WHEN NOT MATCHED THEN INSERT *",
        "WHEN MATCHED AND s.n = 5 THEN DELETE",
        "WHEN NOT MATCHED BY SOURCE THEN DELETE",
    ] {
        let class = program.merge(twice, clauses).await;
        assert_eq!(class, "DELTA_MULTIPLE_SOURCE_ROW_MATCHING_TARGET_ROW_IN_MERGE", "{clauses}");
    }

    assert_eq!(program.merge(twice, "WHEN NOT MATCHED THEN INSERT *").await, "2 0 0 2");
    assert_eq!(program.merge(twice, "WHEN MATCHED THEN DELETE").await, "3 0 3 0");
    assert_eq!(program.table().await, ["2 20"]);
}

#[tokio::test]
async fn a_clause_resolves_only_against_its_sides_of_the_join() {
    let program = Program::with_table(NUMBERS).await;
    let source = "SELECT * FROM VALUES (1, 0), (3, 4), (4, 0) v(id, n)";
    for (clauses, class) in [
        ("WHEN MATCHED THEN UPDATE SET n = n", "AMBIGUOUS_REFERENCE"),
        ("WHEN MATCHED THEN UPDATE SET s.n = 1", "DELTA_MERGE_UNRESOLVED_EXPRESSION"),
        ("WHEN NOT MATCHED AND t.n > 0 THEN INSERT *", "DELTA_MERGE_UNRESOLVED_EXPRESSION"),
        ("WHEN NOT MATCHED BY SOURCE THEN UPDATE SET n = s.n", "DELTA_MERGE_UNRESOLVED_EXPRESSION"),
        ("WHEN MATCHED THEN UPDATE SET n = 1, t.N = 2", "DELTA_CONFLICT_SET_COLUMN"),
        ("WHEN NOT MATCHED THEN INSERT (n, n) VALUES (1, 2)", "DELTA_DUPLICATE_COLUMNS_ON_INSERT"),
        ("WHEN MATCHED AND rand() < 0.5 THEN DELETE", "DELTA_NON_DETERMINISTIC_FUNCTION_NOT_SUPPORTED"),
        ("WHEN MATCHED AND max(s.n) > 0 THEN DELETE", "DELTA_AGGREGATION_NOT_SUPPORTED"),
        ("WHEN MATCHED THEN DELETE WHEN MATCHED THEN DELETE", "NON_LAST_MATCHED_CLAUSE_OMIT_CONDITION"),
        ("WHEN NOT MATCHED THEN INSERT * WHEN MATCHED THEN DELETE", "PARSE_SYNTAX_ERROR"),
        ("WHEN MATCHED THEN UPDATE SET n = 5000000000", "DELTA_CAST_OVERFLOW_IN_TABLE_WRITE"),
    ] {
        assert_eq!(program.merge(source, clauses).await, class, "{clauses}");
    }
    assert_eq!(program.merge("SELECT 1 id", UPSERT).await, "DELTA_MERGE_UNRESOLVED_EXPRESSION");
    assert_eq!(program.outcome("DELETE FROM t WHERE file = 1").await, "UNRESOLVED_COLUMN.WITH_SUGGESTION");

    program.session.conf().insert("spark.sql.ansi.enabled", "true");
    let clauses = "WHEN MATCHED AND s.n <> 0 THEN UPDATE SET default.`T`.n = 12 / s.n \
                   WHEN NOT MATCHED AND n = 0 THEN INSERT (ID) VALUES (id) \
                   WHEN NOT MATCHED AND 12 / n > 1 THEN INSERT (t.id, n) VALUES (id, 12 / n) \
                   WHEN NOT MATCHED BY SOURCE AND n > 0 THEN UPDATE SET n = n + 1";
    assert_eq!(program.merge(source, clauses).await, "3 1 0 2");
    assert_eq!(program.table().await, ["1 10", "2 21", "3 3", "4 NULL"]);
}

#[tokio::test]
async fn an_inserted_struct_may_lack_fields() {
    let program = Program::with_table("SELECT 1 id, named_struct('x', 1, 'y', 2) s").await;
    let source = "SELECT 2 id, named_struct('y', 3) s";
    assert_eq!(program.merge(source, UPSERT).await, "DELTA_UPDATE_SCHEMA_MISMATCH_EXPRESSION");
    assert_eq!(program.merge(source, "WHEN NOT MATCHED THEN INSERT *").await, "1 0 0 1");
    assert_eq!(program.table().await, ["1 {1, 2}", "2 {null, 3}"]);
}

#[tokio::test]
async fn nested_fields_can_be_assigned() {
    let home = "named_struct('city', 'Oslo', 'at', named_struct('x', 1, 'y', 2))";
    let program = Program::with_table(&format!("SELECT * FROM VALUES (1, {home}), (2, null) v(id, home)")).await;
    assert_eq!(program.outcome("UPDATE t SET home.at.x = id * 7").await, "2");
    assert_eq!(program.table().await, ["1 {Oslo, {7, 2}}", "2 {null, {14, null}}"]);

    let clause = "WHEN MATCHED THEN UPDATE SET t.home.AT = named_struct('y', '5', 'x', 4L), home.city = 'Rome'";
    assert_eq!(program.merge("SELECT 1 id", clause).await, "1 1 0 0");
    assert_eq!(program.table().await, ["1 {Rome, {4, 5}}", "2 {null, {14, null}}"]);

    for (list, class) in [
        ("home.at = named_struct('x', 1)", "DELTA_UPDATE_SCHEMA_MISMATCH_EXPRESSION"),
        ("home.at = named_struct('x', 1, 'z', 2)", "DELTA_UPDATE_SCHEMA_MISMATCH_EXPRESSION"),
        ("home = null, home.city = 'Bern'", "DELTA_CONFLICT_SET_COLUMN"),
        ("home.zip = 1", "FIELD_NOT_FOUND"),
        ("id = current_date()", "DATATYPE_MISMATCH.CAST_WITH_FUNC_SUGGESTION"),
    ] {
        assert_eq!(program.outcome(&format!("UPDATE t SET {list}")).await, class, "{list}");
    }
}

#[tokio::test]
async fn schema_evolution_adds_assigned_columns() {
    let columns = "named_struct('a', 1, 'b', 2) s, array(named_struct('a', 1)) l, map('k', named_struct('a', 1)) m";
    let program = Program::with_table(&format!("SELECT 1 id, 'old' note, {columns}")).await;
    program.sql(&format!("INSERT INTO t SELECT 9, 'other file', {columns}")).await.unwrap();
    program.session.conf().insert(AUTO_MERGE, "true");

    let columns = "named_struct('c', 3, 'a', 5) s, array(named_struct('c', 3)) l, map('k', named_struct('c', 3)) m";
    assert_eq!(program.merge(&format!("SELECT explode(array(1, 2)) id, {columns}, 'x' tier"), UPSERT).await, "2 1 0 1");
    let rows = [
        "1 old {5, 2, 3} [{null, 3}] {k -> {null, 3}} x",
        "2 NULL {5, null, 3} [{null, 3}] {k -> {null, 3}} x",
        "9 other file {1, 2, null} [{1, null}] {k -> {1, null}} NULL",
    ];
    assert_eq!(program.table().await, rows);

    assert_eq!(program.merge("SELECT 1 id, null nothing", UPSERT).await, "DELTA_MERGE_ADD_VOID_COLUMN");
    assert_eq!(program.merge("SELECT 1 id, 1 l", UPSERT).await, "DELTA_FAILED_TO_MERGE_FIELDS");

    program.session.conf().unset(AUTO_MERGE);
    let source = "(SELECT 1 id, 2 used, 3 unused) u ON t.id = u.id";
    let statement =
        format!("MERGE WITH SCHEMA EVOLUTION INTO t USING {source} WHEN MATCHED THEN UPDATE SET used = u.used");
    assert_eq!(program.outcome(&statement).await, "1 1 0 0");
    assert_eq!(
        program.sql("SELECT * EXCEPT (note, s, l, m) FROM t").await.unwrap(),
        ["1 x 2", "2 x NULL", "9 NULL NULL"]
    );
}

#[tokio::test]
async fn structs_in_maps_keep_the_names_of_their_fields() {
    let program = Program::with_table("SELECT 1 id, map('k', named_struct('first', 'A', 'last', 'B')) m").await;
    program.merge("SELECT 1 id, map('k', named_struct('last', 'D', 'first', 'C')) m", UPSERT).await;
    assert_eq!(program.table().await, ["1 {k -> {C, D}}"]);
}

#[tokio::test]
async fn a_source_that_is_spilled_is_computed_once() {
    let mut program = Program::new();
    let warehouse_dir = program.folder.path().join("warehouse");
    let options = EngineOptions { warehouse_dir, memory_bytes_max: Some(32 << 20), ..EngineOptions::default() };
    program.session = Engine::new(options).session("u", "s");
    program.sql("CREATE TABLE t USING delta PARTITIONED BY (p) AS SELECT id, id p, 0 n FROM range(20)").await.unwrap();

    let source = "SELECT id, repeat(string(id), 1000) pad FROM range(3000) WHERE id >= 20 OR uuid() < '8'";
    let clauses =
        "WHEN MATCHED THEN UPDATE SET n = length(pad) WHEN NOT MATCHED AND id < 21 THEN INSERT (id) VALUES (id)";
    assert!(program.merge(source, clauses).await.ends_with(" 0 1"));
    assert_eq!(program.sql("SELECT count(*), count(DISTINCT id) FROM t").await.unwrap(), ["21 21"]);
}

#[tokio::test]
async fn an_append_only_table_accepts_a_merge_that_only_inserts() {
    let program = Program::new();
    program
        .sql(&format!("CREATE TABLE t USING delta TBLPROPERTIES (delta.appendOnly = true) AS {NUMBERS}"))
        .await
        .unwrap();
    assert_eq!(program.merge("SELECT 3 id, 30 n", UPSERT).await, "1 0 0 1");
    assert_eq!(program.merge("SELECT 3 id, 31 n", UPSERT).await, "DELTA_CANNOT_MODIFY_APPEND_ONLY");
}

#[tokio::test]
async fn insert_matches_columns_by_position() {
    let program = Program::with_table("SELECT 1 id, named_struct('a', 1, 'b', 2) s").await;
    program.sql("INSERT INTO t VALUES ('2', struct(3, '4'))").await.unwrap();
    assert_eq!(program.outcome("INSERT INTO t VALUES (3, struct(1))").await, "DELTA_INSERT_COLUMN_ARITY_MISMATCH");

    program.session.conf().insert(AUTO_MERGE, "true");
    program.sql("INSERT INTO t SELECT 3, named_struct('b', 5, 'a', 6, 'c', 7), 'x' tier").await.unwrap();
    assert_eq!(program.table().await, ["1 {1, 2, null} NULL", "2 {3, 4, null} NULL", "3 {5, 6, 7} x"]);
}

#[tokio::test]
async fn a_dynamic_overwrite_keeps_other_partitions_below_a_static_one() {
    let program = Program::new();
    program.sql("CREATE TABLE t (n INT, a INT, b INT) USING delta PARTITIONED BY (a, b)").await.unwrap();
    program.sql("INSERT INTO t VALUES (0, 1, 1), (0, 1, 2)").await.unwrap();
    program.session.conf().insert("spark.sql.sources.partitionOverwriteMode", "dynamic");
    program.sql("INSERT OVERWRITE t PARTITION (a = '1', b) VALUES (9, 2)").await.unwrap();
    assert_eq!(program.table().await, ["0 1 1", "9 1 2"]);
}

#[tokio::test]
async fn sql_reads_earlier_versions_of_tables_only() {
    let program = Program::with_table(NUMBERS).await;
    program.sql("DELETE FROM t").await.unwrap();
    let changes = "SELECT changes.* FROM t FOR VERSION AS OF 0 changes WHERE id = 2";
    assert_eq!(program.merge(changes, UPSERT).await, "1 0 0 1");

    program.sql("CREATE TEMP VIEW v AS SELECT * FROM t").await.unwrap();
    assert_eq!(program.outcome("SELECT * FROM v VERSION AS OF 0").await, "UNSUPPORTED_FEATURE.TIME_TRAVEL");
}
