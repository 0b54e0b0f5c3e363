//! The Arrow builders for the scalar types that both the CSV and the JSON reader support. Each reader matches on the
//! variant to convert its own input, so appending a value needs no dynamic dispatch.

use std::sync::Arc;

use andiron_plan::spec::DataType as SparkType;
use andiron_values::intervals::IntervalBuilder;
use andiron_values::types;
use arrow::array::{
    ArrayRef, BooleanBuilder, Date32Builder, Decimal128Builder, Float32Builder, Float64Builder, Int8Builder,
    Int16Builder, Int32Builder, Int64Builder, StringViewBuilder, TimestampMicrosecondBuilder,
};
use arrow::datatypes::DataType;

pub(crate) enum ScalarBuilder {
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
    Interval(IntervalBuilder),
}

impl ScalarBuilder {
    /// Creates a builder with capacity for `rows` rows. Returns `None` for a type that has no variant.
    pub(crate) fn new(data_type: &SparkType, rows: usize) -> Option<Self> {
        Some(match data_type {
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
            SparkType::YearMonthInterval { .. } | SparkType::DayTimeInterval { .. } | SparkType::CalendarInterval => {
                Self::Interval(IntervalBuilder::new(data_type.clone()))
            }
            _ => return None,
        })
    }

    #[inline]
    pub(crate) fn append_null(&mut self) {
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
            Self::Interval(b) => b.append_null(),
        }
    }

    pub(crate) fn finish(&mut self) -> ArrayRef {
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
            Self::Interval(b) => b.finish(),
        }
    }
}
