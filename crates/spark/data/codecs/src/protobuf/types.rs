//! Converts Protobuf message types to Spark types.

use andiron_plan::spec::{DataType as SparkType, StructField, StructType};
use andiron_schemas::protobuf::data::{Field, Kind, Schema};
use andiron_values::{Exception, Options, SparkError};

use crate::options::from_protobuf;
use crate::records::{COLUMNS_MAX, TYPE_DEPTH_MAX};

/// The options of `from_protobuf`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Choices {
    /// How many levels of a recursive message are kept. `None` makes recursion an error.
    pub(super) recursion_max: Option<usize>,
    /// Whether absent scalars are zero or empty instead of null.
    pub(super) emits_defaults: bool,
    pub(super) enums_as_ints: bool,
    /// Whether unsigned integers get a wider type that holds all of their values.
    pub(super) widens_unsigned: bool,
    /// Whether wrappers such as `google.protobuf.Int32Value` are replaced by their values.
    pub(super) unwraps: bool,
    /// Whether a message without fields is kept, as a struct with one field that is always null.
    pub(super) retains_empty: bool,
    /// Whether each string is validated when it is read. This is not a user option: the reader sets it for a batch that
    /// has invalid UTF-8.
    pub(super) checks_utf8: bool,
}

/// The name of the only field in the struct of an empty message.
pub(super) const DUMMY: &str = "__dummy_field_in_empty_struct";

impl Choices {
    pub fn parse(options: &Options) -> Result<Self, SparkError> {
        if options.bool(from_protobuf::ANY_TO_JSON.key)?.unwrap_or(false) {
            return Err(SparkError::unsupported("the option `convert.any.fields.to.json` for from_protobuf"));
        }
        let levels = options.value(from_protobuf::RECURSIVE_FIELDS_MAX_DEPTH)?;
        if levels > 10 {
            return Err(SparkError::illegal_argument("Valid range of recursive.fields.max.depth is 0 - 10."));
        }

        Ok(Self {
            recursion_max: usize::try_from(levels).ok(),
            emits_defaults: options.value(from_protobuf::EMIT_DEFAULT_VALUES)?,
            enums_as_ints: options.value(from_protobuf::ENUMS_AS_INTS)?,
            widens_unsigned: options.value(from_protobuf::UPCAST_UNSIGNED_INTS)?,
            unwraps: options.value(from_protobuf::UNWRAP_PRIMITIVE_WRAPPER_TYPES)?,
            retains_empty: options.value(from_protobuf::RETAIN_EMPTY_MESSAGE_TYPES)?,
            checks_utf8: false,
        })
    }
}

/// Google's well-known types that do not become structs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WellKnownType {
    Timestamp,
    Duration,
    Wrapper,
}

pub(super) fn well_known_type(schema: &Schema, id: usize, choices: Choices) -> Option<WellKnownType> {
    match schema.name(id).strip_prefix("google.protobuf.")? {
        "Timestamp" => Some(WellKnownType::Timestamp),
        "Duration" => Some(WellKnownType::Duration),
        "DoubleValue" | "FloatValue" | "Int64Value" | "UInt64Value" | "Int32Value" | "UInt32Value" | "BoolValue"
        | "StringValue" | "BytesValue"
            if choices.unwraps && is_wrapper(schema, id) =>
        {
            Some(WellKnownType::Wrapper)
        }
        _ => None,
    }
}

/// Whether a message has a single scalar and nothing else.
pub(super) fn is_wrapper(schema: &Schema, id: usize) -> bool {
    matches!(schema.messages[id].fields.as_slice(), [only] if !only.is_repeated && !matches!(only.kind, Kind::Message(_)))
}

struct Types<'a> {
    schema: &'a Schema,
    choices: Choices,
    /// The messages that enclose the current type.
    enclosing: Vec<usize>,
    columns: usize,
}

/// Returns the Spark type of a message.
pub fn spark_type(schema: &Schema, message: usize, choices: Choices) -> Result<StructType, SparkError> {
    let mut types = Types { schema, choices, enclosing: vec![message], columns: 0 };
    types.fields(message)
}

impl Types<'_> {
    fn fields(&mut self, message: usize) -> Result<StructType, SparkError> {
        if self.enclosing.len() > TYPE_DEPTH_MAX {
            return Err(SparkError::unsupported(format!("a Protobuf schema of more than {TYPE_DEPTH_MAX} levels")));
        }
        let schema = self.schema;
        let mut fields = Vec::new();
        for field in &schema.messages[message].fields {
            self.columns += 1;
            if self.columns > COLUMNS_MAX {
                return Err(SparkError::unsupported(format!("a Protobuf schema of more than {COLUMNS_MAX} columns")));
            }
            let Some(found) = self.of(field, message)? else { continue };
            fields.push(match found {
                SparkType::Map { .. } if field.is_repeated => StructField::new(&field.name, found, true),
                found if field.is_repeated => StructField::new(&field.name, SparkType::array(found, false), true),
                found => StructField::new(&field.name, found, !field.is_required),
            });
        }
        Ok(StructType { fields })
    }

    /// Returns the type of one value of a field, or `None` for a message that is dropped.
    fn of(&mut self, field: &Field, message: usize) -> Result<Option<SparkType>, SparkError> {
        let widens = self.choices.widens_unsigned;
        Ok(Some(match field.kind {
            Kind::Uint32 | Kind::Fixed32 if widens => SparkType::Long,
            Kind::Uint64 | Kind::Fixed64 if widens => SparkType::Decimal { precision: 20, scale: 0 },
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 | Kind::Uint32 | Kind::Fixed32 => SparkType::Integer,
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 | Kind::Uint64 | Kind::Fixed64 => SparkType::Long,
            Kind::Float => SparkType::Float,
            Kind::Double => SparkType::Double,
            Kind::Bool => SparkType::Boolean,
            Kind::String => SparkType::String,
            Kind::Bytes => SparkType::Binary,
            Kind::Enum(_) if self.choices.enums_as_ints => SparkType::Integer,
            Kind::Enum(_) => SparkType::String,
            Kind::Message(id) => return self.message(field, id, message),
        }))
    }

    fn message(&mut self, field: &Field, id: usize, outer: usize) -> Result<Option<SparkType>, SparkError> {
        let schema = self.schema;
        match well_known_type(schema, id, self.choices) {
            Some(WellKnownType::Timestamp) => return Ok(Some(SparkType::Timestamp)),
            Some(WellKnownType::Duration) => return Ok(Some(SparkType::DayTimeInterval { start: 0, end: 3 })),
            Some(WellKnownType::Wrapper) => {
                let Some(value) = schema.messages[id].fields.first() else { return Ok(None) };
                return self.of(value, id);
            }
            None => {}
        }

        if schema.messages[id].is_map_entry && field.is_repeated {
            let [key, value] = schema.messages[id].fields.as_slice() else {
                return Err(SparkError::internal("the entries of a map without key and value"));
            };
            return Ok(match (self.of(key, id)?, self.of(value, id)?) {
                (Some(key), Some(value)) => Some(SparkType::map(key, value, false)),
                _ => None,
            });
        }

        let times = self.enclosing.iter().filter(|outer| **outer == id).count();
        match self.choices.recursion_max {
            None if times > 0 => {
                let name = format!("{}.{}", schema.name(outer), field.name);
                return Err(SparkError::new(
                    Exception::Analysis,
                    "RECURSIVE_PROTOBUF_SCHEMA",
                    "42K0G",
                    format!(
                        "Found recursive reference in Protobuf schema, which can not be processed by Spark by default: {name}. try setting the option `recursive.fields.max.depth` 1 to 10. Going beyond 10 levels of recursion is not allowed."
                    ),
                )
                .with("fieldDescriptor", name));
            }
            Some(levels) if times > 0 && times >= levels => return Ok(None),
            _ => {}
        }

        self.enclosing.push(id);
        let found = self.fields(id);
        self.enclosing.pop();
        let mut found = found?;
        if found.fields.is_empty() {
            if !self.choices.retains_empty {
                return Ok(None);
            }
            found.fields.push(StructField::new(DUMMY, SparkType::String, true));
        }
        Ok(Some(SparkType::Struct(found)))
    }
}
