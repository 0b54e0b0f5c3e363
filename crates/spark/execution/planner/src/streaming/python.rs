//! The plan node of `applyInPandasWithState` and `transformWithState`.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use andiron_python::{PythonFunction, TimeMode};
use andiron_values::{Exception, SparkError};
use arrow::datatypes::DataType;
use datafusion::common::{DFSchema, DFSchemaRef, Result};
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNodeCore};

use super::{event_time_delay, is_stream};

/// Replaces the rows of each group with those of a function that keeps state for the group.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct PythonState {
    /// The stream, and the initial state if there is one. Each has the keys and then the columns that the function gets.
    pub inputs: Vec<LogicalPlan>,
    pub call: Arc<StateCall>,
    pub schema: DFSchemaRef,
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub struct StateCall {
    /// Spark's name of the operator.
    pub name: &'static str,
    pub function: Arc<PythonFunction>,
    pub keys: usize,
    /// The user's names for the columns of each input.
    pub names: Vec<Vec<String>>,
    pub time: TimeMode,
    /// The function's own, which may differ from the query's.
    pub output_mode: String,
    /// The state of `applyInPandasWithState`; none for `transformWithState`.
    pub group_state: Option<DataType>,
    /// The output column that is an event time.
    pub event_time: Option<String>,
}

impl PythonState {
    /// Refuses inputs of the wrong kind.
    pub fn new(inputs: Vec<LogicalPlan>, call: StateCall, schema: DFSchema) -> Result<Self, SparkError> {
        if !inputs.first().is_some_and(is_stream) {
            let message = "applyInPandasWithState is unsupported in batch query. Use applyInPandas instead.";
            return Err(SparkError::plain(Exception::Unsupported, message));
        }
        if inputs.get(1).is_some_and(is_stream) {
            return Err(SparkError::plain(
                Exception::Analysis,
                "Initial state cannot be a streaming DataFrame/Dataset.",
            ));
        }

        let event_time = call.event_time.as_ref().map(|name| schema.field_with_unqualified_name(name)).transpose()?;
        if event_time.is_some_and(|field| !matches!(field.data_type(), DataType::Timestamp(_, Some(_)))) {
            let message = "The column of eventTimeColumnName must have the type \"TIMESTAMP\".";
            return Err(SparkError::analysis("EVENT_TIME_IS_NOT_ON_TIMESTAMP_TYPE", "42K09", message));
        }
        Ok(Self { inputs, call: Arc::new(call), schema: Arc::new(schema) })
    }

    /// The stream's event time among the columns that the function gets: its index, and its watermark's delay.
    pub fn event_time_column(&self) -> Option<(usize, i64)> {
        let input = self.inputs.first()?;
        let mut fields = input.schema().fields().iter().enumerate().skip(self.call.keys);
        fields.find_map(|(index, field)| Some((index, event_time_delay(input, field.name())?)))
    }

    pub(super) fn input_delay_ms(&self) -> Option<i64> {
        self.event_time_column().map(|(_, delay_ms)| delay_ms)
    }
}

impl PartialOrd for PythonState {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.inputs.partial_cmp(&other.inputs).filter(|order| order.is_ne() || self == other)
    }
}

impl UserDefinedLogicalNodeCore for PythonState {
    fn name(&self) -> &str {
        self.call.name
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        self.inputs.iter().collect()
    }

    fn schema(&self) -> &DFSchemaRef {
        &self.schema
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {:?}, {:?}", self.call.name, self.call.function, self.call.time)
    }

    fn with_exprs_and_inputs(&self, _exprs: Vec<Expr>, inputs: Vec<LogicalPlan>) -> Result<Self> {
        Ok(Self { inputs, call: Arc::clone(&self.call), schema: Arc::clone(&self.schema) })
    }
}
