//! The top layer of the engine: sessions, commands and streaming queries. It puts the resolver and the connectors
//! together, and is the only layer that the server sees.

mod command;
mod connectors;
#[cfg(test)]
mod golden;
pub mod ipc;
pub mod query;
mod query_manager;
mod session;
#[cfg(test)]
mod tests;

pub use andiron_execution::resolved::{BatchStream, OutputColumn, Resolved, StreamingSource};
pub use andiron_resolver::show::ExplainMode;
pub use andiron_values::{Exception, Options, SparkError, conf};
pub use command::CommandOutcome;
pub use session::{Engine, EngineOptions, Execution, Session};

// Transitional: keeps `crate::` paths to lower layers working.
#[allow(unused_imports)]
use andiron_codecs::{
    avro, columns, csv, input, json, json_schema, kernel, parse_mode, protobuf, records, registry, search,
};
#[allow(unused_imports)]
use andiron_connectors::{checkpoint, connector, formats, kafka_access};
#[allow(unused_imports)]
use andiron_execution::{column_ids, context, memory, optimizer, physical, resolved, table_scan, workarounds};
#[allow(unused_imports)]
use andiron_functions::{aggregates, call_codec, python, result_limit, scalar as functions, scalar};
#[allow(unused_imports)]
use andiron_resolver::{PlanRunner, ResolverSession, bindings, catalog, create_view, metastore, resolve, show};
#[allow(unused_imports)]
use andiron_values::{datetime, error, keys, limits, number, options, print, seeded, types};
