//! The interface of kernels that are bound to parameters, such as a schema.

use std::sync::Arc;

use andiron_values::SparkError;
use arrow::array::ArrayRef;
use arrow::datatypes::DataType;

pub trait BoundKernel: Send + Sync {
    fn name(&self) -> &'static str;

    /// Equal for calls of the function that compute the same.
    fn key(&self) -> &str;

    fn run(&self, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SparkError>;

    /// The same for some fields of its struct only, and the type that this has.
    fn with_fields(&self, _wanted: &dyn Fn(&str) -> bool) -> Option<(Arc<dyn BoundKernel>, DataType)> {
        None
    }

    /// Whether it runs for every row, even where all arguments are constant.
    fn is_per_row(&self) -> bool {
        false
    }

    /// Whether equal arguments always give equal values.
    fn is_deterministic(&self) -> bool {
        true
    }
}
