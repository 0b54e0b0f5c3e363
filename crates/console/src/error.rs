//! The errors of the API, and how those of Kafka and the registry become them.

use std::fmt::Display;

use andiron_client::admin::Refusal;
use andiron_client::{AdminError, FetchError, ListOffsetsError, MetadataError, ProduceError, SendError};
use andiron_jobs::api::JobError;
use andiron_protocol::ErrorCode;
use andiron_registry_client::RegistryError;
use hyper::StatusCode;
use serde::Serialize;
use serde_json::json;

use crate::reply::{self, Reply};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Code {
    Invalid,
    Sql,
    LoginRequired,
    LoginFailed,
    Forbidden,
    ReadOnly,
    SparkForbidden,
    NotServed,
    NotFound,
    MethodNotAllowed,
    Conflict,
    TooLarge,
    NotJson,
    Unavailable,
}

#[derive(Debug, Serialize)]
pub struct ApiError {
    pub(crate) code: Code,
    pub(crate) message: String,
}

impl Code {
    pub fn with(self, message: impl Display) -> ApiError {
        ApiError { code: self, message: message.to_string() }
    }

    fn status(self) -> StatusCode {
        match self {
            Code::Invalid | Code::Sql => StatusCode::BAD_REQUEST,
            Code::LoginRequired | Code::LoginFailed => StatusCode::UNAUTHORIZED,
            Code::Forbidden | Code::ReadOnly | Code::SparkForbidden | Code::NotServed => StatusCode::FORBIDDEN,
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
            Code::Conflict => StatusCode::CONFLICT,
            Code::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Code::NotJson => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        }
    }

    pub(crate) fn of_kafka(code: ErrorCode) -> Code {
        match code {
            ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed => Code::Forbidden,
            ErrorCode::UnknownTopicOrPartition | ErrorCode::GroupIdNotFound => Code::NotFound,
            ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId | ErrorCode::TopicAlreadyExists => Code::Conflict,
            ErrorCode::MessageTooLarge => Code::TooLarge,
            code if code.is_retriable() => Code::Unavailable,
            _ => Code::Invalid,
        }
    }
}

impl ApiError {
    pub fn invalid(message: impl Display) -> ApiError {
        Code::Invalid.with(message)
    }

    pub fn unavailable(message: impl Display) -> ApiError {
        Code::Unavailable.with(message)
    }

    pub fn unexpected_response() -> ApiError {
        ApiError::unavailable("the coordinator of jobs sent an unexpected response")
    }

    pub fn status(&self) -> StatusCode {
        self.code.status()
    }

    pub fn message(&self) -> &str {
        &self.message
    }

    pub fn into_reply(self) -> Reply {
        let mut reply = reply::new("application/json", json!({"error": self}).to_string());
        *reply.status_mut() = self.code.status();
        reply
    }
}

impl From<Refusal> for ApiError {
    fn from((code, message): Refusal) -> ApiError {
        Code::of_kafka(code).with(if message.is_empty() { code.message() } else { message })
    }
}

impl From<MetadataError> for ApiError {
    fn from(error: MetadataError) -> ApiError {
        match error {
            MetadataError::UnknownTopic { topic } => Code::NotFound.with(format!("there is no topic {topic}")),
            MetadataError::InvalidTopic { .. } => ApiError::invalid(error),
            MetadataError::Refused { code, .. } => Code::of_kafka(code).with(error),
            _ => ApiError::unavailable(error),
        }
    }
}

macro_rules! from_call_errors {
    ($($name:ident),*) => {$(
        impl From<$name> for ApiError {
            fn from(error: $name) -> ApiError {
                match error {
                    $name::Metadata(error) => error.into(),
                    $name::Refused { code, .. } => Code::of_kafka(code).with(error),
                    _ => ApiError::unavailable(error),
                }
            }
        }
    )*};
}
from_call_errors!(AdminError, FetchError, ListOffsetsError);

impl From<SendError> for ApiError {
    fn from(error: SendError) -> ApiError {
        match error {
            SendError::Metadata(error) => error.into(),
            SendError::LargerThanRequest { .. } => Code::TooLarge.with(error),
            _ => ApiError::unavailable(error),
        }
    }
}

impl From<ProduceError> for ApiError {
    fn from(error: ProduceError) -> ApiError {
        match error {
            ProduceError::Refused { code, .. } => Code::of_kafka(code).with(error),
            _ => ApiError::unavailable(format!("the record may not have been written: {error}")),
        }
    }
}

impl From<JobError> for ApiError {
    fn from(error: JobError) -> ApiError {
        let code = match error {
            JobError::NotFound(_) => Code::NotFound,
            JobError::Invalid(_) => Code::Invalid,
            JobError::Forbidden(_) => Code::Forbidden,
            JobError::Conflict(_) | JobError::Failed(_) => Code::Conflict,
            JobError::Unavailable(_) => Code::Unavailable,
        };
        code.with(error)
    }
}

impl From<RegistryError> for ApiError {
    fn from(error: RegistryError) -> ApiError {
        match error {
            RegistryError::Refused { status: 404, message, .. } => Code::NotFound.with(message),
            RegistryError::Refused { status: 400..500, message, .. } => ApiError::invalid(message),
            _ => ApiError::unavailable(error),
        }
    }
}
