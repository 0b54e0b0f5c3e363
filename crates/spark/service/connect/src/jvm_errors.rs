//! Errors for JVM clients: Spark's Scala client and its JDBC driver.
//!
//! For most exceptions these ignore the server's text. They format their own message for the error class, and raise
//! INTERNAL_ERROR instead if they do not know the class or miss one of its parameters.

use andiron_engine::{Exception, SparkError, conf::SparkVersion};

/// Rows of an error class, the versions of the client that know it, and the parameters that these require.
const CLASSES: &str = include_str!("jvm_errors.tsv");

/// The class whose message is just its parameter `message`, in every version.
pub const VERBATIM: &str = "_LEGACY_ERROR_TEMP_3100";

/// The SQLSTATE of an error without a class: "general error".
const GENERAL_ERROR: &str = "HY000";

/// Returns the error itself if a client of this version can format it, and else one that carries its whole text, with the
/// same exception and SQLSTATE. `database` is the current one, if there is a session.
pub fn readable(error: &SparkError, version: SparkVersion, database: Option<&str>) -> SparkError {
    if version.major < 4 || !is_formatted_by_client(error.exception()) {
        return error.clone();
    }

    let mut completed = error.clone();
    // Programs often catch this class, and newer clients require a parameter that only the session knows.
    if let (Some("TABLE_OR_VIEW_NOT_FOUND"), Some(database)) = (error.class(), database) {
        completed = completed
            .with("searchPath", format!("[`system`.`builtin`, `system`.`session`, `spark_catalog`.`{database}`]"));
    }
    let required = error.class().and_then(|class| required_parameters(class, version));
    if required.is_some_and(|mut names| names.all(|name| completed.parameters().contains_key(name))) {
        return completed;
    }
    SparkError::new(error.exception(), VERBATIM, error.sql_state().unwrap_or(GENERAL_ERROR), error.message())
        .with("message", error.to_string())
}

fn is_formatted_by_client(exception: Exception) -> bool {
    match exception {
        Exception::Analysis
        | Exception::Parse
        | Exception::IllegalArgument
        | Exception::Arithmetic
        | Exception::NumberFormat
        | Exception::DateTime
        | Exception::Runtime
        | Exception::ArrayIndex
        | Exception::Unsupported
        | Exception::Upgrade => true,
        Exception::NoSuchElement
        | Exception::InvalidPlan
        | Exception::StreamingQuery
        | Exception::Python
        | Exception::StreamingRunner
        | Exception::Spark => false,
    }
}

/// `None` if the client does not know the class, or is newer than the table.
fn required_parameters(class: &str, version: SparkVersion) -> Option<impl Iterator<Item = &'static str>> {
    let version = format!("{}.{}", version.major, version.minor);
    CLASSES.lines().find_map(|row| {
        let mut columns = row.strip_prefix(class)?.strip_prefix('\t')?.split('\t');
        let is_known = columns.next()?.split(' ').any(|known| known == version);
        is_known.then(|| columns.next().unwrap_or_default().split_whitespace())
    })
}
