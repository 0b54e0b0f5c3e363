//! Serializes a schema like Java's `Schema.toString`: a named type is defined at its first use and referenced by name
//! afterwards.

use std::collections::HashSet;

use super::{AvroSchema, Field, Kind, Name, Named, Order, TypeId};
use crate::json::{Json, Members, write_java_double, write_string};
use crate::limits::recurse;

struct Writer<'a> {
    schema: &'a AvroSchema,
    known: HashSet<String>,
    out: String,
}

/// Serializes one type of a schema. The types in `known` are written by name only.
pub(super) fn write(schema: &AvroSchema, root: TypeId, known: HashSet<String>) -> String {
    let mut writer = Writer { schema, known, out: String::new() };
    writer.schema(root, None);
    writer.out
}

/// Appends a value with its numbers formatted as by Jackson.
fn value(value: &Json, out: &mut String) {
    value.write_with(out, &write_java_double);
}

impl Writer<'_> {
    fn schema(&mut self, id: TypeId, namespace: Option<&str>) {
        recurse(|| self.write_type(id, namespace));
    }

    fn write_type(&mut self, id: TypeId, namespace: Option<&str>) {
        let schema = self.schema;
        let of = &schema.types[id];
        match &of.kind {
            Kind::Undefined(name) => write_string(name, &mut self.out),
            Kind::Primitive(primitive) if of.props.is_empty() => write_string(primitive.word(), &mut self.out),
            Kind::Primitive(primitive) => {
                self.out.push_str("{\"type\":");
                write_string(primitive.word(), &mut self.out);
                self.props(&of.props);
                self.out.push('}');
            }
            Kind::Array(inner) | Kind::Map(inner) => {
                let is_array = matches!(of.kind, Kind::Array(_));
                self.out.push_str(if is_array {
                    "{\"type\":\"array\",\"items\":"
                } else {
                    "{\"type\":\"map\",\"values\":"
                });
                self.schema(*inner, namespace);
                self.props(&of.props);
                self.out.push('}');
            }
            Kind::Union(branches) => {
                self.out.push('[');
                for (index, branch) in branches.iter().enumerate() {
                    if index > 0 {
                        self.out.push(',');
                    }
                    self.schema(*branch, namespace);
                }
                self.out.push(']');
            }
            Kind::Record { named, .. } | Kind::Enum { named, .. } | Kind::Fixed { named, .. } => {
                if self.known.insert(named.name.full()) {
                    self.definition(&of.kind, &of.props, named, namespace);
                } else {
                    write_string(&named.name.within(namespace), &mut self.out);
                }
            }
        }
    }

    fn definition(&mut self, kind: &Kind, props: &Members, named: &Named, namespace: Option<&str>) {
        let word = match kind {
            Kind::Record { is_error: true, .. } => "error",
            Kind::Record { .. } => "record",
            Kind::Enum { .. } => "enum",
            _ => "fixed",
        };

        self.out.push_str("{\"type\":");
        write_string(word, &mut self.out);
        self.name(&named.name, namespace);
        if let Some(doc) = &named.doc {
            self.text("doc", doc);
        }

        match kind {
            Kind::Record { fields, .. } => {
                self.out.push_str(",\"fields\":[");
                for (index, (name, field)) in fields.iter().enumerate() {
                    if index > 0 {
                        self.out.push(',');
                    }
                    self.field(name, field, named.name.namespace.as_deref());
                }
                self.out.push(']');
            }
            Kind::Enum { symbols, default, .. } => {
                self.strings("symbols", symbols.iter().map(String::as_str));
                if let Some(default) = default {
                    self.text("default", default);
                }
            }
            Kind::Fixed { size, .. } => self.out.push_str(&format!(",\"size\":{size}")),
            _ => {}
        }

        self.props(props);
        if !named.aliases.is_empty() {
            let aliases: Vec<String> =
                named.aliases.iter().map(|alias| alias.within(named.name.namespace.as_deref())).collect();
            self.strings("aliases", aliases.iter().map(String::as_str));
        }
        self.out.push('}');
    }

    fn field(&mut self, name: &str, field: &Field, namespace: Option<&str>) {
        self.out.push_str("{\"name\":");
        write_string(name, &mut self.out);
        self.out.push_str(",\"type\":");
        self.schema(field.of, namespace);

        if let Some(doc) = &field.doc {
            self.text("doc", doc);
        }
        if let Some(default) = &field.default {
            self.out.push_str(",\"default\":");
            value(default, &mut self.out);
        }
        if field.order != Order::Ascending {
            self.text("order", field.order.word());
        }
        if !field.aliases.is_empty() {
            self.strings("aliases", field.aliases.iter().map(String::as_str));
        }
        self.props(&field.props);
        self.out.push('}');
    }

    fn name(&mut self, name: &Name, namespace: Option<&str>) {
        self.text("name", &name.name);
        if name.namespace.as_deref() != namespace {
            self.text("namespace", name.namespace.as_deref().unwrap_or_default());
        }
    }

    fn member(&mut self, name: &str) {
        self.out.push(',');
        write_string(name, &mut self.out);
        self.out.push(':');
    }

    fn text(&mut self, name: &str, text: &str) {
        self.member(name);
        write_string(text, &mut self.out);
    }

    fn strings<'t>(&mut self, name: &str, strings: impl Iterator<Item = &'t str>) {
        self.member(name);
        self.out.push('[');
        for (index, text) in strings.enumerate() {
            if index > 0 {
                self.out.push(',');
            }
            write_string(text, &mut self.out);
        }
        self.out.push(']');
    }

    fn props(&mut self, props: &Members) {
        for (name, prop) in props {
            self.member(name);
            value(prop, &mut self.out);
        }
    }
}
