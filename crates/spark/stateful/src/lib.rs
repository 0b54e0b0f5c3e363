//! The operators of a streaming query that keep state between micro-batches, and how a batch runs through them.

mod accumulators;
mod aggregate;
mod deduplicate;
mod join;
mod limit;
mod operator;
mod pruning;
mod query;
mod resources;
mod session;
mod stages;

pub use query::{BatchSummary, StatefulQuery};
