//! Why a request about jobs has failed.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "camelCase")]
pub enum JobError {
    #[error("there is no job named {0}")]
    NotFound(String),
    /// The request is wrong in itself.
    #[error("{0}")]
    Invalid(String),
    /// The job's state or kind does not allow it.
    #[error("{0}")]
    Conflict(String),
    /// The job belongs to another token.
    #[error("{0}")]
    Forbidden(String),
    /// A version could not start, or a rewind is not possible.
    #[error("{0}")]
    Failed(String),
    /// The coordinator did not answer. The request may have taken effect.
    #[error("the coordinator of jobs is not available: {0}")]
    Unavailable(String),
}
