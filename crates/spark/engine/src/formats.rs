//! The connectors to files, Delta tables and Kafka, and the connectors `rate` and `noop`.

pub mod delta;
pub mod files;
pub mod kafka;
pub mod noop;
pub mod rate;
