//! Simulated dependencies: a manually advanced clock, and a disk that loses unsynced data in a crash. With the same
//! seed everything happens again in the same way. And choices read off bytes, of which arbitrary scenarios are made.

pub mod choices;
pub mod clock;
pub mod disk;

pub use choices::{Choices, bytes_of};
pub use clock::SimClock;
pub use disk::{Loss, Operation, SimDisk, Tally};
