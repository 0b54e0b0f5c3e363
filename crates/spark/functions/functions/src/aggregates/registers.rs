//! Aggregates whose state is a fixed number of bytes: bitmaps, and HyperLogLog for `approx_count_distinct`.

use andiron_values::{Exception, SparkError};
use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{DataType, Int64Type};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::Accumulator;
use serde::{Deserialize, Serialize};

use super::Aggregator;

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
            Self::HyperLogLog(bits) => vec![0; 1 << bits],
            Self::BitmapAnd => vec![u8::MAX; BITMAP_BYTES],
            Self::Bitmap | Self::BitmapOr => vec![0; BITMAP_BYTES],
        };
        Ok(Box::new(Registers { kind: *self, bytes }))
    }
}

#[derive(Debug)]
struct Registers {
    kind: RegisterKind,
    bytes: Vec<u8>,
}

impl Registers {
    /// Uses linear counting up to 2.5 values per register, and the HyperLogLog estimate above that.
    fn estimate(&self) -> f64 {
        let m = self.bytes.len() as f64;
        let alpha = match self.bytes.len() {
            16 => 0.673,
            32 => 0.697,
            64 => 0.709,
            _ => 0.7213 / (1.0 + 1.079 / m),
        };
        let raw = alpha * m * m / self.bytes.iter().map(|rank| 0.5f64.powi(i32::from(*rank))).sum::<f64>();
        let empty = self.bytes.iter().filter(|rank| **rank == 0).count();
        if empty > 0 && raw <= 2.5 * m { m * (m / empty as f64).ln() } else { raw }
    }
}

impl Accumulator for Registers {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let Some(numbers) = values[0].as_primitive_opt::<Int64Type>() else { return self.merge_batch(values) };
        for number in numbers.iter().flatten() {
            if let RegisterKind::HyperLogLog(bits) = self.kind {
                let hash = number as u64;
                let register = &mut self.bytes[(hash >> (64 - bits)) as usize];
                *register = (*register).max(((hash << bits) | (1 << (bits - 1))).leading_zeros() as u8 + 1);
            } else if let Some(byte) = usize::try_from(number).ok().and_then(|at| self.bytes.get_mut(at / 8)) {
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
            if matches!(self.kind, RegisterKind::HyperLogLog(_)) && other.len() != self.bytes.len() {
                let message = "The state of approx_count_distinct was stored with another relative standard deviation. \
                               Restore it, or start the query with a new checkpoint.";
                let class = "STATE_STORE_VALUE_SCHEMA_NOT_COMPATIBLE";
                return Err(SparkError::new(Exception::Unsupported, class, "XXKST", message).into_datafusion());
            }
            for (own, other) in self.bytes.iter_mut().zip(other.iter().copied().chain(std::iter::repeat(0))) {
                *own = match self.kind {
                    RegisterKind::HyperLogLog(_) => other.max(*own),
                    RegisterKind::BitmapAnd => other & *own,
                    RegisterKind::Bitmap | RegisterKind::BitmapOr => other | *own,
                };
            }
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::BinaryView(Some(self.bytes.clone()))])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(match self.kind {
            RegisterKind::HyperLogLog(_) => ScalarValue::from(self.estimate().round() as i64),
            _ => ScalarValue::BinaryView(Some(self.bytes.clone())),
        })
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.bytes.len()
    }
}
