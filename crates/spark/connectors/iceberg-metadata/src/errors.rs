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
