//! Streams partitions, or the sorted groups in them, through a Python function.

mod buckets;
mod groups;
mod map;

pub use groups::{Batches, in_groups};
pub use map::{Call, PythonMapExec};
