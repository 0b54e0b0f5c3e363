//! Arithmetic with Spark's semantics. Decimals are rounded to the result type. The mode decides whether overflow and
//! division by zero give an error, null or a wrapped value.

mod decimal;

use std::sync::Arc;

pub use andiron_function_def::modes::Mode;
use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, PrimitiveArray};
use arrow::compute::kernels::numeric;
use arrow::datatypes::{
    ArrowNativeTypeOp, DataType, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
};
use serde::{Deserialize, Serialize};

use super::table::{nulls_of, with_missing};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Operator {
    Add,
    Subtract,
    Multiply,
    Divide,
    /// `div`: the integral part of the quotient, as BIGINT.
    Whole,
    Remainder,
    /// `pmod`: the remainder, which is never negative for a positive divisor.
    Modulus,
}

impl Operator {
    fn zero_divisor<T>(self, mode: Mode) -> Result<Option<T>, SparkError> {
        let message = "Remainder by zero. Use `try_mod` to tolerate divisor being 0 and return NULL instead.";
        match self {
            _ if mode != Mode::Ansi => Ok(None),
            Self::Remainder | Self::Modulus => {
                Err(SparkError::new(Exception::Arithmetic, "REMAINDER_BY_ZERO", "22012", message))
            }
            _ => Err(SparkError::divide_by_zero()),
        }
    }

    /// Applies the operator to two columns of the same numeric kind.
    pub fn run(
        self,
        mode: Mode,
        left: &ArrayRef,
        right: &ArrayRef,
        returns: &DataType,
    ) -> Result<ArrayRef, SparkError> {
        // Arrow's kernels are faster, and give the same result unless they overflow or divide by zero.
        let vectorized = match self {
            _ if matches!(returns, DataType::Decimal128(..)) => None,
            Self::Add => numeric::add(left, right).ok(),
            Self::Subtract => numeric::sub(left, right).ok(),
            Self::Multiply => numeric::mul(left, right).ok(),
            Self::Divide if right.as_primitive_opt::<Float64Type>().is_some_and(|it| !it.values().contains(&0.0)) => {
                numeric::div(left, right).ok()
            }
            _ => None,
        };
        if let Some(result) = vectorized {
            return Ok(result);
        }

        Ok(match left.data_type() {
            DataType::Int8 => Arc::new(self.integer::<Int8Type>(mode, left, right)?),
            DataType::Int16 => Arc::new(self.integer::<Int16Type>(mode, left, right)?),
            DataType::Int32 => Arc::new(self.integer::<Int32Type>(mode, left, right)?),
            DataType::Int64 => Arc::new(self.integer::<Int64Type>(mode, left, right)?),
            DataType::Float32 => Arc::new(self.floating::<Float32Type>(mode, left, right)?),
            DataType::Float64 => Arc::new(self.floating::<Float64Type>(mode, left, right)?),
            DataType::Decimal128(..) => self.decimal(mode, left, right, returns)?,
            other => return Err(SparkError::internal(format!("arithmetic of {other}"))),
        })
    }

    fn map_pairs<T: ArrowPrimitiveType, R: ArrowPrimitiveType>(
        left: &ArrayRef,
        right: &ArrayRef,
        mut apply: impl FnMut(T::Native, T::Native) -> Result<Option<R::Native>, SparkError>,
    ) -> Result<PrimitiveArray<R>, SparkError> {
        let nulls = nulls_of(&[Arc::clone(left), Arc::clone(right)]);
        let (left, right) = (left.as_primitive::<T>(), right.as_primitive::<T>());
        let (mut values, mut failed) = (vec![R::Native::ZERO; left.len()], Vec::new());
        for (row, (value, (a, b))) in values.iter_mut().zip(left.values().iter().zip(right.values())).enumerate() {
            if nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)) {
                match apply(*a, *b)? {
                    Some(result) => *value = result,
                    None => failed.push(row),
                }
            }
        }
        Ok(PrimitiveArray::new(values.into(), with_missing(nulls, left.len(), &failed)))
    }

    fn integer<T: ArrowPrimitiveType>(
        self,
        mode: Mode,
        left: &ArrayRef,
        right: &ArrayRef,
    ) -> Result<PrimitiveArray<T>, SparkError> {
        let overflow = || self.overflow(&T::DATA_TYPE);
        Self::map_pairs::<T, T>(left, right, |a, b| {
            if matches!(self, Self::Divide | Self::Whole | Self::Remainder | Self::Modulus) && b.is_zero() {
                return self.zero_divisor(mode);
            }

            let exact = match self {
                Self::Add => a.add_checked(b),
                Self::Subtract => a.sub_checked(b),
                Self::Multiply => a.mul_checked(b),
                Self::Divide | Self::Whole => a.div_checked(b),
                // `MIN % -1` is 0, but the checked operation reports an overflow.
                Self::Remainder => Ok(a.mod_wrapping(b)),
                Self::Modulus => {
                    let remainder = a.mod_wrapping(b);
                    Ok(if remainder.is_lt(T::Native::ZERO) {
                        remainder.add_wrapping(b).mod_wrapping(b)
                    } else {
                        remainder
                    })
                }
            };

            match (exact, mode) {
                (Ok(value), _) => Ok(Some(value)),
                (Err(_), Mode::Ansi) => Err(overflow()),
                (Err(_), Mode::Try) => Ok(None),
                (Err(_), Mode::Legacy) => Ok(Some(match self {
                    Self::Add => a.add_wrapping(b),
                    Self::Subtract => a.sub_wrapping(b),
                    Self::Multiply => a.mul_wrapping(b),
                    _ => a.div_wrapping(b),
                })),
            }
        })
    }

    fn floating<T: ArrowPrimitiveType>(
        self,
        mode: Mode,
        left: &ArrayRef,
        right: &ArrayRef,
    ) -> Result<PrimitiveArray<T>, SparkError> {
        Self::map_pairs::<T, T>(left, right, |a, b| {
            if !matches!(self, Self::Add | Self::Subtract | Self::Multiply) && b.is_zero() {
                return self.zero_divisor(mode);
            }
            Ok(Some(match self {
                Self::Add => a.add_wrapping(b),
                Self::Subtract => a.sub_wrapping(b),
                Self::Multiply => a.mul_wrapping(b),
                Self::Divide | Self::Whole => a.div_wrapping(b),
                Self::Remainder => a.mod_wrapping(b),
                Self::Modulus => {
                    let remainder = a.mod_wrapping(b);
                    if remainder < T::Native::ZERO { remainder.add_wrapping(b).mod_wrapping(b) } else { remainder }
                }
            }))
        })
    }

    fn overflow(self, data_type: &DataType) -> SparkError {
        let kind = match data_type {
            DataType::Int8 => "byte",
            DataType::Int16 => "short",
            DataType::Int32 => "integer",
            _ => "long",
        };
        let try_name = match self {
            Self::Add => "try_add",
            Self::Subtract => "try_subtract",
            Self::Multiply => "try_multiply",
            _ => "try_divide",
        };

        let error = overflow(kind, Some(try_name));
        match data_type {
            DataType::Int8 | DataType::Int16 => {
                SparkError::new(Exception::Arithmetic, "BINARY_ARITHMETIC_OVERFLOW", "22003", error.message())
            }
            _ => error,
        }
    }
}

/// The ANSI error for a decimal that exceeds its precision.
pub(crate) fn out_of_range(precision: u8, scale: i8) -> SparkError {
    SparkError::new(
        Exception::Arithmetic,
        "NUMERIC_VALUE_OUT_OF_RANGE.WITH_SUGGESTION",
        "22003",
        format!(
            "The value cannot be represented as Decimal({precision}, {scale}). If necessary set \"spark.sql.ansi.enabled\" to \"false\" to bypass this error, and return NULL instead."
        ),
    )
    .with("precision", precision.to_string())
    .with("scale", scale.to_string())
}

/// The ANSI error for an arithmetic overflow.
pub fn overflow(kind: &str, try_name: Option<&str>) -> SparkError {
    let hint = try_name
        .map_or_else(String::new, |name| format!(" Use '{name}' to tolerate overflow and return NULL instead."));
    SparkError::new(
        Exception::Arithmetic,
        "ARITHMETIC_OVERFLOW",
        "22003",
        format!(
            "{kind} overflow.{hint} If necessary set \"spark.sql.ansi.enabled\" to \"false\" to bypass this error."
        ),
    )
    .with("message", format!("{kind} overflow"))
    .with("alternative", hint)
    .with("config", "\"spark.sql.ansi.enabled\"")
}
