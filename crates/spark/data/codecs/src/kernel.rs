//! The interface of kernels that are bound to parameters, such as a schema.

use std::sync::Arc;

use andiron_values::SparkError;
use arrow::array::ArrayRef;
use arrow::datatypes::DataType;

use crate::failures::Failures;

pub trait BoundKernel: Send + Sync {
    fn name(&self) -> &'static str;

    /// Identifies the parameters: calls with the same name and key compute the same result.
    fn key(&self) -> &str;

    fn run(&self, args: &[ArrayRef], rows: usize) -> Result<ArrayRef, SparkError>;

    /// Finds the records that a decoder rejects, whatever its mode.
    fn failures(&self, _records: &ArrayRef) -> Result<Failures, SparkError> {
        Err(SparkError::internal(format!("{} decodes no records", self.name())))
    }

    /// Returns a kernel that computes only the wanted fields of its struct, and that kernel's result type.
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
