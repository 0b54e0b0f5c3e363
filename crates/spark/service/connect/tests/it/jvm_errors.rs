//! Tests of the errors that JVM clients get.

use andiron_connect::jvm_errors::{VERBATIM, readable};
use andiron_engine::conf::SparkVersion;
use andiron_engine::{Exception, SparkError};

fn sent(error: &SparkError, major: u16, minor: u16) -> SparkError {
    readable(error, SparkVersion { major, minor }, Some("shop"))
}

#[test]
fn an_error_that_the_client_can_show_is_unchanged() {
    let unknown = SparkError::new(Exception::Spark, "ENGINE_TERMINATED", "58000", "The engine ended.");
    for error in [SparkError::divide_by_zero(), SparkError::unresolved_column("a", &[]), unknown] {
        assert_eq!(sent(&error, 4, 0), error);
        assert_eq!(sent(&error, 4, 3), error);
    }
    assert_eq!(sent(&SparkError::unsupported("ML"), 3, 5), SparkError::unsupported("ML"));
}

#[test]
fn any_other_error_is_sent_as_text() {
    let incomplete = SparkError::new(Exception::Arithmetic, "DIVIDE_BY_ZERO", "22012", "Division by zero.");
    let without_class = SparkError::plain(Exception::Runtime, "bad row");
    for (error, minor, state) in [
        (SparkError::unsupported("ML"), 1, "0A000"),
        (incomplete, 1, "22012"),
        (without_class, 1, "HY000"),
        (SparkError::divide_by_zero(), 99, "22012"),
    ] {
        let sent = sent(&error, 4, minor);
        assert_eq!(
            (sent.exception(), sent.class(), sent.sql_state()),
            (error.exception(), Some(VERBATIM), Some(state))
        );
        assert_eq!(sent.parameters()["message"], error.to_string());
    }
}

#[test]
fn a_missing_table_keeps_its_class() {
    let sent = sent(&SparkError::table_not_found("t"), 4, 3);
    assert_eq!(sent.class(), Some("TABLE_OR_VIEW_NOT_FOUND"));
    assert_eq!(sent.parameters()["searchPath"], "[`system`.`builtin`, `system`.`session`, `spark_catalog`.`shop`]");
}
