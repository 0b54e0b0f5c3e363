//! Computes the columns of a table from stored ones of another order or type.

use std::sync::Arc;

use andiron_functions::scalar::cast::{CastRules, cast_array};
use andiron_state::is_same_type;
use andiron_values::SparkError;
use andiron_values::datetime::Zone;
use arrow::array::{ArrayRef, AsArray as _};
use arrow::datatypes::{DataType, Decimal128Type, Int64Type};
use datafusion::common::ScalarValue;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;

/// Where a column comes from.
pub(super) struct Source<'a> {
    /// Among the stored keys or values.
    pub position: usize,
    pub step: Step<'a>,
}

pub(super) enum Step<'a> {
    Kept,
    Cast(DataType),
    /// From a decimal to its low 64 bits, as a sum outside ANSI mode has them.
    Wrapped,
    /// From a list of values to the function's state over them.
    Summarized(&'a AggregateFunctionExpr),
}

impl Source<'_> {
    pub fn unchanged(count: usize) -> Vec<Self> {
        (0..count).map(|position| Self { position, step: Step::Kept }).collect()
    }

    /// Whether these are all of `count` stored columns, as they are.
    pub fn are_unchanged(sources: &[Self], count: usize) -> bool {
        sources.iter().map(|source| source.position).eq(0..count)
            && sources.iter().all(|source| matches!(source.step, Step::Kept))
    }

    pub fn column(&self, stored: &[ArrayRef], zone: Zone) -> Result<ArrayRef, SparkError> {
        let column = &stored[self.position];
        match &self.step {
            Step::Kept => Ok(Arc::clone(column)),
            Step::Cast(to) => cast_array(column, to, CastRules { ansi: false, zone }),
            Step::Wrapped => {
                Ok(Arc::new(column.as_primitive::<Decimal128Type>().unary::<_, Int64Type>(|sum| sum as i64)))
            }
            Step::Summarized(function) => summaries(function, column),
        }
    }
}

/// Whether types differ only in that TIMESTAMP has become TIMESTAMP_NTZ.
pub(super) fn is_on_wall_clock(from: &DataType, to: &DataType) -> bool {
    match (from, to) {
        (DataType::Timestamp(from, Some(_)), DataType::Timestamp(to, None)) => from == to,
        (DataType::List(from), DataType::List(to)) => is_on_wall_clock(from.data_type(), to.data_type()),
        (DataType::Struct(from), DataType::Struct(to)) if from.len() == to.len() => {
            from.iter().zip(to).all(|(from, to)| is_on_wall_clock(from.data_type(), to.data_type()))
        }
        _ => is_same_type(from, to),
    }
}

fn summaries(function: &AggregateFunctionExpr, lists: &ArrayRef) -> Result<ArrayRef, SparkError> {
    let mut states = Vec::with_capacity(lists.len());
    for values in lists.as_list::<i32>().iter() {
        let mut accumulator = function.create_accumulator()?;
        if let Some(values) = values {
            accumulator.update_batch(&[values])?;
        }
        states.extend(accumulator.state()?);
    }
    Ok(ScalarValue::iter_to_array(states)?)
}
