//! Avro schemas by the rules of Apache Avro for Java, which Confluent's registry uses: parsing, canonical text and
//! compatibility.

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

/// The index of a type in its schema. References by index may form cycles.
pub(crate) type TypeId = usize;

/// A parsed schema, including the types that it references.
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
    /// Custom attributes and logical types.
    props: Members,
}

#[derive(Debug, Clone)]
pub(crate) enum Kind {
    /// A forward reference.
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
    namespace: Option<String>,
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
    /// Parses a name. `namespace` applies unless the name is qualified.
    fn new(name: &str, namespace: Option<&str>) -> Name {
        let (namespace, name) = match name.rsplit_once('.') {
            Some((namespace, name)) => (Some(namespace), name),
            None => (namespace, name),
        };
        Name {
            name: name.to_owned(),
            namespace: namespace.filter(|namespace| !namespace.is_empty()).map(str::to_owned),
        }
    }

    fn full(&self) -> String {
        match &self.namespace {
            Some(namespace) => format!("{namespace}.{}", self.name),
            None => self.name.clone(),
        }
    }

    /// The shortest form of this name in a namespace.
    fn within(&self, namespace: Option<&str>) -> String {
        let is_short = self.namespace.is_some() && self.namespace.as_deref() == namespace && !is_type_name(&self.name);
        if is_short { self.name.clone() } else { self.full() }
    }
}

fn is_type_name(name: &str) -> bool {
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
    /// Parses a schema after its references. `strict` also validates defaults and namespaces, which older versions of
    /// Avro did not.
    pub(crate) fn parse(text: &str, references: &[(String, String)], strict: bool) -> Result<AvroSchema, String> {
        parse::parse(text, references, strict)
    }

    /// The canonical text: Java's `Schema.toString`, with referenced schemas by name only.
    pub(crate) fn canonical(&self) -> String {
        write::write(self, self.root, self.referenced.iter().cloned().collect())
    }

    /// The canonical text with the referenced schemas inlined.
    pub(crate) fn resolved(&self) -> String {
        write::write(self, self.root, Default::default())
    }

    /// The schema with attributes and aliases sorted.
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

    /// The name that identifies a type in a union.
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
