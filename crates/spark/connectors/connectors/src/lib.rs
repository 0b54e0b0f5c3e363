//! The `Connector` trait, the connectors to files, access to Kafka, and the files of checkpoints.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests prepare and inspect files"))]

pub mod checkpoint;
pub mod connector;
pub mod formats;
pub mod kafka_access;
pub mod latest_per_key;
pub mod widening;
