//! Spark's casts. Outside ANSI mode a value that cannot be cast is null and numbers wrap around; in ANSI mode both are errors.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, BooleanArray, ListArray, MapArray, PrimitiveArray, StringViewArray,
    StructArray, new_null_array,
};
use arrow::compute;
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    TimeUnit, TimestampMicrosecondType,
};

use crate::datetime::{DAY_US, SECOND_US, Zone, parse_date, parse_timestamp, parse_timestamp_ntz};
use crate::number::{Digits, Half, parse_decimal, rescale, write_double};
use crate::{Exception, SparkError, types};

pub(crate) use super::print::{Printer, to_text};

/// How a cast behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct CastRules {
    /// What cannot be cast is an error.
    pub ansi: bool,
    /// The session's zone.
    pub zone: Zone,
}

pub(crate) fn is_text(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View)
}

pub(crate) fn is_bytes(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_))
}

/// Whether DataFusion's own cast does what Spark does, so that its optimiser may see through it.
pub(crate) fn is_plain(from: &DataType, to: &DataType) -> bool {
    use DataType::{Boolean, Date32, Decimal128, Float32, Float64, Int8, Int16, Int32, Int64, Null};
    if from == to || from == &Null || (is_text(from) && is_text(to)) || (is_bytes(from) && is_bytes(to)) {
        return true;
    }
    match (from, to) {
        (Int8, Int16 | Int32 | Int64 | Float32 | Float64)
        | (Int16, Int32 | Int64 | Float32 | Float64)
        | (Int32, Int64 | Float32 | Float64)
        | (Int64, Float32 | Float64)
        | (Float32, Float64)
        | (Float64, Float32)
        | (Boolean, Int8 | Int16 | Int32 | Int64 | Float32 | Float64)
        | (Decimal128(..), Float32 | Float64) => true,
        (Int8 | Int16 | Int32 | Int64, Decimal128(p, s)) => {
            // Wide enough for any value of the type, so that nothing can overflow.
            let digits = match from {
                Int8 => 3,
                Int16 => 5,
                Int32 => 10,
                _ => 19,
            };
            i16::from(*p) - i16::from(*s) >= digits
        }
        (Decimal128(p1, s1), Decimal128(p2, s2)) => {
            s2 >= s1 && i16::from(*p2) - i16::from(*s2) >= i16::from(*p1) - i16::from(*s1)
        }
        (Date32, Int32) => false,
        _ => false,
    }
}

/// Whether Spark casts one type to the other at all.
pub(crate) fn can_cast(from: &DataType, to: &DataType) -> bool {
    use DataType::{Boolean, Date32, List, Map, Null, Struct, Timestamp};
    if from == to || from == &Null || is_text(to) || (is_text(from) && !to.is_nested()) {
        return true;
    }
    match (from, to) {
        (f, t) if is_bytes(t) => is_bytes(f) || f.is_integer(),
        (f, t) if is_bytes(f) => t.is_integer(),
        (f, t) if f.is_numeric() && (t.is_numeric() || matches!(t, Boolean | Timestamp(_, Some(_)))) => true,
        (Boolean, t) => t.is_numeric() || matches!(t, Timestamp(_, Some(_))),
        (Date32, Timestamp(..)) => true,
        (Timestamp(..), Date32 | Timestamp(..)) => true,
        (Timestamp(_, Some(_)), t) => t.is_numeric(),
        (DataType::Duration(_), DataType::Duration(_)) => true,
        (List(f), List(t)) => can_cast(f.data_type(), t.data_type()),
        (Map(f, _), Map(t, _)) => can_cast(f.data_type(), t.data_type()),
        (Struct(f), Struct(t)) => {
            f.len() == t.len() && f.iter().zip(t).all(|(f, t)| can_cast(f.data_type(), t.data_type()))
        }
        _ => false,
    }
}

/// Casts a column.
pub fn cast_array(input: &ArrayRef, to: &DataType, rules: CastRules) -> Result<ArrayRef, SparkError> {
    use DataType::{Boolean, Date32, Decimal128, List, Map, Null, Struct, Timestamp};
    let from = input.data_type();
    if from == to {
        return Ok(Arc::clone(input));
    }
    match (from, to) {
        (Null, _) => Ok(new_null_array(to, input.len())),
        (DataType::Dictionary(_, value), _) => cast_array(&compute::cast(input, value)?, to, rules),
        (f, t) if is_text(f) && is_text(t) => Ok(compute::cast(input, to)?),
        (_, t) if is_text(t) => {
            let text: ArrayRef = Arc::new(to_text(input, rules.zone)?);
            Ok(if t == &DataType::Utf8View { text } else { compute::cast(&text, to)? })
        }
        (f, t) if is_text(f) => {
            let text = compute::cast(input, &DataType::Utf8View)?;
            from_text(text.as_string_view(), t, rules)
        }
        (f, t) if is_plain(f, t) => Ok(compute::cast(input, to)?),
        (f, t) if f.is_floating() && t.is_integer() => float_to_whole(input, t, rules),
        (f, t) if f.is_integer() && t.is_integer() => narrow(input, t, rules),
        (f, t) if f.is_integer() && is_bytes(t) => Ok(whole_to_bytes(input, t)?),
        (Decimal128(_, scale), t) if t.is_integer() => decimal_to_whole(input, i32::from(*scale), t, rules),
        (f, Decimal128(precision, scale)) if f.is_floating() => {
            let wide = compute::cast(input, &DataType::Float64)?;
            let limit = 10i128.pow(u32::from(*precision));
            let values: PrimitiveArray<Decimal128Type> = wide.as_primitive::<Float64Type>().unary_opt(|value| {
                Digits::of(value).unscaled(i32::from(*scale)).filter(|_| value.is_finite()).filter(|v| v.abs() < limit)
            });
            checked(Arc::new(values.with_data_type(to.clone())), input, to, rules)
        }
        (f, Decimal128(..)) if f.is_numeric() || f == &Boolean => {
            let source = if f == &Boolean { compute::cast(input, &DataType::Int64)? } else { Arc::clone(input) };
            checked(compute::cast(&source, to)?, input, to, rules)
        }
        (f, Boolean) if f.is_numeric() => Ok(compute::cast(input, to)?),
        (Boolean, t) if t.is_numeric() => Ok(compute::cast(input, to)?),
        (Date32, Timestamp(TimeUnit::Microsecond, zone)) => {
            let has_zone = zone.is_some();
            let values: PrimitiveArray<TimestampMicrosecondType> = input.as_primitive::<Date32Type>().unary(|days| {
                let local = i64::from(days) * DAY_US;
                if has_zone { rules.zone.to_utc(local) } else { local }
            });
            Ok(Arc::new(values.with_timezone_opt(zone.clone())))
        }
        (Timestamp(unit, zone), _) => {
            let has_zone = zone.is_some();
            let micros = if *unit == TimeUnit::Microsecond {
                Arc::clone(input)
            } else {
                compute::cast(input, &Timestamp(TimeUnit::Microsecond, zone.clone()))?
            };
            from_timestamp(micros.as_primitive(), has_zone, to, rules)
        }
        (f, Timestamp(TimeUnit::Microsecond, zone)) if f.is_numeric() || f == &Boolean => {
            let values: PrimitiveArray<TimestampMicrosecondType> = if let Decimal128(_, scale) = f {
                let scale = i32::from(*scale);
                let seconds = input.as_primitive::<Decimal128Type>();
                seconds.unary_opt(|s| rescale(s, scale, 6, Half::Up).and_then(|us| i64::try_from(us).ok()))
            } else if f.is_floating() {
                let seconds = compute::cast(input, &DataType::Float64)?;
                #[allow(clippy::cast_precision_loss, clippy::cast_possible_truncation, reason = "as Java does it")]
                seconds
                    .as_primitive::<Float64Type>()
                    .unary_opt(|s| s.is_finite().then_some((s * SECOND_US as f64) as i64))
            } else {
                let seconds = compute::cast(input, &DataType::Int64)?;
                seconds.as_primitive::<Int64Type>().unary(|s| s.saturating_mul(SECOND_US))
            };
            Ok(Arc::new(values.with_timezone_opt(zone.clone())))
        }
        (List(_), List(field)) => {
            let list = input.as_list::<i32>();
            let child = cast_array(list.values(), field.data_type(), rules)?;
            Ok(Arc::new(ListArray::try_new(Arc::clone(field), list.offsets().clone(), child, list.nulls().cloned())?))
        }
        (Map(_, _), Map(field, sorted)) => {
            let map = input.as_map();
            let entries: ArrayRef = Arc::new(map.entries().clone());
            let entries = cast_array(&entries, field.data_type(), rules)?;
            let entries = entries.as_struct().clone();
            Ok(Arc::new(MapArray::try_new(
                Arc::clone(field),
                map.offsets().clone(),
                entries,
                map.nulls().cloned(),
                *sorted,
            )?))
        }
        (Struct(_), Struct(fields)) => {
            let array = input.as_struct();
            let columns = array
                .columns()
                .iter()
                .zip(fields)
                .map(|(column, field)| cast_array(column, field.data_type(), rules))
                .collect::<Result<Vec<_>, _>>()?;
            Ok(Arc::new(StructArray::try_new_with_length(
                fields.clone(),
                columns,
                array.nulls().cloned(),
                array.len(),
            )?))
        }
        // Large lists and what else Arrow knows as the same thing in another shape.
        _ => Ok(compute::cast(input, to)?),
    }
}

fn type_name(data_type: &DataType) -> String {
    types::from_arrow_type(data_type)
        .map_or_else(|_| data_type.to_string(), |spark| andiron_plan::types::sql_string(&spark))
}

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

/// In ANSI mode: an error if the cast lost a value.
fn checked(cast: ArrayRef, input: &ArrayRef, to: &DataType, rules: CastRules) -> Result<ArrayRef, SparkError> {
    if rules.ansi && cast.null_count() > input.null_count() {
        let row = (0..input.len()).find(|&row| cast.is_null(row) && input.is_valid(row)).unwrap_or(0);
        let value = to_text(&input.slice(row, 1), rules.zone)?;
        return Err(overflow(value.value(0), input.data_type(), to));
    }
    Ok(cast)
}

fn float_to_whole(input: &ArrayRef, to: &DataType, rules: CastRules) -> Result<ArrayRef, SparkError> {
    let wide = compute::cast(input, &DataType::Float64)?;
    let wide = wide.as_primitive::<Float64Type>();
    #[allow(
        clippy::cast_possible_truncation,
        reason = "Java's narrowing of doubles is Rust's: towards zero, saturating"
    )]
    let cast: ArrayRef = match to {
        DataType::Int64 => Arc::new(wide.unary::<_, Int64Type>(|v| v as i64)),
        DataType::Int32 => Arc::new(wide.unary::<_, Int32Type>(|v| v as i32)),
        // Java narrows to int first, then cuts bits off.
        DataType::Int16 => Arc::new(wide.unary::<_, Int16Type>(|v| (v as i32) as i16)),
        DataType::Int8 => Arc::new(wide.unary::<_, Int8Type>(|v| (v as i32) as i8)),
        other => compute::cast(wide, other)?,
    };
    if rules.ansi {
        let back = compute::cast(&cast, &DataType::Float64)?;
        let back = back.as_primitive::<Float64Type>();
        for row in 0..wide.len() {
            if wide.is_valid(row) {
                let value = wide.value(row);
                #[allow(clippy::float_cmp, reason = "whole doubles compare exactly")]
                if value.is_nan() || value.trunc() != back.value(row) {
                    let mut text = String::new();
                    write_double(&mut text, value);
                    text.push('D');
                    return Err(overflow(&text, input.data_type(), to));
                }
            }
        }
    }
    Ok(cast)
}

/// What stands behind the point is cut off.
fn decimal_to_whole(input: &ArrayRef, scale: i32, to: &DataType, rules: CastRules) -> Result<ArrayRef, SparkError> {
    let unit = 10i128.pow(scale.unsigned_abs());
    let values = input.as_primitive::<Decimal128Type>();
    let mut out = PrimitiveArray::<Int64Type>::builder(values.len());
    for (row, value) in values.iter().enumerate() {
        let whole = value.map(|value| value / unit);
        #[allow(clippy::cast_possible_truncation, reason = "Java cuts the upper bits off")]
        out.append_option(whole.map(|whole| whole as i64));
        let fits = |whole: i128| match to {
            DataType::Int8 => i8::try_from(whole).is_ok(),
            DataType::Int16 => i16::try_from(whole).is_ok(),
            DataType::Int32 => i32::try_from(whole).is_ok(),
            _ => i64::try_from(whole).is_ok(),
        };
        if rules.ansi && whole.is_some_and(|whole| !fits(whole)) {
            let shown = to_text(&input.slice(row, 1), rules.zone)?;
            return Err(overflow(&format!("{}BD", shown.value(0)), input.data_type(), to));
        }
    }
    let wide: ArrayRef = Arc::new(out.finish());
    narrow(&wide, to, CastRules { ansi: false, ..rules })
}

fn narrow(input: &ArrayRef, to: &DataType, rules: CastRules) -> Result<ArrayRef, SparkError> {
    let wide = compute::cast(input, &DataType::Int64)?;
    if rules.ansi {
        return checked(compute::cast(&wide, to)?, input, to, rules);
    }
    let wide = wide.as_primitive::<Int64Type>();
    #[allow(clippy::cast_possible_truncation, reason = "Java cuts the upper bits off")]
    Ok(match to {
        DataType::Int8 => Arc::new(wide.unary::<_, Int8Type>(|v| v as i8)),
        DataType::Int16 => Arc::new(wide.unary::<_, Int16Type>(|v| v as i16)),
        DataType::Int32 => Arc::new(wide.unary::<_, Int32Type>(|v| v as i32)),
        DataType::Int64 => Arc::new(wide.clone()),
        other => compute::cast(wide, other)?,
    })
}

fn whole_to_bytes(input: &ArrayRef, to: &DataType) -> Result<ArrayRef, SparkError> {
    let width = input.data_type().primitive_width().unwrap_or(8);
    let wide = compute::cast(input, &DataType::Int64)?;
    let wide = wide.as_primitive::<Int64Type>();
    let bytes: arrow::array::BinaryViewArray =
        wide.iter().map(|v| v.map(|v| v.to_be_bytes()[8 - width..].to_vec())).collect();
    Ok(compute::cast(&bytes, to)?)
}

fn from_timestamp(
    input: &PrimitiveArray<TimestampMicrosecondType>,
    has_zone: bool,
    to: &DataType,
    rules: CastRules,
) -> Result<ArrayRef, SparkError> {
    let zone = rules.zone;
    Ok(match to {
        DataType::Date32 => {
            let days: PrimitiveArray<Date32Type> = input.unary(|us| {
                let local = if has_zone { zone.to_local(us) } else { us };
                i32::try_from(local.div_euclid(DAY_US)).unwrap_or(0)
            });
            Arc::new(days)
        }
        DataType::Timestamp(unit, target) => {
            let values: PrimitiveArray<TimestampMicrosecondType> = match (has_zone, target.is_some()) {
                (true, false) => input.unary(|us| zone.to_local(us)),
                (false, true) => input.unary(|us| zone.to_utc(us)),
                _ => input.clone(),
            };
            let values: ArrayRef = Arc::new(values.with_timezone_opt(target.clone()));
            if *unit == TimeUnit::Microsecond { values } else { compute::cast(&values, to)? }
        }
        t if t.is_floating() || matches!(t, DataType::Decimal128(..)) => {
            #[allow(clippy::cast_precision_loss, reason = "seconds as a double, as Java does it")]
            let seconds: PrimitiveArray<Float64Type> = input.unary(|us| us as f64 / SECOND_US as f64);
            compute::cast(&seconds, t)?
        }
        t if t.is_integer() => {
            let seconds: PrimitiveArray<Int64Type> = input.unary(|us| us.div_euclid(SECOND_US));
            let seconds: ArrayRef = Arc::new(seconds);
            narrow(&seconds, t, rules)?
        }
        other => return Err(SparkError::unsupported(format!("a cast of TIMESTAMP to {}", type_name(other)))),
    })
}

/// Parses each text; one that does not parse is null or, in ANSI mode, an error.
fn parse_each<T: ArrowPrimitiveType>(
    text: &StringViewArray,
    to: &DataType,
    ansi: bool,
    parse: impl Fn(&str) -> Option<T::Native>,
) -> Result<PrimitiveArray<T>, SparkError> {
    let mut out = PrimitiveArray::<T>::builder(text.len());
    for value in text {
        match value {
            None => out.append_null(),
            Some(value) => match parse(value) {
                Some(parsed) => out.append_value(parsed),
                None if ansi => return Err(SparkError::cast_invalid_input(value, "STRING", &type_name(to))),
                None => out.append_null(),
            },
        }
    }
    Ok(out.finish())
}

fn from_text(text: &StringViewArray, to: &DataType, rules: CastRules) -> Result<ArrayRef, SparkError> {
    fn whole<N: TryFrom<i64>>(value: &str, ansi: bool) -> Option<N> {
        N::try_from(parse_whole(value, ansi)?).ok()
    }
    let ansi = rules.ansi;
    #[allow(clippy::cast_possible_truncation, reason = "a float is read as a double and narrowed, as Java does it")]
    Ok(match to {
        DataType::Int8 => Arc::new(parse_each::<Int8Type>(text, to, ansi, |v| whole(v, ansi))?),
        DataType::Int16 => Arc::new(parse_each::<Int16Type>(text, to, ansi, |v| whole(v, ansi))?),
        DataType::Int32 => Arc::new(parse_each::<Int32Type>(text, to, ansi, |v| whole(v, ansi))?),
        DataType::Int64 => Arc::new(parse_each::<Int64Type>(text, to, ansi, |v| whole(v, ansi))?),
        DataType::Float32 => {
            Arc::new(parse_each::<Float32Type>(text, to, ansi, |v| parse_double(v).map(|v| v as f32))?)
        }
        DataType::Float64 => Arc::new(parse_each::<Float64Type>(text, to, ansi, parse_double)?),
        DataType::Decimal128(precision, scale) => Arc::new(
            parse_each::<Decimal128Type>(text, to, ansi, |v| parse_decimal(v, *precision, *scale))?
                .with_data_type(to.clone()),
        ),
        DataType::Date32 => Arc::new(parse_each::<Date32Type>(text, to, ansi, parse_date)?),
        DataType::Timestamp(TimeUnit::Microsecond, Some(zone)) => Arc::new(
            parse_each::<TimestampMicrosecondType>(text, to, ansi, |v| parse_timestamp(v, rules.zone))?
                .with_timezone(Arc::clone(zone)),
        ),
        DataType::Timestamp(TimeUnit::Microsecond, None) => {
            Arc::new(parse_each::<TimestampMicrosecondType>(text, to, ansi, parse_timestamp_ntz)?)
        }
        DataType::Boolean => {
            let mut out = BooleanArray::builder(text.len());
            for value in text {
                match value.map(|v| (v, v.trim().to_ascii_lowercase())) {
                    None => out.append_null(),
                    Some((raw, lower)) => match lower.as_str() {
                        "t" | "true" | "y" | "yes" | "1" => out.append_value(true),
                        "f" | "false" | "n" | "no" | "0" => out.append_value(false),
                        _ if ansi => return Err(SparkError::cast_invalid_input(raw, "STRING", "BOOLEAN")),
                        _ => out.append_null(),
                    },
                }
            }
            Arc::new(out.finish())
        }
        t if is_bytes(t) => {
            let bytes: ArrayRef = Arc::new(text.clone().to_binary_view());
            compute::cast(&bytes, t)?
        }
        other => return Err(SparkError::unsupported(format!("a cast of STRING to {}", type_name(other)))),
    })
}

/// A whole number with blanks around it; outside ANSI mode digits behind a point are dropped.
fn parse_whole(text: &str, ansi: bool) -> Option<i64> {
    let text = text.trim();
    if let Ok(value) = text.parse() {
        return Some(value);
    }
    let (whole, fraction) = text.split_once('.')?;
    if ansi || !fraction.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    match whole {
        "" | "-" | "+" => (!fraction.is_empty()).then_some(0),
        digits => digits.parse().ok(),
    }
}

fn parse_double(text: &str) -> Option<f64> {
    let text = text.trim();
    let bare =
        text.strip_suffix(['d', 'D', 'f', 'F']).filter(|rest| rest.ends_with(|c: char| c.is_ascii_digit() || c == '.'));
    let number = bare.unwrap_or(text);
    match number.to_ascii_lowercase().as_str() {
        "nan" => Some(f64::NAN),
        "inf" | "+inf" | "infinity" | "+infinity" => Some(f64::INFINITY),
        "-inf" | "-infinity" => Some(f64::NEG_INFINITY),
        _ => number.parse().ok(),
    }
}
