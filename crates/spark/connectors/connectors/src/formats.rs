//! The connectors to files, and the connectors `rate`, `socket` and `noop`.

pub mod files;
pub mod noop;
pub mod python;
pub mod rate;
pub mod socket;
