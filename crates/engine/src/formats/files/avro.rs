//! Avro files.

use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_registry::avro::DataSchema;
use arrow::array::{ArrayRef, AsArray, RecordBatch, RecordBatchOptions, new_null_array};
use arrow::buffer::Buffer;
use arrow::datatypes::{DataType, Schema, SchemaRef};

use super::paths::FoundFile;
use super::scan::{Piece, RowReader};
use crate::codec::avro::{Container, Schemas, Shape, Step, parse, spark_type};
use crate::codec::{Column, Input, nullable};
use crate::datetime::Zone;
use crate::functions::cast::{CastRules, cast_array};
use crate::limits::BATCH_ROWS;
use crate::{Exception, Options, SparkError, types};

/// Reads Avro files.
#[derive(Debug)]
pub struct AvroFileReader {
    /// The option `avroSchema`.
    wanted: Option<Arc<DataSchema>>,
    shape: Shape,
    schema: SchemaRef,
}

fn same(one: &str, other: &str) -> bool {
    one == other || one.eq_ignore_ascii_case(other)
}

fn columns_of(schema: &DataSchema, shape: Shape) -> Result<StructType, SparkError> {
    match spark_type(schema, shape)?.0 {
        SparkType::Struct(fields) => Ok(fields),
        _ => Err(SparkError::plain(
            Exception::Analysis,
            format!("Avro schema cannot be converted to a Spark SQL StructType: {}", schema.text),
        )),
    }
}

impl AvroFileReader {
    /// A reader of these columns, or of those that the first file has.
    pub fn new(options: &Options, files: &[FoundFile], own: Option<StructType>) -> Result<Self, SparkError> {
        let shape = Shape::parse(options)?;
        let wanted = options.get("avroSchema").map(parse).transpose()?;
        let own = match (own, &wanted, files.first()) {
            (Some(own), ..) => own,
            (None, Some(wanted), _) => columns_of(wanted, shape)?,
            (None, None, Some(file)) => columns_of(&Container::open(&file.path)?.schema, shape)?,
            (None, None, None) => return Err(SparkError::internal("no file and no schema")),
        };
        let DataType::Struct(fields) = nullable(&types::to_arrow(&SparkType::Struct(own))?) else {
            return Err(SparkError::internal("columns that are no struct"));
        };
        Ok(Self { wanted, shape, schema: Arc::new(Schema::new(fields)) })
    }

    /// The columns, all of which may be null.
    pub fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }
}

impl RowReader for AvroFileReader {
    fn read(
        &self,
        piece: &Piece,
        columns: &[usize],
        give: &mut dyn FnMut(RecordBatch) -> bool,
    ) -> Result<(), SparkError> {
        let mut file = Container::open(&piece.file.file.path)?;
        let writer = Arc::clone(&file.schema);
        let reader = self.wanted.as_ref().unwrap_or(&writer);
        let schema: SchemaRef = Arc::new(self.schema.project(columns)?);
        // What the records have of the wanted columns.
        let all = columns_of(reader, self.shape)?;
        let is_wanted = |name: &str| schema.fields().iter().any(|field| same(field.name(), name));
        let target = StructType { fields: all.fields.into_iter().filter(|field| is_wanted(&field.name)).collect() };
        let target = SparkType::Struct(target);
        let step = Step::new(&writer, reader, self.shape, &target)?;
        let returns = types::to_arrow(&target)?;
        let schemas = Schemas { writer: &writer, reader };
        let end = match piece.range {
            Some((start, end)) => {
                file.seek(start)?;
                end
            }
            None => u64::MAX,
        };
        let mut free = Input::free_elements();
        let malformed = |why: &dyn std::fmt::Display| {
            SparkError::new(
                Exception::Spark,
                "FAILED_READ_FILE.NO_HINT",
                "KD001",
                format!(
                    "Encountered error while reading file file://{}. Details: {why}",
                    piece.file.file.path.display()
                ),
            )
        };
        while let Some((count, bytes)) = file.block(end)? {
            let buffer = Buffer::from_vec(bytes);
            let mut input = Input::of_buffer(&buffer, free);
            let mut left = count;
            while left > 0 {
                let rows = left.min(BATCH_ROWS);
                let mut column = Column::new(&returns)?;
                for _ in 0..rows {
                    let before = input.left();
                    step.read(schemas, &mut input, &mut column).map_err(|bad| malformed(&bad))?;
                    if input.left() == before {
                        input.free_element().map_err(|bad| malformed(&bad))?;
                    }
                }
                left -= rows;
                let values = column.finish(std::slice::from_ref(&buffer))?;
                if !give(fitted(&values, &schema, rows)?) {
                    return Ok(());
                }
            }
            free = input.free;
        }
        Ok(())
    }

    fn is_splittable(&self, _file: &FoundFile) -> bool {
        true
    }
}

/// The records' columns in the order and types of the table; those that they have not are null.
fn fitted(values: &ArrayRef, schema: &SchemaRef, rows: usize) -> Result<RecordBatch, SparkError> {
    let values = values.as_struct();
    let columns = schema.fields().iter().map(|field| {
        let exact = values.column_by_name(field.name());
        let found = exact.or_else(|| {
            let at = values.fields().iter().position(|own| same(own.name(), field.name()))?;
            Some(values.column(at))
        });
        match found {
            Some(column) => cast_array(column, field.data_type(), CastRules { ansi: false, zone: Zone::UTC }),
            None => Ok(new_null_array(field.data_type(), rows)),
        }
    });
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns.collect::<Result<_, _>>()?, &options)?)
}
