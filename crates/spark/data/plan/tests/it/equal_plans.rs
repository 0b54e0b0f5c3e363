//! Statements that must mean the same as a plainer one, and statements of other dialects that Spark rejects.

use andiron_plan::spec::Statement;
use andiron_plan::sql::{Dialect, Parameters, statement, stored_statement};

fn plan(text: &str) -> Statement {
    statement(text, &Parameters::default()).unwrap_or_else(|error| panic!("{text}: {error}"))
}

#[test]
fn forms_beyond_spark_stay_accepted() {
    for line in include_str!("../../testdata/beyond_spark.txt").lines().skip(1) {
        let (lenient, plain) = line.split_once('\t').unwrap_or((line, line));
        assert!(!matches!(plan(lenient), Statement::Other { .. }), "{lenient}");
        assert_eq!(plan(lenient), plan(plain), "{lenient}");
    }
}

#[test]
fn a_window_may_use_one_that_is_defined_later() {
    let named = "SELECT f() OVER v FROM t WINDOW v AS w, w AS (ORDER BY a)";
    assert_eq!(plan(named), plan("SELECT f() OVER (ORDER BY a) FROM t"));
    let nested = "SELECT f() OVER w WINDOW w AS (ORDER BY (SELECT g() OVER v WINDOW v AS (ORDER BY a)))";
    assert_eq!(plan(nested), plan("SELECT f() OVER (ORDER BY (SELECT g() OVER (ORDER BY a)))"));
}

#[test]
fn strings_in_a_row_are_one_unless_they_are_key_and_value() {
    let joined = "SELECT a::STRUCT<b INT COMMENT 'c' 'd'> FROM t WITH ('e' 'f' = 'g' 'h', 'i' 'j' 'k')";
    assert_eq!(plan(joined), plan("SELECT a::STRUCT<b INT COMMENT 'cd'> FROM t WITH (ef = 'gh', i = 'jk')"));
}

#[test]
fn a_column_is_unknown_if_it_is_null() {
    assert_eq!(plan("SELECT a IS UNKNOWN, a IS NOT UNKNOWN"), plan("SELECT a IS NULL, a IS NOT NULL"));
}

#[test]
fn a_timestamp_has_six_digits() {
    assert_eq!(plan("SELECT a::TIMESTAMP(6), a::TIMESTAMP_NTZ(6)"), plan("SELECT a::TIMESTAMP, a::TIMESTAMP_NTZ"));
}

#[test]
fn forms_of_other_dialects_are_syntax_errors() {
    for (text, near) in [
        ("INSERT t VALUES (1)", "t"),
        ("INSERT OVERWRITE INTO t VALUES (1)", "t"),
        ("MERGE t USING u ON a WHEN MATCHED THEN DELETE", "t"),
        ("DELETE u FROM t u", "u"),
        ("DELETE FROM t WHERE a ORDER BY b", "ORDER"),
        ("TRUNCATE t", "t"),
        ("MSCK REPAIR t", "t"),
        ("CACHE t", "t"),
        ("UNCACHE t", "t"),
        ("SHOW COLUMNS t", "t"),
        ("EXPLAIN VERBOSE SELECT 1", "VERBOSE"),
        ("EXPLAIN ANALYZE SELECT 1", "SELECT"),
        ("CREATE TABLE t (a: INT)", ":"),
        ("CREATE TABLE t (a INT NULL)", "NULL"),
        ("CREATE TABLE t USING csv USING json", "USING"),
        ("CREATE TABLE t TBLPROPERTIES (a = word)", "word"),
        ("CREATE TABLE t TBLPROPERTIES (a = -1)", "-"),
        ("CREATE OR REPLACE TABLE IF NOT EXISTS t (a INT)", "NOT"),
        ("CREATE OR REPLACE EXTERNAL TABLE t (a INT)", "EXTERNAL"),
        ("ALTER TABLE t ALTER COLUMN a TYPE INT COMMENT 'c'", "COMMENT"),
        ("ALTER TABLE t ALTER COLUMN a COMMENT 'c' FIRST", "FIRST"),
        ("ALTER TABLE t ALTER COLUMN a a INT", "a"),
        ("CREATE OR ALTER VIEW v AS SELECT 1", "ALTER"),
        ("CREATE GLOBAL VIEW v AS SELECT 1", "VIEW"),
        ("CREATE VIEW v COMMENT = 'c' AS SELECT 1", "="),
        ("DROP TEMPORARY VIEW v", "VIEW"),
        ("DROP TEMPORARY TABLE t", "TABLE"),
        ("DROP TABLE t CASCADE", "CASCADE"),
        ("DROP VIEW v PURGE", "PURGE"),
    ] {
        let error = statement(text, &Parameters::default()).expect_err(text).to_string();
        let expected = format!("[PARSE_SYNTAX_ERROR] Syntax error at or near '{near}'");
        assert!(error.starts_with(&expected), "{text}: {error}");
    }
}

#[test]
fn repeated_and_conflicting_clauses_have_the_errors_of_spark() {
    for (text, expected) in [
        ("CREATE TABLE t COMMENT 'a' COMMENT 'b'", "[DUPLICATE_CLAUSES] Found duplicate clauses: COMMENT."),
        ("CREATE TABLE t TBLPROPERTIES (k = 1, k = 2)", "[DUPLICATE_KEY] Found duplicate keys `k`."),
        ("ALTER TABLE t UNSET TBLPROPERTIES (k, k)", "[DUPLICATE_KEY] Found duplicate keys `k`."),
        ("CREATE TABLE t (a INT NOT NULL NOT NULL)", "[CREATE_TABLE_COLUMN_DESCRIPTOR_DUPLICATE]"),
        ("ALTER TABLE t ADD COLUMN a INT COMMENT 'b' FIRST COMMENT 'c'", "[ALTER_TABLE_COLUMN_DESCRIPTOR_DUPLICATE]"),
        ("CREATE TABLE t (a INT) AS SELECT 1", "Schema may not be specified in a Create Table As Select (CTAS)"),
        (
            "REPLACE TABLE t PARTITIONED BY (a INT) AS SELECT 1",
            "Partition column types may not be specified in Replace",
        ),
        ("CREATE TABLE t USING csv OPTIONS (a word)", "[UNRESOLVED_COLUMN.WITHOUT_SUGGESTION]"),
        ("CREATE OR REPLACE VIEW IF NOT EXISTS v AS SELECT 1", "[CREATE_VIEW_WITH_IF_NOT_EXISTS_AND_REPLACE]"),
        ("CREATE TEMP VIEW IF NOT EXISTS v AS SELECT 1", "not allowed to define a TEMPORARY view with IF NOT EXISTS"),
        ("CREATE TEMP VIEW d.v AS SELECT 1", "[INVALID_TEMP_OBJ_QUALIFIER] Temporary VIEW `v` cannot be qualified"),
        ("CREATE TEMP VIEW d.v USING csv", "[INVALID_TEMP_OBJ_QUALIFIER]"),
        ("SET a-b = c", "[INVALID_SET_SYNTAX]"),
        ("SET a = b;c", "[INVALID_SET_SYNTAX]"),
        ("SET a-b = `c`", "[INVALID_PROPERTY_KEY]"),
        ("SET `a` = b;c", "[INVALID_PROPERTY_VALUE]"),
        ("RESET a-b", "[INVALID_RESET_COMMAND_FORMAT]"),
    ] {
        let error = statement(text, &Parameters::default()).expect_err(text).to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
    assert!(matches!(plan("CREATE TEMP VIEW system.session.v AS SELECT 1"), Statement::CreateView(_)));
}

#[test]
fn only_a_stored_query_may_have_these_forms() {
    for (text, plain) in [
        ("SELECT * FROM t TABLESAMPLE (10)", "SELECT * FROM t TABLESAMPLE (10 PERCENT)"),
        ("WITH c (a INT) AS (TABLE t) SELECT * FROM c u (b INT)", "WITH c (a) AS (TABLE t) SELECT * FROM c u (b)"),
        ("SELECT * FROM t WITH (a = word, b = -1)", "SELECT * FROM t WITH (a = 'word', b = '-1')"),
    ] {
        assert!(statement(text, &Parameters::default()).is_err(), "{text}");
        assert_eq!(stored_statement(text, Dialect::default()), Ok(plan(plain)), "{text}");
    }
    for text in ["SELECT * FROM t WITH (a = 1, a = 2)", "CREATE FUNCTION f(a INT NULL) RETURN a"] {
        assert!(statement(text, &Parameters::default()).is_err(), "{text}");
        assert!(stored_statement(text, Dialect::default()).is_ok(), "{text}");
    }
}
