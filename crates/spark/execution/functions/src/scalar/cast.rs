//! Spark's casts. Outside ANSI mode a value that cannot be cast is null and numbers wrap around; in ANSI mode both are
//! errors.

use std::sync::Arc;

pub use andiron_function_def::modes::CastRules;
use andiron_values::collation;
use andiron_values::datetime::{DAY_US, SECOND_US, Zone, parse_date, parse_parts, parse_timestamp, trimmed};
use andiron_values::leaves::{has_leaf, map_leaves};
use andiron_values::nulls::masked;
use andiron_values::number::{Half, divide, parse_decimal, rescale, unscaled_of_double};
use andiron_values::print::{java_decimal_texts, to_text};
pub(super) use andiron_values::types::type_name;
use andiron_values::types::{from_arrow_type, is_bytes, is_text, is_variant};
use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, ListArray, MapArray, StructArray, new_null_array};
use arrow::compute;
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    TimeUnit, TimestampMicrosecondType,
};

use super::arithmetic::{Mode, out_of_range};
use super::cast_rules::is_ansi_cast;
use super::table::{ArrayResult, Call, each, each_boolean, numbers, text};
use super::{interval_cast, intervals};
use crate::variant::cast::{FromVariant, to_variant};

pub use super::cast_rules::{can_cast, is_plain};

fn overflow(value: &str, from: &DataType, to: &DataType) -> SparkError {
    let (from, to) = (type_name(from), type_name(to));
    SparkError::new(
        Exception::Arithmetic,
        "CAST_OVERFLOW",
        "22003",
        format!(
            "The value {value} of the type \"{from}\" cannot be cast to \"{to}\" due to an overflow. \
             Use `try_cast` to tolerate overflow and return NULL instead."
        ),
    )
    .with("value", value)
    .with("sourceType", format!("\"{from}\""))
    .with("targetType", format!("\"{to}\""))
}

fn integer_to_bytes(input: &ArrayRef, to: &DataType) -> Result<ArrayRef, SparkError> {
    let width = input.data_type().primitive_width().unwrap_or(8);
    let wide = compute::cast(input, &DataType::Int64)?;
    let wide = wide.as_primitive::<Int64Type>();
    let bytes: arrow::array::BinaryViewArray =
        wide.iter().map(|v| v.map(|v| v.to_be_bytes()[8 - width..].to_vec())).collect();
    Ok(compute::cast(&bytes, to)?)
}

pub fn cast_array(input: &ArrayRef, to: &DataType, rules: CastRules) -> Result<ArrayRef, SparkError> {
    Cast { input, to, mode: if rules.ansi { Mode::Ansi } else { Mode::Legacy }, zone: rules.zone }.run()
}

/// `try_cast`: returns null wherever ANSI mode raises an error.
pub fn try_cast(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    Cast { input: &args[0], to: call.returns, mode: Mode::Try, zone: call.rules.zone }.run()
}

pub fn variant_get(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    crate::variant::get(call, args, &from_variant(call.mode(), call.rules.zone))
}

/// The cast of variants, which has the rules of ANSI mode in every session.
fn from_variant(mode: Mode, zone: Zone) -> FromVariant {
    let cast_atomic = |input: &ArrayRef, to: &DataType, zone| match can_cast(input.data_type(), to)
        && is_ansi_cast(input.data_type(), to)
    {
        true => Cast { input, to, mode: Mode::Try, zone }.run(),
        false => Ok(new_null_array(to, input.len())),
    };
    FromVariant { fails: mode != Mode::Try, zone, cast_atomic }
}

/// The cast of one column.
#[derive(Clone, Copy)]
pub struct Cast<'a> {
    pub input: &'a ArrayRef,
    pub to: &'a DataType,
    pub mode: Mode,
    pub zone: Zone,
}

impl Cast<'_> {
    pub fn run(&self) -> ArrayResult {
        use DataType::{Boolean, Date32, Decimal128, Timestamp};
        let Self { input, to, .. } = *self;
        match (input.data_type(), to) {
            (from, _) if from == to => Ok(Arc::clone(input)),
            (DataType::Null, _) => Ok(new_null_array(to, input.len())),
            (DataType::Dictionary(_, value), _) => self.other(&compute::cast(input, value)?, to),
            (from, _) if collation::occurs_in(from) || collation::occurs_in(to) => {
                collation::retyped(&self.other(&collation::stripped(input)?, &collation::plain(to))?, to)
            }
            (from, _) if is_plain(from, to) => Ok(compute::cast(input, to)?),
            // A client's struct of the two binary fields.
            (DataType::Struct(_), _) if is_variant(to) => Ok(compute::cast(input, to)?),
            _ if is_variant(to) => to_variant(input),
            (from, _) if is_variant(from) => from_variant(self.mode, self.zone).cast_column(input, to),
            (from, DataType::Utf8View) if self.mode == Mode::Legacy && has_leaf(from, DataType::is_decimal) => {
                let printed =
                    map_leaves(&masked(input)?, &from_arrow_type(from)?, &|part, _| Ok(java_decimal_texts(part)))?;
                Ok(Arc::new(to_text(&printed, self.zone)?))
            }
            _ if is_text(to) => Ok(compute::cast(&to_text(input, self.zone)?, to)?),
            (from, _) if intervals::is_interval(from) || intervals::is_interval(to) => interval_cast::run(self, None),
            (from, _) if is_text(from) => self.parse(),
            (from, _) if from.is_nested() => self.nested(),
            (from, _) if from.is_integer() && is_bytes(to) => integer_to_bytes(input, to),
            (Timestamp(unit, zone), _) if *unit != TimeUnit::Microsecond => {
                self.other(&compute::cast(input, &Timestamp(TimeUnit::Microsecond, zone.clone()))?, to)
            }
            (_, Timestamp(unit, zone)) if *unit != TimeUnit::Microsecond => {
                Ok(compute::cast(&self.other(input, &Timestamp(TimeUnit::Microsecond, zone.clone()))?, to)?)
            }
            (Timestamp(_, zone), _) => self.cast_from_timestamp(zone.is_some()),
            (_, Timestamp(_, zone)) => self.cast_to_timestamp(zone.is_some()),
            (Date32, _) if to.is_numeric() || to == &Boolean => Ok(new_null_array(to, input.len())),
            (Decimal128(_, scale), _) if !matches!(to, Decimal128(..)) => self.cast_from_decimal(*scale),
            (_, Decimal128(precision, scale)) => self.cast_to_decimal(*precision, *scale),
            (from, _) if from.is_floating() && to.is_integer() => {
                let (values, is_long) = (numbers::<Float64Type>(input)?, to == &DataType::Int64);
                // Java narrows to long or int with saturation, and only then discards upper bits.
                self.integers(|row| match values.value(row) {
                    v if self.mode == Mode::Legacy && !is_long => i128::from(v as i32),
                    v if self.mode == Mode::Legacy || v.abs() <= i64::MAX as f64 => i128::from(v as i64),
                    _ => i128::MAX,
                })
            }
            (from, _) if from.is_integer() && to.is_integer() => {
                let values = numbers::<Int64Type>(input)?;
                self.integers(|row| values.value(row).into())
            }
            _ => Ok(compute::cast(input, to)?),
        }
    }

    /// Casts another column with the same mode and time zone.
    pub fn other(&self, input: &ArrayRef, to: &DataType) -> ArrayResult {
        Cast { input, to, ..*self }.run()
    }

    /// Computes a value for each non-null row. `None` becomes null or, in ANSI mode, an error.
    pub(super) fn each<T: ArrowPrimitiveType>(&self, value: impl Fn(usize) -> Option<T::Native>) -> ArrayResult {
        let values = each::<T>(std::slice::from_ref(self.input), |row| self.or_failure(value(row), row))?;
        Ok(Arc::new(values.with_data_type(self.to.clone())))
    }

    #[inline]
    pub(super) fn or_failure<V>(&self, value: Option<V>, row: usize) -> Result<Option<V>, SparkError> {
        if value.is_none() && self.mode == Mode::Ansi {
            self.fail(row)?;
        }
        Ok(value)
    }

    /// Returns the error for a row that cannot be cast, unless its result is null in ANSI mode too.
    #[cold]
    fn fail(&self, row: usize) -> Result<(), SparkError> {
        let (from, printed) = (self.input.data_type(), to_text(&self.input.slice(row, 1), self.zone)?);
        let printed = printed.value(0);
        let is_number = java_trimmed(printed).parse::<f64>().is_ok_and(f64::is_finite);
        let suffix = match from {
            DataType::Int16 => "S",
            DataType::Int64 => "L",
            DataType::Float64 if is_number => "D",
            DataType::Decimal128(..) => "BD",
            _ => "",
        };

        Err(match self.to {
            DataType::Decimal128(..) if from.is_floating() && !is_number => return Ok(()),
            DataType::Decimal128(precision, scale) if is_number => out_of_range(*precision, *scale),
            to if is_text(from) || (from.is_floating() && !is_number && to.is_temporal()) => {
                SparkError::cast_invalid_input(printed, &type_name(from), &type_name(to))
            }
            to => overflow(&format!("{printed}{suffix}"), from, to),
        })
    }

    /// Narrows values to the target integer type. In legacy mode the upper bits are discarded.
    pub(super) fn integers(&self, value: impl Fn(usize) -> i128) -> ArrayResult {
        macro_rules! narrowed {
            ($type:ty) => {
                self.each::<$type>(|row| match self.mode {
                    Mode::Legacy => Some(value(row) as _),
                    _ => value(row).try_into().ok(),
                })
            };
        }
        match self.to {
            DataType::Int8 => narrowed!(Int8Type),
            DataType::Int16 => narrowed!(Int16Type),
            DataType::Int32 => narrowed!(Int32Type),
            DataType::Int64 => narrowed!(Int64Type),
            other => Ok(compute::cast(self.input, other)?),
        }
    }

    fn cast_to_decimal(&self, precision: u8, scale: i8) -> ArrayResult {
        let (limit, scale) = (10u128.pow(u32::from(precision)), i32::from(scale));
        let fits = |value: &i128| value.unsigned_abs() < limit;
        match self.input.data_type() {
            DataType::Decimal128(_, from) => {
                let values = self.input.as_primitive::<Decimal128Type>();
                self.each::<Decimal128Type>(|row| {
                    rescale(values.value(row), i32::from(*from), scale, Half::Up).filter(fits)
                })
            }
            from if from.is_floating() => {
                let values = numbers::<Float64Type>(self.input)?;
                self.each::<Decimal128Type>(|row| unscaled_of_double(values.value(row), scale).filter(fits))
            }
            from if from.is_signed_integer() || from == &DataType::Boolean => {
                let values = numbers::<Int64Type>(self.input)?;
                self.each::<Decimal128Type>(|row| rescale(values.value(row).into(), 0, scale, Half::Up).filter(fits))
            }
            _ => Ok(compute::cast(self.input, self.to)?),
        }
    }

    fn cast_from_decimal(&self, scale: i8) -> ArrayResult {
        let values = self.input.as_primitive::<Decimal128Type>();
        let unit = 10i128.pow(scale.unsigned_abs().into());
        let divisor = unit as f64;
        // Parsing rounds once, whereas dividing two rounded numbers would round three times.
        let scientific = |row: usize| format!("{}e{}", values.value(row), -scale);
        match self.to {
            DataType::Boolean => Ok(Arc::new(arrow::array::BooleanArray::from_unary(values, |value| value != 0))),
            DataType::Float32 => self.each::<Float32Type>(|row| match values.value(row) {
                exact if exact.abs() < 1 << 24 && scale <= 10 => Some(exact as i32 as f32 / divisor as f32),
                _ => scientific(row).parse().ok(),
            }),
            DataType::Float64 => self.each::<Float64Type>(|row| match values.value(row) {
                exact if exact.abs() < 1 << 53 && scale <= 22 => Some(exact as i64 as f64 / divisor),
                _ => scientific(row).parse().ok(),
            }),
            _ => self.integers(|row| divide(values.value(row), unit).0),
        }
    }

    fn cast_to_timestamp(&self, has_zone: bool) -> ArrayResult {
        match self.input.data_type() {
            DataType::Date32 => {
                let days = self.input.as_primitive::<Date32Type>();
                let zone = if has_zone { self.zone } else { Zone::UTC };
                Cast { mode: Mode::Ansi, ..*self }.each::<TimestampMicrosecondType>(|row| {
                    Some(zone.to_utc(i64::from(days.value(row)).checked_mul(DAY_US)?))
                })
            }
            DataType::Decimal128(_, scale) => {
                let (seconds, unit) =
                    (self.input.as_primitive::<Decimal128Type>(), 10i128.pow(scale.abs_diff(6).into()));
                let micros = |value: i128| if *scale > 6 { value / unit } else { value.wrapping_mul(unit) };
                self.each::<TimestampMicrosecondType>(|row| Some(micros(seconds.value(row)) as i64))
            }
            from if from.is_floating() => {
                let seconds = numbers::<Float64Type>(self.input)?;
                self.each::<TimestampMicrosecondType>(|row| {
                    let us = seconds.value(row) * SECOND_US as f64;
                    let saturates = self.mode == Mode::Legacy && seconds.value(row).is_finite();
                    (saturates || us.abs() <= i64::MAX as f64).then_some(us as i64)
                })
            }
            from if from.is_integer() || from == &DataType::Boolean => {
                let (values, unit) = (numbers::<Int64Type>(self.input)?, if from.is_integer() { SECOND_US } else { 1 });
                self.each::<TimestampMicrosecondType>(|row| Some(values.value(row).saturating_mul(unit)))
            }
            _ => Ok(compute::cast(self.input, self.to)?),
        }
    }

    fn cast_from_timestamp(&self, has_zone: bool) -> ArrayResult {
        let input = self.input.as_primitive::<TimestampMicrosecondType>();
        let local = |us: i64| if has_zone { self.zone.to_local(us) } else { us };
        match self.to {
            DataType::Date32 => Ok(Arc::new(input.unary::<_, Date32Type>(|us| local(us).div_euclid(DAY_US) as i32))),
            DataType::Timestamp(_, target) => {
                let values = match (has_zone, target.is_some()) {
                    (true, false) => input.unary(local),
                    (false, true) => input.unary(|us| self.zone.to_utc(us)),
                    _ => input.clone(),
                };
                Ok(Arc::new(values.with_timezone_opt(target.clone())))
            }
            to if to.is_integer() => {
                let mode = if self.mode == Mode::Legacy { Mode::Try } else { self.mode };
                Cast { mode, ..*self }.integers(|row| input.value(row).div_euclid(SECOND_US).into())
            }
            to => {
                let seconds: ArrayRef = Arc::new(input.unary::<_, Float64Type>(|us| us as f64 / SECOND_US as f64));
                self.other(&seconds, to)
            }
        }
    }

    fn nested(&self) -> ArrayResult {
        let (input, nulls) = (&masked(self.input)?, self.input.nulls().cloned());
        Ok(match (input.data_type(), self.to) {
            (DataType::List(_), DataType::List(field)) => {
                let list = input.as_list::<i32>();
                let child = self.other(list.values(), field.data_type())?;
                Arc::new(ListArray::try_new(Arc::clone(field), list.offsets().clone(), child, nulls)?)
            }
            (DataType::Map(..), DataType::Map(field, sorted)) => {
                let map = input.as_map();
                let entries: ArrayRef = Arc::new(map.entries().clone());
                let entries = self.other(&entries, field.data_type())?.as_struct().clone();
                Arc::new(MapArray::try_new(Arc::clone(field), map.offsets().clone(), entries, nulls, *sorted)?)
            }
            (DataType::Struct(_), DataType::Struct(fields)) => {
                let columns = input.as_struct().columns().iter().zip(fields);
                let columns =
                    columns.map(|(column, field)| self.other(column, field.data_type())).collect::<Result<_, _>>()?;
                Arc::new(StructArray::try_new_with_length(fields.clone(), columns, nulls, input.len())?)
            }
            _ => compute::cast(input, self.to)?,
        })
    }

    fn parse(&self) -> ArrayResult {
        let values = text(self.input)?;
        let value = |row: usize| trimmed(values.value(row));
        let number = |row: usize| java_trimmed(values.value(row));
        let integer = |row: usize| parse_integer(value(row), self.mode != Mode::Legacy);
        match self.to {
            DataType::Int8 => self.each::<Int8Type>(|row| integer(row)?.try_into().ok()),
            DataType::Int16 => self.each::<Int16Type>(|row| integer(row)?.try_into().ok()),
            DataType::Int32 => self.each::<Int32Type>(|row| integer(row)?.try_into().ok()),
            DataType::Int64 => self.each::<Int64Type>(integer),
            DataType::Float32 => self.each::<Float32Type>(|row| parse_floating(number(row))),
            DataType::Float64 => self.each::<Float64Type>(|row| parse_floating(number(row))),
            DataType::Decimal128(precision, scale) => {
                self.each::<Decimal128Type>(|row| parse_decimal(number(row), *precision, *scale))
            }
            DataType::Date32 => self.each::<Date32Type>(|row| parse_date(values.value(row))),
            DataType::Timestamp(TimeUnit::Microsecond, Some(_)) => {
                self.each::<TimestampMicrosecondType>(|row| parse_timestamp(values.value(row), self.zone))
            }
            DataType::Timestamp(TimeUnit::Microsecond, None) => {
                self.each::<TimestampMicrosecondType>(|row| Some(parse_parts(values.value(row))?.0))
            }
            DataType::Boolean => {
                each_boolean(std::slice::from_ref(self.input), |row| self.or_failure(parse_boolean(value(row)), row))
            }
            to if is_bytes(to) => Ok(compute::cast(&values.clone().to_binary_view(), to)?),
            other => Err(SparkError::unsupported(format!("a cast of STRING to {}", type_name(other)))),
        }
    }
}

/// Trims as Java's `String.trim` does. Unlike [`trimmed`], it keeps the character 127.
#[inline]
fn java_trimmed(text: &str) -> &str {
    match text.as_bytes() {
        [first, .., last] if *first > b' ' && *last > b' ' => text,
        _ => text.trim_matches(|c: char| c <= ' '),
    }
}

fn parse_boolean(text: &str) -> Option<bool> {
    let is_among = |words: [&str; 5]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
    if is_among(["t", "true", "y", "yes", "1"]) {
        Some(true)
    } else {
        is_among(["f", "false", "n", "no", "0"]).then_some(false)
    }
}

/// Outside ANSI mode a fractional part is accepted and discarded.
fn parse_integer(text: &str, ansi: bool) -> Option<i64> {
    text.parse().ok().or_else(|| match text.split_once('.')? {
        (_, fraction) if ansi || !fraction.bytes().all(|b| b.is_ascii_digit()) => None,
        ("" | "-" | "+", _) => Some(0),
        (digits, _) => digits.parse().ok(),
    })
}

/// Parses Java's floating-point syntax, including type suffixes and hexadecimal numbers.
fn parse_floating<F: std::str::FromStr>(text: &str) -> Option<F> {
    let without_suffix =
        text.strip_suffix(['d', 'D', 'f', 'F']).filter(|rest| rest.ends_with(|c: char| c.is_ascii_digit() || c == '.'));
    let text = without_suffix.unwrap_or(text);
    let (sign, magnitude) = text.split_at(usize::from(text.starts_with(['+', '-'])));
    if magnitude.eq_ignore_ascii_case("nan") {
        return magnitude.parse().ok().filter(|_| sign.is_empty() || magnitude == "NaN");
    }

    let Some(hex) = magnitude.strip_prefix("0x").or_else(|| magnitude.strip_prefix("0X")) else {
        return text.parse().ok();
    };
    let (digits, exponent) = hex.split_once(['p', 'P'])?;
    let (integral, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let mantissa = u128::from_str_radix(&format!("{integral}{fraction}"), 16).ok()?;
    let exponent = exponent.parse::<i32>().ok()?.checked_sub(i32::try_from(fraction.len() * 4).ok()?)?;
    format!("{sign}{:e}", libm::scalbn(mantissa as f64, exponent)).parse().ok()
}
