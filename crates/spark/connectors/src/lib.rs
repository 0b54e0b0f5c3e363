//! The `Connector` trait, the connectors to files and Kafka, and the files of checkpoints.

pub mod checkpoint;
pub mod connector;
pub mod formats;
pub mod kafka_access;
