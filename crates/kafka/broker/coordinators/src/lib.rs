//! The state machines that run on the partitions of internal topics: group and transaction coordinators, and the schema
//! registry.

pub mod auto_topics;
mod coordinators;
pub mod groups;
mod limits;
pub mod loader;
mod machine_runtime;
mod producer_ids;
pub mod registry;
pub mod transactions;

pub use coordinators::Coordinators;
