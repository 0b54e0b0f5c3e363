//! The errors for files that cannot be read. A parameter marks those that `ignoreMissingFiles` and `ignoreCorruptFiles`
//! skip, because their classes do not tell them from others.

use std::io::{self, ErrorKind};

use andiron_values::{Exception, SparkError};

pub const MISSING_FILE: &str = "missingFile";
pub const CORRUPT_FILE: &str = "corruptFile";

/// The kind of an error that an object store reports.
pub const STORE_FAILED: ErrorKind = ErrorKind::ConnectionAborted;

/// Marks `failure` according to its cause. A file that the system fails to deliver, or that exceeds a limit, is not corrupt.
pub fn marked(failure: SparkError, url: &str, cause: &io::Error) -> SparkError {
    match cause.kind() {
        ErrorKind::NotFound => {
            let message = format!("java.io.FileNotFoundException: File {url} does not exist");
            SparkError::plain(Exception::Spark, message).with(MISSING_FILE, url)
        }
        STORE_FAILED | ErrorKind::FileTooLarge => failure,
        _ if cause.raw_os_error().is_some() => failure,
        _ => failure.with(CORRUPT_FILE, url),
    }
}
