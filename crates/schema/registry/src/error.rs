//! Why the registry refuses a request: Confluent's error codes and texts.

use crate::subject::Subject;

/// A refusal.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RegistryError {
    /// The body is not what the endpoint takes.
    #[error("{0}")]
    BadRequest(String),
    /// No endpoint has this path.
    #[error("HTTP 404 Not Found")]
    NotFound,
    /// The endpoint has no such method.
    #[error("HTTP 405 Method Not Allowed")]
    MethodNotAllowed,
    /// The client takes none of the media types that are written.
    #[error("HTTP 406 Not Acceptable")]
    NotAcceptable,
    /// The body has a media type that is not read.
    #[error("HTTP 415 Unsupported Media Type")]
    UnsupportedMediaType,
    /// It has no versions.
    #[error("Subject '{0}' not found.")]
    SubjectNotFound(String),
    /// The subject has other versions.
    #[error("Version {0} not found.")]
    VersionNotFound(i32),
    /// No subject has the schema, or no version of this subject.
    #[error("Schema not found")]
    SchemaNotFound,
    /// No schema has this id or guid.
    #[error("Schema {0} not found")]
    IdNotFound(String),
    /// It is deleted already.
    #[error("Subject '{0}' was soft deleted.Set permanent=true to delete permanently")]
    SubjectSoftDeleted(String),
    /// It is to be deleted without `permanent` first.
    #[error("Subject '{0}' was not deleted first before being permanently deleted")]
    SubjectNotSoftDeleted(String),
    /// As `SubjectSoftDeleted`.
    #[error("Subject '{0}' Version {1} was soft deleted.Set permanent=true to delete permanently")]
    VersionSoftDeleted(String, i32),
    /// As `SubjectNotSoftDeleted`.
    #[error("Subject '{0}' Version {1} was not deleted first before being permanently deleted")]
    VersionNotSoftDeleted(String, i32),
    /// The settings of the whole registry apply.
    #[error("Subject '{0}' does not have subject-level compatibility configured")]
    NoSubjectConfig(String),
    /// The mode of the whole registry applies.
    #[error("Subject '{0}' does not have subject-level mode configured")]
    NoSubjectMode(String),
    /// Data of one schema cannot be read by the other.
    #[error("Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{}]", .details.join(", "))]
    Incompatible {
        /// Whose versions were compared.
        subject: String,
        /// What was found.
        details: Vec<String>,
    },
    /// The text is no schema.
    #[error("{0}")]
    InvalidSchema(String),
    /// Not a number from 1 on.
    #[error(
        "The specified version '{0}' is not a valid version id. Allowed values are between [1, 2^31-1] and the string \"latest\""
    )]
    InvalidVersion(String),
    /// An unknown word.
    #[error(
        "Invalid compatibility level. Valid values are none, backward, forward, full, backward_transitive, forward_transitive, and full_transitive"
    )]
    InvalidCompatibility,
    /// A setting that this registry does not have.
    #[error("{0}")]
    UnsupportedSetting(String),
    /// An unknown word.
    #[error("Invalid mode. Valid values are READWRITE, READONLY, IMPORT and FORWARD.")]
    InvalidMode,
    /// Only the whole registry can be in this mode.
    #[error("Forward mode only supported on global level")]
    ForwardModeOfSubject,
    /// The mode forbids it, or what is registered already.
    #[error("{0}")]
    NotPermitted(String),
    /// Other schemas need it.
    #[error("One or more references exist to the schema {{magic=1,keytype=SCHEMA,subject={0},version={1}}}.")]
    ReferenceExists(String, i32),
    /// Not a name for a subject.
    #[error("The specified subject '{0}' is not a valid.")]
    InvalidSubject(String),
    /// It would not fit into a record.
    #[error("Register operation failed because schema is too large")]
    SchemaTooLarge,
    /// A rule lacks something.
    #[error("{0}")]
    InvalidRuleSet(String),
    /// Its subjects are to be deleted first.
    #[error("The specified context '{0}' is not empty.")]
    ContextNotEmpty(String),
    /// `_schemas` cannot be read or written.
    #[error("{0}")]
    Store(String),
    /// `_schemas` did not answer in time: what was asked for may have happened.
    #[error("{0}")]
    Timeout(String),
    /// Another broker leads `_schemas`.
    #[error("{0}")]
    UnknownLeader(String),
}

impl RegistryError {
    /// What refuses a write to this subject.
    pub(crate) fn mode(subject: &str, mode: &str) -> Self {
        let context = Subject::parse(subject).prefix();
        RegistryError::NotPermitted(format!("Subject {subject} in context {context} is {mode}"))
    }

    /// Confluent's code.
    pub fn code(&self) -> u32 {
        use RegistryError::*;
        match self {
            BadRequest(_) => 400,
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
