//! A node's metrics.

mod exposition;

pub use exposition::{Exposition, Family, Labels};
