//! Deterministic simulation: a manually advanced clock, a disk that loses unsynced data in a crash, and a whole cluster
//! with its clients in one thread. The same seed gives the same run.

pub mod choices;
pub mod clock;
#[cfg(feature = "cluster")]
pub mod cluster;
pub mod disk;
mod random;
#[cfg(feature = "cluster")]
pub mod wire;

pub use choices::{Choices, bytes_of};
pub use clock::SimClock;
pub use disk::{Loss, Operation, SimDisk, Tally};
pub use random::Random;
