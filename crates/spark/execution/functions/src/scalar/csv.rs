//! The kernels of `from_csv` and `to_csv`. Two kernels are equal if their schemas and options are.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use andiron_codecs::csv::options::CsvReadOptions;
use andiron_codecs::csv::{CsvWriteOptions, texts};
use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_values::SparkError;
use arrow::array::{ArrayRef, AsArray, StructArray};
use arrow::datatypes::DataType;
use serde::{Deserialize, Serialize};

use super::table::{ArrayResult, Call, each_text, text};

#[derive(Serialize, Deserialize)]
pub struct CsvKernel {
    key: String,
    direction: Direction,
}

#[derive(Serialize, Deserialize)]
enum Direction {
    Read(#[serde(with = "andiron_values::types::as_json")] SparkType, Box<CsvReadOptions>),
    Write(Box<CsvWriteOptions>),
}

impl CsvKernel {
    pub fn read(fields: StructType, options: CsvReadOptions) -> Arc<Self> {
        let key = format!("{fields:?} {options:?}");
        Arc::new(Self { key, direction: Direction::Read(SparkType::Struct(fields), Box::new(options)) })
    }

    pub fn write(options: CsvWriteOptions) -> Arc<Self> {
        Arc::new(Self { key: format!("{options:?}"), direction: Direction::Write(Box::new(options)) })
    }

    pub fn run(&self, values: &ArrayRef) -> ArrayResult {
        match &self.direction {
            Direction::Read(SparkType::Struct(fields), options) => texts::read_texts(&text(values)?, fields, options),
            Direction::Read(..) => Err(SparkError::internal("the schema of from_csv is not a struct")),
            Direction::Write(options) => Ok(Arc::new(texts::write_texts(values, options)?)),
        }
    }
}

impl fmt::Debug for CsvKernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.key)
    }
}

impl PartialEq for CsvKernel {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl Eq for CsvKernel {}

impl Hash for CsvKernel {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key.hash(state);
    }
}

/// Formats the struct fields that are strings in the call's result type but not in its argument.
pub fn printed_fields(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (_, mut columns, nulls) = andiron_values::nulls::masked(&args[0])?.as_struct().clone().into_parts();
    let DataType::Struct(fields) = call.returns else { return Ok(Arc::clone(&args[0])) };
    for (column, _) in columns.iter_mut().zip(fields).filter(|(column, field)| column.data_type() != field.data_type())
    {
        let printer = andiron_values::print::Printer::new(column, call.rules.zone, true)?.with_null("");
        *column = each_text(&[Arc::clone(column)], |row, out| {
            printer.write_or_null(row, out);
            Ok(true)
        })?;
    }
    Ok(Arc::new(StructArray::try_new_with_length(fields.clone(), columns, nulls, call.rows)?))
}
