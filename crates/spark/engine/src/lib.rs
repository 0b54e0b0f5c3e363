//! The top layer of the engine: sessions, commands and streaming queries. It puts the resolver and the connectors
//! together, and is the only layer that the server sees.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests prepare and inspect files"))]

mod command;
mod connectors;
mod explain;
#[cfg(test)]
mod golden;
pub mod ipc;
pub mod observed;
mod panics;
pub mod query;
mod query_manager;
pub mod result_text;
mod session;
#[cfg(test)]
mod tests;

pub use andiron_catalog::restriction;
pub use andiron_catalog::tables::make_entries_private;
pub use andiron_distributed as distributed;
pub use andiron_execution::physical::observe::Observations;
pub use andiron_execution::resolved::{BatchStream, OutputColumn, Resolved, StreamingSource};
pub use andiron_values::{Exception, Options, SparkError, conf, settings};
pub use command::CommandOutcome;
pub use explain::ExplainMode;
pub use panics::without_panic;
pub use session::{Engine, EngineOptions, Execution, Session};
