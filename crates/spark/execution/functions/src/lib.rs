//! Spark's scalar and aggregate functions over Arrow arrays. The analyzer chooses them and checks their arguments.

pub mod aggregates;
pub mod scalar;
mod sketches;
pub mod variant;
pub mod xml;

pub use andiron_function_def::result_limit;
