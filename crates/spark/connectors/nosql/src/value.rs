//! Single values of Arrow columns. The databases take one row or document at a time.

use std::fmt::Write as _;
use std::sync::{Arc, LazyLock};

use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_plan::types::sql_string;
use andiron_values::datetime::{DAY_US, Zone, write_date, write_local_timestamp};
use andiron_values::number::{write_double, write_float, write_java_decimal};
use andiron_values::{SparkError, conf, types};
use arrow::array::{Array, AsArray as _, RecordBatch, StructArray};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int8Type, Int16Type, Int32Type, Int64Type,
    TimeUnit, TimestampMicrosecondType,
};

/// The original connectors convert dates in the default zone of the JVM, not in that of the session.
pub(crate) static MACHINE_ZONE: LazyLock<Zone> =
    LazyLock::new(|| Zone::parse(&conf::machine_time_zone()).unwrap_or(Zone::UTC));

#[derive(Clone, Copy)]
pub(crate) enum Value<'a> {
    Null,
    Boolean(bool),
    /// TINYINT or SMALLINT.
    Short(i16),
    Int(i32),
    Long(i64),
    Float(f32),
    Double(f64),
    /// The unscaled value and the scale.
    Decimal(i128, i8),
    Text(&'a str),
    Binary(&'a [u8]),
    Date(i32),
    Timestamp(i64),
    TimestampNtz(i64),
    Array(Elements<'a>),
    /// The keys and the values.
    Map(Elements<'a>, Elements<'a>),
    Struct(Row<'a>),
}

#[derive(Clone, Copy)]
pub(crate) struct Elements<'a> {
    array: &'a dyn Array,
    start: i32,
    end: i32,
}

impl<'a> Elements<'a> {
    pub(crate) fn iter(self) -> impl ExactSizeIterator<Item = Value<'a>> {
        (self.start..self.end).map(move |index| Value::at(self.array, index as usize))
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Row<'a> {
    pub(crate) array: &'a StructArray,
    index: usize,
}

impl<'a> Row<'a> {
    pub(crate) fn at(self, column: usize) -> Value<'a> {
        Value::at(self.array.column(column).as_ref(), self.index)
    }

    pub(crate) fn get(self, name: &str) -> Option<Value<'a>> {
        self.array.fields().find(name).map(|(column, _)| self.at(column))
    }

    pub(crate) fn iter(self) -> impl ExactSizeIterator<Item = (&'a str, Value<'a>)> {
        self.array.fields().iter().enumerate().map(move |(column, field)| (field.name().as_str(), self.at(column)))
    }
}

/// A batch whose columns have the Arrow types that [`Value::at`] reads.
pub(crate) struct Rows(StructArray);

impl Rows {
    pub(crate) fn new(batch: &RecordBatch) -> Result<Self, SparkError> {
        let fields =
            types::arrow_fields(&types::nullable_schema(&types::struct_from_arrow(batch.schema_ref().fields())?))?;
        let columns = batch.columns().iter().zip(&fields).map(|(column, field)| types::conform(column, field));
        let columns: Vec<Arc<dyn Array>> = columns.collect::<Result<_, _>>()?;
        Ok(Self(StructArray::try_new_with_length(fields, columns, None, batch.num_rows())?))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Row<'_>> {
        (0..self.0.len()).map(|index| Row { array: &self.0, index })
    }
}

/// Calls `check` for a type and all types inside it.
pub(crate) fn check_nested(
    data_type: &SparkType,
    check: &impl Fn(&SparkType) -> Result<(), SparkError>,
) -> Result<(), SparkError> {
    check(data_type)?;
    match data_type {
        SparkType::Array { element, .. } => check_nested(element, check),
        SparkType::Map { key, value, .. } => check_nested(key, check).and(check_nested(value, check)),
        SparkType::Struct(inner) => inner.fields.iter().try_for_each(|field| check_nested(&field.data_type, check)),
        _ => Ok(()),
    }
}

/// Refuses the types that [`Value`] does not have.
pub(crate) fn check_types(columns: &StructType, format: &str) -> Result<(), SparkError> {
    use SparkType::*;
    columns.fields.iter().try_for_each(|column| {
        check_nested(&column.data_type, &|data_type| match data_type {
            Null | Boolean | Byte | Short | Integer | Long | Float | Double | Decimal { .. } => Ok(()),
            String | Char(_) | VarChar(_) | Binary | Date | Timestamp | TimestampNtz => Ok(()),
            Array { .. } | Map { .. } | Struct(_) => Ok(()),
            other => Err(SparkError::unsupported(format!(
                "writing the type {} of the column `{}` to the data source {format}",
                sql_string(other),
                column.name
            ))),
        })
    })
}

impl<'a> Value<'a> {
    /// The array has the engine's own Arrow type for a type that [`check_types`] accepts.
    pub(crate) fn at(array: &'a dyn Array, index: usize) -> Self {
        let elements =
            |array: &'a dyn Array, offsets: &[i32]| Elements { array, start: offsets[index], end: offsets[index + 1] };
        match array.data_type() {
            _ if array.is_null(index) => Self::Null,
            DataType::Boolean => Self::Boolean(array.as_boolean().value(index)),
            DataType::Int8 => Self::Short(array.as_primitive::<Int8Type>().value(index).into()),
            DataType::Int16 => Self::Short(array.as_primitive::<Int16Type>().value(index)),
            DataType::Int32 => Self::Int(array.as_primitive::<Int32Type>().value(index)),
            DataType::Int64 => Self::Long(array.as_primitive::<Int64Type>().value(index)),
            DataType::Float32 => Self::Float(array.as_primitive::<Float32Type>().value(index)),
            DataType::Float64 => Self::Double(array.as_primitive::<Float64Type>().value(index)),
            DataType::Decimal128(_, scale) => {
                Self::Decimal(array.as_primitive::<Decimal128Type>().value(index), *scale)
            }
            DataType::Utf8View => Self::Text(array.as_string_view().value(index)),
            DataType::BinaryView => Self::Binary(array.as_binary_view().value(index)),
            DataType::Date32 => Self::Date(array.as_primitive::<Date32Type>().value(index)),
            DataType::Timestamp(TimeUnit::Microsecond, zone) => {
                let us = array.as_primitive::<TimestampMicrosecondType>().value(index);
                if zone.is_some() { Self::Timestamp(us) } else { Self::TimestampNtz(us) }
            }
            DataType::List(_) => {
                let list = array.as_list::<i32>();
                Self::Array(elements(list.values().as_ref(), list.offsets()))
            }
            DataType::Map(..) => {
                let map = array.as_map();
                Self::Map(elements(map.keys().as_ref(), map.offsets()), elements(map.values().as_ref(), map.offsets()))
            }
            DataType::Struct(_) => Self::Struct(Row { array: array.as_struct(), index }),
            _ => Self::Null,
        }
    }

    pub(crate) fn is_null(self) -> bool {
        matches!(self, Self::Null)
    }

    /// Milliseconds since the epoch of a timestamp, or of the start of a date.
    pub(crate) fn epoch_ms(self) -> Option<i64> {
        let us = match self {
            Self::Date(days) => MACHINE_ZONE.to_utc(i64::from(days).checked_mul(DAY_US)?),
            Self::Timestamp(us) => us,
            Self::TimestampNtz(us) => MACHINE_ZONE.to_utc(us),
            _ => return None,
        };
        Some(us.div_euclid(1000))
    }

    /// `toString` of the value in a Spark `Row`, except that bytes are hexadecimal.
    pub(crate) fn java_text(self) -> String {
        let mut out = String::new();
        self.write_java_text(&mut out);
        out
    }

    pub(crate) fn write_java_text(self, out: &mut String) {
        match self {
            Self::Null => out.push_str("null"),
            Self::Boolean(value) => _ = write!(out, "{value}"),
            Self::Short(value) => _ = write!(out, "{value}"),
            Self::Int(value) => _ = write!(out, "{value}"),
            Self::Long(value) => _ = write!(out, "{value}"),
            Self::Float(value) => write_float(out, value),
            Self::Double(value) => write_double(out, value),
            Self::Decimal(unscaled, scale) => write_java_decimal(out, unscaled, scale),
            Self::Text(text) => out.push_str(text),
            Self::Binary(bytes) => {
                out.push_str("0x");
                bytes.iter().for_each(|byte| _ = write!(out, "{byte:02x}"));
            }
            Self::Date(days) => write_date(out, days.into()),
            Self::Timestamp(us) => {
                write_local_timestamp(out, MACHINE_ZONE.to_local(us));
                out.push_str(if us % 1_000_000 == 0 { ".0" } else { "" });
            }
            Self::TimestampNtz(us) => {
                write_date(out, us.div_euclid(DAY_US));
                let time = chrono::NaiveTime::MIN + chrono::TimeDelta::microseconds(us.rem_euclid(DAY_US));
                _ = write!(out, "{}", time.format(if us % 60_000_000 == 0 { "T%H:%M" } else { "T%H:%M:%S%.f" }));
            }
            Self::Array(items) => _ = write!(out, "WrappedArray({})", joined(items.iter().map(Self::java_text), ", ")),
            Self::Map(keys, values) => {
                let entries = keys.iter().zip(values.iter());
                let entries = entries.map(|(key, value)| format!("{} -> {}", key.java_text(), value.java_text()));
                _ = write!(out, "Map({})", joined(entries, ", "));
            }
            Self::Struct(row) => _ = write!(out, "[{}]", joined(row.iter().map(|(_, value)| value.java_text()), ",")),
        }
    }
}

pub(crate) fn joined(items: impl Iterator<Item = String>, separator: &str) -> String {
    items.collect::<Vec<_>>().join(separator)
}
