//! Spark's scalar, aggregate and Python functions over Arrow arrays. The resolver chooses them and checks their
//! arguments.

pub mod aggregates;
pub mod call_codec;
pub mod python;
pub mod result_limit;
pub mod scalar;

// Transitional: keeps `crate::` paths to lower layers working.
#[allow(unused_imports)]
use self::scalar as functions;
#[allow(unused_imports)]
use andiron_codecs::{
    avro, columns, csv, input, json, json_schema, kernel, parse_mode, protobuf, records, registry, search,
};
#[allow(unused_imports)]
use andiron_values::{
    Exception, Options, SparkError, conf, datetime, error, keys, limits, number, options, print, seeded, types,
};
