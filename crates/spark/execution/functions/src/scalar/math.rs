//! Mathematical functions. Where Spark uses Java's `StrictMath`, `libm` has the same algorithms and so the same last
//! digit.

use std::sync::Arc;

use Arg::{Double, Int, Integral, Long};
use Nulls::{Always, Given};
use andiron_values::SparkError;
use andiron_values::number::{Half, divide, power_of_ten, rescale, round_double};
use arrow::array::{Array, ArrayRef, AsArray, Int32Array, Int64Array};
use arrow::datatypes::{DataType, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type};

use super::arithmetic::overflow;
use super::intervals::{CALENDAR, amounts, build_ansi_intervals};
use super::properties::Spelling;
use super::table::{Arg, ArrayResult, Call, Fails, FunctionDef, Nulls, ReturnType, define, each, numbers};

/// Defines a function of one DOUBLE. Spark declares its result nullable.
macro_rules! real {
    ($name:literal, $f:expr) => {
        define($name, &[Double], ReturnType::Double, Always, |_, args| {
            let f: fn(f64) -> f64 = $f;
            Ok(Arc::new(numbers::<Float64Type>(&args[0])?.unary::<_, Float64Type>(f)))
        })
    };
}

/// Defines a logarithm, which is null for arguments up to `$above`.
macro_rules! logarithm {
    ($name:literal, $above:literal, $f:expr) => {
        define($name, &[Double], ReturnType::Double, Always, |_, args| {
            let f: fn(f64) -> f64 = $f;
            let values = numbers::<Float64Type>(&args[0])?;
            Ok(Arc::new(values.unary_opt::<_, Float64Type>(|x| (x.is_nan() || x > $above).then(|| f(x)))))
        })
    };
}

/// Defines a function of two DOUBLEs.
macro_rules! real2 {
    ($name:literal, $f:expr) => {
        define($name, &[Double, Double], ReturnType::Double, Given, |_, args| {
            let f: fn(f64, f64) -> f64 = $f;
            let a = numbers::<Float64Type>(&args[0])?;
            let b = numbers::<Float64Type>(&args[1])?;
            Ok(Arc::new(arrow::compute::binary::<_, _, _, Float64Type>(&a, &b, f)?))
        })
    };
}

pub const TABLE: &[FunctionDef] = &[
    real!("acos", libm::acos).spelling(Spelling::UpperCase),
    define("acosh", &[Double], ReturnType::Double, Always, inverse_hyperbolic).spelling(Spelling::UpperCase),
    real!("asin", libm::asin).spelling(Spelling::UpperCase),
    define("asinh", &[Double], ReturnType::Double, Always, inverse_hyperbolic).spelling(Spelling::UpperCase),
    real!("atan", libm::atan).spelling(Spelling::UpperCase),
    real!("atanh", |x| 0.5 * (x.ln_1p() - (-x).ln_1p())).spelling(Spelling::UpperCase),
    real!("cbrt", libm::cbrt).spelling(Spelling::UpperCase),
    real!("cos", f64::cos).spelling(Spelling::UpperCase),
    real!("cosh", libm::cosh).spelling(Spelling::UpperCase),
    real!("cot", |x| 1.0 / x.tan()).spelling(Spelling::UpperCase),
    real!("csc", |x| 1.0 / libm::sin(x)).spelling(Spelling::UpperCase),
    real!("degrees", |x| x * (180.0 / std::f64::consts::PI)).spelling(Spelling::UpperCase),
    real!("exp", libm::exp).spelling(Spelling::UpperCase),
    real!("expm1", libm::expm1).spelling(Spelling::UpperCase),
    real!("radians", |x| x * (std::f64::consts::PI / 180.0)).spelling(Spelling::UpperCase),
    real!("rint", f64::round_ties_even),
    real!("sec", |x| 1.0 / x.cos()).spelling(Spelling::UpperCase),
    real!("signum", |x| if x == 0.0 || x.is_nan() { x } else { x.signum() })
        .aliases(&["sign"])
        .spelling(Spelling::UpperCase),
    real!("sin", libm::sin).spelling(Spelling::UpperCase),
    real!("sinh", libm::sinh).spelling(Spelling::UpperCase),
    real!("sqrt", f64::sqrt).spelling(Spelling::UpperCase),
    real!("tan", f64::tan).spelling(Spelling::UpperCase),
    real!("tanh", libm::tanh).spelling(Spelling::UpperCase),
    logarithm!("ln", 0.0, libm::log),
    logarithm!("log10", 0.0, libm::log10).spelling(Spelling::UpperCase),
    logarithm!("log2", 0.0, |x| libm::log(x) / libm::log(2.0)).spelling(Spelling::UpperCase),
    logarithm!("log1p", -1.0, libm::log1p).spelling(Spelling::UpperCase),
    real2!("atan2", |y, x| libm::atan2(y + 0.0, x + 0.0)).spelling(Spelling::UpperCase),
    real2!("hypot", libm::hypot).spelling(Spelling::UpperCase),
    real2!("power", |x, y| if x.abs() == 1.0 && !y.is_finite() { f64::NAN } else { libm::pow(x, y) })
        .aliases(&["pow"])
        .spelling(Spelling::UpperCase),
    define("log", &[Double, Double], ReturnType::Double, Always, log).spelling(Spelling::UpperCase),
    define("isnan", &[Double], ReturnType::Boolean, Nulls::Never, isnan).fails(Fails::Never),
    define("bitmap_bit_position", &[Long], ReturnType::Long, Given, bitmap_position),
    define("bitmap_bucket_number", &[Long], ReturnType::Long, Given, bitmap_position),
    define("bitmap_count", &[Arg::Only(&Arg::Bytes)], ReturnType::Long, Given, bitmap_count),
    define("factorial", &[Int], ReturnType::Long, Always, factorial),
    define("bit_count", &[Arg::Only(&Integral)], ReturnType::Int, Given, bit_count),
    define("bitwise_not", &[Arg::Only(&Integral)], ReturnType::Same, Given, bitwise_not)
        .aliases(&["~"])
        .fails(Fails::Never),
    define("width_bucket", &[Double, Double, Double, Long], ReturnType::Long, Always, width_bucket),
];

/// Java has neither function. Spark 3 uses the textbook formulas, which lose precision.
fn inverse_hyperbolic(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let function: fn(f64) -> f64 = match (call.name, call.settings.spark_4) {
        ("asinh", true) => libm::asinh,
        ("asinh", false) => |x| if x == f64::NEG_INFINITY { x } else { libm::log(x + (x * x + 1.0).sqrt()) },
        (_, true) => |x| {
            if x < 1.0 { f64::NAN } else { libm::acosh(x) }
        },
        (_, false) => |x| libm::log(x + (x * x - 1.0).sqrt()),
    };
    Ok(Arc::new(numbers::<Float64Type>(&args[0])?.unary::<_, Float64Type>(function)))
}

fn log(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let base = numbers::<Float64Type>(&args[0])?;
    let x = numbers::<Float64Type>(&args[1])?;
    Ok(Arc::new(each::<Float64Type>(args, |row| {
        let base = base.value(row);
        let x = x.value(row);
        Ok(if base <= 0.0 || x <= 0.0 { None } else { Some(libm::log(x) / libm::log(base)) })
    })?))
}

/// `abs` and `negative`. Negating the minimum integer overflows.
pub fn abs(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let negates_all = call.name == "negative";
    macro_rules! negated {
        ($type:ty, $type_name:literal) => {{
            let values = args[0].as_primitive::<$type>();
            Arc::new(each::<$type>(args, |row| {
                let value = values.value(row);
                if !negates_all && value >= 0 {
                    return Ok(Some(value));
                }
                match value.checked_neg() {
                    None if call.rules.ansi => Err(overflow($type_name, None)),
                    None => Ok(Some(value)),
                    negated => Ok(negated),
                }
            })?)
        }};
    }

    Ok(match args[0].data_type() {
        DataType::Int8 => negated!(Int8Type, "byte"),
        DataType::Int16 => negated!(Int16Type, "short"),
        DataType::Int32 => negated!(Int32Type, "integer"),
        DataType::Int64 => negated!(Int64Type, "long"),
        DataType::Float32 => Arc::new(
            args[0].as_primitive::<Float32Type>().unary::<_, Float32Type>(|x| if negates_all { -x } else { x.abs() }),
        ),
        DataType::Float64 => Arc::new(
            args[0].as_primitive::<Float64Type>().unary::<_, Float64Type>(|x| if negates_all { -x } else { x.abs() }),
        ),
        DataType::Decimal128(..) => Arc::new(
            args[0]
                .as_primitive::<Decimal128Type>()
                .unary::<_, Decimal128Type>(|x| if negates_all { x.wrapping_neg() } else { x.wrapping_abs() })
                .with_data_type(call.returns.clone()),
        ),
        calendar if calendar == &CALENDAR => arrow::compute::kernels::numeric::neg(&args[0])?,
        DataType::Duration(_) | DataType::Interval(_) => {
            let values = amounts(&args[0])?;
            build_ansi_intervals(args, call.returns, call.mode(), |row| {
                let value = i128::from(values.value(row));
                Ok(Some(if negates_all { -value } else { value.abs() }))
            })?
        }
        other => return Err(SparkError::internal(format!("{} of {other}", call.name))),
    })
}

fn rounding_mode(name: &str) -> Half {
    if name == "bround" { Half::Even } else { Half::Up }
}

/// Drops decimal places in 64 bits, or returns `None` unless all rows allow that and their results fit. `carry` gets the
/// quotient, the remainder and the divisor, and returns what to add to the quotient.
fn round_short(call: &Call<'_>, args: &[ArrayRef], carry: impl Fn(i64, i64, i64) -> i64) -> Option<ArrayRef> {
    let DataType::Decimal128(_, from) = args[0].data_type() else { return None };
    let DataType::Decimal128(precision, to) = call.returns else { return None };
    if let Some(places) = args.get(1) {
        let is_scale = |places: &&Int32Array| {
            places.null_count() == 0 && places.values().iter().all(|places| *places == i32::from(*to))
        };
        places.as_primitive_opt().filter(is_scale)?;
    }
    let unit = i64::try_from(power_of_ten(i32::from(*from) - i32::from(*to))?).ok()?;
    let bound =
        (power_of_ten((*precision).into())? - 1).saturating_mul(unit.into()).min(i64::MAX.into()).unsigned_abs();
    let values = args[0].as_primitive::<Decimal128Type>();
    values.values().iter().all(|value| value.unsigned_abs() < bound).then(|| {
        let rounded = values.unary::<_, Decimal128Type>(|value| {
            let quotient = value as i64 / unit;
            let rest = value as i64 % unit;
            (quotient + carry(quotient, rest, unit)).into()
        });
        Arc::new(rounded.with_data_type(call.returns.clone())) as ArrayRef
    })
}

/// `round` and `bround`. The resolver derives the result type for decimals.
pub fn round(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let places = numbers::<Int32Type>(&args[1])?;
    let half = rounding_mode(call.name);
    let carry = |quotient: i64, rest: i64, unit: i64| {
        let tie = i64::from(half == Half::Up) | quotient & 1;
        i64::from(2 * rest.abs() + tie > unit) * rest.signum()
    };
    if let Some(rounded) = round_short(call, args, carry) {
        return Ok(rounded);
    }
    Ok(match args[0].data_type() {
        DataType::Float64 | DataType::Float32 => {
            let values = numbers::<Float64Type>(&args[0])?;
            let rounded =
                each::<Float64Type>(args, |row| Ok(Some(round_double(values.value(row), places.value(row), half))))?;
            arrow::compute::cast(&rounded, call.returns)?
        }
        DataType::Decimal128(_, from) => {
            let DataType::Decimal128(precision, to) = call.returns else {
                return Err(SparkError::internal("rounding a decimal must return a decimal"));
            };
            let limit = 10i128.pow(u32::from(*precision));
            let values = args[0].as_primitive::<Decimal128Type>();
            let rounded = each::<Decimal128Type>(args, |row| {
                let places = places.value(row).min(i32::from(*from));
                let rounded = rescale(values.value(row), i32::from(*from), places, half);
                let value = rounded
                    .and_then(|rounded| rescale(rounded, places, i32::from(*to), half))
                    .filter(|v| v.abs() < limit);
                if value.is_none() { Err(out_of_range(*precision, *to)) } else { Ok(value) }
            })?;
            Arc::new(rounded.with_data_type(call.returns.clone()))
        }
        _ => {
            let values = numbers::<Int64Type>(&args[0])?;
            let rounded = each::<Decimal128Type>(args, |row| {
                let places = places.value(row).clamp(-20, 0);
                Ok(rescale(values.value(row).into(), 0, places, half)
                    .and_then(|rounded| rescale(rounded, places, 0, half)))
            })?;
            let rounded: ArrayRef = Arc::new(rounded.with_precision_and_scale(38, 0)?);
            super::cast::cast_array(&rounded, call.returns, call.rules).map_err(|_| overflow("integer", None))?
        }
    })
}

/// `ceil` and `floor`, to an integer or, for decimals, to a scale.
pub fn ceil(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let up = call.name == "ceil";
    if let Some(rounded) =
        round_short(call, args, |_, rest, _| if up { rest.signum().max(0) } else { rest.signum().min(0) })
    {
        return Ok(rounded);
    }
    match (args[0].data_type(), call.returns) {
        (DataType::Decimal128(_, from), DataType::Decimal128(precision, to)) => {
            let values = args[0].as_primitive::<Decimal128Type>();
            let places = args.get(1).map(numbers::<Int32Type>).transpose()?;
            let limit = 10i128.pow(u32::from(*precision));
            let rounded = each::<Decimal128Type>(args, |row| {
                let places = places.as_ref().map_or(0, |p| p.value(row)).min(i32::from(*from));
                let Some(unit) = power_of_ten(i32::from(*from) - places) else { return Ok(None) };
                let (quotient, rest) = divide(values.value(row), unit);
                let integral = quotient + i128::from(up && rest > 0) - i128::from(!up && rest < 0);
                let value = rescale(integral, places, i32::from(*to), Half::Up).filter(|v| v.abs() < limit);
                value.map(Some).ok_or_else(|| out_of_range(*precision, *to))
            })?;
            Ok(Arc::new(rounded.with_data_type(call.returns.clone())))
        }
        (DataType::Int64, _) => Ok(Arc::clone(&args[0])),
        _ => {
            let values = numbers::<Float64Type>(&args[0])?;
            if call.rules.ansi && values.iter().flatten().any(|x| x.abs() > i64::MAX as f64) {
                return Err(overflow("long", None));
            }

            #[allow(clippy::cast_possible_truncation, reason = "Java saturates in the same way")]
            let integral = values.unary::<_, Int64Type>(|x| {
                let whole = x as i64;
                whole.saturating_add(i64::from(up & (x > whole as f64)) - i64::from(!up & (x < whole as f64)))
            });
            Ok(Arc::new(integral))
        }
    }
}

fn factorial(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let values = numbers::<Int32Type>(&args[0])?;
    Ok(Arc::new(each::<Int64Type>(args, |row| {
        let n = i64::from(values.value(row));
        Ok((0..=20).contains(&n).then(|| (1..=n).product()))
    })?))
}

fn bit_count(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let values = numbers::<Int64Type>(&args[0])?;
    Ok(Arc::new(each::<Int32Type>(args, |row| Ok(i32::try_from(values.value(row).count_ones()).ok()))?))
}

fn bitwise_not(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let values = numbers::<Int64Type>(&args[0])?.unary::<_, Int64Type>(|x| !x);
    Ok(arrow::compute::cast(&values, call.returns)?)
}

/// `shiftleft`, `shiftright` and `shiftrightunsigned`. As in Java, only the lowest bits of the distance are used.
pub fn shift(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let distance = numbers::<Int32Type>(&args[1])?;
    if args[0].data_type() == &DataType::Int64 {
        let values = numbers::<Int64Type>(&args[0])?;
        let shifted: Int64Array = each::<Int64Type>(args, |row| {
            let value = values.value(row);
            let distance = distance.value(row).cast_unsigned();
            Ok(Some(match call.name {
                "shiftleft" => value.wrapping_shl(distance),
                "shiftright" => value.wrapping_shr(distance),
                _ => value.cast_unsigned().wrapping_shr(distance).cast_signed(),
            }))
        })?;
        return Ok(Arc::new(shifted));
    }

    let values = numbers::<Int32Type>(&args[0])?;
    let shifted: Int32Array = each::<Int32Type>(args, |row| {
        let value = values.value(row);
        let distance = distance.value(row).cast_unsigned();
        Ok(Some(match call.name {
            "shiftleft" => value.wrapping_shl(distance),
            "shiftright" => value.wrapping_shr(distance),
            _ => value.cast_unsigned().wrapping_shr(distance).cast_signed(),
        }))
    })?;
    Ok(Arc::new(shifted))
}

fn width_bucket(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let [value, low, high] = [0, 1, 2].map(|i| numbers::<Float64Type>(&args[i]));
    let value = value?;
    let low = low?;
    let high = high?;
    let buckets = numbers::<Int64Type>(&args[3])?;
    Ok(Arc::new(each::<Int64Type>(args, |row| {
        let value = value.value(row);
        let low = low.value(row);
        let high = high.value(row);
        let buckets = buckets.value(row);
        #[allow(clippy::float_cmp, reason = "only exactly equal bounds are invalid")]
        let is_invalid = buckets <= 0
            || buckets == i64::MAX
            || value.is_nan()
            || !low.is_finite()
            || !high.is_finite()
            || low == high;
        if is_invalid {
            return Ok(None);
        }

        // The bounds may be in descending order.
        let (before, after) = if low < high { (value < low, value >= high) } else { (value > low, value <= high) };
        if before || after {
            return Ok(Some(if before { 0 } else { buckets + 1 }));
        }
        #[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, reason = "as Java does it")]
        let bucket = (buckets as f64 * (value - low) / (high - low)) as i64 + 1;
        Ok(Some(bucket))
    })?))
}

/// Returns false for null.
pub(crate) fn isnan(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let values = numbers::<Float64Type>(&args[0])?;
    let found = arrow::buffer::BooleanBuffer::collect_bool(values.len(), |row| {
        values.value(row).is_nan() && values.is_valid(row)
    });
    Ok(Arc::new(arrow::array::BooleanArray::new(found, None)))
}

pub fn bit_get(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let values = numbers::<Int64Type>(&args[0])?;
    let positions = numbers::<Int32Type>(&args[1])?;
    let bits = 8 * args[0].data_type().primitive_width().unwrap_or(8) as i32;
    Ok(Arc::new(each::<Int8Type>(args, |row| match positions.value(row) {
        position if (0..bits).contains(&position) => Ok(Some((values.value(row) >> position & 1) as i8)),
        position => {
            let reason = format!("expects an integer value in [0, {bits}), but got {position}");
            Err(super::table::invalid_parameter("BIT_POSITION_RANGE", call.name, "pos", &reason))
        }
    })?))
}

/// The bucket or bit position of a number in bitmaps of 4 KiB. Positive numbers count from 1, the others from 0
/// downwards.
fn bitmap_position(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    const BITS: i64 = 32_768;
    let is_bucket = call.name == "bitmap_bucket_number";
    Ok(Arc::new(numbers::<Int64Type>(&args[0])?.unary::<_, Int64Type>(|value| match (is_bucket, value > 0) {
        (true, true) => 1 + (value - 1) / BITS,
        (true, false) => value / BITS,
        (false, true) => (value - 1) % BITS,
        (false, false) => -(value % BITS),
    })))
}

fn bitmap_count(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let bitmaps = super::table::bytes(&args[0])?;
    Ok(Arc::new(each::<Int64Type>(args, |row| {
        Ok(Some(bitmaps.value(row).iter().map(|b| i64::from(b.count_ones())).sum()))
    })?))
}

/// Canonicalizes NaN. Processors produce NaNs with the sign bit set, which Arrow orders before all numbers; in Spark,
/// NaN is the greatest value.
pub(super) fn with_one_nan(values: ArrayRef) -> ArrayRef {
    macro_rules! replace {
        ($type:ty, $nan:expr) => {
            if let Some(values) = values.as_primitive_opt::<$type>()
                && values.values().iter().fold(false, |found, x| found | x.is_nan())
            {
                return Arc::new(values.unary::<_, $type>(|x| if x.is_nan() { $nan } else { x }));
            }
        };
    }
    replace!(Float64Type, f64::NAN);
    replace!(Float32Type, f32::NAN);
    values
}

/// Replaces DataFusion's operator, because its optimizer folds `x ^ x` to 0 even if `x` is null.
pub fn xor(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let values = arrow::compute::kernels::bitwise::bitwise_xor(
        &numbers::<Int64Type>(&args[0])?,
        &numbers::<Int64Type>(&args[1])?,
    )?;
    Ok(arrow::compute::cast(&values, call.returns)?)
}

/// Rounding fails outside ANSI mode too, so the error suggests no setting.
fn out_of_range(precision: u8, scale: i8) -> SparkError {
    let message = format!("The rounded value cannot be represented as Decimal({precision}, {scale}).");
    SparkError::new(
        andiron_values::Exception::Arithmetic,
        "NUMERIC_VALUE_OUT_OF_RANGE.WITHOUT_SUGGESTION",
        "22003",
        message,
    )
}
