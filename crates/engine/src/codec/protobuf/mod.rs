//! Protobuf as Spark reads and writes it: `from_protobuf` and `to_protobuf`.

mod read;
mod schema;
#[cfg(test)]
mod tests;
mod types;
mod write;

use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, StructType};
use arrow::array::ArrayRef;
use arrow::datatypes::DataType;

use super::avro::framed_id;
use super::registry::SchemaRegistry;
use super::{Bad, Column, Input, Mode, Read, corrupt_row, nullable, read_each};
use crate::SparkError;
use crate::functions::job::Job;

use read::Plan;
pub(crate) use schema::Schema;
pub(crate) use types::{Choices, spark_type};
use write::Writer;

/// Messages within messages of which a record of a registry may be one.
const PLACES_MAX: u64 = 64;

/// Reads the messages of a column: `from_protobuf`.
pub(crate) struct Reader {
    schema: Arc<Schema>,
    message: usize,
    choices: Choices,
    mode: Mode,
    /// The type that the message has in Spark, or less of it.
    target: StructType,
    returns: DataType,
    plan: Plan,
    /// Where each record's own schema is, if it begins with its id.
    registry: Option<Arc<SchemaRegistry>>,
    key: String,
}

impl Reader {
    /// For messages of a type; `key` says what the schema is.
    pub(crate) fn new(
        schema: Arc<Schema>,
        message: usize,
        choices: Choices,
        mode: Mode,
        registry: Option<Arc<SchemaRegistry>>,
        key: String,
    ) -> Result<Self, SparkError> {
        let target = spark_type(&schema, message, choices)?;
        let plan = Plan::new(&schema, message, &target, choices)?;
        let returns = crate::types::to_arrow(&SparkType::Struct(target.clone()))?;
        let returns = if mode == Mode::Permissive { nullable(&returns) } else { returns };
        Ok(Self { schema, message, choices, mode, target, returns, plan, registry, key })
    }

    /// The type of the values.
    pub(crate) fn returns(&self) -> &DataType {
        &self.returns
    }

    fn read(&self, values: &ArrayRef) -> Result<ArrayRef, SparkError> {
        let corrupt = corrupt_row(self.mode, "MALFORMED_PROTOBUF_MESSAGE", "XX000", "Protobuf");
        let follow = |plan: &mut Plan, input: &mut Input<'_>, column: &mut Column| -> Read<()> {
            let message = input.take(input.left())?;
            let Column::Struct(of) = column else { return Err(Bad::new("a message without a struct")) };
            plan.read(message, &mut of.columns)?;
            of.end_row();
            Ok(())
        };
        let Some(registry) = &self.registry else {
            let mut plan = self.plan.clone();
            return read_each(values, &self.returns, |input, column| follow(&mut plan, input, column), corrupt);
        };
        let mut plans: Vec<(i32, Vec<usize>, Plan)> = Vec::new();
        let mut failed = None;
        let read = |input: &mut Input<'_>, column: &mut Column| -> Read<()> {
            let id = framed_id(input)?;
            let places = places(input)?;
            if let Some((.., plan)) = plans.iter_mut().find(|(known, at, _)| *known == id && *at == places) {
                return follow(plan, input, column);
            }
            if failed.is_some() {
                return Err(Bad::new("the schema registry cannot be asked"));
            }
            match self.plan_of(registry, id, &places) {
                Ok(mut plan) => {
                    let done = follow(&mut plan, input, column);
                    plans.push((id, places, plan));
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

    /// How messages of another version of the schema are read.
    fn plan_of(&self, registry: &SchemaRegistry, id: i32, places: &[usize]) -> Result<Plan, SparkError> {
        let schema = Schema::of_files(&registry.protobuf_by_id(id)?)?;
        let Some(message) = schema.message_at(places) else {
            return Err(SparkError::plain(
                crate::Exception::Spark,
                format!("the schema with the id {id} has no message at {places:?}"),
            ));
        };
        let (found, wanted) = (schema.name(message), self.schema.name(self.message));
        if found != wanted {
            return Err(SparkError::plain(
                crate::Exception::Spark,
                format!("a record is a message {found}, not {wanted}"),
            ));
        }
        // Numbers tell fields, so that one plan reads all versions: what another one calls otherwise is the same field.
        Ok(self.plan.clone())
    }
}

/// Which message of its file a record is: the places of the messages around it and its own.
fn places(input: &mut Input<'_>) -> Read<Vec<usize>> {
    let count = input.zigzag()?.cast_unsigned();
    if count > PLACES_MAX {
        return Err(Bad::new("the record does not say which message it is"));
    }
    if count == 0 {
        return Ok(vec![0]);
    }
    (0..count)
        .map(|_| usize::try_from(input.zigzag()?).map_err(|_| Bad::new("a message with a negative place")))
        .collect()
}

impl Job for Reader {
    fn name(&self) -> &'static str {
        "from_protobuf"
    }

    fn key(&self) -> &str {
        &self.key
    }

    fn run(&self, args: &[ArrayRef], _rows: usize) -> Result<ArrayRef, SparkError> {
        self.read(args.first().ok_or_else(|| SparkError::internal("from_protobuf without a column"))?)
    }

    fn with_fields(&self, wanted: &dyn Fn(&str) -> bool) -> Option<(Arc<dyn Job>, DataType)> {
        let fields: Vec<_> = self.target.fields.iter().filter(|field| wanted(&field.name)).cloned().collect();
        if fields.len() == self.target.fields.len() {
            return None;
        }
        let target = StructType { fields };
        let returns = crate::types::to_arrow(&SparkType::Struct(target.clone())).ok()?;
        let returns = if self.mode == Mode::Permissive { nullable(&returns) } else { returns };
        let reader = Self {
            schema: Arc::clone(&self.schema),
            plan: Plan::new(&self.schema, self.message, &target, self.choices).ok()?,
            returns: returns.clone(),
            registry: self.registry.clone(),
            key: format!("{} {returns}", self.key),
            target,
            ..*self
        };
        Some((Arc::new(reader), returns))
    }
}

/// Writes structs as messages: `to_protobuf`.
pub(crate) struct ToProtobuf {
    schema: Schema,
    message: usize,
    /// What a record begins with: the id of its schema and its message's place there.
    prefix: Vec<u8>,
    key: String,
}

impl ToProtobuf {
    /// A writer of messages of a type, against which the values' type is checked; `id` is that of the schema in a registry.
    pub(crate) fn new(
        schema: Schema,
        message: usize,
        values: &DataType,
        id: Option<i32>,
        key: String,
    ) -> Result<Self, SparkError> {
        Writer::new(&schema).check(message, values)?;
        let mut prefix = Vec::new();
        if let Some(id) = id {
            prefix.push(0);
            prefix.extend_from_slice(&id.to_be_bytes());
            match schema.places_of(message).as_deref() {
                Some([0]) => prefix.push(0),
                Some(places) => {
                    let numbers = std::iter::once(places.len()).chain(places.iter().copied());
                    numbers.for_each(|number| prost::encoding::encode_varint((number as u64) << 1, &mut prefix));
                }
                None => {
                    return Err(SparkError::plain(
                        crate::Exception::Analysis,
                        format!("{} is not in the file of the schema {id}", schema.name(message)),
                    ));
                }
            }
        }
        Ok(Self { schema, message, prefix, key })
    }
}

impl Job for ToProtobuf {
    fn name(&self) -> &'static str {
        "to_protobuf"
    }

    fn key(&self) -> &str {
        &self.key
    }

    fn run(&self, args: &[ArrayRef], _rows: usize) -> Result<ArrayRef, SparkError> {
        let values = args.first().ok_or_else(|| SparkError::internal("to_protobuf without a column"))?;
        Writer::new(&self.schema).write(self.message, values, &self.prefix)
    }
}
