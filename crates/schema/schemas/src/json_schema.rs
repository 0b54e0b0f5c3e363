//! JSON Schema, drafts 4 to 2020-12, by the rules of Confluent's registry: each subschema is classified into one of a
//! few kinds, and compatibility is checked per kind.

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

use crate::json::Json;

pub(crate) use diff::incompatibilities;
pub use shape::Shape;
pub use validate::{DataSchema, Validator};

/// The index of a subschema in [`Compiled`]. References by index may form cycles.
type SchemaId = usize;

/// A schema document and its compiled form.
#[derive(Debug, Clone)]
pub struct JsonSchema {
    json: Json,
    /// An error is kept, because the registry must still serve invalid schemas that older versions accepted.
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
    /// Whether `connect.type` is `bytes`. Two such schemas are compatible even if their kinds differ.
    is_connect_bytes: bool,
}

#[derive(Debug, Clone, Default)]
enum Kind {
    /// Allows everything: `{}` and `true`.
    #[default]
    Empty,
    /// Allows nothing: `false`.
    False,
    /// The target of a `$ref`.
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

/// The value of `additionalProperties` or `additionalItems`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Additional {
    #[default]
    Allowed,
    Forbidden,
    Schema(SchemaId),
}

#[derive(Debug, Clone, Default)]
struct ObjectRules {
    properties: IndexMap<String, SchemaId>,
    required: HashSet<String>,
    patterns: Vec<(String, SchemaId)>,
    additional: Additional,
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
    /// The schemas of the leading elements, by position.
    tuple: Vec<SchemaId>,
    additional: Additional,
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
    /// `schemas` without duplicates.
    distinct: Vec<SchemaId>,
}

impl Criterion {
    fn keyword(self) -> &'static str {
        match self {
            Criterion::All => "allOf",
            Criterion::Any => "anyOf",
            Criterion::One => "oneOf",
        }
    }
}

impl JsonSchema {
    /// Parses a schema. `references` are pairs of URI and text. With `strict`, a schema that does not compile is an
    /// error.
    pub(crate) fn parse(text: &str, references: &[(String, String)], strict: bool) -> Result<JsonSchema, String> {
        let json = Json::parse(text).map_err(|error| format!("Invalid JSON schema: {error}"))?;
        let compiled = compile::compile(&json, references).map_err(|reason| format!("Invalid JSON schema: {reason}"));
        match compiled {
            Err(reason) if strict => Err(reason),
            compiled => Ok(JsonSchema { json, compiled }),
        }
    }

    /// The text without white space, with members in their original order.
    pub(crate) fn canonical(&self) -> String {
        let mut text = String::new();
        self.json.write_with(&mut text, &decimal::write_java_decimal);
        text
    }

    /// The same schema with all members sorted by name.
    pub(crate) fn normalized(self) -> JsonSchema {
        JsonSchema { json: self.json.sorted(), compiled: self.compiled }
    }

    pub(crate) fn has_field(&self, name: &str) -> bool {
        self.json.get("properties").and_then(|properties| properties.get(name)).is_some()
    }
}
