//! The state machines that run on the partitions of internal topics: group, transaction and share coordinators, the schema
//! registry, and the coordinator of jobs.

pub mod auto_topics;
mod coordinators;
pub mod dead_letters;
pub mod forwarded;
pub mod groups;
pub mod jobs;
mod limits;
pub mod loader;
mod machine_runtime;
mod producer_ids;
pub mod registry;
pub mod share_delivery;
pub mod share_state;
pub mod streams_topics;
pub mod transactions;

pub use coordinators::Coordinators;
