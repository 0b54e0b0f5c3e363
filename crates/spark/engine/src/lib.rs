//! The engine: Spark's unresolved plans become DataFusion plans here and are run. It does not know how a plan reached it
//! (protobuf or SQL text is `andiron-plan`'s matter) nor how records reach it (Kafka is asked through a small trait).

mod bindings;
pub mod catalog;
mod catalog_command;
mod checkpoint;
mod command;
pub mod connector;
mod connectors;
mod databases;
pub mod engine;
pub mod formats;
#[cfg(test)]
mod golden;
pub mod ipc;
pub mod query;
pub mod resolve;
pub mod resolved;
pub mod session;
pub mod show;
mod sink;
mod store;
mod table_command;
pub mod tables;
#[cfg(test)]
mod tests;
pub mod views;

pub use andiron_values::{Exception, Options, SparkError, conf};
pub use engine::{Engine, EngineOptions};
pub use resolved::{BatchStream, OutputColumn, Resolved, StreamingSource};
pub use session::{CommandOutcome, Execution, ExplainMode, Session};

// Transitional: keeps `crate::` paths to lower layers working.
#[allow(unused_imports)]
use andiron_codecs::{avro, columns, csv, input, json, json_schema, parse_mode, protobuf, records, registry, search};
#[allow(unused_imports)]
use andiron_execution::{context, memory, optimizer, physical, table_scan};
#[allow(unused_imports)]
use andiron_functions::{aggregates, python, result_limit, scalar as functions, scalar};
#[allow(unused_imports)]
use andiron_values::{datetime, error, keys, limits, number, options, print, seeded, types};
