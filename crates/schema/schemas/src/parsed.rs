//! A parsed schema of any of the three languages.

use crate::avro::{self, AvroSchema};
use crate::json_schema::{self, JsonSchema};
use crate::protobuf::{self, ProtobufSchema};
use crate::sides::Sides;

/// The incompatibility message for schemas of different types.
pub const DIFFERENT_TYPE: &str = "Incompatible because of different schema type";

/// The languages of schemas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaType {
    Avro,
    Protobuf,
    Json,
}

impl SchemaType {
    /// The value of `schemaType` in requests and records.
    pub fn word(self) -> &'static str {
        match self {
            SchemaType::Avro => "AVRO",
            SchemaType::Protobuf => "PROTOBUF",
            SchemaType::Json => "JSON",
        }
    }

    /// Parses a value of `schemaType`.
    pub fn from_word(word: &str) -> Option<SchemaType> {
        [SchemaType::Avro, SchemaType::Protobuf, SchemaType::Json].into_iter().find(|kind| kind.word() == word)
    }
}

/// A parsed schema.
#[derive(Debug, Clone)]
pub enum Parsed {
    Avro(AvroSchema),
    Json(JsonSchema),
    Protobuf(ProtobufSchema),
}

/// How strictly a schema is validated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Strictness {
    /// Leniently: the schema is registered already, perhaps by an older registry.
    Known,
    /// Strictly: the schema is new.
    New,
}

impl Parsed {
    /// Parses a schema after the referenced ones, which are pairs of name and text in dependency order.
    pub fn parse(
        kind: SchemaType,
        text: &str,
        references: &[(String, String)],
        strictness: Strictness,
    ) -> Result<Parsed, String> {
        match kind {
            SchemaType::Avro => AvroSchema::parse(text, references, strictness == Strictness::New).map(Parsed::Avro),
            SchemaType::Json => JsonSchema::parse(text, references, strictness == Strictness::New).map(Parsed::Json),
            SchemaType::Protobuf => {
                ProtobufSchema::parse(text, references, strictness == Strictness::New).map(Parsed::Protobuf)
            }
        }
    }

    /// The canonical text, which determines the id.
    pub fn canonical(&self) -> String {
        match self {
            Parsed::Avro(schema) => schema.canonical(),
            Parsed::Json(schema) => schema.canonical(),
            Parsed::Protobuf(schema) => schema.canonical(),
        }
    }

    /// The schema with everything sorted whose order is irrelevant, as `normalize=true` asks.
    pub fn normalized(self) -> Parsed {
        match self {
            Parsed::Avro(schema) => Parsed::Avro(schema.normalized()),
            Parsed::Json(schema) => Parsed::Json(schema.normalized()),
            Parsed::Protobuf(schema) => Parsed::Protobuf(schema.normalized()),
        }
    }

    /// The text in `format`, or the canonical text if the language has no such format.
    pub fn formatted(&self, format: &str) -> Result<String, String> {
        match (self, format) {
            (Parsed::Avro(schema), "resolved") => Ok(schema.resolved()),
            (Parsed::Protobuf(schema), "serialized") => schema.serialized(),
            (Parsed::Protobuf(schema), "ignore_extensions") => Ok(schema.without_extensions()),
            _ => Ok(self.canonical()),
        }
    }

    /// Whether two schemas are equivalent, also if one of them inlines a type that the other references.
    pub fn is_equivalent(&self, other: &Parsed) -> bool {
        match (self, other) {
            (Parsed::Avro(one), Parsed::Avro(other)) => {
                one.clone().normalized().resolved() == other.clone().normalized().resolved()
            }
            _ => self.canonical() == other.canonical(),
        }
    }

    /// Whether the schema has a top-level field of this name.
    pub fn has_field(&self, name: &str) -> bool {
        match self {
            Parsed::Avro(schema) => schema.has_field(name),
            Parsed::Json(schema) => schema.has_field(name),
            Parsed::Protobuf(schema) => schema.has_field(name),
        }
    }

    /// Why data of `writer` cannot be read by this schema; empty if it can.
    pub fn incompatibilities(&self, writer: &Parsed, is_lenient: bool, sides: Sides) -> Vec<String> {
        match (self, writer) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => avro::incompatibilities(reader, writer, sides),
            (Parsed::Json(reader), Parsed::Json(writer)) => {
                json_schema::incompatibilities(reader, writer, is_lenient, sides)
            }
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => protobuf::incompatibilities(reader, writer, sides),
            _ => vec![DIFFERENT_TYPE.to_owned()],
        }
    }
}
