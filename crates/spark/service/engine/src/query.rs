//! Streaming queries: how they start, and the driver that executes the actions of the micro-batch state machine.
//!
//! `andiron-streaming` decides when to write a checkpoint and how far a batch reads. This module supplies the files,
//! plans and tasks.

#[cfg(feature = "tested")]
mod crash;
mod driver;
mod earlier_names;
mod evolution;
mod progress;
mod recomputed;
mod registration;
mod side_output;
mod sink;
mod stale;
mod start;
mod supported;

pub use crate::query_manager::{EventStream, ListenerBus, QueryFailure, QueryManager, StreamingQuery};
#[cfg(feature = "tested")]
pub use crash::run_until_crash;
pub use recomputed::{Refresh, reads_of_once, recomputed};
pub use side_output::SideOutput;
pub use start::{Started, check_rows, start, start_resolved, start_with_side_output};
pub use supported::is_whole_aggregate;
