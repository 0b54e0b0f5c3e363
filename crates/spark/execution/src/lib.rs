//! Runs logical plans on DataFusion with Spark's semantics: optimizer rules, physical operators and the memory pool.

pub mod context;
pub mod memory;
pub mod optimizer;
pub mod physical;
pub mod table_scan;
pub mod workarounds;

// Transitional: keeps `crate::` paths to lower layers working.
#[allow(unused_imports)]
use andiron_codecs::{avro, columns, csv, input, json, json_schema, parse_mode, protobuf, records, registry, search};
#[allow(unused_imports)]
use andiron_functions::{aggregates, python, result_limit, scalar as functions, scalar};
#[allow(unused_imports)]
use andiron_values::{
    Exception, Options, SparkError, conf, datetime, error, keys, limits, number, options, print, seeded, types,
};
