//! Runs logical plans on DataFusion with Spark's semantics: optimizer rules, physical operators and the memory pool.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests prepare and inspect files"))]

pub mod cached;
pub mod cluster;
pub mod codec;
pub mod column_ids;
pub mod context;
pub mod exact_filters;
pub mod file_property;
pub mod memory;
pub mod once;
pub mod operator;
pub mod optimizer;
pub mod physical;
pub mod plans;
pub mod resolved;
pub mod show;
pub mod small_input;
pub mod streaming;
pub mod table_scan;
pub mod workarounds;

pub use resolved::{Resolved, StreamingSource};
