//! How a tool fails: with a usage error, or with a Java exception. Kafka's tools print the class and message of an
//! exception, so both are kept; stack frames are not.

use std::fmt;

use andiron_client::{AdminError, AuthenticationError, ConfigError, ListOffsetsError, MetadataError};
use andiron_protocol::error::ErrorCode;
use andiron_protocol::error::exceptions;

use crate::print::print_error;

/// Why a tool ends early.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ToolExit {
    /// `CommandLineUtils.printUsageAndExit`: the message and the help on standard error, exit code 1.
    Usage(String),
    /// Everything has been printed; exit with this code.
    Exit(u8),
    /// An exception; each tool has its own way to report one.
    Exception(JavaException),
}

/// An exception as Java's tools print it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JavaException {
    /// The class with its package.
    pub(crate) class: String,
    /// `getMessage()`; `None` for null.
    pub(crate) message: Option<String>,
    /// `getCause()`.
    pub(crate) cause: Option<Box<JavaException>>,
    /// `getSuppressed()`.
    pub(crate) suppressed: Vec<JavaException>,
    /// For an unknown option, the known option that it resembles.
    pub(crate) closest_option: Option<&'static str>,
}

pub(crate) const ILLEGAL_ARGUMENT: &str = "java.lang.IllegalArgumentException";
pub(crate) const NUMBER_FORMAT: &str = "java.lang.NumberFormatException";
pub(crate) const TERSE: &str = "org.apache.kafka.tools.TerseException";
const TIMEOUT: &str = "org.apache.kafka.common.errors.TimeoutException";

impl JavaException {
    pub(crate) fn new(class: impl Into<String>, message: impl Into<String>) -> JavaException {
        JavaException {
            class: class.into(),
            message: Some(message.into()),
            cause: None,
            suppressed: Vec::new(),
            closest_option: None,
        }
    }

    pub(crate) fn without_message(class: impl Into<String>) -> JavaException {
        JavaException { message: None, ..JavaException::new(class, "") }
    }

    pub(crate) fn illegal_argument(message: impl Into<String>) -> JavaException {
        JavaException::new(ILLEGAL_ARGUMENT, message)
    }

    /// `TerseException`, which the tools print without a trace.
    pub(crate) fn terse(message: impl Into<String>) -> JavaException {
        JavaException::new(TERSE, message)
    }

    /// `NumberFormatException`.
    pub(crate) fn number_format(text: &str) -> JavaException {
        JavaException::new(NUMBER_FORMAT, format!("For input string: \"{text}\""))
    }

    /// `IOException`.
    pub(crate) fn io(error: impl fmt::Display) -> JavaException {
        JavaException::new("java.io.IOException", error.to_string())
    }

    /// The `ExecutionException` of a failed call of the admin client.
    pub(crate) fn execution(error: impl Into<JavaException>) -> JavaException {
        error.into().in_execution_exception()
    }

    /// The exception of an error code, with the broker's message unless that is empty.
    pub(crate) fn from_code(code: ErrorCode, detail: &str) -> JavaException {
        let message = if detail.is_empty() { exceptions::message(code) } else { detail };
        JavaException::new(exceptions::class(code), message)
    }

    /// Wraps this exception as `new RuntimeException(e)` does: it becomes the cause and the message.
    pub(crate) fn wrapped_in(self, class: &str) -> JavaException {
        JavaException { cause: Some(Box::new(self.clone())), ..JavaException::new(class, self.to_string()) }
    }

    /// Wraps this exception as `KafkaFuture.get` does.
    pub(crate) fn in_execution_exception(self) -> JavaException {
        self.wrapped_in("java.util.concurrent.ExecutionException")
    }

    /// `getMessage()` as Java prints it.
    pub fn text(&self) -> &str {
        self.message.as_deref().unwrap_or("null")
    }

    /// `Utils.stackTrace` without the frames: the exception, its suppressed exceptions and its causes.
    pub(crate) fn trace(&self) -> String {
        let mut text = self.to_string();
        for suppressed in &self.suppressed {
            text.push_str(&format!("\n\tSuppressed: {}", suppressed.trace().replace('\n', "\n\t")));
        }
        if let Some(cause) = &self.cause {
            text.push_str(&format!("\nCaused by: {}", cause.trace()));
        }
        text
    }

    /// `printStackTrace`.
    pub(crate) fn print_trace(&self) {
        print_error(self.trace());
    }

    /// Prints the message and the trace to standard error, as most of Kafka's tools do, and returns the exit code.
    pub(crate) fn report(&self) -> u8 {
        print_error(self.text());
        print_error(self.trace());
        1
    }

    /// Wraps this exception as a tool does that rethrows a future's `ExecutionException` unchecked.
    pub(crate) fn in_runtime_exception(self) -> JavaException {
        self.in_execution_exception().wrapped_in("java.lang.RuntimeException")
    }

    /// Prints the exception as the JVM prints an uncaught one; the exit code is 1.
    pub(crate) fn report_uncaught(&self) -> u8 {
        print_error(format!("Exception in thread \"main\" {}", self.trace()));
        1
    }
}

impl fmt::Display for JavaException {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.message {
            Some(message) => write!(f, "{}: {message}", self.class),
            None => f.write_str(&self.class),
        }
    }
}

impl From<andiron_java::base64::InvalidBase64> for JavaException {
    fn from(error: andiron_java::base64::InvalidBase64) -> JavaException {
        JavaException::illegal_argument(error.to_string())
    }
}

impl From<andiron_java::date::IllegalPatternCharacter> for JavaException {
    fn from(error: andiron_java::date::IllegalPatternCharacter) -> JavaException {
        JavaException::illegal_argument(error.to_string())
    }
}

impl From<JavaException> for ToolExit {
    fn from(exception: JavaException) -> ToolExit {
        ToolExit::Exception(exception)
    }
}

impl From<(ErrorCode, String)> for JavaException {
    fn from((code, detail): (ErrorCode, String)) -> JavaException {
        JavaException::from_code(code, &detail)
    }
}

impl From<AdminError> for JavaException {
    fn from(error: AdminError) -> JavaException {
        match error {
            AdminError::Refused { code, detail } => {
                JavaException::from_code(code, detail.strip_prefix(": ").unwrap_or(&detail))
            }
            AdminError::Metadata(error) => error.into(),
            AdminError::TimedOut { call, .. } => {
                JavaException::new(TIMEOUT, format!("Timed out waiting for a node assignment. Call: {call}"))
            }
            AdminError::Unsupported { call } => JavaException::new(
                "org.apache.kafka.common.errors.UnsupportedVersionException",
                format!("The node does not support {}", call.to_ascii_uppercase()),
            ),
            AdminError::Protocol(message) => JavaException::new("org.apache.kafka.common.KafkaException", message),
        }
    }
}

impl From<MetadataError> for JavaException {
    fn from(error: MetadataError) -> JavaException {
        match error {
            MetadataError::UnknownTopic { .. } => JavaException::from_code(ErrorCode::UnknownTopicOrPartition, ""),
            MetadataError::InvalidTopic { .. } => JavaException::from_code(ErrorCode::InvalidTopicException, ""),
            MetadataError::Refused { code, .. } => JavaException::from_code(code, ""),
            MetadataError::TimedOut { .. } => {
                JavaException::new(TIMEOUT, "Timed out waiting for a node assignment. Call: describeTopics")
            }
            // As in Java, the TLS error is the cause.
            MetadataError::Authentication(AuthenticationError::Ssl(cause)) => JavaException {
                cause: Some(Box::new(JavaException::new("javax.net.ssl.SSLHandshakeException", cause.as_str()))),
                ..JavaException::new(AuthenticationError::Ssl(cause).class(), "SSL handshake failed")
            },
            MetadataError::Authentication(error) => JavaException::new(error.class(), error.to_string()),
            MetadataError::InvalidPattern { .. } | MetadataError::Protocol(_) => {
                JavaException::new("org.apache.kafka.common.KafkaException", error.to_string())
            }
        }
    }
}

impl From<ListOffsetsError> for JavaException {
    fn from(error: ListOffsetsError) -> JavaException {
        match error {
            ListOffsetsError::Metadata(error) => error.into(),
            ListOffsetsError::Refused { code, .. } => JavaException::from_code(code, ""),
            ListOffsetsError::TimedOut { .. } => {
                JavaException::new(TIMEOUT, "Timed out waiting for a node assignment. Call: listOffsets")
            }
            ListOffsetsError::Protocol(message) => {
                JavaException::new("org.apache.kafka.common.KafkaException", message)
            }
        }
    }
}

impl From<ConfigError> for JavaException {
    fn from(error: ConfigError) -> JavaException {
        JavaException::new("org.apache.kafka.common.config.ConfigException", error.to_string())
    }
}

macro_rules! exits_with {
    ($($error:ty),*) => {
        $(impl From<$error> for ToolExit {
            fn from(error: $error) -> ToolExit {
                ToolExit::Exception(error.into())
            }
        })*
    };
}

exits_with!(AdminError, MetadataError, ListOffsetsError, ConfigError, (ErrorCode, String));
