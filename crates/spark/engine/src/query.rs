//! Streaming queries: the driver that does what the micro-batch machine says, and what clients ask and tell a query.
//!
//! Nothing here decides when to write a checkpoint or how far a batch reads: that is `andiron-streaming`'s. Nothing there
//! knows of files, plans or tasks: that is here.

mod driver;
mod progress;
mod sink;
mod start;

pub use crate::query_manager::{EventStream, ListenerBus, QueryFailure, QueryManager, StreamingQuery};
pub use start::{Started, start};

#[cfg(test)]
mod tests;
