//! Converts CSV cells to Arrow values.

use andiron_plan::spec::DataType as SparkType;
use andiron_values::SparkError;
use andiron_values::number::parse_decimal;
use arrow::array::ArrayRef;

use super::number::{double, integer};
use super::options::CsvReadOptions;
use super::record::Cell;
use crate::scalar_builder::ScalarBuilder;

/// A column builder that parses cells.
pub struct Column(ScalarBuilder);

impl Column {
    /// Creates a column with capacity for `rows` rows. Returns Spark's error for a type that CSV does not support.
    pub fn new(name: &str, data_type: &SparkType, rows: usize) -> Result<Self, SparkError> {
        if let SparkType::Udt(udt) = data_type {
            return Self::new(name, &udt.sql_type, rows);
        }
        ScalarBuilder::new(data_type, rows).map(Self).ok_or_else(|| unsupported_type(name, data_type))
    }

    #[inline]
    pub fn append_null(&mut self) {
        self.0.append_null();
    }

    /// Appends a cell. If its text is not valid for the column's type, appends null and returns false.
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

        let appended = match &mut self.0 {
            ScalarBuilder::Text(b) => {
                b.append_value(text);
                return Ok(true);
            }
            ScalarBuilder::Int(b) => integer(text).map(|v| b.append_value(v)),
            ScalarBuilder::Long(b) => integer(text).map(|v| b.append_value(v)),
            ScalarBuilder::Double(b) => floating_point(text, options).map(|v| b.append_value(v)),
            #[allow(clippy::cast_possible_truncation, reason = "used only for text that Rust cannot parse as a float")]
            ScalarBuilder::Float(b) => {
                floating_point(text, options).map(|v| b.append_value(text.trim().parse().unwrap_or(v as f32)))
            }
            ScalarBuilder::Byte(b) => integer(text).map(|v| b.append_value(v)),
            ScalarBuilder::Short(b) => integer(text).map(|v| b.append_value(v)),
            ScalarBuilder::Boolean(b) => boolean(text).map(|v| b.append_value(v)),
            // Java's BigDecimal takes no white space, unlike a cast.
            ScalarBuilder::Decimal { .. } if text.trim_ascii() != text => None,
            ScalarBuilder::Decimal { builder, precision, scale } => {
                let parse = |text: &str| parse_decimal(text, *precision, *scale);
                parse(text).or_else(|| parse(&text.replace(',', ""))).map(|v| builder.append_value(v))
            }
            ScalarBuilder::Date(b) => options.times.read_date(text)?.map(|v| b.append_value(v)),
            ScalarBuilder::Timestamp(b) => options.times.read_timestamp(text)?.map(|v| b.append_value(v)),
            ScalarBuilder::TimestampNtz(b) => options.times.read_timestamp_ntz(text)?.map(|v| b.append_value(v)),
            ScalarBuilder::Interval(b) => b.append(text),
        };

        if appended.is_none() {
            self.append_null();
        }
        Ok(appended.is_some())
    }

    pub fn finish(&mut self) -> ArrayRef {
        self.0.finish()
    }
}

/// Spark's error for a column type that CSV cannot hold.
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

/// Parses `true` or `false`, ignoring case.
pub(super) fn boolean(text: &str) -> Option<bool> {
    if text.eq_ignore_ascii_case("true") {
        Some(true)
    } else if text.eq_ignore_ascii_case("false") {
        Some(false)
    } else {
        None
    }
}

/// Parses a double, or the configured text for NaN or an infinity.
pub(super) fn floating_point(text: &str, options: &CsvReadOptions) -> Option<f64> {
    // The configured texts take precedence, even if they look like numbers.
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
