//! The registry's errors, with Confluent's codes and messages.

use crate::subject::Subject;

/// The reason why a request failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RegistryError {
    /// The request body is malformed.
    #[error("{0}")]
    BadRequest(String),
    /// Credentials are missing or invalid.
    #[error("Unauthorized")]
    Unauthorized,
    /// The user has none of the permitted roles.
    #[error("Forbidden")]
    Forbidden,
    #[error("HTTP 404 Not Found")]
    NotFound,
    #[error("HTTP 405 Method Not Allowed")]
    MethodNotAllowed,
    /// The `Accept` header allows none of the registry's media types.
    #[error("HTTP 406 Not Acceptable")]
    NotAcceptable,
    #[error("HTTP 415 Unsupported Media Type")]
    UnsupportedMediaType,
    /// The subject has no versions.
    #[error("Subject '{0}' not found.")]
    SubjectNotFound(String),
    /// The subject exists, but not this version.
    #[error("Version {0} not found.")]
    VersionNotFound(i32),
    /// A lookup found no version with the schema.
    #[error("Schema not found")]
    SchemaNotFound,
    /// No schema has this id or guid.
    #[error("Schema {0} not found")]
    IdNotFound(String),
    /// The subject is already soft-deleted.
    #[error("Subject '{0}' was soft deleted.Set permanent=true to delete permanently")]
    SubjectSoftDeleted(String),
    /// The subject must be soft-deleted first.
    #[error("Subject '{0}' was not deleted first before being permanently deleted")]
    SubjectNotSoftDeleted(String),
    /// The version is already soft-deleted.
    #[error("Subject '{0}' Version {1} was soft deleted.Set permanent=true to delete permanently")]
    VersionSoftDeleted(String, i32),
    /// The version must be soft-deleted first.
    #[error("Subject '{0}' Version {1} was not deleted first before being permanently deleted")]
    VersionNotSoftDeleted(String, i32),
    #[error("Subject '{0}' does not have subject-level compatibility configured")]
    NoSubjectConfig(String),
    #[error("Subject '{0}' does not have subject-level mode configured")]
    NoSubjectMode(String),
    /// The schema violates the compatibility level.
    #[error("Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{}]", .details.join(", "))]
    Incompatible { subject: String, details: Vec<String> },
    #[error("{0}")]
    InvalidSchema(String),
    #[error(
        "The specified version '{0}' is not a valid version id. Allowed values are between [1, 2^31-1] and the string \"latest\""
    )]
    InvalidVersion(String),
    #[error(
        "Invalid compatibility level. Valid values are none, backward, forward, full, backward_transitive, forward_transitive, and full_transitive"
    )]
    InvalidCompatibility,
    /// A config value that Andiron does not support.
    #[error("{0}")]
    UnsupportedSetting(String),
    #[error("Invalid mode. Valid values are READWRITE, READONLY, IMPORT and FORWARD.")]
    InvalidMode,
    /// `FORWARD` is valid only as the global mode.
    #[error("Forward mode only supported on global level")]
    ForwardModeOfSubject,
    /// The mode or the existing schemas forbid the operation.
    #[error("{0}")]
    NotPermitted(String),
    /// Other schemas reference the version.
    #[error("One or more references exist to the schema {{magic=1,keytype=SCHEMA,subject={0},version={1}}}.")]
    ReferenceExists(String, i32),
    #[error("The specified subject '{0}' is not a valid.")]
    InvalidSubject(String),
    /// The schema would not fit into a record.
    #[error("Register operation failed because schema is too large")]
    SchemaTooLarge,
    #[error("{0}")]
    InvalidRuleSet(String),
    /// The context still has subjects.
    #[error("The specified context '{0}' is not empty.")]
    ContextNotEmpty(String),
    /// `_schemas` cannot be read or written.
    #[error("{0}")]
    Store(String),
    /// The write to `_schemas` timed out. The change may have taken effect.
    #[error("{0}")]
    Timeout(String),
    /// Another broker leads `_schemas`.
    #[error("{0}")]
    UnknownLeader(String),
}

impl RegistryError {
    /// The error for a write that the subject's mode forbids.
    pub(crate) fn mode(subject: &str, mode: &str) -> Self {
        let context = Subject::parse(subject).prefix();
        RegistryError::NotPermitted(format!("Subject {subject} in context {context} is {mode}"))
    }

    /// Confluent's `error_code`.
    pub fn code(&self) -> u32 {
        use RegistryError::*;
        match self {
            BadRequest(_) => 400,
            Unauthorized => 401,
            Forbidden => 403,
            NotFound => 404,
            MethodNotAllowed => 405,
            NotAcceptable => 406,
            UnsupportedMediaType => 415,
            SubjectNotFound(_) => 40401,
            VersionNotFound(_) => 40402,
            SchemaNotFound | IdNotFound(_) => 40403,
            SubjectSoftDeleted(_) => 40404,
            SubjectNotSoftDeleted(_) => 40405,
            VersionSoftDeleted(..) => 40406,
            VersionNotSoftDeleted(..) => 40407,
            NoSubjectConfig(_) => 40408,
            NoSubjectMode(_) => 40409,
            Incompatible { .. } => 40901,
            InvalidSchema(_) => 42201,
            InvalidVersion(_) => 42202,
            InvalidCompatibility | UnsupportedSetting(_) => 42203,
            InvalidMode | ForwardModeOfSubject => 42204,
            NotPermitted(_) => 42205,
            ReferenceExists(..) => 42206,
            InvalidSubject(_) => 42208,
            SchemaTooLarge => 42209,
            InvalidRuleSet(_) => 42210,
            ContextNotEmpty(_) => 42211,
            Store(_) => 50001,
            Timeout(_) => 50002,
            UnknownLeader(_) => 50004,
        }
    }

    /// The status of the HTTP response: the code's first three digits.
    pub fn status(&self) -> u16 {
        let code = self.code();
        u16::try_from(if code >= 1000 { code / 100 } else { code }).unwrap_or(500)
    }
}
