//! Converts between Arrow columns and JSON, CSV, Avro and Protobuf, for functions and for files.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests prepare and inspect files"))]

pub mod avro;
pub mod columns;
pub mod csv;
pub mod debezium;
pub mod failures;
pub mod file_errors;
#[cfg(test)]
mod fuzz;
pub mod input;
pub mod json;
pub mod json_schema;
pub mod kernel;
pub mod lossless;
mod map_keys;
pub mod options;
pub mod parquet_footer;
pub mod parquet_keys;
pub mod parse_mode;
pub mod protobuf;
pub mod records;
pub mod registry;
pub mod result_text;
mod scalar_builder;
pub mod search;
#[cfg(test)]
mod testing;
