//! Normalization for `normalize=true`: sorts attributes and aliases, whose order is irrelevant.

use super::{AvroSchema, Kind, Name, Named, Primitive, Type};
use crate::json::{Json, Members, sorted_members};

const LOGICAL_TYPES: [&str; 13] = [
    "decimal",
    "big-decimal",
    "uuid",
    "date",
    "time-millis",
    "time-micros",
    "timestamp-millis",
    "timestamp-micros",
    "timestamp-nanos",
    "local-timestamp-millis",
    "local-timestamp-micros",
    "local-timestamp-nanos",
    "duration",
];

pub(super) fn normalize(mut schema: AvroSchema) -> AvroSchema {
    let is_floating_point: Vec<bool> = schema.types.iter().map(is_floating).collect();
    for of in &mut schema.types {
        of.props = props(std::mem::take(&mut of.props));
        match &mut of.kind {
            Kind::Record { named, fields, .. } => {
                normalize_named(named);
                for field in fields.values_mut() {
                    field.aliases.sort();
                    field.props = sorted_members(std::mem::take(&mut field.props));
                    field.default =
                        field.default.take().map(|default| default_of(default, is_floating_point[field.of]));
                }
            }
            Kind::Enum { named, .. } | Kind::Fixed { named, .. } => normalize_named(named),
            _ => {}
        }
    }
    schema
}

fn is_floating(of: &Type) -> bool {
    matches!(of.kind, Kind::Primitive(Primitive::Float | Primitive::Double))
}

fn normalize_named(named: &mut Named) {
    named.doc = named.doc.take().filter(|doc| !doc.is_empty());
    named.aliases.sort_by_key(Name::full);
}

/// Sorts attributes, but puts a logical type and its parameters first.
fn props(props: Members) -> Members {
    let mut sorted = sorted_members(props);
    let logical = sorted.get("logicalType").and_then(Json::as_str).filter(|name| LOGICAL_TYPES.contains(name));
    let first: &[&str] = match logical {
        Some("decimal") => &["logicalType", "precision", "scale"],
        Some(_) => &["logicalType"],
        None => &[],
    };

    let mut position = 0;
    for name in first {
        if let Some(index) = sorted.get_index_of(*name) {
            sorted.move_index(index, position);
            position += 1;
        }
    }
    sorted
}

fn default_of(default: Json, is_floating: bool) -> Json {
    match &default {
        Json::Number(text) if is_floating => Json::java_double(text).unwrap_or(default),
        _ => default.sorted(),
    }
}
