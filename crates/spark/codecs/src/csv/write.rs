//! Rows to CSV text, quoted where the reader needs it.

use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_values::datetime::{TimeFormats, TimeSettings};
use andiron_values::number::write_decimal;
use andiron_values::print::to_text;
use andiron_values::{Options, SparkError};
use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, StringViewArray, StringViewBuilder};
use arrow::datatypes::{DataType, Date32Type, Decimal128Type, TimestampMicrosecondType};
use serde::{Deserialize, Serialize};

use super::columns::unsupported_type;
use super::options::{separator, sign};
use crate::csv::option_tables::CSV_WRITE;

/// How CSV is written, by Spark's options.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CsvWriteOptions {
    /// The first line of each file has the names.
    pub header: bool,
    delimiter: String,
    quote: String,
    escape: String,
    escape_escape: String,
    comment: String,
    quote_all: bool,
    escape_quotes: bool,
    trim_leading: bool,
    trim_trailing: bool,
    null_value: String,
    empty_value: String,
    line_end: String,
    times: TimeFormats,
}

impl CsvWriteOptions {
    /// What the user gave, over Spark's defaults.
    pub fn parse(options: &Options, settings: impl Into<TimeSettings>) -> Result<Self, SparkError> {
        options.check("writing csv", CSV_WRITE)?;
        let flag = |key: &str, default: bool| Ok::<bool, SparkError>(options.bool(key)?.unwrap_or(default));
        let text = |key: &str, default: &str| options.get(key).unwrap_or(default).to_owned();
        let (quote, escape) = (sign(options, "quote", "\"")?, sign(options, "escape", "\\")?);
        let escape_escape = match sign(options, "charToEscapeQuoteEscaping", "")? {
            unset if unset.is_empty() && quote != escape => escape.clone(),
            other => other,
        };
        Ok(Self {
            header: flag("header", false)?,
            delimiter: separator(options)?,
            quote,
            escape,
            escape_escape,
            comment: sign(options, "comment", "#")?,
            quote_all: flag("quoteAll", false)?,
            escape_quotes: flag("escapeQuotes", true)?,
            trim_leading: flag("ignoreLeadingWhiteSpace", true)?,
            trim_trailing: flag("ignoreTrailingWhiteSpace", true)?,
            null_value: text("nullValue", ""),
            empty_value: text("emptyValue", "\"\""),
            line_end: text("lineSep", "\n"),
            times: TimeFormats::for_writing(options, settings.into())?,
        })
    }
}

/// Appends a decimal as `BigDecimal` prints it: with an exponent if more than five zeros would follow the point.
fn write_short_decimal(out: &mut String, value: i128, scale: i8) {
    let digits = value.unsigned_abs().to_string();
    let exponent = i32::try_from(digits.len()).unwrap_or(0) - 1 - i32::from(scale);
    if exponent >= -6 {
        return write_decimal(out, value, scale);
    }
    let (first, rest) = digits.split_at(1);
    let (sign, point) = (if value < 0 { "-" } else { "" }, if rest.is_empty() { "" } else { "." });
    out.push_str(&format!("{sign}{first}{point}{rest}E{exponent}"));
}

/// Writes batches as CSV.
#[derive(Debug, Clone)]
pub struct CsvWriter {
    options: CsvWriteOptions,
}

impl CsvWriter {
    /// A writer for rows of a schema; types that CSV does not have are refused.
    pub fn new(options: CsvWriteOptions, schema: &StructType) -> Result<Self, SparkError> {
        for field in &schema.fields {
            if let SparkType::Array { .. } | SparkType::Map { .. } | SparkType::Struct(_) | SparkType::Variant =
                field.data_type
            {
                return Err(unsupported_type(&field.name, &field.data_type));
            }
        }
        Ok(Self { options })
    }

    /// Appends the line of names, if there is to be one.
    pub fn write_header(&self, names: &[&str], out: &mut String) {
        if self.options.header && !names.is_empty() {
            for (i, name) in names.iter().enumerate() {
                self.value(i, Some(name), out);
            }
            out.push_str(&self.options.line_end);
        }
    }

    /// Appends the rows of a batch.
    pub fn write(&self, batch: &RecordBatch, out: &mut String) -> Result<(), SparkError> {
        let columns = batch.columns().iter().map(|column| self.texts(column)).collect::<Result<Vec<_>, _>>()?;
        for row in 0..batch.num_rows() {
            for (i, column) in columns.iter().enumerate() {
                self.value(i, column.is_valid(row).then(|| column.value(row)), out);
            }
            out.push_str(&self.options.line_end);
        }
        Ok(())
    }

    fn texts(&self, column: &ArrayRef) -> Result<StringViewArray, SparkError> {
        let mut texts = StringViewBuilder::with_capacity(column.len());
        let mut text = String::new();
        match column.data_type() {
            DataType::Date32 => {
                for day in column.as_primitive::<Date32Type>() {
                    text.clear();
                    if let Some(day) = day {
                        self.options.times.write_date(&mut text, day)?;
                    }
                    texts.append_option(day.map(|_| &text));
                }
            }
            DataType::Timestamp(arrow::datatypes::TimeUnit::Microsecond, zone) => {
                for time in column.as_primitive::<TimestampMicrosecondType>() {
                    text.clear();
                    if let Some(time) = time {
                        self.options.times.write_timestamp(&mut text, time, zone.is_some())?;
                    }
                    texts.append_option(time.map(|_| &text));
                }
            }
            DataType::Decimal128(_, scale) => {
                for value in column.as_primitive::<Decimal128Type>() {
                    text.clear();
                    if let Some(value) = value {
                        write_short_decimal(&mut text, value, *scale);
                    }
                    texts.append_option(value.map(|_| &text));
                }
            }
            _ => return to_text(column, self.options.times.zone),
        }
        Ok(texts.finish())
    }

    /// Appends a value and, before any but the first of a row, the separator.
    fn value(&self, column: usize, text: Option<&str>, out: &mut String) {
        let options = &self.options;
        if column > 0 {
            out.push_str(&options.delimiter);
        }
        let Some(text) = text else {
            let quote = if options.quote_all { options.quote.as_str() } else { "" };
            out.extend([quote, &options.null_value, quote]);
            return;
        };
        let is_blank = |c: char| c <= ' ';
        let text = if options.trim_leading { text.trim_start_matches(is_blank) } else { text };
        let text = if options.trim_trailing { text.trim_end_matches(is_blank) } else { text };
        if text.is_empty() {
            return out.push_str(&options.empty_value);
        }
        let has = |sign: &str| !sign.is_empty() && text.contains(sign);
        let starts = |sign: &str| !sign.is_empty() && text.starts_with(sign);
        let quoted = options.quote_all
            || starts(&options.quote)
            || (column == 0 && starts(&options.comment))
            || has(&options.delimiter)
            || text.contains(['\n', '\r'])
            || has(&options.line_end)
            || (options.escape_quotes && has(&options.quote));
        if !quoted {
            return out.push_str(text);
        }
        out.push_str(&options.quote);
        let mut bytes = [0; 4];
        for c in text.chars() {
            let c = &*c.encode_utf8(&mut bytes);
            if c == options.quote {
                out.push_str(&options.escape);
            } else if c == options.escape {
                out.push_str(&options.escape_escape);
            }
            out.push_str(c);
        }
        out.push_str(&options.quote);
    }
}
