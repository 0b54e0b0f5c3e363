//! Arithmetic with Spark's semantics. Decimals are rounded to the result type. The mode decides whether overflow and
//! division by zero give an error, null or a wrapped value.

use std::sync::Arc;

pub use andiron_kernel::modes::Mode;
use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, PrimitiveArray};
use arrow::compute::kernels::numeric;
use arrow::datatypes::{
    ArrowNativeTypeOp, DataType, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    i256,
};
use serde::{Deserialize, Serialize};

use super::table::nulls_of;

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
        // Arrow's kernels are faster, and give the same result unless they overflow.
        let vectorized = match self {
            _ if matches!(returns, DataType::Decimal128(..)) => None,
            Self::Add => numeric::add(left, right).ok(),
            Self::Subtract => numeric::sub(left, right).ok(),
            Self::Multiply => numeric::mul(left, right).ok(),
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
        let mut out = PrimitiveArray::<R>::builder(left.len());
        for row in 0..left.len() {
            let valid = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
            out.append_option(if valid { apply(left.value(row), right.value(row))? } else { None });
        }
        Ok(out.finish())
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

    fn decimal(
        self,
        mode: Mode,
        left: &ArrayRef,
        right: &ArrayRef,
        returns: &DataType,
    ) -> Result<ArrayRef, SparkError> {
        let scale_of = |array: &ArrayRef| match array.data_type() {
            DataType::Decimal128(_, scale) => i32::from(*scale),
            _ => 0,
        };
        let (s1, s2) = (scale_of(left), scale_of(right));

        if self == Self::Whole {
            let quotient = Self::map_pairs::<Decimal128Type, Int64Type>(left, right, |a, b| {
                if b == 0 {
                    return self.zero_divisor(mode);
                }
                let quotient = self.exact((a, s1), (b, s2), 0).and_then(i256::to_i128);
                if quotient.is_none() && mode == Mode::Ansi {
                    return Err(out_of_range(38, 0));
                }
                #[allow(clippy::cast_possible_truncation, reason = "Java discards the upper bits")]
                Ok(quotient.map(|quotient| quotient as i64))
            })?;
            return Ok(Arc::new(quotient));
        }

        let DataType::Decimal128(precision, scale) = returns else {
            return Err(SparkError::internal("decimal arithmetic must return a decimal"));
        };
        let limit = 10i128.pow(u32::from(*precision));
        let values = Self::map_pairs::<Decimal128Type, Decimal128Type>(left, right, |a, b| {
            if !matches!(self, Self::Add | Self::Subtract | Self::Multiply) && b == 0 {
                return self.zero_divisor(mode);
            }
            let value = self.exact((a, s1), (b, s2), i32::from(*scale)).and_then(i256::to_i128);
            match value.filter(|value| value.abs() < limit) {
                None if mode == Mode::Ansi => Err(out_of_range(*precision, *scale)),
                value => Ok(value),
            }
        })?;
        Ok(Arc::new(values.with_data_type(returns.clone())))
    }

    /// Computes the result at `scale`, rounded half up. Returns `None` if it overflows 256 bits.
    fn exact(self, (a, s1): (i128, i32), (b, s2): (i128, i32), scale: i32) -> Option<i256> {
        let (a, b) = (i256::from_i128(a), i256::from_i128(b));
        let common = s1.max(s2);
        let scale_up = |value: i256, digits: i32| value.checked_mul(power_of_ten(digits)?);
        match self {
            Self::Multiply => round_half_up(a.checked_mul(b)?, s1 + s2 - scale),
            Self::Divide => divide_half_up(a, b, scale - s1 + s2),
            Self::Whole => scale_up(a, common - s1)?.checked_div(scale_up(b, common - s2)?),
            _ => {
                let (a, b) = (scale_up(a, common - s1)?, scale_up(b, common - s2)?);
                let value = match self {
                    Self::Add => a.checked_add(b)?,
                    Self::Subtract => a.checked_sub(b)?,
                    Self::Remainder => a.checked_rem(b)?,
                    _ => {
                        let remainder = a.checked_rem(b)?;
                        if remainder.is_negative() { remainder.checked_add(b)?.checked_rem(b)? } else { remainder }
                    }
                };
                round_half_up(value, common - scale)
            }
        }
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

fn power_of_ten(digits: i32) -> Option<i256> {
    i256::from_i128(10).checked_pow(u32::try_from(digits).ok()?)
}

/// Removes the last `digits` digits, rounding half up. A negative count appends zeros.
fn round_half_up(value: i256, digits: i32) -> Option<i256> {
    if digits <= 0 {
        return value.checked_mul(power_of_ten(-digits)?);
    }
    let Some(unit) = power_of_ten(digits) else { return Some(i256::ZERO) };
    divide_half_up(value, unit, 0)
}

/// Returns `a / b` with `digits` additional fractional digits, rounded half up.
fn divide_half_up(a: i256, b: i256, digits: i32) -> Option<i256> {
    let negative = a.is_negative() != b.is_negative();
    let (mut a, mut b) = (a.wrapping_abs(), b.wrapping_abs());
    if digits < 0 {
        b = b.checked_mul(power_of_ten(-digits)?)?;
    }

    let mut quotient = a.checked_div(b)?;
    a = a.checked_rem(b)?;

    // Use long division, because the scaled dividend might overflow.
    let ten = i256::from_i128(10);
    for _ in 0..digits.max(0) {
        a = a.checked_mul(ten)?;
        quotient = quotient.checked_mul(ten)?.checked_add(a.checked_div(b)?)?;
        a = a.checked_rem(b)?;
    }

    if a.checked_sub(b.checked_sub(a)?)? >= i256::ZERO {
        quotient = quotient.checked_add(i256::ONE)?;
    }
    Some(if negative { quotient.wrapping_neg() } else { quotient })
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
pub(crate) fn overflow(kind: &str, try_name: Option<&str>) -> SparkError {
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
