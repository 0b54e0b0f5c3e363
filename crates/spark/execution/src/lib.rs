//! Runs logical plans on DataFusion with Spark's semantics: optimizer rules, physical operators and the memory pool.

pub mod column_ids;
pub mod context;
pub mod memory;
pub mod optimizer;
pub mod physical;
pub mod resolved;
pub mod table_scan;
pub mod workarounds;

pub use resolved::{Resolved, StreamingSource};

// Transitional: keeps `crate::` paths to lower layers working.
#[allow(unused_imports)]
use andiron_codecs::{
    avro, columns, csv, input, json, json_schema, kernel, parse_mode, protobuf, records, registry, search,
};
#[allow(unused_imports)]
use andiron_functions::{aggregates, call_codec, python, result_limit, scalar as functions, scalar};
#[allow(unused_imports)]
use andiron_values::{
    Exception, Options, SparkError, conf, datetime, error, keys, limits, number, options, print, seeded, types,
};
