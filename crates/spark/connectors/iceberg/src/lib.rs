//! The connector `iceberg`: reads and writes in batches and streams, DML, DDL and procedures.
#![allow(dead_code, unused)]

mod alter;
mod compaction;
mod create;
mod details;
mod dml;
mod files;
mod metadata_tables;
mod procedures;
mod reference;
mod scan;
mod sink;
mod source;
mod types;
mod write;
