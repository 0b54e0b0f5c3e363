//! Runs the aggregate functions that other crates define as a [`Summary`].

use std::fmt;

use andiron_function_def::summary::{Summary, SummaryCall, SummaryDef, SummaryResult};
use andiron_function_def::table::ReturnType;
use andiron_values::SparkError;
use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::DataType;
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::Accumulator;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Aggregator;

pub fn definitions() -> impl Iterator<Item = &'static SummaryDef> {
    crate::sketches::AGGREGATES.into_iter().chain([crate::variant::AGGREGATES]).flatten()
}

pub fn definition(name: &str) -> Option<&'static SummaryDef> {
    definitions().find(|definition| definition.name.eq_ignore_ascii_case(name))
}

/// A function of [`definition`] with its constant arguments.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Summarized {
    name: String,
    pub constants: Vec<Value>,
    returns_text: bool,
}

impl Summarized {
    /// Fails if the function does not accept the constants.
    pub fn new(definition: &SummaryDef, constants: &[&ScalarValue]) -> Result<Self, SparkError> {
        let constants = constants.iter().map(|constant| match constant {
            ScalarValue::Boolean(value) => (*value).into(),
            ScalarValue::Int32(value) => (*value).into(),
            ScalarValue::Int64(value) => (*value).into(),
            ScalarValue::Float64(value) => (*value).into(),
            other => other.try_as_str().flatten().into(),
        });
        let returns_text = definition.returns == ReturnType::Text;
        let function = Self { name: definition.name.to_owned(), constants: constants.collect(), returns_text };
        function.summary().map(|_| function)
    }

    fn summary(&self) -> SummaryResult {
        let definition = definition(&self.name).ok_or_else(|| SparkError::unresolved_routine(&self.name))?;
        (definition.run)(&SummaryCall { name: definition.name, constants: &self.constants })
    }
}

impl Aggregator for Summarized {
    fn name(&self) -> &str {
        &self.name
    }

    fn returns(&self) -> DataType {
        if self.returns_text { DataType::Utf8View } else { DataType::BinaryView }
    }

    fn state(&self) -> Vec<DataType> {
        vec![DataType::BinaryView]
    }

    fn is_nullable(&self) -> bool {
        false
    }

    fn accumulator(&self) -> Result<Box<dyn Accumulator>> {
        let summary = self.summary().map_err(SparkError::into_datafusion)?;
        Ok(Box::new(SummaryAccumulator { summary, returns: self.returns() }))
    }
}

struct SummaryAccumulator {
    summary: Box<dyn Summary>,
    returns: DataType,
}

impl fmt::Debug for SummaryAccumulator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SummaryAccumulator").finish_non_exhaustive()
    }
}

impl Accumulator for SummaryAccumulator {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.summary.update(values).map_err(SparkError::into_datafusion)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let mut states = states[0].as_binary_view().iter().flatten();
        states.try_for_each(|state| self.summary.merge(state)).map_err(SparkError::into_datafusion)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::BinaryView(Some(self.summary.state().map_err(SparkError::into_datafusion)?))])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        ScalarValue::BinaryView(Some(self.summary.result().map_err(SparkError::into_datafusion)?))
            .cast_to(&self.returns)
    }

    fn size(&self) -> usize {
        size_of_val(self) + size_of_val(&*self.summary) + self.summary.memory_bytes()
    }
}
