//! Turns Spark's unresolved plans into DataFusion plans: names, types, functions, tables and views.

pub mod bindings;
pub mod catalog;
mod connector_session;
pub mod create_view;
pub mod metastore;
pub mod resolve;
mod session;
pub mod show;

pub use session::{PlanRunner, ResolverSession};

// Transitional: keeps `crate::` paths to lower layers working.
#[allow(unused_imports)]
use self::session::ResolverSession as Session;
#[allow(unused_imports)]
use andiron_codecs::{
    avro, columns, csv, input, json, json_schema, kernel, parse_mode, protobuf, records, registry, search,
};
#[allow(unused_imports)]
use andiron_connectors::{checkpoint, connector, formats, kafka_access};
#[allow(unused_imports)]
use andiron_execution::{
    Resolved, StreamingSource, column_ids, context, memory, optimizer, physical, resolved, table_scan, workarounds,
};
#[allow(unused_imports)]
use andiron_functions::{aggregates, call_codec, python, result_limit, scalar as functions, scalar};
#[allow(unused_imports)]
use andiron_values::{
    Exception, Options, SparkError, conf, datetime, error, keys, limits, number, options, print, seeded, types,
};
