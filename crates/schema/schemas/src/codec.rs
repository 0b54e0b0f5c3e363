//! Single records as JSON text and back, for the console tools. The engine has its own columnar decoders.

#[cfg(test)]
mod tests;

use crate::avro::{self, AvroSchema};
use crate::parsed::{Parsed, SchemaType, Strictness};
use crate::value::parse_json;
use crate::{json_schema, protobuf};

/// Converts the records of one schema. A record here is what follows the schema id.
#[derive(Debug)]
pub struct JsonCodec(Format);

#[derive(Debug)]
enum Format {
    Avro(AvroSchema),
    Protobuf(protobuf::data::Schema),
    Json(json_schema::DataSchema),
}

impl JsonCodec {
    /// Parses a schema. `references` are pairs of name and text in dependency order.
    pub fn new(kind: SchemaType, text: &str, references: &[(String, String)]) -> Result<JsonCodec, String> {
        Ok(JsonCodec(match kind {
            SchemaType::Avro => Format::Avro(AvroSchema::parse(text, references, false)?),
            SchemaType::Protobuf => {
                Format::Protobuf(protobuf::data::Schema::parse(text, references).map_err(|error| error.to_string())?)
            }
            SchemaType::Json => Format::Json(json_schema::DataSchema::parse(text, references)?),
        }))
    }

    /// A record as one line of JSON: Avro's JSON encoding, or Protobuf's JSON mapping.
    pub fn decode(&self, record: &[u8]) -> Result<String, String> {
        match &self.0 {
            Format::Avro(schema) => avro::decode(schema, record),
            Format::Protobuf(schema) => protobuf::decode(schema, record),
            Format::Json(_) => Ok(parse_json(&String::from_utf8_lossy(record))?.to_string()),
        }
    }

    /// Encodes a JSON text as a record. `message` selects a Protobuf message other than the first of its file.
    pub fn encode(&self, text: &str, message: Option<&str>) -> Result<Vec<u8>, String> {
        let value = parse_json(text)?;
        let record = match &self.0 {
            Format::Avro(schema) => avro::encode(schema, &value),
            Format::Protobuf(schema) => protobuf::encode(schema, message, &value),
            Format::Json(schema) => schema.validator().check(&value).map(|()| value.to_string().into_bytes()),
        };
        record.map_err(|mismatch| mismatch.to_string())
    }
}

/// The canonical text, as a registry stores it.
pub fn canonical_text(kind: SchemaType, text: &str, references: &[(String, String)]) -> Result<String, String> {
    Ok(Parsed::parse(kind, text, references, Strictness::New)?.canonical())
}
