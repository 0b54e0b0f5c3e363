//! A schema taken apart, whatever its language.

use std::collections::HashSet;

use crate::avro::{self, AvroSchema};
use crate::config::{Config, Level};
use crate::json_schema::{self, JsonSchema};
use crate::limits::{QUOTED_SCHEMA_MAX, REFERENCED_BYTES_MAX};
use crate::protobuf::{self, ProtobufSchema};
use crate::schema::{Reference, Schema, SchemaType};
use crate::sides::Sides;
use crate::state::State;
use crate::subject::Subject;

/// The schemas that another one needs, by the names that it gives them; those that they need in turn come first.
pub(crate) type Resolved = Vec<(String, String)>;

#[derive(Debug, Clone)]
pub(crate) enum Parsed {
    Avro(AvroSchema),
    Json(JsonSchema),
    Protobuf(ProtobufSchema),
}

/// How carefully a text is looked at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Strictness {
    /// As what is registered already, perhaps by an older registry.
    Known,
    /// As something new.
    New,
}

impl Parsed {
    pub(crate) fn parse(
        kind: SchemaType,
        text: &str,
        references: &Resolved,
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

    /// A registered schema, with what it refers to.
    pub(crate) fn of(state: &State, subject: &str, schema: &Schema) -> Result<Parsed, String> {
        let references = resolve(state, subject, &schema.references, true)?;
        Parsed::parse(schema.kind, &schema.text, &references, Strictness::Known)
    }

    /// The text by which the schema is known.
    pub(crate) fn canonical(&self) -> String {
        match self {
            Parsed::Avro(schema) => schema.canonical(),
            Parsed::Json(schema) => schema.canonical(),
            Parsed::Protobuf(schema) => schema.canonical(),
        }
    }

    /// The same schema with everything in order that needs none.
    pub(crate) fn normalized(self) -> Parsed {
        match self {
            Parsed::Avro(schema) => Parsed::Avro(schema.normalized()),
            Parsed::Json(schema) => Parsed::Json(schema.normalized()),
            Parsed::Protobuf(schema) => Parsed::Protobuf(schema.normalized()),
        }
    }

    /// The text in a format of the language; as it is known where the language has no such format.
    pub(crate) fn formatted(&self, format: &str) -> Result<String, String> {
        match (self, format) {
            (Parsed::Avro(schema), "resolved") => Ok(schema.resolved()),
            (Parsed::Protobuf(schema), "serialized") => schema.serialized(),
            (Parsed::Protobuf(schema), "ignore_extensions") => Ok(schema.without_extensions()),
            _ => Ok(self.canonical()),
        }
    }

    /// Whether two schemas say the same, also where one of them has within it what the other refers to.
    pub(crate) fn is_equivalent(&self, other: &Parsed) -> bool {
        match (self, other) {
            (Parsed::Avro(one), Parsed::Avro(other)) => {
                one.clone().normalized().resolved() == other.clone().normalized().resolved()
            }
            _ => self.canonical() == other.canonical(),
        }
    }

    pub(crate) fn has_field(&self, name: &str) -> bool {
        match self {
            Parsed::Avro(schema) => schema.has_field(name),
            Parsed::Json(schema) => schema.has_field(name),
            Parsed::Protobuf(schema) => schema.has_field(name),
        }
    }

    /// Why data of `writer` cannot be read by this schema; empty if it can.
    fn incompatibilities(&self, writer: &Parsed, is_lenient: bool, sides: Sides) -> Vec<String> {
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

const DIFFERENT_TYPE: &str = "Incompatible because of different schema type";

/// The schemas behind references, each once by its name. `deleted_too` is for schemas that are registered already.
pub(crate) fn resolve(
    state: &State,
    subject: &str,
    references: &[Reference],
    deleted_too: bool,
) -> Result<Resolved, String> {
    // Depth first without recursion: a schema is taken when what it needs has been.
    enum Step {
        Visit(String, Reference),
        Take(String, String),
    }
    let visit = |subject: &str, references: &[Reference]| -> Vec<Step> {
        references.iter().rev().map(|reference| Step::Visit(subject.to_owned(), reference.clone())).collect()
    };
    let mut steps = visit(subject, references);
    let (mut seen, mut resolved, mut bytes) = (HashSet::new(), Resolved::new(), 0);
    while let Some(step) = steps.pop() {
        match step {
            Step::Take(name, text) => resolved.push((name, text)),
            Step::Visit(subject, reference) => {
                let referred = Subject::parse(&subject).relative(&reference.subject).qualified();
                let number = Some(reference.version).filter(|version| *version != -1);
                let Some(version) = state.version(&referred, number, deleted_too) else {
                    return Err(format!(
                        "No schema reference found for subject \"{referred}\" and version {}",
                        reference.version
                    ));
                };
                if !seen.insert(reference.name.clone()) {
                    continue;
                }
                bytes += version.schema.text.len();
                if bytes > REFERENCED_BYTES_MAX {
                    return Err("the referenced schemas are too large".to_owned());
                }
                steps.push(Step::Take(reference.name, version.schema.text.clone()));
                steps.extend(visit(&version.subject, &version.schema.references));
            }
        }
    }
    Ok(resolved)
}

/// An earlier schema to compare with.
pub(crate) struct EarlierVersion {
    pub(crate) number: i32,
    pub(crate) schema: Result<Parsed, String>,
    pub(crate) text: String,
}

/// Why a new schema does not get on with earlier ones, the latest of which comes first. They are parsed as they are needed.
pub(crate) fn check(new: &Parsed, earlier: impl Iterator<Item = EarlierVersion>, config: &Config) -> Vec<String> {
    let level = config.level();
    if level == Level::None {
        return Vec::new();
    }
    let count = if level.is_transitive() { usize::MAX } else { 1 };
    for earlier in earlier.take(count) {
        let problems = check_one(new, &earlier, config.is_lenient(), level);
        if !problems.is_empty() {
            return problems;
        }
    }
    Vec::new()
}

fn check_one(new: &Parsed, earlier: &EarlierVersion, is_lenient: bool, level: Level) -> Vec<String> {
    let old = match &earlier.schema {
        Ok(old) => old,
        Err(reason) => return vec![format!("Version {} cannot be parsed: {reason}", earlier.number)],
    };
    if std::mem::discriminant(new) != std::mem::discriminant(old) {
        return vec![DIFFERENT_TYPE.to_owned()];
    }
    let forward = || old.incompatibilities(new, is_lenient, Sides::FORWARD);
    let backward = || new.incompatibilities(old, is_lenient, Sides::BACKWARD);
    let quote = |mut problems: Vec<String>| {
        if !problems.is_empty() {
            problems.push(format!("{{oldSchemaVersion: {}}}", earlier.number));
            problems.push(match earlier.text.char_indices().nth(QUOTED_SCHEMA_MAX) {
                None => format!("{{oldSchema: '{}'}}", earlier.text),
                Some((end, _)) => format!("{{oldSchema: <truncated> '{}...'}}", &earlier.text[..end]),
            });
        }
        problems
    };
    match level {
        Level::None => Vec::new(),
        Level::Backward | Level::BackwardTransitive => quote(backward()),
        Level::Forward | Level::ForwardTransitive => quote(forward()),
        Level::Full | Level::FullTransitive => {
            let mut problems = forward();
            problems.extend(quote(backward()));
            problems
        }
    }
}
