//! The connectors to files and Kafka, and the connectors `rate`, `socket` and `noop`.

pub mod files;
pub mod kafka;
pub mod noop;
pub mod python;
pub mod rate;
pub mod socket;
