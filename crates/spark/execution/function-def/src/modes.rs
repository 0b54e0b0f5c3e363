//! How a call treats invalid values.

use andiron_values::datetime::Zone;
use serde::{Deserialize, Serialize};

/// The handling of overflow and division by zero; Spark's `EvalMode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Mode {
    /// Integer overflow wraps around; other failures give null.
    Legacy,
    /// Failures are errors.
    Ansi,
    /// Failures give null, as in `try_add`.
    Try,
}

impl Mode {
    /// The mode of `function` in a session with or without ANSI mode.
    pub fn of(function: &str, ansi: bool) -> Self {
        match ansi {
            _ if function.starts_with("try_") => Self::Try,
            true => Self::Ansi,
            false => Self::Legacy,
        }
    }
}

/// How a cast behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CastRules {
    /// Whether an invalid cast is an error.
    pub ansi: bool,
    /// The session time zone.
    pub zone: Zone,
}
