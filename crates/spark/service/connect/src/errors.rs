//! The errors of the protocol, and the details of an error as FetchErrorDetails returns them.

use andiron_engine::{Exception, SparkError};
use andiron_plan::proto::{self as proto, fetch_error_details_response as details};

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
