//! A function call that carries its parameters, such as a schema.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::datatypes::DataType;

use crate::SparkError;

/// What one call does.
pub trait Job: Send + Sync {
    /// The function's name.
    fn name(&self) -> &'static str;

    /// What tells it from other calls of the function.
    fn key(&self) -> &str;

    /// The values for so many rows.
    fn run(&self, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SparkError>;

    /// The same for some fields of its struct only, and the type that this has.
    fn with_fields(&self, _wanted: &dyn Fn(&str) -> bool) -> Option<(Arc<dyn Job>, DataType)> {
        None
    }

    /// Whether it is asked for every row, even where all arguments are constant.
    fn is_per_row(&self) -> bool {
        false
    }

    /// Whether equal arguments always give equal values.
    fn is_deterministic(&self) -> bool {
        true
    }
}
