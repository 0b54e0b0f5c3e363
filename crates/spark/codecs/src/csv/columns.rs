//! Cells to Arrow: one builder for each column. A value that does not fit its column leaves null and says so.

use std::sync::Arc;

use andiron_plan::spec::DataType as SparkType;
use andiron_values::number::parse_decimal;
use andiron_values::{SparkError, types};
use arrow::array::{
    ArrayRef, BooleanBuilder, Date32Builder, Decimal128Builder, Float32Builder, Float64Builder, Int8Builder,
    Int16Builder, Int32Builder, Int64Builder, StringViewBuilder, TimestampMicrosecondBuilder,
};
use arrow::datatypes::DataType;

use super::number::{double, whole};
use super::options::CsvReadOptions;
use super::record::Cell;

/// A column under construction.
pub enum Column {
    Boolean(BooleanBuilder),
    Byte(Int8Builder),
    Short(Int16Builder),
    Int(Int32Builder),
    Long(Int64Builder),
    Float(Float32Builder),
    Double(Float64Builder),
    Decimal { builder: Decimal128Builder, precision: u8, scale: i8 },
    Text(StringViewBuilder),
    Date(Date32Builder),
    Timestamp(TimestampMicrosecondBuilder),
    TimestampNtz(TimestampMicrosecondBuilder),
}

impl Column {
    /// A column of a Spark type; a type that CSV does not have is refused as Spark refuses it.
    pub fn new(name: &str, data_type: &SparkType, rows: usize) -> Result<Self, SparkError> {
        Ok(match data_type {
            SparkType::Boolean => Self::Boolean(BooleanBuilder::with_capacity(rows)),
            SparkType::Byte => Self::Byte(Int8Builder::with_capacity(rows)),
            SparkType::Short => Self::Short(Int16Builder::with_capacity(rows)),
            SparkType::Integer => Self::Int(Int32Builder::with_capacity(rows)),
            SparkType::Long => Self::Long(Int64Builder::with_capacity(rows)),
            SparkType::Float => Self::Float(Float32Builder::with_capacity(rows)),
            SparkType::Double => Self::Double(Float64Builder::with_capacity(rows)),
            SparkType::Decimal { precision, scale } => Self::Decimal {
                builder: Decimal128Builder::with_capacity(rows)
                    .with_data_type(DataType::Decimal128(*precision, *scale)),
                precision: *precision,
                scale: *scale,
            },
            SparkType::String | SparkType::Char(_) | SparkType::VarChar(_) => {
                Self::Text(StringViewBuilder::with_capacity(rows))
            }
            SparkType::Date => Self::Date(Date32Builder::with_capacity(rows)),
            SparkType::Timestamp => {
                Self::Timestamp(TimestampMicrosecondBuilder::with_capacity(rows).with_timezone(types::UTC))
            }
            SparkType::TimestampNtz => Self::TimestampNtz(TimestampMicrosecondBuilder::with_capacity(rows)),
            SparkType::Udt(udt) => Self::new(name, &udt.sql_type, rows)?,
            other => return Err(unsupported_type(name, other)),
        })
    }

    pub fn append_null(&mut self) {
        match self {
            Self::Boolean(b) => b.append_null(),
            Self::Byte(b) => b.append_null(),
            Self::Short(b) => b.append_null(),
            Self::Int(b) => b.append_null(),
            Self::Long(b) => b.append_null(),
            Self::Float(b) => b.append_null(),
            Self::Double(b) => b.append_null(),
            Self::Decimal { builder, .. } => builder.append_null(),
            Self::Text(b) => b.append_null(),
            Self::Date(b) => b.append_null(),
            Self::Timestamp(b) | Self::TimestampNtz(b) => b.append_null(),
        }
    }

    /// Appends a cell; false if its text is not a value of the column.
    #[inline]
    pub fn append(&mut self, cell: Cell<'_>, options: &CsvReadOptions) -> Result<bool, SparkError> {
        let text = match cell {
            Cell::Missing => {
                self.append_null();
                return Ok(true);
            }
            Cell::Empty => options.empty_value.as_str(),
            Cell::Text(text) => text,
        };
        if text == options.null_value {
            self.append_null();
            return Ok(true);
        }
        let fitted = match self {
            Self::Text(b) => {
                b.append_value(text);
                return Ok(true);
            }
            Self::Int(b) => whole(text).map(|v| b.append_value(v)),
            Self::Long(b) => whole(text).map(|v| b.append_value(v)),
            Self::Double(b) => real(text, options).map(|v| b.append_value(v)),
            #[allow(clippy::cast_possible_truncation, reason = "the text of a float that has no exact double")]
            Self::Float(b) => real(text, options).map(|v| b.append_value(text.trim().parse().unwrap_or(v as f32))),
            Self::Byte(b) => whole(text).map(|v| b.append_value(v)),
            Self::Short(b) => whole(text).map(|v| b.append_value(v)),
            Self::Boolean(b) => truth(text).map(|v| b.append_value(v)),
            Self::Decimal { builder, precision, scale } => {
                let parsed = if text.contains(',') {
                    parse_decimal(&text.replace(',', ""), *precision, *scale)
                } else {
                    parse_decimal(text, *precision, *scale)
                };
                parsed.map(|v| builder.append_value(v))
            }
            Self::Date(b) => options.times.read_date(text)?.map(|v| b.append_value(v)),
            Self::Timestamp(b) => options.times.read_timestamp(text)?.map(|v| b.append_value(v)),
            Self::TimestampNtz(b) => options.times.read_timestamp_ntz(text)?.map(|v| b.append_value(v)),
        };
        if fitted.is_none() {
            self.append_null();
        }
        Ok(fitted.is_some())
    }

    pub fn finish(&mut self) -> ArrayRef {
        match self {
            Self::Boolean(b) => Arc::new(b.finish()),
            Self::Byte(b) => Arc::new(b.finish()),
            Self::Short(b) => Arc::new(b.finish()),
            Self::Int(b) => Arc::new(b.finish()),
            Self::Long(b) => Arc::new(b.finish()),
            Self::Float(b) => Arc::new(b.finish()),
            Self::Double(b) => Arc::new(b.finish()),
            Self::Decimal { builder, .. } => Arc::new(builder.finish()),
            Self::Text(b) => Arc::new(b.finish()),
            Self::Date(b) => Arc::new(b.finish()),
            Self::Timestamp(b) | Self::TimestampNtz(b) => Arc::new(b.finish()),
        }
    }
}

/// A type that CSV files cannot hold.
pub(super) fn unsupported_type(name: &str, data_type: &SparkType) -> SparkError {
    SparkError::analysis(
        "UNSUPPORTED_DATA_TYPE_FOR_DATASOURCE",
        "0A000",
        format!(
            "The CSV datasource doesn't support the column `{name}` of the type \"{}\".",
            andiron_plan::types::sql_string(data_type)
        ),
    )
    .with("format", "CSV")
    .with("columnName", format!("`{name}`"))
    .with("columnType", format!("\"{}\"", andiron_plan::types::sql_string(data_type)))
}

/// `true` or `false` in any case.
pub(super) fn truth(text: &str) -> Option<bool> {
    if text.eq_ignore_ascii_case("true") {
        Some(true)
    } else if text.eq_ignore_ascii_case("false") {
        Some(false)
    } else {
        None
    }
}

/// A double, or one of the texts for what is not finite.
pub(super) fn real(text: &str, options: &CsvReadOptions) -> Option<f64> {
    // The texts can be anything, but by default none begins like a number.
    if text == options.nan_value {
        Some(f64::NAN)
    } else if text == options.negative_inf {
        Some(f64::NEG_INFINITY)
    } else if text == options.positive_inf {
        Some(f64::INFINITY)
    } else {
        double(text)
    }
}
