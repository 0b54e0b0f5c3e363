//! Writes a schema as Java's `Schema.toString` does: each named type where it is met first, afterwards by its name.

use std::collections::HashSet;

use super::{AvroSchema, Field, Kind, Name, Named, Order, TypeId};
use crate::json::{Json, Members, write_java_double, write_string};
use crate::limits::recurse;

struct Writer<'a> {
    schema: &'a AvroSchema,
    known: HashSet<String>,
    out: String,
}

/// One type of a schema; what is `known` is named only.
pub(super) fn write(schema: &AvroSchema, root: TypeId, known: HashSet<String>) -> String {
    let mut writer = Writer { schema, known, out: String::new() };
    writer.schema(root, None);
    writer.out
}

/// A value as it is after Jackson has read it.
fn value(value: &Json, out: &mut String) {
    value.write_with(out, &write_java_double);
}

impl Writer<'_> {
    fn schema(&mut self, id: TypeId, space: Option<&str>) {
        recurse(|| self.step(id, space));
    }

    fn step(&mut self, id: TypeId, space: Option<&str>) {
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
                self.schema(*inner, space);
                self.props(&of.props);
                self.out.push('}');
            }
            Kind::Union(branches) => {
                self.out.push('[');
                for (place, branch) in branches.iter().enumerate() {
                    if place > 0 {
                        self.out.push(',');
                    }
                    self.schema(*branch, space);
                }
                self.out.push(']');
            }
            Kind::Record { named, .. } | Kind::Enum { named, .. } | Kind::Fixed { named, .. } => {
                if self.known.insert(named.name.full()) {
                    self.definition(&of.kind, &of.props, named, space);
                } else {
                    write_string(&named.name.within(space), &mut self.out);
                }
            }
        }
    }

    fn definition(&mut self, kind: &Kind, props: &Members, named: &Named, space: Option<&str>) {
        let word = match kind {
            Kind::Record { is_error: true, .. } => "error",
            Kind::Record { .. } => "record",
            Kind::Enum { .. } => "enum",
            _ => "fixed",
        };
        self.out.push_str("{\"type\":");
        write_string(word, &mut self.out);
        self.name(&named.name, space);
        if let Some(doc) = &named.doc {
            self.text("doc", doc);
        }
        match kind {
            Kind::Record { fields, .. } => {
                self.out.push_str(",\"fields\":[");
                for (place, (name, field)) in fields.iter().enumerate() {
                    if place > 0 {
                        self.out.push(',');
                    }
                    self.field(name, field, named.name.space.as_deref());
                }
                self.out.push(']');
            }
            Kind::Enum { symbols, default, .. } => {
                self.texts("symbols", symbols.iter().map(String::as_str));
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
                named.aliases.iter().map(|alias| alias.within(named.name.space.as_deref())).collect();
            self.texts("aliases", aliases.iter().map(String::as_str));
        }
        self.out.push('}');
    }

    fn field(&mut self, name: &str, field: &Field, space: Option<&str>) {
        self.out.push_str("{\"name\":");
        write_string(name, &mut self.out);
        self.out.push_str(",\"type\":");
        self.schema(field.of, space);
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
            self.texts("aliases", field.aliases.iter().map(String::as_str));
        }
        self.props(&field.props);
        self.out.push('}');
    }

    fn name(&mut self, name: &Name, space: Option<&str>) {
        self.text("name", &name.name);
        if name.space.as_deref() != space {
            self.text("namespace", name.space.as_deref().unwrap_or_default());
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

    fn texts<'t>(&mut self, name: &str, texts: impl Iterator<Item = &'t str>) {
        self.member(name);
        self.out.push('[');
        for (place, text) in texts.enumerate() {
            if place > 0 {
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
