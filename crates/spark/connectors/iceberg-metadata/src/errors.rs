//! The errors that several operations share.

use std::fmt::Display;

use andiron_values::{Exception, SparkError};

/// A file of a table's metadata is missing or is not what the specification says.
pub fn damaged(path: &str, reason: impl Display) -> SparkError {
    let message = format!("Encountered error while reading file {path}. Invalid Iceberg metadata: {reason}.");
    SparkError::new(Exception::Spark, "FAILED_READ_FILE.NO_HINT", "KD001", message)
}

/// One of the exceptions in `org.apache.iceberg.exceptions`, which Spark lets through.
pub fn exception(name: &str, message: impl Display) -> SparkError {
    SparkError::plain(Exception::Spark, format!("org.apache.iceberg.exceptions.{name}: {message}"))
}

/// Iceberg's `ValidationException`.
pub fn validation(message: impl Display) -> SparkError {
    exception("ValidationException", message)
}

/// Whether an error is a [`validation`], as which a conflict with another writer is reported.
pub fn is_validation(error: &SparkError) -> bool {
    error.message().starts_with(validation("").message())
}

/// Spark's error for a new table whose name is taken.
pub fn table_exists(name: &impl Display) -> SparkError {
    let name = andiron_values::error::quote_name(&name.to_string());
    let message = format!(
        "Cannot create table or view {name} because it already exists.\nChoose a different name, drop or replace the \
         existing object, or add the IF NOT EXISTS clause to tolerate pre-existing objects."
    );
    SparkError::analysis("TABLE_OR_VIEW_ALREADY_EXISTS", "42P07", message).with("relationName", name)
}
