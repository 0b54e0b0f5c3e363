//! Converts errors to the form that Spark's clients expect: a gRPC status whose details have the Java classes, the
//! error class and the message parameters.

use std::collections::HashMap;

use andiron_engine::SparkError;
use serde_json::json;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use super::ConnectSession;
use crate::limits::{STATUS_BYTES_MAX, STATUS_CHARS_MAX, STATUS_PARAMETERS_BYTES_MAX};

const DOMAIN: &str = "org.apache.spark";

/// Converts an error to a status, and stores it in the session for FetchErrorDetails.
pub(crate) fn status(error: &SparkError, session: Option<&ConnectSession>) -> Status {
    let error = &session.map_or_else(|| error.clone(), |session| session.readable(error));
    let classes = error.java_classes();
    let mut metadata = HashMap::from([("classes".to_owned(), json!(classes).to_string())]);
    if let Some(class) = error.class() {
        metadata.insert("errorClass".to_owned(), class.to_owned());
    }
    if let Some(state) = error.sql_state() {
        metadata.insert("sqlState".to_owned(), state.to_owned());
    }
    let parameters = json!(error.parameters()).to_string();
    if parameters.len() <= STATUS_PARAMETERS_BYTES_MAX {
        metadata.insert("messageParameters".to_owned(), parameters);
    }
    if let Some(session) = session {
        metadata.insert("errorId".to_owned(), session.remember_error(error.clone()));
    }

    let metadata_bytes: usize = metadata.iter().map(|(key, value)| key.len() + value.len()).sum();
    let text = shortened(error.to_string(), STATUS_BYTES_MAX.saturating_sub(metadata_bytes * 4 / 3));
    let reason = classes.first().copied().unwrap_or("org.apache.spark.SparkException");
    Status::with_error_details(Code::Internal, text, ErrorDetails::with_error_info(reason, DOMAIN, metadata))
}

/// Leaves out the middle of a message that is too long for a status. A traceback names its exception at the end.
fn shortened(text: String, bytes_max: usize) -> String {
    let (head, tail) = (kept_bytes(text.chars(), bytes_max / 2), kept_bytes(text.chars().rev(), bytes_max / 2));
    if head + tail < text.len() { format!("{}...{}", &text[..head], &text[text.len() - tail..]) } else { text }
}

/// The length of the characters that fit in one half of a message. A status has them twice: percent-encoded, and in
/// Base64.
fn kept_bytes(chars: impl Iterator<Item = char>, bytes_max: usize) -> usize {
    let (mut kept, mut escaped) = (0, 0);
    for c in chars.take(STATUS_CHARS_MAX / 2) {
        escaped += if c.is_ascii_graphic() && !"\"#%<>`?{}".contains(c) { 1 } else { 3 * c.len_utf8() };
        if escaped + (kept + c.len_utf8()) * 4 / 3 > bytes_max {
            break;
        }
        kept += c.len_utf8();
    }
    kept
}
