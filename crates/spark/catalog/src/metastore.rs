//! Databases, tables and views by name. The permanent ones are files in the warehouse directory.

pub mod databases;
pub mod namespaces;
pub mod tables;
pub mod views;
