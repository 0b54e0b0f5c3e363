//! Runs logical plans on DataFusion with Spark's semantics: optimizer rules, physical operators and the memory pool.

pub mod column_ids;
pub mod context;
pub mod memory;
pub mod optimizer;
pub mod physical;
pub mod resolved;
pub mod table_scan;
pub mod workarounds;

pub use resolved::{Resolved, StreamingSource};
