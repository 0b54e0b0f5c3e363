//! The `Connector` trait, the connectors to files and Kafka, and the files of checkpoints.

pub mod checkpoint;
pub mod connector;
pub mod formats;
pub mod kafka_access;

// Transitional: keeps `crate::` paths to lower layers working.
#[allow(unused_imports)]
use andiron_codecs::{
    avro, columns, csv, input, json, json_schema, kernel, parse_mode, protobuf, records, registry, search,
};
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
type Session = dyn connector::ConnectorSession;
