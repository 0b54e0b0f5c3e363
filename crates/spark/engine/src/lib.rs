//! The engine: Spark's unresolved plans become DataFusion plans here and are run. It does not know how a plan reached it
//! (protobuf or SQL text is `andiron-plan`'s matter) nor how records reach it (Kafka is asked through a small trait).

mod aggregates;
mod bindings;
pub mod catalog;
mod catalog_command;
mod codec;
mod command;
pub mod conf;
mod context;
mod databases;
pub mod datetime;
mod durable;
pub mod engine;
pub mod error;
pub mod formats;
pub mod functions;
#[cfg(test)]
mod golden;
pub mod ipc;
pub mod json;
mod keys;
pub mod limits;
pub mod memory;
mod number;
mod optimizer;
pub mod options;
mod physical;
pub mod python;
pub mod query;
pub mod resolve;
pub mod resolved;
#[cfg(test)]
mod seeded;
pub mod session;
pub mod show;
pub mod sink;
pub mod source;
mod table_command;
mod table_scan;
pub mod tables;
pub mod types;
pub mod views;

pub use engine::{Engine, EngineOptions};
pub use error::{Exception, SparkError};
pub use options::Options;
pub use resolved::{BatchStream, OutputColumn, Resolved, StreamingSource};
pub use session::{CommandOutcome, Execution, ExplainMode, Session};
