//! The types that state can hold. Arrow types that differ only in layout, field names, nullability or the name of a
//! time zone are one type here.

use std::sync::Arc;

use andiron_values::SparkError;
use arrow::datatypes::{DataType, Field, FieldRef, IntervalUnit, TimeUnit};

/// The name of a type in a manifest. These names are part of the format.
pub(crate) fn name(data_type: &DataType) -> Result<String, SparkError> {
    let fixed = match data_type {
        DataType::Null => "null",
        DataType::Boolean => "boolean",
        DataType::Int8 => "int8",
        DataType::Int16 => "int16",
        DataType::Int32 => "int32",
        DataType::Int64 => "int64",
        DataType::UInt8 => "uint8",
        DataType::UInt16 => "uint16",
        DataType::UInt32 => "uint32",
        DataType::UInt64 => "uint64",
        DataType::Float32 => "float32",
        DataType::Float64 => "float64",
        DataType::Date32 => "date",
        DataType::Interval(IntervalUnit::YearMonth) => "interval(months)",
        DataType::Interval(IntervalUnit::DayTime) => "interval(days,ms)",
        DataType::Interval(IntervalUnit::MonthDayNano) => "interval(months,days,ns)",
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => "string",
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => "binary",
        _ => return name_with_parameters(data_type),
    };
    Ok(fixed.to_owned())
}

fn name_with_parameters(data_type: &DataType) -> Result<String, SparkError> {
    let of_fields = |fields: &[FieldRef]| names(fields.iter().map(|field| field.data_type())).map(|all| all.join(","));

    Ok(match data_type {
        DataType::Decimal128(precision, scale) => format!("decimal({precision},{scale})"),
        DataType::Decimal256(precision, scale) => format!("decimal256({precision},{scale})"),
        DataType::Timestamp(unit, Some(_)) => format!("timestamp({})", unit_name(*unit)),
        DataType::Timestamp(unit, None) => format!("timestamp_ntz({})", unit_name(*unit)),
        DataType::Time32(unit) | DataType::Time64(unit) => format!("time({})", unit_name(*unit)),
        DataType::Duration(unit) => format!("duration({})", unit_name(*unit)),
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            format!("array<{}>", name(item.data_type())?)
        }
        DataType::Struct(fields) => format!("struct<{}>", of_fields(fields)?),
        DataType::Map(entries, _) => match entries.data_type() {
            DataType::Struct(fields) if fields.len() == 2 => format!("map<{}>", of_fields(fields)?),
            _ => return Err(unsupported(data_type)),
        },
        DataType::Dictionary(_, values) => name(values)?,
        _ => return Err(unsupported(data_type)),
    })
}

pub(crate) fn names<'a>(types: impl IntoIterator<Item = &'a DataType>) -> Result<Vec<String>, SparkError> {
    types.into_iter().map(name).collect()
}

fn unit_name(unit: TimeUnit) -> &'static str {
    match unit {
        TimeUnit::Second => "s",
        TimeUnit::Millisecond => "ms",
        TimeUnit::Microsecond => "us",
        TimeUnit::Nanosecond => "ns",
    }
}

/// Whether two types are one here.
pub fn is_same_type(first: &DataType, second: &DataType) -> bool {
    stored(first) == stored(second)
}

pub(crate) fn unsupported(data_type: &DataType) -> SparkError {
    SparkError::unsupported(format!("the type {data_type} in the state of a streaming query"))
}

/// The Arrow type of a column in a file, which is the same for all types of one [`name`].
pub(crate) fn stored(data_type: &DataType) -> DataType {
    let field = |name: &str, of: &Field, nullable| Arc::new(Field::new(name, stored(of.data_type()), nullable));

    match data_type {
        DataType::LargeUtf8 | DataType::Utf8View => DataType::Utf8,
        DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => DataType::Binary,
        DataType::Timestamp(unit, Some(_)) => DataType::Timestamp(*unit, Some("UTC".into())),
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            DataType::List(field("item", item, true))
        }
        DataType::Struct(fields) => {
            DataType::Struct(fields.iter().enumerate().map(|(i, of)| field(&i.to_string(), of, true)).collect())
        }
        DataType::Map(entries, _) => match entries.data_type() {
            DataType::Struct(pair) if pair.len() == 2 => Field::new_map(
                "",
                "entries",
                field("key", &pair[0], false),
                field("value", &pair[1], true),
                false,
                true,
            )
            .data_type()
            .clone(),
            _ => data_type.clone(),
        },
        DataType::Dictionary(_, values) => stored(values),
        _ => data_type.clone(),
    }
}
