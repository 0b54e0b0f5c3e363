//! Aggregates whose state is a fixed number of bytes: bitmaps, and HyperLogLog for `approx_count_distinct`.

use andiron_values::{Exception, SparkError};
use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{DataType, Int64Type};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::{Accumulator, GroupsAccumulator};
use serde::{Deserialize, Serialize};

use super::Aggregator;
use super::hyper_log_log::HyperLogLog;

const BITMAP_BYTES: usize = 4096;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RegisterKind {
    /// Aggregates hashes. The parameter is the number of leading bits that select a register.
    HyperLogLog(u32),
    /// Aggregates bit positions.
    Bitmap,
    BitmapOr,
    BitmapAnd,
}

impl Aggregator for RegisterKind {
    fn name(&self) -> &str {
        match self {
            Self::HyperLogLog(_) => "approx_count_distinct",
            Self::Bitmap => "bitmap_construct_agg",
            Self::BitmapOr => "bitmap_or_agg",
            Self::BitmapAnd => "bitmap_and_agg",
        }
    }

    fn returns(&self) -> DataType {
        if matches!(self, Self::HyperLogLog(_)) { DataType::Int64 } else { DataType::BinaryView }
    }

    fn is_nullable(&self) -> bool {
        false
    }

    fn state(&self) -> Vec<DataType> {
        vec![DataType::BinaryView]
    }

    fn accumulator(&self) -> Result<Box<dyn Accumulator>> {
        let bytes = match self {
            Self::HyperLogLog(bits) => return Ok(Box::new(HyperLogLog::new(*bits))),
            Self::BitmapAnd => vec![u8::MAX; BITMAP_BYTES],
            Self::Bitmap | Self::BitmapOr => vec![0; BITMAP_BYTES],
        };
        Ok(Box::new(Bitmap { is_and: *self == Self::BitmapAnd, bytes }))
    }

    fn grouped(&self) -> Option<Box<dyn GroupsAccumulator>> {
        if let Self::HyperLogLog(bits) = self { Some(Box::new(HyperLogLog::new(*bits))) } else { None }
    }
}

#[derive(Debug)]
struct Bitmap {
    is_and: bool,
    bytes: Vec<u8>,
}

impl Accumulator for Bitmap {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let Some(numbers) = values[0].as_primitive_opt::<Int64Type>() else { return self.merge_batch(values) };
        for number in numbers.iter().flatten() {
            if let Some(byte) = usize::try_from(number).ok().and_then(|at| self.bytes.get_mut(at / 8)) {
                *byte |= 1 << (number % 8);
            } else {
                let message = format!(
                    "The 0-indexed bitmap position {number} is out of bounds. The bitmap has 32768 bits (4096 bytes)."
                );
                return Err(SparkError::new(Exception::ArrayIndex, "INVALID_BITMAP_POSITION", "22003", message)
                    .into_datafusion());
            }
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for other in states[0].as_binary_view().iter().flatten() {
            let (own, beyond) = self.bytes.split_at_mut(other.len().min(BITMAP_BYTES));
            if self.is_and {
                own.iter_mut().zip(other).for_each(|(own, other)| *own &= other);
                beyond.fill(0);
            } else {
                own.iter_mut().zip(other).for_each(|(own, other)| *own |= other);
            }
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::BinaryView(Some(self.bytes.clone()))])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(ScalarValue::BinaryView(Some(self.bytes.clone())))
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.bytes.len()
    }
}
