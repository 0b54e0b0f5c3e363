//! The product of the pandas API on Spark: of BIGINTs exactly, and of DOUBLEs through the sum of their logarithms.

use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{DataType, Float64Type, Int64Type};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::Accumulator;
use serde::{Deserialize, Serialize};

use super::Aggregator;
use crate::scalar::arithmetic::overflow;

/// Skips nulls. The product of no values is 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Product {
    pub is_integer: bool,
    /// Whether an overflow of integers is an error.
    pub ansi: bool,
}

impl Aggregator for Product {
    fn name(&self) -> &'static str {
        "pandas product"
    }

    fn returns(&self) -> DataType {
        if self.is_integer { DataType::Int64 } else { DataType::Float64 }
    }

    fn is_nullable(&self) -> bool {
        false
    }

    fn state(&self) -> Vec<DataType> {
        vec![DataType::Int64, DataType::Float64]
    }

    fn accumulator(&self) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Factors { product: *self, integer: 1, logarithm: 0.0 }))
    }
}

/// The number `integer * exp(logarithm)`. Of doubles, `integer` is the sign.
#[derive(Debug)]
struct Factors {
    product: Product,
    integer: i64,
    logarithm: f64,
}

impl Factors {
    fn multiply(&mut self, integer: i64, logarithm: f64) -> Result<()> {
        let (integer, overflows) = self.integer.overflowing_mul(integer);
        if overflows && self.product.ansi {
            return Err(overflow("long", None).into_datafusion());
        }
        (self.integer, self.logarithm) = (integer, self.logarithm + logarithm);
        Ok(())
    }
}

impl Accumulator for Factors {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        if self.product.is_integer {
            return values[0].as_primitive::<Int64Type>().iter().flatten().try_for_each(|x| self.multiply(x, 0.0));
        }
        let sign = |x: f64| if x < 0.0 { -1 } else { i64::from(x != 0.0) };
        let mut values = values[0].as_primitive::<Float64Type>().iter().flatten();
        values.try_for_each(|x| self.multiply(sign(x), libm::log(x.abs())))
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let (integers, logarithms) = (states[0].as_primitive::<Int64Type>(), states[1].as_primitive::<Float64Type>());
        let mut factors = integers.values().iter().zip(logarithms.values());
        factors.try_for_each(|(integer, logarithm)| self.multiply(*integer, *logarithm))
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.integer.into(), self.logarithm.into()])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(match self.integer {
            integer if self.product.is_integer => integer.into(),
            0 => 0f64.into(),
            sign => {
                let product = sign as f64 * libm::exp(self.logarithm);
                ScalarValue::from(if product.is_nan() { f64::NAN } else { product })
            }
        })
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }
}
