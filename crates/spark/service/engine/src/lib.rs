//! The top layer of the engine: sessions, commands and streaming queries. It puts the resolver and the connectors
//! together, and is the only layer that the server sees.

mod command;
mod connectors;
mod explain;
pub mod hooks;
pub mod ipc;
pub mod job;
mod memory_queue;
pub mod observed;
mod panics;
pub mod query;
mod query_manager;
mod session;

pub use andiron_analyzer::names::pretty;
pub use andiron_catalog::tables::make_entries_private;
pub use andiron_distributed as distributed;
pub use andiron_planner::observe::Observations;
pub use andiron_planner::resolved::{BatchStream, OutputColumn, Resolved, StreamingSource};
pub use andiron_values::limits::QUERY_STACK_BYTES;
pub use andiron_values::{Exception, Options, SparkError, conf, options, settings};
pub use command::CommandOutcome;
pub use explain::ExplainMode;
pub use panics::without_panic;
pub use session::{Engine, EngineOptions, Execution, NewQuery, PipelineRunner, Recording, Session, StartHook};
