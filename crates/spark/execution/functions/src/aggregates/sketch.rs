//! `percentile_approx` and `histogram_numeric`, which keep a summary of bounded size for each group. They compute with
//! doubles and store the same bytes as Spark.

mod histogram;
mod quantiles;

use std::fmt::Debug;
use std::sync::Arc;

use andiron_values::SparkError;
use andiron_values::datetime::Zone;
use andiron_values::keys::reinterpreted;
use arrow::array::{ArrayRef, AsArray, Float64Array, ListArray};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, FieldRef, Float64Type};
use datafusion_common::{Result, ScalarValue, internal_datafusion_err};
use datafusion_expr::{Accumulator, AggregateUDF};
use serde::{Deserialize, Serialize};

use self::histogram::Histogram;
use self::quantiles::Quantiles;
use super::{Aggregator, Function};
use crate::scalar::cast::{CastRules, cast_array};

/// An approximate function whose result is a list, or null for a group without values.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Sketch {
    pub kind: SketchKind,
    /// The element of the result.
    pub element: FieldRef,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum SketchKind {
    /// The percentages are the bits of doubles.
    Quantiles {
        accuracy: u32,
        percentages: Vec<u64>,
    },
    Histogram {
        bins_max: u32,
    },
}

pub fn is_sketch(function: &AggregateUDF) -> bool {
    function.inner().is::<Function<Sketch>>()
}

impl Aggregator for Sketch {
    fn name(&self) -> &str {
        match self.kind {
            SketchKind::Quantiles { .. } => "percentile_approx",
            SketchKind::Histogram { .. } => "histogram_numeric",
        }
    }

    fn returns(&self) -> DataType {
        DataType::List(Arc::clone(&self.element))
    }

    fn state(&self) -> Vec<DataType> {
        vec![DataType::BinaryView]
    }

    fn accumulator(&self) -> Result<Box<dyn Accumulator>> {
        let summary: Box<dyn Summary> = match &self.kind {
            SketchKind::Quantiles { accuracy, percentages } => {
                Box::new(Quantiles::new(*accuracy, percentages.iter().copied().map(f64::from_bits).collect()))
            }
            SketchKind::Histogram { bins_max } => Box::new(Histogram::new(*bins_max)),
        };
        Ok(Box::new(SketchAccumulator { summary, element: Arc::clone(&self.element) }))
    }
}

trait Summary: Debug + Send + Sync {
    fn add(&mut self, value: f64);
    /// Adds the summary that [`Self::encode`] has written. `None` if the bytes are not one.
    fn merge(&mut self, encoded: &[u8]) -> Option<()>;
    fn encode(&mut self) -> Vec<u8>;
    /// The elements of the result.
    fn result(&mut self, element: &DataType) -> Result<ArrayRef, SparkError>;
    fn memory_bytes(&self) -> usize;
}

/// Converts to or from doubles. Dates, timestamps and intervals count as their integers.
fn converted(values: &ArrayRef, to: &DataType) -> Result<ArrayRef, SparkError> {
    if values.data_type().is_temporal() || to.is_temporal() {
        return reinterpreted(values, to);
    }
    cast_array(values, to, CastRules { ansi: false, zone: Zone::UTC })
}

fn from_doubles(values: Vec<f64>, to: &DataType) -> Result<ArrayRef, SparkError> {
    converted(&(Arc::new(Float64Array::from(values)) as ArrayRef), to)
}

/// Takes the bytes of one number from the front.
fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

#[derive(Debug)]
struct SketchAccumulator {
    summary: Box<dyn Summary>,
    element: FieldRef,
}

impl Accumulator for SketchAccumulator {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let values = converted(&values[0], &DataType::Float64).map_err(SparkError::into_datafusion)?;
        for value in values.as_primitive::<Float64Type>().iter().flatten() {
            // A NaN with a sign would sort first.
            self.summary.add(if value.is_nan() { f64::NAN } else { value });
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let merged = states[0].as_binary_view().iter().flatten().try_for_each(|state| self.summary.merge(state));
        merged.ok_or_else(|| internal_datafusion_err!("the state of an approximate function is invalid"))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::BinaryView(Some(self.summary.encode()))])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let elements = self.summary.result(self.element.data_type()).map_err(SparkError::into_datafusion)?;
        let (offsets, nulls) = (OffsetBuffer::from_lengths([elements.len()]), vec![!elements.is_empty()].into());
        Ok(ScalarValue::List(Arc::new(ListArray::try_new(Arc::clone(&self.element), offsets, elements, Some(nulls))?)))
    }

    fn size(&self) -> usize {
        size_of_val(self) + size_of_val(&*self.summary) + self.summary.memory_bytes()
    }
}
