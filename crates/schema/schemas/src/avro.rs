//! Avro schemas by the rules of Apache Avro for Java, on which Confluent's registry stands: what is a schema, how it is
//! written, and which schema reads the data of which.

mod compatible;
mod data;
mod from_json;
mod normal;
mod parse;
#[cfg(test)]
mod tests;
mod to_json;
mod write;

use std::collections::HashMap;

use indexmap::{IndexMap, IndexSet};

use crate::json::{Json, Members};

pub(crate) use compatible::incompatibilities;
pub use data::{DataField, DataKind, DataSchema, DataType, Logical};
pub(crate) use from_json::encode;
pub(crate) use to_json::decode;

/// A type's place among those of its schema; types refer to one another by it, in circles too.
pub(crate) type TypeId = usize;

/// A parsed schema with everything that it refers to.
#[derive(Debug, Clone)]
pub struct AvroSchema {
    types: Vec<Type>,
    root: TypeId,
    /// The full names of the schemas that are referenced: they are not part of this schema's own text.
    referenced: Vec<String>,
}

#[derive(Debug, Clone)]
pub(crate) struct Type {
    kind: Kind,
    /// What the specification gives no meaning to, and logical types.
    props: Members,
}

#[derive(Debug, Clone)]
pub(crate) enum Kind {
    /// Named before it is defined.
    Undefined(String),
    Primitive(Primitive),
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Record {
        named: Named,
        is_error: bool,
        fields: IndexMap<String, Field>,
    },
    Enum {
        named: Named,
        symbols: IndexSet<String>,
        default: Option<String>,
    },
    Fixed {
        named: Named,
        size: i32,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Primitive {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
}

const PRIMITIVES: [(&str, Primitive); 8] = [
    ("null", Primitive::Null),
    ("boolean", Primitive::Boolean),
    ("int", Primitive::Int),
    ("long", Primitive::Long),
    ("float", Primitive::Float),
    ("double", Primitive::Double),
    ("bytes", Primitive::Bytes),
    ("string", Primitive::String),
];

/// A name and its namespace, which is never empty.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Name {
    name: String,
    space: Option<String>,
}

#[derive(Debug, Clone)]
pub(crate) struct Named {
    name: Name,
    doc: Option<String>,
    aliases: Vec<Name>,
}

#[derive(Debug, Clone)]
pub(crate) struct Field {
    of: TypeId,
    doc: Option<String>,
    default: Option<Json>,
    order: Order,
    aliases: Vec<String>,
    props: Members,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    Ascending,
    Descending,
    Ignore,
}

impl Order {
    fn word(self) -> &'static str {
        match self {
            Order::Ascending => "ascending",
            Order::Descending => "descending",
            Order::Ignore => "ignore",
        }
    }
}

impl Name {
    /// A name, qualified or in a namespace.
    fn new(name: &str, space: Option<&str>) -> Name {
        let (space, name) = match name.rsplit_once('.') {
            Some((space, name)) => (Some(space), name),
            None => (space, name),
        };
        Name { name: name.to_owned(), space: space.filter(|space| !space.is_empty()).map(str::to_owned) }
    }

    fn full(&self) -> String {
        match &self.space {
            Some(space) => format!("{space}.{}", self.name),
            None => self.name.clone(),
        }
    }

    /// The shortest text that means this name within a namespace.
    fn within(&self, space: Option<&str>) -> String {
        let is_short = self.space.is_some() && self.space.as_deref() == space && !is_type_word(&self.name);
        if is_short { self.name.clone() } else { self.full() }
    }
}

fn is_type_word(name: &str) -> bool {
    matches!(name, "record" | "enum" | "array" | "map" | "union" | "fixed") || primitive(name).is_some()
}

fn primitive(name: &str) -> Option<Primitive> {
    PRIMITIVES.iter().find(|(word, _)| *word == name).map(|(_, primitive)| *primitive)
}

impl Primitive {
    fn word(self) -> &'static str {
        PRIMITIVES.iter().find(|(_, primitive)| *primitive == self).map_or("", |(word, _)| word)
    }
}

impl AvroSchema {
    /// Parses a schema after those that it refers to. `strict` also checks what was not always checked: defaults and
    /// namespaces.
    pub(crate) fn parse(text: &str, references: &[(String, String)], strict: bool) -> Result<AvroSchema, String> {
        parse::parse(text, references, strict)
    }

    /// The text by which the schema is known: Java's `Schema.toString` without what is referenced.
    pub(crate) fn canonical(&self) -> String {
        write::write(self, self.root, self.referenced.iter().cloned().collect())
    }

    /// The same with everything that is referenced in its place.
    pub(crate) fn resolved(&self) -> String {
        write::write(self, self.root, Default::default())
    }

    /// The same schema with its parts in a fixed order.
    pub(crate) fn normalized(self) -> AvroSchema {
        normal::normalize(self)
    }

    /// Whether a record has this field.
    pub(crate) fn has_field(&self, name: &str) -> bool {
        matches!(&self.types[self.root].kind, Kind::Record { fields, .. } if fields.contains_key(name))
    }

    fn kind(&self, id: TypeId) -> &Kind {
        &self.types[id].kind
    }

    /// The name of a type in a union, of which there is only one of each.
    fn full_name(&self, id: TypeId) -> String {
        match self.kind(id) {
            Kind::Undefined(name) => name.clone(),
            Kind::Primitive(primitive) => primitive.word().to_owned(),
            Kind::Array(_) => "array".to_owned(),
            Kind::Map(_) => "map".to_owned(),
            Kind::Union(_) => "union".to_owned(),
            Kind::Record { named, .. } | Kind::Enum { named, .. } | Kind::Fixed { named, .. } => named.name.full(),
        }
    }
}

type Names = HashMap<String, TypeId>;
