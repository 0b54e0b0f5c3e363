//! Binary records as columns: Avro and Protobuf, by schemas that a program or a registry gives. Values go from the bytes of a
//! record into Arrow's buffers without an object for the row; texts and bytes are not copied.

use andiron_values::{Exception, Options, SparkError};
use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray};
use arrow::datatypes::DataType;

use crate::columns::{Column, Decoded};
use crate::input::{DecodeError, Input, Read};

/// Levels of types in a schema.
pub(crate) const TYPE_DEPTH_MAX: usize = 100;

/// Columns that one schema makes, those within columns included: types that are used by name can double at every level.
pub(crate) const COLUMNS_MAX: usize = 20_000;

/// List elements without data that each record may have before it draws on the limit of its batch.
const FREE_ELEMENTS_PER_RECORD: usize = 64;

/// What happens to a record that cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mode {
    /// It is null, or for Avro a struct of nulls.
    Permissive,
    /// It ends the query.
    FailFast,
}

impl Mode {
    /// The option `mode`, by default FAILFAST.
    pub fn parse(options: &Options, function: &str) -> Result<Self, SparkError> {
        match options.get("mode").map(str::to_ascii_uppercase).as_deref() {
            None | Some("FAILFAST") => Ok(Self::FailFast),
            Some("DROPMALFORMED") => Err(SparkError::analysis(
                "PARSE_MODE_UNSUPPORTED",
                "42601",
                format!(
                    "The function `{function}` doesn't support the DROPMALFORMED mode. Acceptable modes are PERMISSIVE and FAILFAST."
                ),
            )
            .with("funcName", format!("`{function}`"))
            .with("mode", "DROPMALFORMED")),
            // Spark takes any other word for this one.
            Some(_) => Ok(Self::Permissive),
        }
    }
}

/// The bytes of a column of records, whatever kind of bytes they came as.
pub fn records(values: &ArrayRef) -> Result<BinaryViewArray, SparkError> {
    if let Some(views) = values.as_binary_view_opt() {
        return Ok(views.clone());
    }
    if values.data_type() == &DataType::Null {
        return Ok(BinaryViewArray::new_null(values.len()));
    }
    Ok(arrow::compute::cast(values, &DataType::BinaryView)?.as_binary_view().clone())
}

/// Reads every record of a column into a column of values. After a malformed record, `corrupt` says what takes its place: an
/// error, or a row that it appends.
pub(crate) fn read_each(
    values: &ArrayRef,
    returns: &DataType,
    mut read: impl FnMut(&mut Input<'_>, &mut Column) -> Read<()>,
    corrupt: impl Fn(DecodeError, &mut Column) -> Result<(), SparkError>,
) -> Result<Decoded, SparkError> {
    let records = records(values)?;
    let mut column = Column::new(returns)?;
    column.reserve(records.len());
    let mut free = Input::free_elements();
    for row in 0..records.len() {
        if records.is_null(row) {
            column.append_null();
            continue;
        }
        let mut input = Input::of_row(&records, row, free + FREE_ELEMENTS_PER_RECORD);
        if let Err(bad) = read(&mut input, &mut column) {
            if bad.fails_query() {
                return Err(SparkError::plain(Exception::Spark, bad.to_string()));
            }
            column.truncate(row);
            corrupt(bad, &mut column)?;
        } else {
            free = free.min(input.free);
        }
    }
    column.finish(records.data_buffers())
}

/// Handles a malformed record: PERMISSIVE mode calls `append`, FAILFAST mode returns the error.
pub(crate) fn corrupt_row(
    mode: Mode,
    class: &'static str,
    state: &'static str,
    what: &'static str,
    append: fn(&mut Column),
) -> impl Fn(DecodeError, &mut Column) -> Result<(), SparkError> {
    move |bad, column| {
        if mode == Mode::Permissive {
            append(column);
            return Ok(());
        }
        Err(SparkError::new(
            Exception::Spark,
            class,
            state,
            format!(
                "Malformed {what} messages are detected in message deserialization. Parse Mode: FAILFAST. To process malformed {} message as null result, try setting the option 'mode' as 'PERMISSIVE'. ({bad})",
                if what == "Avro" { "Avro" } else { "protobuf" },
            ),
        )
        .with("mode", "FAILFAST"))
    }
}
