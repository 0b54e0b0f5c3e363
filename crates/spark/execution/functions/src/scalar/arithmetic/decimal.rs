//! Arithmetic of decimals: exact in 128 or 256 bits and then rounded, or in one pass where the operands fit 64 bits.

use std::sync::{Arc, LazyLock};

use andiron_values::SparkError;
use arrow::array::{Array, ArrayRef, AsArray as _, Decimal128Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, Decimal128Type, DecimalType as _, Int64Type, i256};

use super::{Mode, Operator, out_of_range};

/// The digits that a decimal can gain without overflowing 256 bits.
const SPARE_DIGITS: i32 = 38;

impl Operator {
    pub(super) fn decimal(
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
                let quotient = self.rounded((a, s1), (b, s2), 0);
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
        let limit = 10u128.pow(u32::from(*precision));
        if let Some(values) = self.of_small(left.as_primitive(), right.as_primitive(), *scale, limit) {
            return Ok(Arc::new(values.with_data_type(returns.clone())));
        }

        let values = Self::map_pairs::<Decimal128Type, Decimal128Type>(left, right, |a, b| {
            if !matches!(self, Self::Add | Self::Subtract | Self::Multiply) && b == 0 {
                return self.zero_divisor(mode);
            }
            let value = self.rounded((a, s1), (b, s2), i32::from(*scale));
            match value.filter(|value| value.unsigned_abs() < limit) {
                None if mode == Mode::Ansi => Err(out_of_range(*precision, *scale)),
                value => Ok(value),
            }
        })?;
        Ok(Arc::new(values.with_data_type(returns.clone())))
    }

    /// The result at `scale`, if it fits 128 bits.
    fn rounded(self, a: (i128, i32), b: (i128, i32), scale: i32) -> Option<i128> {
        self.narrow(a, b, scale).or_else(|| self.exact(a, b, scale)?.to_i128())
    }

    /// [`Self::exact`] where no step overflows 128 bits.
    fn narrow(self, (a, s1): (i128, i32), (b, s2): (i128, i32), scale: i32) -> Option<i128> {
        let common = s1.max(s2);
        let aligned = || Some((scaled_up(a, common - s1)?, scaled_up(b, common - s2)?));
        let (dividend, divisor, digits) = match self {
            Self::Multiply => (a.checked_mul(b)?, 1, scale - s1 - s2),
            Self::Divide => (a, b, scale - s1 + s2),
            Self::Whole => return aligned().and_then(|(a, b)| a.checked_div(b)),
            Self::Add => (aligned().and_then(|(a, b)| a.checked_add(b))?, 1, scale - common),
            Self::Subtract => (aligned().and_then(|(a, b)| a.checked_sub(b))?, 1, scale - common),
            Self::Remainder => (aligned().and_then(|(a, b)| a.checked_rem(b))?, 1, scale - common),
            Self::Modulus => return None,
        };
        let (dividend, divisor) = (scaled_up(dividend, digits.max(0))?, scaled_up(divisor, (-digits).max(0))?);
        if divisor == 1 {
            return Some(dividend);
        }
        let (size, unit) = (dividend.unsigned_abs(), divisor.unsigned_abs());
        let quotient = i128::try_from((size + unit / 2).checked_div(unit)?).ok()?;
        Some(if (dividend < 0) == (divisor < 0) { quotient } else { -quotient })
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

    /// The results at `scale`, if none needs rounding or reaches `limit` and all operands fit 64 bits.
    fn of_small(
        self,
        left: &Decimal128Array,
        right: &Decimal128Array,
        scale: i8,
        limit: u128,
    ) -> Option<Decimal128Array> {
        let factor = |from: i8| 10i64.checked_pow(u32::try_from(scale - from).ok()?);
        let product = |a: i64, b: i64| i128::from(a) * i128::from(b);
        match self {
            Self::Multiply if left.scale() + right.scale() == scale => map_small(left, right, limit, product),
            Self::Add | Self::Subtract => {
                let sign = if self == Self::Add { 1 } else { -1 };
                let (left_factor, right_factor) = (factor(left.scale())?, sign * factor(right.scale())?);
                map_small(left, right, limit, |a, b| product(a, left_factor) + product(b, right_factor))
            }
            _ => None,
        }
    }
}

/// Null rows are computed too, so that the loop has no branch.
fn map_small(
    left: &Decimal128Array,
    right: &Decimal128Array,
    limit: u128,
    apply: impl Fn(i64, i64) -> i128,
) -> Option<Decimal128Array> {
    let mut all_fit = true;
    let values = left.values().iter().zip(right.values().iter()).map(|(&a, &b)| {
        let (small_a, small_b) = (a as i64, b as i64);
        let value = apply(small_a, small_b);
        all_fit &= (i128::from(small_a) == a) & (i128::from(small_b) == b) & (value.unsigned_abs() < limit);
        value
    });
    let values: Vec<i128> = values.collect();
    all_fit.then(|| Decimal128Array::new(values.into(), NullBuffer::union(left.nulls(), right.nulls())))
}

fn scaled_up(value: i128, digits: i32) -> Option<i128> {
    let unit = Decimal128Type::MAX_FOR_EACH_PRECISION.get(usize::try_from(digits).ok()?)? + 1;
    if digits == 0 { Some(value) } else { value.checked_mul(unit) }
}

fn power_of_ten(digits: i32) -> Option<i256> {
    static POWERS: LazyLock<Vec<i256>> =
        LazyLock::new(|| (0..).map_while(|digits| i256::from_i128(10).checked_pow(digits)).collect());
    POWERS.get(usize::try_from(digits).ok()?).copied()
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

    // Use long division, because the scaled dividend might overflow.
    let (mut quotient, mut remaining) = (i256::ZERO, digits.max(0));
    loop {
        let unit = power_of_ten(remaining.min(SPARE_DIGITS))?;
        a = a.checked_mul(unit)?;
        let part = a.checked_div(b)?;
        quotient = quotient.checked_mul(unit)?.checked_add(part)?;
        a = a.wrapping_sub(part.wrapping_mul(b));
        remaining -= SPARE_DIGITS;
        if remaining <= 0 {
            break;
        }
    }

    if a.checked_sub(b.checked_sub(a)?)? >= i256::ZERO {
        quotient = quotient.checked_add(i256::ONE)?;
    }
    Some(if negative { quotient.wrapping_neg() } else { quotient })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pass_in_64_bits_equals_the_exact_result_or_declines() {
        let edge = i128::from(i64::MAX);
        let values = [0, 1, -7, 999_999_999, edge, edge + 1, -edge - 1, -edge - 2, 1 << 64, 10i128.pow(37)];
        let operands: Vec<(i128, i8)> = values.iter().flat_map(|&it| [0, 2, 18, 19].map(|scale| (it, scale))).collect();
        let column =
            |(value, scale)| Decimal128Array::from(vec![value]).with_data_type(DataType::Decimal128(38, scale));

        let mut compared = 0;
        for (&a, &b) in operands.iter().flat_map(|a| operands.iter().map(move |b| (a, b))) {
            for operator in [Operator::Add, Operator::Subtract, Operator::Multiply] {
                for (scale, precision) in [(a.1.max(b.1), 38), (a.1 + b.1, 38), (a.1 + b.1, 9), (1, 38)] {
                    let limit = 10u128.pow(precision);
                    let Some(small) = operator.of_small(&column(a), &column(b), scale, limit) else { continue };
                    let exact = operator.exact((a.0, a.1.into()), (b.0, b.1.into()), scale.into());
                    let expected = exact.and_then(i256::to_i128).filter(|it| it.unsigned_abs() < limit);
                    assert_eq!(Some(small.value(0)), expected, "{a:?} {operator:?} {b:?} at scale {scale}");
                    compared += 1;
                }
            }
        }
        assert!(compared > 2000, "{compared}");
    }

    #[test]
    fn the_result_in_128_bits_equals_the_exact_result_or_declines() {
        use Operator::{Add, Divide, Multiply, Remainder, Subtract, Whole};
        let mut seed = 7u128;
        let mut next = || {
            seed = seed.wrapping_mul(0x2360_ed05_1fc6_5da4_4385_df64_9fcc_f645).wrapping_add(1);
            seed.rotate_left(64)
        };
        let mut operand = || {
            let value = next().cast_signed() >> (next() % 128);
            ([value, value / 10 * 5, value % 20][next() as usize % 3], (next() % 20) as i32)
        };

        let mut compared = 0;
        for _ in 0..4000 {
            let (a, b, (_, scale)) = (operand(), operand(), operand());
            for operator in [Add, Subtract, Multiply, Divide, Whole, Remainder] {
                let Some(narrow) = operator.narrow(a, b, scale) else { continue };
                let exact = operator.exact(a, b, scale).and_then(i256::to_i128);
                assert_eq!(Some(narrow), exact, "{a:?} {operator:?} {b:?} at scale {scale}");
                compared += 1;
            }
        }
        assert!(compared > 10_000, "{compared}");
    }

    #[test]
    fn a_division_may_need_more_digits_than_256_bits_hold() {
        let largest = i256::from_i128(10i128.pow(38) - 1);
        let quotient = divide_half_up(largest - i256::ONE, largest, 44).unwrap();
        assert_eq!(quotient.to_string(), format!("{}000000", "9".repeat(38)));
    }
}
