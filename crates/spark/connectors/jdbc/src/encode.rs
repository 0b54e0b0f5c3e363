//! Prints values as the databases parse them. MySQL shares PostgreSQL's forms of numbers, strings and dates.

use std::fmt::Write as _;

use andiron_values::datetime::{DAY_US, SECOND_US, Zone, civil};
use andiron_values::{SparkError, number, types};
use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray as _};
use arrow::compute::cast;
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    TimeUnit, TimestampMicrosecondType,
};

/// Appends the value of a row, which must not be null.
pub(crate) type Printer = Box<dyn Fn(&mut String, usize) + Send + Sync>;

/// An instant is printed as its local time in `zone`, with the offset.
pub(crate) fn printer(column: &ArrayRef, zone: Zone) -> Result<Printer, SparkError> {
    Ok(match *column.data_type() {
        DataType::Boolean => {
            let values = column.as_boolean().clone();
            Box::new(move |out, row| out.push(if values.value(row) { 't' } else { 'f' }))
        }
        DataType::Int8 => primitive::<Int8Type>(column, integer),
        DataType::Int16 => primitive::<Int16Type>(column, integer),
        DataType::Int32 => primitive::<Int32Type>(column, integer),
        DataType::Int64 => primitive::<Int64Type>(column, integer),
        DataType::Float32 => primitive::<Float32Type>(column, number::write_float),
        DataType::Float64 => primitive::<Float64Type>(column, number::write_double),
        DataType::Decimal128(_, scale) => {
            primitive::<Decimal128Type>(column, move |out, value| number::write_decimal(out, value, scale))
        }
        DataType::Date32 => primitive::<Date32Type>(column, |out, days| date_with(out, days.into(), |_| {})),
        DataType::Timestamp(TimeUnit::Microsecond, None) => {
            primitive::<TimestampMicrosecondType>(column, |out, local| timestamp(out, local, None))
        }
        DataType::Timestamp(TimeUnit::Microsecond, Some(_)) => {
            primitive::<TimestampMicrosecondType>(column, move |out, utc| {
                let offset = i64::from(zone.offset_at(utc));
                timestamp(out, utc.saturating_add(offset * SECOND_US), Some(offset));
            })
        }
        DataType::List(_) => array(column, zone)?,
        ref text if types::is_text(text) => {
            let values = cast(column, &DataType::Utf8View)?.as_string_view().clone();
            Box::new(move |out, row| out.push_str(values.value(row)))
        }
        ref bytes if types::is_bytes(bytes) => {
            let values = cast(column, &DataType::BinaryView)?.as_binary_view().clone();
            Box::new(move |out, row| {
                let digits = values.value(row).iter().flat_map(|byte| [byte >> 4, byte & 15]);
                out.push_str("\\x");
                out.extend(digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])));
            })
        }
        ref other => return Err(SparkError::unsupported(format!("values of the type {other} for jdbc"))),
    })
}

pub(crate) fn printed(print: &Printer, row: usize) -> String {
    let mut text = String::new();
    print(&mut text, row);
    text
}

fn primitive<T: ArrowPrimitiveType>(
    column: &ArrayRef,
    print: impl Fn(&mut String, T::Native) + Send + Sync + 'static,
) -> Printer {
    let values = column.as_primitive::<T>().values().clone();
    Box::new(move |out, row| print(out, values[row]))
}

fn integer<T: itoa::Integer>(out: &mut String, value: T) {
    out.push_str(itoa::Buffer::new().format(value));
}

fn two_digits(out: &mut String, separator: char, value: i64) {
    out.extend([separator, char::from(b'0' + (value / 10) as u8), char::from(b'0' + (value % 10) as u8)]);
}

/// The time stands between the date and its era.
fn date_with(out: &mut String, days: i64, time: impl FnOnce(&mut String)) {
    let (year, month, day) = civil(days);
    // Writing to a String cannot fail.
    let _ = write!(out, "{:04}", if year > 0 { year } else { 1 - year });
    two_digits(out, '-', month.into());
    two_digits(out, '-', day.into());
    time(out);
    if year <= 0 {
        out.push_str(" BC");
    }
}

pub(crate) fn timestamp(out: &mut String, local_us: i64, offset_seconds: Option<i64>) {
    date_with(out, local_us.div_euclid(DAY_US), |out| {
        let (seconds, fraction) = (local_us.rem_euclid(DAY_US) / SECOND_US, local_us.rem_euclid(SECOND_US));
        two_digits(out, ' ', seconds / 3600);
        two_digits(out, ':', seconds / 60 % 60);
        two_digits(out, ':', seconds % 60);
        if fraction != 0 {
            let _ = write!(out, ".{fraction:06}");
            out.truncate(out.trim_end_matches('0').len());
        }

        let Some(offset) = offset_seconds else { return };
        two_digits(out, if offset < 0 { '-' } else { '+' }, offset.abs() / 3600);
        for unit in [60, 1].into_iter().filter(|unit| offset % (60 * unit) != 0) {
            two_digits(out, ':', offset.abs() / unit % 60);
        }
    });
}

fn array(column: &ArrayRef, zone: Zone) -> Result<Printer, SparkError> {
    let lists = column.as_list::<i32>().clone();
    let (print, is_nested) = (printer(lists.values(), zone)?, lists.values().data_type().is_nested());
    Ok(Box::new(move |out, row| {
        let (start, end) = (lists.offsets()[row] as usize, lists.offsets()[row + 1] as usize);
        out.push('{');
        for index in start..end {
            if index > start {
                out.push(',');
            }
            if lists.values().is_null(index) {
                out.push_str("NULL");
            } else if is_nested {
                print(out, index);
            } else {
                out.extend(["\"", &printed(&print, index).replace('\\', "\\\\").replace('"', "\\\""), "\""]);
            }
        }
        out.push('}');
    }))
}
