//! Reads the dead letters that have not been replayed, and sends them back, for `andiron dead-letters` and the console.

mod destination;
mod limits;
mod pending;
mod replay;

pub use destination::{Obstacle, Remedy};
pub use pending::{Pending, Selection, group};
pub use replay::{Budget, Caller, Replay, Report, transactional_id};
