//! Aggregate functions whose state is one binary value, and whose result is a string or binary value that is never null.

use andiron_values::SparkError;
use arrow::array::ArrayRef;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::table::{Arg, FunctionDef, Nulls, ReturnType};

/// The state of one group. Computing its state or result must not prevent further updates.
pub trait Summary: Send + Sync {
    /// Adds rows, given as the arguments that are not constants.
    fn update(&mut self, args: &[ArrayRef]) -> Result<(), SparkError>;

    /// Adds the [`Self::state`] of another summary.
    fn merge(&mut self, state: &[u8]) -> Result<(), SparkError>;

    /// Checkpoints store this, so its format must stay readable.
    fn state(&self) -> Result<Vec<u8>, SparkError>;

    fn result(&self) -> Result<Vec<u8>, SparkError> {
        self.state()
    }

    fn memory_bytes(&self) -> usize;
}

/// A call of such a function.
pub struct SummaryCall<'a> {
    pub name: &'static str,
    /// The values of the arguments that are an [`Arg::Constant`].
    pub constants: &'a [Value],
}

impl SummaryCall<'_> {
    pub fn constant<T: DeserializeOwned>(&self, index: usize) -> Result<T, SparkError> {
        T::deserialize(self.constants.get(index).unwrap_or(&Value::Null)).map_err(|error| {
            andiron_values::error::mismatch("VALUE_OUT_OF_RANGE", self.name, format!("a constant is invalid: {error}"))
        })
    }
}

pub type SummaryResult = Result<Box<dyn Summary>, SparkError>;

/// Checks the constants of a call and creates an empty summary.
pub type SummaryFn = fn(&SummaryCall<'_>) -> SummaryResult;

pub type SummaryDef = FunctionDef<SummaryFn>;

pub const fn aggregate(name: &'static str, args: &'static [Arg], returns: ReturnType, create: SummaryFn) -> SummaryDef {
    FunctionDef::new(name, args, returns, Nulls::Never, create)
}
