//! The output modes of a streaming query.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Which rows of the result a micro-batch gives to the sink.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutputMode {
    /// The new rows, which will not change again.
    #[default]
    Append,
    /// The rows that are new or have changed.
    Update,
    /// All rows.
    Complete,
}

impl OutputMode {
    /// The mode of this name, in any letter case. The empty name selects the default.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "" | "append" => Some(Self::Append),
            "update" => Some(Self::Update),
            "complete" => Some(Self::Complete),
            _ => None,
        }
    }

    /// The name in lower case.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Append => "append",
            Self::Update => "update",
            Self::Complete => "complete",
        }
    }
}

/// The capitalized name, as in most of Spark's messages.
impl fmt::Display for OutputMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
