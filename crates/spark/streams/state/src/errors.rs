//! The errors of opening and writing state, with Spark's classes where it has one.

use std::fmt::Display;
use std::io;

use andiron_store::Location;
use andiron_values::{Exception, SparkError};
use arrow::error::ArrowError;

const ADVICE: &str = "Restore the previous query, or start this one with a new checkpoint location.";

pub(crate) fn arrow(error: ArrowError) -> SparkError {
    SparkError::internal(format!("cannot convert the rows of state: {error}"))
}

fn io_failure(text: String) -> SparkError {
    SparkError::plain(Exception::Spark, format!("java.io.IOException: {text}"))
}

pub(crate) fn cannot_spill(error: io::Error) -> SparkError {
    io_failure(format!("cannot spill the state of a streaming query to spark.local.dir: {error}"))
}

pub(crate) fn cannot_read_spill(error: impl Display) -> SparkError {
    io_failure(format!("cannot read the state that a streaming query spilled to spark.local.dir: {error}"))
}

pub(crate) fn damaged_spill() -> SparkError {
    cannot_read_spill("the temporary file is damaged")
}

pub(crate) fn cannot_read(file: &Location, error: &io::Error) -> SparkError {
    io_failure(format!("cannot read {file}: {error}"))
}

pub(crate) fn bucket_too_large() -> SparkError {
    SparkError::unsupported("more than 4 GiB of state in one of a table's 1,024 buckets")
}

fn cannot_load(subclass: &str, reason: String) -> SparkError {
    let class = format!("CANNOT_LOAD_STATE_STORE.{subclass}");
    SparkError::new(Exception::Spark, &class, "58030", format!("The state cannot be loaded. {reason}"))
}

pub(crate) fn missing_file(directory: &Location, version: i64) -> SparkError {
    let reason = format!("The file of version {version} does not exist in {directory}.");
    cannot_load("CANNOT_READ_DELTA_FILE_NOT_EXISTS", reason)
}

pub(crate) fn damaged(file: &Location, reason: impl Display) -> SparkError {
    cannot_load("UNCATEGORIZED", format!("The file {file} is damaged: {reason}."))
}

pub(crate) fn newer_format(file: &Location, found: u64, known: u64) -> SparkError {
    let reason =
        format!("The file {file} has format {found}, from a newer release; this one reads up to format {known}.");
    cannot_load("INVALID_CHANGE_LOG_READER_VERSION", reason)
}

pub(crate) fn written_by_spark(directory: &Location) -> SparkError {
    SparkError::unsupported(format!("reading the state that Apache Spark wrote in {directory}"))
}

pub(crate) fn no_state(directory: &Location, version: i64) -> SparkError {
    SparkError::new(
        Exception::Runtime,
        "STREAMING_STATEFUL_OPERATOR_MISSING_STATE_DIRECTORY",
        "42K03",
        format!(
            "The query has stateful operators and continues with batch {version}, but {directory} holds no state. \
             Either the query had no such operator before, or the state was deleted. {ADVICE}"
        ),
    )
}

pub(crate) fn other_operators(stored: &str, planned: &str) -> SparkError {
    SparkError::new(
        Exception::Runtime,
        "STREAMING_STATEFUL_OPERATOR_NOT_MATCH_IN_STATE_METADATA",
        "42K03",
        format!(
            "Stateful operators were added, removed or changed. The checkpoint has the state of [{stored}], and the \
             query has [{planned}]. {ADVICE}"
        ),
    )
}

/// `part` is `key` or `value`.
pub(crate) fn other_types(part: &str, operator: &str, stored: &[String], planned: &[String]) -> SparkError {
    SparkError::new(
        Exception::Unsupported,
        &format!("STATE_STORE_{}_SCHEMA_NOT_COMPATIBLE", part.to_uppercase()),
        "XXKST",
        format!(
            "The {part} schema of the operator {operator} does not match its existing state: the checkpoint has \
             ({}), and the query has ({}). {ADVICE}",
            stored.join(", "),
            planned.join(", ")
        ),
    )
}

pub(crate) fn other_signature(operator: &str, property: &str, stored: &str, planned: &str) -> SparkError {
    // The stored names of a join's properties have the article.
    let property = property.trim_start_matches("the ");
    SparkError::unsupported(format!(
        "changing the {property} of the stateful operator {operator} from `{stored}` to `{planned}` on an existing \
         checkpoint"
    ))
}

pub(crate) fn concurrent(batch: i64) -> SparkError {
    SparkError::new(
        Exception::Spark,
        "CONCURRENT_STREAM_LOG_UPDATE",
        "40000",
        format!("Another run has written the state of batch {batch}. Only one query may use a checkpoint at a time."),
    )
}
