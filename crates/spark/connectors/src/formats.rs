//! The connectors to files and Kafka, and the connectors `rate` and `noop`.

pub mod files;
pub mod kafka;
pub mod noop;
pub mod python;
pub mod rate;
