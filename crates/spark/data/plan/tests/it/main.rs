//! The parser against the recorded answers of Spark's, and against damaged and very large texts: docs/development/sql.md.
#![allow(clippy::unwrap_used, clippy::panic)]
#![expect(clippy::disallowed_methods, reason = "reads and rewrites test data")]

mod damaged_texts;
mod equal_plans;
#[cfg(target_os = "linux")]
mod large_texts;
mod random_statements;
