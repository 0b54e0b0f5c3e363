//! Statements that must mean the same as a plainer one.

use andiron_plan::spec::Statement;
use andiron_plan::sql::{Parameters, statement};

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
fn delete_names_no_other_table() {
    let refused = statement("DELETE u FROM t", &Parameters::default());
    assert_eq!(refused.unwrap_err().error_class(), "PARSE_SYNTAX_ERROR");
}
