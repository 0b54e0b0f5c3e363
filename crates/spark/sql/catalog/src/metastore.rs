//! Databases, tables and views by name. The permanent ones are files in the warehouse directory, or entries in Glue.

pub mod catalogs;
pub mod databases;
pub mod ddl;
mod entry;
pub mod external;
pub mod folders;
pub mod functions;
pub mod glue;
pub mod namespaces;
pub mod partitions;
pub mod plugins;
mod renames;
pub mod tables;
pub mod views;
mod warehouse;
