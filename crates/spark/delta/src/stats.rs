//! What the log says about a file: rows, least and greatest value and nulls of its first columns. Taken from the file's own
//! statistics, so that no value is looked at twice. Readers leave out a file by these bounds: one that does not hold for every
//! value hides rows, and none at all hides nothing.

use andiron_values::SparkError;
use andiron_values::datetime::{DAY_US, Zone, write_json_timestamp};
use andiron_values::print::Printer;
use arrow::array::{Array, ArrayRef, AsArray, UInt64Array};
use arrow::compute::{SortOptions, sort_to_indices};
use arrow::datatypes::{DataType, Date32Type, Float32Type, Float64Type, Int64Type, Schema};
use parquet::arrow::arrow_reader::statistics::StatisticsConverter;
use parquet::file::metadata::{ParquetMetaData, RowGroupMetaData};
use serde_json::{Map, Value, json};

/// Columns of a table that have statistics, as Delta's `dataSkippingNumIndexedCols` has it.
const COLUMNS_MAX: usize = 32;
/// Characters of a text that are kept.
const TEXT_CHARS_MAX: usize = 32;
/// Digits of a decimal that survive as a number in JSON.
const DECIMAL_DIGITS_MAX: usize = 15;
/// Microseconds of 0001-01-01 and 10000-01-01: what lies outside has a text that not every reader understands.
const YEARS_US: std::ops::Range<i64> = -62_135_596_800_000_000..253_402_300_800_000_000;

/// Nulls and bounds of a column of floating-point numbers, for which parquet's own are not written: they leave out NaN.
#[derive(Debug, Clone, Default)]
pub(super) struct FloatStats {
    nulls: usize,
    /// The least and the greatest number, NaN above all.
    bounds: Option<(f64, f64)>,
}

impl FloatStats {
    /// Takes in more values; those of other types are not looked at.
    pub(super) fn add(&mut self, column: &ArrayRef) {
        match column.data_type() {
            DataType::Float32 => self.numbers(column.as_primitive::<Float32Type>().iter().map(|v| v.map(f64::from))),
            DataType::Float64 => self.numbers(column.as_primitive::<Float64Type>().iter()),
            _ => {}
        }
    }

    fn numbers(&mut self, values: impl Iterator<Item = Option<f64>>) {
        for value in values {
            let Some(value) = value else {
                self.nulls += 1;
                continue;
            };
            // Zero has two signs, which are equal.
            let (low, high) = if value == 0.0 { (-0.0, 0.0) } else { (value, value) };
            self.bounds = Some(match self.bounds {
                None => (low, high),
                Some((least, greatest)) => (
                    if low.is_nan() || least < low { least } else { low },
                    if greatest.is_nan() || greatest > high { greatest } else { high },
                ),
            });
        }
    }

    fn json(&self) -> (Value, Option<Value>, Option<Value>) {
        let number = |value: f64| value.is_finite().then(|| json!(value));
        let bounds = self.bounds;
        (json!(self.nulls), bounds.and_then(|b| number(b.0)), bounds.and_then(|b| number(b.1)))
    }
}

/// The statistics of a file as the log keeps them.
pub(super) fn of(metadata: &ParquetMetaData, schema: &Schema, floats: &[FloatStats]) -> Result<String, SparkError> {
    let groups = metadata.row_groups();
    let rows: i64 = groups.iter().map(RowGroupMetaData::num_rows).sum();
    let (mut least, mut greatest, mut nulls) = (Map::new(), Map::new(), Map::new());
    let file_schema = metadata.file_metadata().schema_descr();
    let columns = schema.fields().iter().zip(floats).take(COLUMNS_MAX);
    for (field, float) in columns.filter(|(field, _)| !field.data_type().is_nested()) {
        if field.data_type().is_floating() {
            let (count, low, high) = float.json();
            nulls.insert(field.name().clone(), count);
            least.extend(low.map(|low| (field.name().clone(), low)));
            greatest.extend(high.map(|high| (field.name().clone(), high)));
            continue;
        }
        let Ok(converter) = StatisticsConverter::try_new(field.name(), schema, file_schema) else { continue };
        let Ok(counts) = converter.row_group_null_counts(groups) else { continue };
        if counts.null_count() > 0 {
            continue;
        }
        nulls.insert(field.name().clone(), json!(counts.values().iter().sum::<u64>()));
        if !is_ordered(field.data_type()) {
            continue;
        }
        let bounds = (converter.row_group_mins(groups), converter.row_group_maxes(groups));
        let (Ok(mins), Ok(maxes)) = bounds else { continue };
        if !(covers(&mins, &counts, groups) && covers(&maxes, &counts, groups)) {
            continue;
        }
        if let Some(value) = extreme(&mins, false)? {
            least.insert(field.name().clone(), value);
        }
        if let Some(value) = extreme(&maxes, true)? {
            greatest.insert(field.name().clone(), value);
        }
    }
    Ok(json!({"numRecords": rows, "minValues": least, "maxValues": greatest, "nullCount": nulls}).to_string())
}

/// Whether a column of the type is a leaf whose least and greatest value help a reader.
fn is_ordered(data_type: &DataType) -> bool {
    data_type.is_integer()
        || matches!(
            data_type,
            DataType::Date32 | DataType::Timestamp(..) | DataType::Utf8View | DataType::Utf8 | DataType::Decimal128(..)
        )
}

/// Whether every row group with values has a bound.
fn covers(bounds: &ArrayRef, nulls: &UInt64Array, groups: &[RowGroupMetaData]) -> bool {
    let rows = |group: usize| u64::try_from(groups[group].num_rows()).unwrap_or(0);
    bounds.len() == groups.len() && (0..bounds.len()).all(|i| bounds.is_valid(i) || nulls.value(i) == rows(i))
}

/// The least or greatest of the row groups' values in JSON; none if there is none, or if JSON cannot say it.
fn extreme(values: &ArrayRef, greatest: bool) -> Result<Option<Value>, SparkError> {
    if values.is_empty() || values.null_count() == values.len() {
        return Ok(None);
    }
    let order = SortOptions { descending: greatest, nulls_first: false };
    let first = sort_to_indices(values, Some(order), Some(1))?.value(0) as usize;
    let mut text = String::new();
    Ok(match values.data_type() {
        t if t.is_integer() => {
            let wide = arrow::compute::cast(values, &DataType::Int64)?;
            Some(json!(wide.as_primitive::<Int64Type>().value(first)))
        }
        DataType::Timestamp(_, zone) => {
            let micros = arrow::compute::cast(values, &DataType::Int64)?;
            let us = micros.as_primitive::<Int64Type>().value(first);
            // The log keeps milliseconds: a greatest value must not become smaller by that.
            let us = us.div_euclid(1000) * 1000 + if greatest && us.rem_euclid(1000) > 0 { 1000 } else { 0 };
            write_json_timestamp(&mut text, us, zone.as_ref().map(|_| Zone::UTC));
            YEARS_US.contains(&us).then_some(Value::String(text))
        }
        DataType::Decimal128(..) => {
            Printer::new(values, Zone::UTC, false)?.write_or_null(first, &mut text);
            let digits = text.bytes().filter(u8::is_ascii_digit).count();
            if digits <= DECIMAL_DIGITS_MAX { serde_json::from_str(&text).ok() } else { None }
        }
        DataType::Date32 => {
            let days = i64::from(values.as_primitive::<Date32Type>().value(first));
            Printer::new(values, Zone::UTC, false)?.write_or_null(first, &mut text);
            YEARS_US.contains(&(days * DAY_US)).then_some(Value::String(text))
        }
        _ => {
            Printer::new(values, Zone::UTC, false)?.write_or_null(first, &mut text);
            if text.chars().count() > TEXT_CHARS_MAX {
                // A least value may be cut, a greatest one may not without becoming a smaller one.
                (!greatest).then(|| Value::String(text.chars().take(TEXT_CHARS_MAX).collect()))
            } else {
                Some(Value::String(text))
            }
        }
    })
}
