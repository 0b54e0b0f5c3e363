//! The rows of a Spark Connect response as text, for Andiron's own clients.

use std::sync::Arc;

use andiron_values::datetime::Zone;
use andiron_values::print::Printer;
use andiron_values::{SparkError, types};
use arrow::array::{Array, ArrayRef, RecordBatch, StructArray};
use arrow::ipc::reader::StreamReader;

use crate::json::{JsonWriteOptions, JsonWriter};

/// The values of a row; none for null.
pub type TextRow = Vec<Option<String>>;

fn batches(ipc: &[u8]) -> Result<Vec<RecordBatch>, SparkError> {
    let reader = StreamReader::try_new(ipc, None)?;
    let fields = reader.schema().fields().clone();
    if !fields.iter().any(|field| types::has_variant(field.data_type())) {
        return Ok(reader.collect::<Result<_, _>>()?);
    }
    // Variants are printed only in the engine's form.
    let schema = types::arrow_schema(&types::struct_from_arrow(&fields)?)?;
    reader.map(|batch| types::conformed(&batch?, &schema)).collect()
}

/// Formats the values of an Arrow IPC stream as `show` does.
pub fn text_rows(ipc: &[u8], time_zone: &str) -> Result<Vec<TextRow>, SparkError> {
    let (zone, mut rows) = (Zone::of_session(time_zone)?, Vec::<TextRow>::new());
    for batch in batches(ipc)? {
        let first = rows.len();
        rows.resize(first + batch.num_rows(), Vec::new());
        for column in batch.columns() {
            let (printer, nulls) = (Printer::new(column, zone, true)?, column.logical_nulls());
            for (index, row) in rows[first..].iter_mut().enumerate() {
                let mut text = String::new();
                printer.write_or_null(index, &mut text);
                row.push(nulls.as_ref().is_none_or(|nulls| nulls.is_valid(index)).then_some(text));
            }
        }
    }
    Ok(rows)
}

/// Formats each row of an Arrow IPC stream as `to_json` does, with its nulls.
pub fn json_rows(ipc: &[u8], time_zone: &str) -> Result<Vec<String>, SparkError> {
    let options = JsonWriteOptions { ignore_null_fields: false, ..JsonWriteOptions::new(Zone::of_session(time_zone)?) };
    let (writer, mut rows) = (JsonWriter::new(options), Vec::new());
    for batch in batches(ipc)? {
        let objects: ArrayRef = Arc::new(StructArray::from(batch));
        rows.extend(writer.write(&objects)?.iter().flatten().map(str::to_owned));
    }
    Ok(rows)
}
