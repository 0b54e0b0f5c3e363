//! Converts errors to the form that Spark's clients expect: a gRPC status whose details have the Java classes, the
//! error class and the message parameters.

use std::collections::HashMap;

use andiron_engine::{Exception, SparkError};
use andiron_plan::proto::{self as proto, fetch_error_details_response as details};
use serde_json::json;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use super::{
    limits::{STATUS_BYTES_MAX, STATUS_CHARS_MAX, STATUS_PARAMETERS_BYTES_MAX},
    session::ConnectSession,
};

const DOMAIN: &str = "org.apache.spark";

/// Converts an error to a status, and stores it in the session for FetchErrorDetails.
pub(super) fn status(error: &SparkError, session: Option<&ConnectSession>) -> Status {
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

/// Converts an error for the response to FetchErrorDetails.
pub(super) fn all_details(error: &SparkError) -> details::Error {
    details::Error {
        error_type_hierarchy: error.java_classes().iter().map(|&class| class.to_owned()).collect(),
        message: error.to_string(),
        stack_trace: Vec::new(),
        cause_idx: None,
        spark_throwable: error.class().map(|class| details::SparkThrowable {
            error_class: Some(class.to_owned()),
            message_parameters: error.parameters().iter().map(|(k, v)| (k.clone(), v.clone())).collect(),
            query_contexts: Vec::new(),
            sql_state: error.sql_state().map(str::to_owned),
            breaking_change_info: None,
        }),
    }
}

/// The error for an invalid session or operation id. Clients search the message for the error class.
pub(super) fn invalid_handle(kind: &str, handle: &str, text: &str) -> SparkError {
    SparkError::new(
        Exception::Spark,
        &format!("INVALID_HANDLE.{kind}"),
        "HY000",
        format!("The handle {handle} is invalid. {text}"),
    )
    .with("handle", handle)
}

/// The error for an unavailable position in a response stream.
pub(super) fn invalid_cursor(kind: &str, text: &str) -> SparkError {
    SparkError::new(
        Exception::Spark,
        &format!("INVALID_CURSOR.{kind}"),
        "HY109",
        format!("The cursor is invalid. {text}"),
    )
}

/// The error of an interrupted operation.
pub(super) fn canceled(operation: &str) -> SparkError {
    SparkError::new(
        Exception::Spark,
        "OPERATION_CANCELED",
        "HY008",
        format!("Operation {operation} has been canceled."),
    )
}

/// The error for a malformed request.
pub(super) fn invalid_plan(what: &str) -> SparkError {
    andiron_plan::PlanError::Invalid { what: what.to_owned() }.into()
}

pub(super) fn schema_message(schema: &andiron_plan::spec::StructType) -> proto::DataType {
    andiron_plan::connect::schema_to_proto(schema)
}
