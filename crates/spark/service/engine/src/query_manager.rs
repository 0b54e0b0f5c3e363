//! The streaming queries of a session as its client sees them: handles, status and listeners.

mod handle;
mod listeners;
mod manager;

pub use handle::{Descriptions, QueryFailure, StreamingQuery};
pub use listeners::{EventStream, ListenerBus};
pub use manager::QueryManager;
