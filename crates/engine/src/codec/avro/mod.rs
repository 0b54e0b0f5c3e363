//! Avro as Spark reads and writes it: `from_avro`, `to_avro`, `schema_of_avro`, and the records of files.

mod container;
mod plan;
mod read;
#[cfg(test)]
mod tests;
mod types;
mod write;

use std::sync::{Arc, OnceLock};

use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_registry::avro::DataSchema;
use arrow::array::ArrayRef;
use arrow::datatypes::DataType;

use super::registry::SchemaRegistry;
use super::{Bad, Column, Input, Mode, Read, corrupt_row, nullable, read_each};
use crate::functions::job::Job;
use crate::{Exception, SparkError};

pub(crate) use container::{Codec, Container, ContainerWriter};
pub(crate) use plan::Step;
pub(crate) use read::Schemas;
pub(crate) use types::{Shape, avro_type, avro_type_as, spark_type};
pub(crate) use write::Writer;

/// Parses the text of a schema.
pub(crate) fn parse(text: &str) -> Result<Arc<DataSchema>, SparkError> {
    let parsed = DataSchema::parse(text, &[]).map_err(|why| {
        // Spark lets the exception of Avro's own parser through.
        SparkError::plain(Exception::Spark, format!("org.apache.avro.SchemaParseException: {why}"))
    })?;
    Ok(Arc::new(parsed))
}

/// Reads the records of a column: `from_avro`.
pub(crate) struct Reader {
    /// The schema of the values that come out.
    schema: Arc<DataSchema>,
    shape: Shape,
    mode: Mode,
    /// The type that the schema has in Spark, or less of it.
    target: SparkType,
    returns: DataType,
    from: Origin,
    /// How all records are read, if they have one schema.
    way: Option<Way>,
    key: String,
}

/// Where the schema of a record comes from.
pub(crate) enum Origin {
    /// All records have the same.
    One(Arc<DataSchema>),
    /// Each record begins with the id of its own.
    Registry(Arc<SchemaRegistry>),
}

/// How records of one schema are read.
struct Way {
    id: i32,
    writer: Arc<DataSchema>,
    step: Step,
}

impl Reader {
    /// A reader whose values are as `schema` says.
    pub(crate) fn new(from: Origin, schema: Arc<DataSchema>, mode: Mode, shape: Shape) -> Result<Self, SparkError> {
        let (target, _) = spark_type(&schema, shape)?;
        Self::with(from, schema, mode, shape, target)
    }

    fn with(
        from: Origin,
        schema: Arc<DataSchema>,
        mode: Mode,
        shape: Shape,
        target: SparkType,
    ) -> Result<Self, SparkError> {
        let returns = crate::types::to_arrow(&target)?;
        let returns = if mode == Mode::Permissive { nullable(&returns) } else { returns };
        let written = match &from {
            Origin::One(writer) => writer.text.clone(),
            Origin::Registry(registry) => registry.key(),
        };
        let key = format!("{mode:?} {shape:?} {returns} {written} {}", schema.text);
        let mut reader = Self { schema, shape, mode, target, returns, from, way: None, key };
        if let Origin::One(writer) = &reader.from {
            reader.way = Some(reader.way_of(0, Arc::clone(writer))?);
        }
        Ok(reader)
    }

    /// The type of the values.
    pub(crate) fn returns(&self) -> &DataType {
        &self.returns
    }

    fn way_of(&self, id: i32, writer: Arc<DataSchema>) -> Result<Way, SparkError> {
        let step = Step::new(&writer, &self.schema, self.shape, &self.target)?;
        Ok(Way { id, writer, step })
    }

    /// The values of a column of records.
    pub(crate) fn read(&self, values: &ArrayRef) -> Result<ArrayRef, SparkError> {
        let corrupt = corrupt_row(self.mode, "MALFORMED_AVRO_MESSAGE", "KD000", "Avro");
        let follow = |way: &Way, input: &mut Input<'_>, column: &mut Column| {
            way.step.read(Schemas { writer: &way.writer, reader: &self.schema }, input, column)
        };
        match (&self.way, &self.from) {
            (Some(way), _) => read_each(values, &self.returns, |input, column| follow(way, input, column), corrupt),
            (None, Origin::One(_)) => Err(SparkError::internal("a reader without a way to read")),
            (None, Origin::Registry(registry)) => {
                // Most records of a batch have one schema, or one of a few.
                let mut ways: Vec<Way> = Vec::new();
                // A registry that cannot be reached is no fault of the record.
                let mut failed = None;
                let read = |input: &mut Input<'_>, column: &mut Column| -> Read<()> {
                    let id = framed_id(input)?;
                    if let Some(way) = ways.iter().find(|way| way.id == id) {
                        return follow(way, input, column);
                    }
                    if failed.is_some() {
                        return Err(Bad::new("the schema registry cannot be asked"));
                    }
                    match registry.avro_by_id(id).and_then(|writer| self.way_of(id, writer)) {
                        Ok(way) => {
                            let done = follow(&way, input, column);
                            ways.push(way);
                            done
                        }
                        Err(error) => {
                            let bad = Bad::new(error.message());
                            if !registry.is_absent(id) {
                                failed.get_or_insert(error);
                            }
                            Err(bad)
                        }
                    }
                };
                let done = read_each(values, &self.returns, read, corrupt);
                match failed {
                    Some(error) => Err(error),
                    None => done,
                }
            }
        }
    }
}

impl Job for Reader {
    fn name(&self) -> &'static str {
        "from_avro"
    }

    fn key(&self) -> &str {
        &self.key
    }

    fn run(&self, args: &[ArrayRef], _rows: usize) -> Result<ArrayRef, SparkError> {
        self.read(args.first().ok_or_else(|| SparkError::internal("from_avro without a column"))?)
    }

    fn with_fields(&self, wanted: &dyn Fn(&str) -> bool) -> Option<(Arc<dyn Job>, DataType)> {
        let SparkType::Struct(all) = &self.target else { return None };
        // The fields of a union's struct are its branches: a record has one of them, wanted or not.
        if types::is_struct_of_branches(&self.schema) {
            return None;
        }
        let fields: Vec<_> = all.fields.iter().filter(|field| wanted(&field.name)).cloned().collect();
        if fields.len() == all.fields.len() {
            return None;
        }
        let from = match &self.from {
            Origin::One(writer) => Origin::One(Arc::clone(writer)),
            Origin::Registry(registry) => Origin::Registry(Arc::clone(registry)),
        };
        let target = SparkType::Struct(StructType { fields });
        let reader = Self::with(from, Arc::clone(&self.schema), self.mode, self.shape, target).ok()?;
        let returns = reader.returns.clone();
        Some((Arc::new(reader), returns))
    }
}

/// The id with which a record of Confluent's serializers begins.
pub(crate) fn framed_id(input: &mut Input<'_>) -> Read<i32> {
    match input.array::<5>() {
        Ok([0, id @ ..]) => Ok(i32::from_be_bytes(id)),
        Ok([first, ..]) => {
            Err(Bad::new(format!("the record begins with {first}, not with 0 and the id of its schema")))
        }
        Err(_) => Err(Bad::new("the record is too short to begin with the id of its schema")),
    }
}

/// Where a written schema is registered.
pub(crate) struct Subject {
    pub(crate) registry: Arc<SchemaRegistry>,
    pub(crate) name: String,
    /// Whether a schema that is not there yet is added.
    pub(crate) registers: bool,
}

/// Writes values as records: `to_avro`.
pub(crate) struct ToAvro {
    schema: Arc<DataSchema>,
    subject: Option<Subject>,
    /// What a record begins with, known from the first rows on: a plan that never runs registers nothing.
    prefix: OnceLock<Vec<u8>>,
    key: String,
}

impl ToAvro {
    /// A writer of values by a schema, which is checked against their type.
    pub(crate) fn new(
        schema: Arc<DataSchema>,
        values: &DataType,
        subject: Option<Subject>,
    ) -> Result<Self, SparkError> {
        Writer::new(&schema).check(values)?;
        let framed = subject.as_ref().map(|subject| format!("{} {}", subject.registry.key(), subject.name));
        let key = format!("{} {framed:?}", schema.text);
        Ok(Self { schema, subject, prefix: OnceLock::new(), key })
    }
}

impl Job for ToAvro {
    fn name(&self) -> &'static str {
        "to_avro"
    }

    fn key(&self) -> &str {
        &self.key
    }

    fn run(&self, args: &[ArrayRef], _rows: usize) -> Result<ArrayRef, SparkError> {
        let values = args.first().ok_or_else(|| SparkError::internal("to_avro without a column"))?;
        let prefix = match (self.prefix.get(), &self.subject) {
            (Some(prefix), _) => prefix.as_slice(),
            (None, None) => &[],
            (None, Some(subject)) => {
                let id = subject.registry.id_of(&subject.name, "AVRO", &self.schema.text, subject.registers)?;
                self.prefix.get_or_init(|| [&[0], id.to_be_bytes().as_slice()].concat())
            }
        };
        Ok(Arc::new(Writer::new(&self.schema).write(values, prefix)?))
    }
}

/// The type in Spark of a schema's text, for `schema_of_avro`.
pub(crate) fn type_of(text: &str, shape: Shape) -> Result<SparkType, SparkError> {
    Ok(spark_type(&*parse(text)?, shape)?.0)
}
