//! Spark's scalar, aggregate and Python functions over Arrow arrays. The resolver chooses them and checks their
//! arguments.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests prepare and inspect files"))]

pub mod aggregates;
pub mod call_codec;
pub mod python;
pub mod result_limit;
pub mod scalar;
