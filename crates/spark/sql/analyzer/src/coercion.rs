//! Spark's rules for types: the common type of two, the implicit casts of arguments, and the types of results.

mod arguments;
mod common;
mod decimals;
mod errors;
mod nested;

pub use arguments::{TIMESTAMP_NTZ, implicit_type, result_type};
pub use common::{Coercion, has_exact_common_type, tightest};
pub use decimals::{decimal_for, decimal_type, rounded_type};
pub use errors::{check_arity, check_ordered, operand_mismatch};
pub use nested::{deeply_nullable, same_shape};
