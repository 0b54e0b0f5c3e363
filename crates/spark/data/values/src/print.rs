//! Formats values as text, for `CAST(.. AS STRING)` and `show`.

use std::ops::Range;
use std::sync::Arc;

use andiron_plan::spec::DataType as SparkType;
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, ListArray, MapArray, PrimitiveArray, StringViewArray, StringViewBuilder,
    StructArray,
};
use arrow::compute;
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int64Type, IntervalMonthDayNanoType, IntervalUnit,
    IntervalYearMonthType, TimeUnit, TimestampMicrosecondType,
};

use crate::SparkError;
use crate::datetime::{DAY_US, SECOND_US, Zone, write_date, write_local_timestamp};
use crate::leaves::map_leaves;
use crate::number::{write_decimal, write_double, write_float, write_integer, write_java_decimal};
use crate::types::{from_arrow_type, is_bytes, is_text};
use crate::variant::{VariantColumn, is_variant};

/// Formats a column as `CAST(.. AS STRING)` does.
pub fn to_text(input: &ArrayRef, zone: Zone) -> Result<StringViewArray, SparkError> {
    if is_bytes(input.data_type()) {
        return bytes_to_text(input);
    }
    if is_text(input.data_type()) {
        return Ok(compute::cast(input, &DataType::Utf8View)?.as_string_view().clone());
    }

    let printer = Printer::new(input, zone, false)?;
    let mut out = StringViewBuilder::with_capacity(input.len());
    let mut text = String::new();
    for row in 0..input.len() {
        if printer.is_null(row) {
            out.append_null();
        } else {
            text.clear();
            printer.write(row, &mut text);
            out.append_value(&text);
        }
    }
    Ok(out.finish())
}

/// Decodes bytes as UTF-8. Spark keeps invalid bytes, but Arrow's strings cannot, so they become replacement
/// characters. A column that is entirely valid is not copied.
fn bytes_to_text(input: &ArrayRef) -> Result<StringViewArray, SparkError> {
    let views = compute::cast(input, &DataType::BinaryView)?;
    let views = views.as_binary_view();
    if let Ok(text) = views.clone().to_string_view() {
        return Ok(text);
    }
    Ok(views.iter().map(|v| v.map(String::from_utf8_lossy)).collect())
}

/// The non-zero units of a calendar interval: `1 years 2 months 3 days 4 hours 5.5 seconds`.
pub fn calendar_interval_text(months: i32, days: i32, us: i64) -> String {
    let (hours, minutes, rest) = (us / (3600 * SECOND_US), us / (60 * SECOND_US) % 60, us % (60 * SECOND_US));
    let mut parts = Vec::new();
    let counts = [
        (i64::from(months / 12), "years"),
        (i64::from(months % 12), "months"),
        (i64::from(days), "days"),
        (hours, "hours"),
        (minutes, "minutes"),
    ];
    parts.extend(counts.iter().filter(|(count, _)| *count != 0).map(|(count, unit)| format!("{count} {unit}")));

    if rest != 0 {
        let fraction = format!("{:06}", (rest % SECOND_US).abs());
        let fraction = fraction.trim_end_matches('0');
        let point = if fraction.is_empty() { "" } else { "." };
        let sign = if rest < 0 { "-" } else { "" };
        parts.push(format!("{sign}{}{point}{fraction} seconds", (rest / SECOND_US).abs()));
    }
    if parts.is_empty() { "0 seconds".to_owned() } else { parts.join(" ") }
}

/// Formats a year-month or day-time interval with the fields of `declared`. Other columns are returned unchanged, and so
/// is one that is declared as VOID.
pub fn interval_texts(column: &ArrayRef, declared: &SparkType) -> Result<ArrayRef, SparkError> {
    let amounts: PrimitiveArray<Int64Type> = match column.data_type() {
        _ if *declared == SparkType::Null => return Ok(Arc::clone(column)),
        DataType::Interval(IntervalUnit::YearMonth) => column.as_primitive::<IntervalYearMonthType>().unary(i64::from),
        DataType::Duration(_) => {
            let micros = compute::cast(column, &DataType::Duration(TimeUnit::Microsecond))?;
            compute::cast(&micros, &DataType::Int64)?.as_primitive().clone()
        }
        _ => return Ok(Arc::clone(column)),
    };
    Ok(Arc::new(StringViewArray::from_iter(amounts.iter().map(|amount| Some(interval_text(amount?, declared))))))
}

/// Formats the values whose text depends on more than their Arrow type: intervals, vectors and matrices.
pub fn declared_texts(column: &ArrayRef, declared: &SparkType) -> Result<ArrayRef, SparkError> {
    interval_texts(&crate::linalg::texts(column, declared)?, declared)
}

/// Formats a decimal as Java does, with an exponent if it is small. Other columns are returned unchanged.
pub fn java_decimal_texts(column: &ArrayRef) -> ArrayRef {
    let DataType::Decimal128(_, scale @ 7..) = column.data_type() else { return Arc::clone(column) };
    let (mut out, mut text) = (StringViewBuilder::with_capacity(column.len()), String::new());
    for value in column.as_primitive::<Decimal128Type>() {
        text.clear();
        value.into_iter().for_each(|value| write_java_decimal(&mut text, value, *scale));
        out.append_option(value.map(|_| &text));
    }
    Arc::new(out.finish())
}

/// Prints the values of a column, for casts and for `show`.
pub struct Printer {
    kind: Kind,
    zone: Zone,
    null: &'static str,
}

enum Kind {
    Null,
    Boolean(BooleanArray),
    Integer(PrimitiveArray<Int64Type>),
    Float(PrimitiveArray<Float32Type>),
    Double(PrimitiveArray<Float64Type>),
    Decimal(PrimitiveArray<Decimal128Type>, i8),
    Text(StringViewArray),
    Bytes(arrow::array::BinaryViewArray),
    Date(PrimitiveArray<Date32Type>),
    Timestamp(PrimitiveArray<TimestampMicrosecondType>, bool),
    List(ListArray, Box<Printer>),
    Map(MapArray, Box<Printer>, Box<Printer>),
    Struct(StructArray, Vec<Printer>),
    Interval(PrimitiveArray<IntervalMonthDayNanoType>),
    Other(ArrayRef),
}

impl Printer {
    /// With `for_show`, bytes are printed in hexadecimal and nested nulls as `NULL`.
    pub fn new(input: &ArrayRef, zone: Zone, for_show: bool) -> Result<Self, SparkError> {
        let input = &crate::nulls::masked(input)?;
        let child = |array: &ArrayRef| Self::new(array, zone, for_show);
        let kind = match input.data_type() {
            DataType::Null => Kind::Null,
            DataType::Boolean => Kind::Boolean(input.as_boolean().clone()),
            t if t.is_integer() => Kind::Integer(compute::cast(input, &DataType::Int64)?.as_primitive().clone()),
            DataType::Float32 => Kind::Float(input.as_primitive().clone()),
            DataType::Float64 => Kind::Double(input.as_primitive().clone()),
            DataType::Decimal128(_, scale) => Kind::Decimal(input.as_primitive().clone(), *scale),
            t if is_text(t) => Kind::Text(compute::cast(input, &DataType::Utf8View)?.as_string_view().clone()),
            t if is_bytes(t) && for_show => {
                Kind::Bytes(compute::cast(input, &DataType::BinaryView)?.as_binary_view().clone())
            }
            t if is_bytes(t) => Kind::Text(bytes_to_text(input)?),
            DataType::Date32 => Kind::Date(input.as_primitive().clone()),
            DataType::Timestamp(_, time_zone) => {
                let has_zone = time_zone.is_some();
                let micros = compute::cast(input, &DataType::Timestamp(TimeUnit::Microsecond, time_zone.clone()))?;
                Kind::Timestamp(micros.as_primitive().clone(), has_zone)
            }
            DataType::List(_) => {
                let list = input.as_list::<i32>().clone();
                let values = child(list.values())?;
                Kind::List(list, Box::new(values))
            }
            DataType::LargeList(field) | DataType::FixedSizeList(field, _) => {
                return Self::new(&compute::cast(input, &DataType::List(Arc::clone(field)))?, zone, for_show);
            }
            DataType::Map(..) => {
                let map = input.as_map().clone();
                let (keys, values) = (child(map.keys())?, child(map.values())?);
                Kind::Map(map, Box::new(keys), Box::new(values))
            }
            t if crate::collation::is_collated(t) => {
                return Self::new(&crate::collation::stripped(input)?, zone, for_show);
            }
            t if is_variant(t) => Kind::Text(VariantColumn::new(input)?.to_json(Zone::UTC)?),
            DataType::Struct(_) => {
                let array = input.as_struct().clone();
                let children = array.columns().iter().map(child).collect::<Result<_, _>>()?;
                Kind::Struct(array, children)
            }
            of @ (DataType::Duration(_) | DataType::Interval(IntervalUnit::YearMonth)) => {
                return child(&interval_texts(input, &from_arrow_type(of)?)?);
            }
            DataType::Interval(IntervalUnit::MonthDayNano) => Kind::Interval(input.as_primitive().clone()),
            DataType::Dictionary(_, value) => return Self::new(&compute::cast(input, value)?, zone, for_show),
            _ => Kind::Other(Arc::clone(input)),
        };

        Ok(Self { kind, zone, null: if for_show { "NULL" } else { "null" } })
    }

    /// The printer of `show` for a column of the type `declared`.
    pub fn of_column(input: &ArrayRef, zone: Zone, declared: &SparkType) -> Result<Self, SparkError> {
        Self::new(&map_leaves(&crate::nulls::masked(input)?, declared, &declared_texts)?, zone, true)
    }

    /// Sets the text that is printed for null.
    pub fn with_null(self, null: &'static str) -> Self {
        let inner = |printer: Box<Self>| Box::new(printer.with_null(null));
        let kind = match self.kind {
            Kind::List(array, child) => Kind::List(array, inner(child)),
            Kind::Map(array, keys, values) => Kind::Map(array, keys, inner(values)),
            Kind::Struct(array, children) => {
                Kind::Struct(array, children.into_iter().map(|child| child.with_null(null)).collect())
            }
            other => other,
        };
        Self { kind, null, ..self }
    }

    fn is_null(&self, row: usize) -> bool {
        match &self.kind {
            Kind::Null => true,
            Kind::Boolean(a) => a.is_null(row),
            Kind::Integer(a) => a.is_null(row),
            Kind::Float(a) => a.is_null(row),
            Kind::Double(a) => a.is_null(row),
            Kind::Decimal(a, _) => a.is_null(row),
            Kind::Text(a) => a.is_null(row),
            Kind::Bytes(a) => a.is_null(row),
            Kind::Date(a) => a.is_null(row),
            Kind::Timestamp(a, _) => a.is_null(row),
            Kind::List(a, _) => a.is_null(row),
            Kind::Map(a, ..) => a.is_null(row),
            Kind::Struct(a, _) => a.is_null(row),
            Kind::Interval(a) => a.is_null(row),
            Kind::Other(a) => a.is_null(row),
        }
    }

    /// Appends a value, or the text for null.
    pub fn write_or_null(&self, row: usize, out: &mut String) {
        if self.is_null(row) {
            out.push_str(self.null);
            if self.null.is_empty() && out.ends_with(' ') {
                out.pop();
            }
        } else {
            self.write(row, out);
        }
    }

    /// Appends a value that is not null.
    pub fn write(&self, row: usize, out: &mut String) {
        use std::fmt::Write;
        let offset = |value: i32| usize::try_from(value).unwrap_or(0);
        let elements = |offsets: &[i32]| offset(offsets[row])..offset(offsets[row + 1]);

        match &self.kind {
            Kind::Null => out.push_str(self.null),
            Kind::Boolean(a) => out.push_str(if a.value(row) { "true" } else { "false" }),
            Kind::Integer(a) => write_integer(out, a.value(row)),
            Kind::Float(a) => write_float(out, a.value(row)),
            Kind::Double(a) => write_double(out, a.value(row)),
            Kind::Decimal(a, scale) => write_decimal(out, a.value(row), *scale),
            Kind::Text(a) => out.push_str(a.value(row)),
            Kind::Bytes(a) => {
                out.push('[');
                for (i, byte) in a.value(row).iter().enumerate() {
                    // Writing to a String cannot fail.
                    let _ = write!(out, "{}{byte:02X}", if i == 0 { "" } else { " " });
                }
                out.push(']');
            }
            Kind::Date(a) => write_date(out, i64::from(a.value(row))),
            Kind::Timestamp(a, has_zone) => {
                let us = a.value(row);
                write_local_timestamp(out, if *has_zone { self.zone.to_local(us) } else { us });
            }
            Kind::List(a, child) => {
                write_enclosed(out, ['[', ']'], elements(a.value_offsets()), |i, out| child.write_or_null(i, out));
            }
            Kind::Map(a, keys, values) => write_enclosed(out, ['{', '}'], elements(a.value_offsets()), |i, out| {
                keys.write_or_null(i, out);
                out.push_str(" -> ");
                values.write_or_null(i, out);
            }),
            Kind::Struct(_, children) => {
                write_enclosed(out, ['{', '}'], 0..children.len(), |i, out| children[i].write_or_null(row, out));
            }
            Kind::Interval(a) => {
                let value = a.value(row);
                out.push_str(&calendar_interval_text(value.months, value.days, value.nanoseconds / 1000));
            }
            Kind::Other(a) => {
                if let Ok(text) = arrow::util::display::array_value_to_string(a, row) {
                    out.push_str(&text);
                }
            }
        }
    }
}

/// Appends comma-separated items between two brackets.
fn write_enclosed(out: &mut String, [open, close]: [char; 2], items: Range<usize>, write: impl Fn(usize, &mut String)) {
    out.push(open);
    for item in items.clone() {
        if item > items.start {
            out.push_str(", ");
        }
        write(item, out);
    }
    out.push(close);
}

/// An interval field: its name, its size in months or microseconds, and the separator before it.
type Unit = (&'static str, i64, char);
const MONTH_FIELDS: &[Unit] = &[("YEAR", 12, ' '), ("MONTH", 1, '-')];
const TIME_FIELDS: &[Unit] = &[
    ("DAY", DAY_US, ' '),
    ("HOUR", 3600 * SECOND_US, ' '),
    ("MINUTE", 60 * SECOND_US, ':'),
    ("SECOND", SECOND_US, ':'),
];

pub fn interval_units(spark_type: &SparkType) -> &'static [Unit] {
    let (all, start, end) = match *spark_type {
        SparkType::YearMonthInterval { start, end } => (MONTH_FIELDS, start, end),
        SparkType::DayTimeInterval { start, end } => (TIME_FIELDS, start, end),
        _ => return TIME_FIELDS,
    };
    all.get(usize::from(start)..=usize::from(end)).filter(|units| !units.is_empty()).unwrap_or(all)
}

/// Formats months or microseconds as an interval literal, such as `INTERVAL '1 02:03' DAY TO MINUTE`.
pub fn interval_text(amount: i64, spark_type: &SparkType) -> String {
    let fields = interval_units(spark_type);
    let (mut text, mut rest) = (String::from(if amount < 0 { "-" } else { "" }), amount.unsigned_abs());
    for (i, (name, size, separator)) in fields.iter().enumerate() {
        let digits = if matches!(*name, "HOUR" | "MINUTE" | "SECOND") { 2 } else { 1 };
        text.extend((i > 0).then_some(separator));
        text += &format!("{:0digits$}", rest / size.unsigned_abs());
        rest %= size.unsigned_abs();
        if *size == SECOND_US && rest > 0 {
            text += format!(".{rest:06}").trim_end_matches('0');
        }
    }

    match fields {
        [first, .., last] => format!("INTERVAL '{text}' {} TO {}", first.0, last.0),
        _ => format!("INTERVAL '{text}' {}", fields[0].0),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{ArrayRef, BinaryViewArray, StructArray};
    use arrow::datatypes::{DataType, Field};

    use super::to_text;
    use crate::datetime::Zone;
    use crate::types::variant_type;

    #[test]
    fn a_malformed_variant_below_a_null_is_not_printed() {
        let DataType::Struct(parts) = variant_type() else { unreachable!() };
        let empty: ArrayRef = Arc::new(BinaryViewArray::from(vec![b"".as_slice()]));
        let variants = Arc::new(StructArray::new(parts, vec![empty; 2], None));
        let fields = vec![Field::new("v", variant_type(), false)].into();
        let null: ArrayRef = Arc::new(StructArray::new(fields, vec![variants], Some(vec![false].into())));
        assert_eq!(Vec::from_iter(&to_text(&null, Zone::UTC).unwrap()), [None]);
    }
}
