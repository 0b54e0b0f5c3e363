//! Single records as JSON text and back, for the console tools. The engine has its own columnar decoders.

#[cfg(test)]
mod tests;

use std::fmt;
use std::str::FromStr;

use crate::avro::{self, AvroSchema};
use crate::json::{Json, write_java_double};
use crate::limits::{VALUE_BYTES_MAX, VALUE_DEPTH_MAX};
use crate::parsed::{Parsed, Strictness};
use crate::schema::SchemaType;
use crate::{json_schema, protobuf};

/// Characters of a value that an error message quotes.
const QUOTED_MAX: usize = 60;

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
    /// Parses a schema after those that it refers to, given with their names.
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

    /// The record for a JSON text. `message` names a Protobuf message other than the first of its file.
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

/// The text under which a registry keeps a schema.
pub fn canonical_text(kind: SchemaType, text: &str, references: &[(String, String)]) -> Result<String, String> {
    Ok(Parsed::parse(kind, text, &references.to_vec(), Strictness::New)?.canonical())
}

pub(crate) fn parse_json(text: &str) -> Result<Json, String> {
    Json::parse(text).map_err(|error| format!("invalid JSON: {error}"))
}

/// Why a JSON value does not fit its schema, and where.
#[derive(Debug)]
pub(crate) struct Mismatch {
    /// Member names and indexes, the innermost first.
    path: Vec<String>,
    reason: String,
}

impl Mismatch {
    pub(crate) fn expected(what: impl fmt::Display, found: &Json) -> Mismatch {
        let found = match found {
            Json::Array(_) => "an array".to_owned(),
            Json::Object(_) => "an object".to_owned(),
            Json::String(text) => Json::String(text.chars().take(QUOTED_MAX).collect()).to_string(),
            scalar => scalar.to_string(),
        };
        format!("expected {what}, found {found}").into()
    }

    /// The same, seen from the value around it.
    pub(crate) fn within(mut self, step: impl ToString) -> Mismatch {
        self.path.push(step.to_string());
        self
    }

    /// How far into the value the mismatch is.
    pub(crate) fn depth(&self) -> usize {
        self.path.len()
    }
}

impl From<String> for Mismatch {
    fn from(reason: String) -> Mismatch {
        Mismatch { path: Vec::new(), reason }
    }
}

impl From<&str> for Mismatch {
    fn from(reason: &str) -> Mismatch {
        reason.to_owned().into()
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.iter().rev().try_for_each(|step| write!(f, "/{step}"))?;
        write!(f, "{}{}", if self.path.is_empty() { "" } else { ": " }, self.reason)
    }
}

/// Refuses a record that is too deep, or whose output has grown too large.
pub(crate) fn check_size(depth: usize, bytes: usize) -> Result<(), String> {
    if depth > VALUE_DEPTH_MAX {
        return Err(format!("the record is nested more than {VALUE_DEPTH_MAX} levels deep"));
    }
    if bytes > VALUE_BYTES_MAX {
        return Err(format!("the record expands to more than {} MiB", VALUE_BYTES_MAX >> 20));
    }
    Ok(())
}

/// Appends a float or a double; those that JSON lacks as strings.
pub(crate) fn write_float(value: impl fmt::Debug, out: &mut String) {
    match format!("{value:?}").as_str() {
        "NaN" => out.push_str("\"NaN\""),
        "inf" => out.push_str("\"Infinity\""),
        "-inf" => out.push_str("\"-Infinity\""),
        digits => write_java_double(digits, out),
    }
}

/// Reads what [`write_float`] writes. A number that is too large for the type is none.
pub(crate) fn read_float<T: FromStr + Copy + Into<f64>>(value: &Json) -> Option<T> {
    match value {
        Json::Number(digits) => digits.parse().ok().filter(|number: &T| (*number).into().is_finite()),
        Json::String(word) if matches!(word.as_str(), "NaN" | "Infinity" | "-Infinity") => word.parse().ok(),
        _ => None,
    }
}

/// Appends a comma, unless an object or an array has just begun.
pub(crate) fn write_comma(out: &mut String) {
    if !out.ends_with(['{', '[']) {
        out.push(',');
    }
}

/// Appends the name of an object's next member.
pub(crate) fn write_key(name: &str, out: &mut String) {
    write_comma(out);
    crate::json::write_string(name, out);
    out.push(':');
}
