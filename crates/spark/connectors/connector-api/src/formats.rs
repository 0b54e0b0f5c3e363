//! The connectors `rate`, `socket` and `noop`, and data sources in Python.

pub mod noop;
pub mod python;
pub mod rate;
pub mod socket;
