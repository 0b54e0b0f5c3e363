//! The code that Avro and Protobuf share. Values go from the bytes of a record into Arrow buffers without an
//! intermediate row object; strings and bytes are not copied.

use andiron_values::{Exception, Options, SparkError};
use arrow::array::{Array, ArrayRef};
use arrow::datatypes::DataType;

use crate::columns::{Column, Decoded};
use crate::failures::Failures;
use crate::input::{DecodeError, Input, Read, records};
use crate::options::binary_records;

/// The maximum nesting depth of a schema.
pub(crate) const TYPE_DEPTH_MAX: usize = 100;

/// The maximum number of columns of a schema, including nested ones. Named types can double the number at every level.
pub(crate) const COLUMNS_MAX: usize = 20_000;

/// The number of zero-byte list elements that each record may have before it uses the budget of its batch.
const FREE_ELEMENTS_PER_RECORD: usize = 64;

/// How a malformed record is handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mode {
    /// The result is null, or for Avro a struct of nulls.
    Permissive,
    /// The query fails.
    FailFast,
}

impl Mode {
    /// Parses the option `mode`.
    pub fn parse(options: &Options, function: &str) -> Result<Self, SparkError> {
        match options.value(binary_records::MODE).to_ascii_uppercase().as_str() {
            "FAILFAST" => Ok(Self::FailFast),
            "DROPMALFORMED" => Err(SparkError::analysis(
                "PARSE_MODE_UNSUPPORTED",
                "42601",
                format!(
                    "The function `{function}` doesn't support the DROPMALFORMED mode. Acceptable modes are PERMISSIVE and FAILFAST."
                ),
            )
            .with("funcName", format!("`{function}`"))
            .with("mode", "DROPMALFORMED")),
            // Spark treats an unknown mode as PERMISSIVE.
            _ => Ok(Self::Permissive),
        }
    }
}

/// Decodes each record of a column. For a malformed record, `corrupt` appends a replacement row or returns an error.
pub(crate) fn read_each(
    values: &ArrayRef,
    returns: &DataType,
    mut read: impl FnMut(&mut Input<'_>, &mut Column) -> Read<()>,
    mut corrupt: impl FnMut(usize, DecodeError, &mut Column) -> Result<(), SparkError>,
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
        if let Err(error) = read(&mut input, &mut column) {
            column.truncate(row);
            corrupt(row, error, &mut column)?;
        } else {
            free = free.min(input.free);
        }
    }

    column.finish(records.data_buffers())
}

/// Handles a malformed record: PERMISSIVE mode calls `append`, FAILFAST mode returns the error. With `failures`
/// it is added to them, and no record is an error.
pub(crate) fn corrupt_row(
    mode: Mode,
    class: &'static str,
    state: &'static str,
    format_name: &'static str,
    append: fn(&mut Column),
    mut failures: Option<&mut Failures>,
) -> impl FnMut(usize, DecodeError, &mut Column) -> Result<(), SparkError> {
    move |row, error, column| {
        if let Some(failures) = &mut failures {
            failures.add(row, error.reason(), error);
            column.append_null();
            return Ok(());
        }
        if error.fails_query() {
            return Err(SparkError::plain(Exception::Spark, error.to_string()));
        }
        if mode == Mode::Permissive {
            append(column);
            return Ok(());
        }
        Err(SparkError::new(
            Exception::Spark,
            class,
            state,
            format!(
                "Malformed {format_name} messages are detected in message deserialization. Parse Mode: FAILFAST. To process malformed {} message as null result, try setting the option 'mode' as 'PERMISSIVE'. ({error})",
                if format_name == "Avro" { "Avro" } else { "protobuf" },
            ),
        )
        .with("mode", "FAILFAST"))
    }
}

/// Appends an unsigned LEB128 integer.
#[inline]
pub(crate) fn put_varint(mut value: u64, out: &mut Vec<u8>) {
    while value >= 0x80 {
        out.push(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    out.push(value.to_le_bytes()[0]);
}

/// Returns the start and end of the elements of one row of a list or map.
#[inline]
pub(crate) fn offset_range(offsets: &[i32], row: usize) -> (usize, usize) {
    let offset = |row: usize| usize::try_from(offsets[row]).unwrap_or_default();
    (offset(row), offset(row + 1))
}
