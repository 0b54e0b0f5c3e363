//! Converts errors to the form that Spark's clients expect: a gRPC status whose details have the Java classes, the
//! error class and the message parameters.

use std::collections::HashMap;
use std::panic::AssertUnwindSafe;

use andiron_engine::{Exception, SparkError};
use andiron_plan::proto::{self as proto, fetch_error_details_response as details};
use futures::FutureExt as _;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use super::{
    limits::{STATUS_CHARS_MAX, STATUS_PARAMETERS_BYTES_MAX},
    session::ConnectSession,
};

const DOMAIN: &str = "org.apache.spark";

/// Converts an error to a status, and stores it in the session for FetchErrorDetails.
pub(super) fn status(error: &SparkError, session: Option<&ConnectSession>) -> Status {
    let classes = error.java_classes();
    let mut metadata = HashMap::from([(
        "classes".to_owned(),
        format!("[{}]", classes.iter().map(|class| format!("\"{class}\"")).collect::<Vec<_>>().join(",")),
    )]);
    if let Some(class) = error.class() {
        metadata.insert("errorClass".to_owned(), class.to_owned());
    }
    if let Some(state) = error.sql_state() {
        metadata.insert("sqlState".to_owned(), state.to_owned());
    }
    let parameters = json_object(error.parameters());
    if parameters.len() <= STATUS_PARAMETERS_BYTES_MAX {
        metadata.insert("messageParameters".to_owned(), parameters);
    }
    if let Some(session) = session {
        metadata.insert("errorId".to_owned(), session.remember_error(error.clone()));
    }

    let text = shortened(error.to_string());
    let reason = classes.first().copied().unwrap_or("org.apache.spark.SparkException");
    Status::with_error_details(Code::Internal, text, ErrorDetails::with_error_info(reason, DOMAIN, metadata))
}

/// Leaves out the middle of a message that is too long for a status. A traceback names its exception at the end.
fn shortened(text: String) -> String {
    let (head, tail) =
        (text.char_indices().nth(STATUS_CHARS_MAX / 2), text.char_indices().nth_back(STATUS_CHARS_MAX / 2));
    match head.zip(tail) {
        Some(((end, _), (start, _))) if end < start => format!("{}...{}", &text[..end], &text[start..]),
        _ => text,
    }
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

fn json_object(parameters: &std::collections::BTreeMap<String, String>) -> String {
    let pairs: Vec<_> = parameters.iter().map(|(k, v)| format!("{}:{}", json_text(k), json_text(v))).collect();
    format!("{{{}}}", pairs.join(","))
}

/// Encodes a JSON string.
pub(super) fn json_text(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            c if u32::from(c) < 0x20 => out.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => out.push(c),
        }
    }
    out.push('"');
    out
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

/// Turns a panic of `work` into an error, so that its client gets an answer.
pub(super) async fn without_panic<T, E: From<SparkError>>(work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
    AssertUnwindSafe(work).catch_unwind().await.unwrap_or_else(|panic| {
        let reason = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref().copied());
        Err(SparkError::internal(format!("the engine panicked: {}", reason.unwrap_or("see its log"))).into())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_becomes_an_internal_error() {
        let error = without_panic::<(), SparkError>(async { panic!("no rows") }).await.unwrap_err();
        assert_eq!(error.to_string(), "[INTERNAL_ERROR] the engine panicked: no rows SQLSTATE: XX000");
    }
}
