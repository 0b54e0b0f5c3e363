//! JSON Schema, drafts 4 to 2020-12, by the rules of Confluent's registry: every schema is sorted into a few kinds, and kinds
//! are compared.

mod compile;
mod decimal;
mod diff;
mod difference;
mod format;
mod locate;
mod matching;
mod shape;
#[cfg(test)]
mod tests;
mod validate;

use std::collections::{BTreeMap, BTreeSet, HashSet};

use indexmap::IndexMap;

use crate::json::{Json, Members};
use crate::limits::recurse;

pub(crate) use diff::incompatibilities;
pub use shape::Shape;
pub use validate::{DataSchema, Validator};

/// The place of a schema among those of its document; schemas refer to one another by it, in circles too.
type SchemaId = usize;

/// A document and what it means.
#[derive(Debug, Clone)]
pub struct JsonSchema {
    json: Json,
    /// Or why it means nothing: registries keep what older ones let in.
    compiled: Result<Compiled, String>,
}

#[derive(Debug, Clone)]
struct Compiled {
    schemas: Vec<Schema>,
    root: SchemaId,
}

#[derive(Debug, Clone, Default)]
struct Schema {
    kind: Kind,
    has_default: bool,
    /// Kafka Connect's name for data in bytes, whatever else the schema says.
    is_connect_bytes: bool,
}

#[derive(Debug, Clone, Default)]
enum Kind {
    /// Allows everything: `{}` and `true`.
    #[default]
    Empty,
    /// Allows nothing: `false`.
    False,
    /// What `$ref` names.
    Reference(SchemaId),
    String(StringRules),
    Number(NumberRules),
    Boolean,
    Null,
    Enum(HashSet<String>),
    Const(String),
    Object(Box<ObjectRules>),
    Array(Box<ArrayRules>),
    Combined(Combined),
    Not(SchemaId),
    Conditional,
}

#[derive(Debug, Clone, Default)]
struct StringRules {
    max_length: Option<i64>,
    min_length: Option<i64>,
    pattern: Option<String>,
}

#[derive(Debug, Clone, Default)]
struct NumberRules {
    is_integer: bool,
    maximum: Option<f64>,
    minimum: Option<f64>,
    exclusive_maximum: Option<f64>,
    exclusive_minimum: Option<f64>,
    multiple_of: Option<String>,
}

/// What holds for members or elements that are not named.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Others {
    #[default]
    Allowed,
    Refused,
    Like(SchemaId),
}

#[derive(Debug, Clone, Default)]
struct ObjectRules {
    properties: IndexMap<String, SchemaId>,
    required: HashSet<String>,
    patterns: Vec<(String, SchemaId)>,
    additional: Others,
    unevaluated: Option<SchemaId>,
    dependencies: BTreeMap<String, BTreeSet<String>>,
    schema_dependencies: BTreeMap<String, SchemaId>,
    max_properties: Option<i64>,
    min_properties: Option<i64>,
}

#[derive(Debug, Clone, Default)]
struct ArrayRules {
    /// The schema of all elements.
    items: Option<SchemaId>,
    /// The schemas of the first elements, one by one.
    tuple: Vec<SchemaId>,
    additional: Others,
    unevaluated: Option<SchemaId>,
    max_items: Option<i64>,
    min_items: Option<i64>,
    max_contains: Option<i64>,
    min_contains: Option<i64>,
    unique: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Criterion {
    All,
    Any,
    One,
}

#[derive(Debug, Clone)]
struct Combined {
    criterion: Criterion,
    schemas: Vec<SchemaId>,
    /// Without those that say the same as an earlier one.
    distinct: Vec<SchemaId>,
}

impl Criterion {
    fn word(self) -> &'static str {
        match self {
            Criterion::All => "allOf",
            Criterion::Any => "anyOf",
            Criterion::One => "oneOf",
        }
    }
}

impl JsonSchema {
    /// Parses a schema with the documents that it refers to, by their URIs. `strict` refuses what means nothing.
    pub(crate) fn parse(text: &str, references: &[(String, String)], strict: bool) -> Result<JsonSchema, String> {
        let json = Json::parse(text).map_err(|error| format!("Invalid JSON schema: {error}"))?;
        let compiled = compile::compile(&json, references).map_err(|reason| format!("Invalid JSON schema: {reason}"));
        match compiled {
            Err(reason) if strict => Err(reason),
            compiled => Ok(JsonSchema { json, compiled }),
        }
    }

    /// The text without white space, its members in their order.
    pub(crate) fn canonical(&self) -> String {
        let mut text = String::new();
        self.json.write_with(&mut text, &decimal::write_java_decimal);
        text
    }

    /// The same schema with all members sorted by name.
    pub(crate) fn normalized(self) -> JsonSchema {
        JsonSchema { json: sorted(self.json), compiled: self.compiled }
    }

    pub(crate) fn has_field(&self, name: &str) -> bool {
        self.json.get("properties").and_then(|properties| properties.get(name)).is_some()
    }
}

fn sorted(json: Json) -> Json {
    match json {
        Json::Object(members) => recurse(|| {
            let mut members: Members = members.into_iter().map(|(name, value)| (name, sorted(value))).collect();
            members.sort_keys();
            Json::Object(members)
        }),
        Json::Array(elements) => recurse(|| Json::Array(elements.into_iter().map(sorted).collect())),
        other => other,
    }
}
