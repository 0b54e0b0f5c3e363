//! Puts what has no order into one: with `normalize=true` two schemas that differ in no more than that are the same.

use super::{AvroSchema, Kind, Name, Named, Primitive, Type};
use crate::json::{Json, Members, write_java_double};
use crate::limits::recurse;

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
    let numbers: Vec<bool> = schema.types.iter().map(is_floating).collect();
    for of in &mut schema.types {
        of.props = props(std::mem::take(&mut of.props));
        match &mut of.kind {
            Kind::Record { named, fields, .. } => {
                normalize_named(named);
                for field in fields.values_mut() {
                    field.aliases.sort();
                    field.props = sorted(std::mem::take(&mut field.props));
                    field.default = field.default.take().map(|default| default_of(default, numbers[field.of]));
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

/// A logical type and its parameters come first.
fn props(props: Members) -> Members {
    let mut sorted = sorted(props);
    let logical = sorted.get("logicalType").and_then(Json::as_str).filter(|name| LOGICAL_TYPES.contains(name));
    let first: &[&str] = match logical {
        Some("decimal") => &["logicalType", "precision", "scale"],
        Some(_) => &["logicalType"],
        None => &[],
    };
    for (place, name) in
        first.iter().filter(|name| sorted.contains_key(**name)).copied().collect::<Vec<_>>().iter().enumerate()
    {
        if let Some(from) = sorted.get_index_of(*name) {
            sorted.move_index(from, place);
        }
    }
    sorted
}

fn sorted(mut members: Members) -> Members {
    members.sort_keys();
    members.into_iter().map(|(name, value)| (name, sorted_value(value))).collect()
}

fn sorted_value(value: Json) -> Json {
    match value {
        Json::Object(members) => recurse(|| Json::Object(sorted(members))),
        Json::Array(elements) => recurse(|| Json::Array(elements.into_iter().map(sorted_value).collect())),
        other => other,
    }
}

fn default_of(default: Json, is_floating: bool) -> Json {
    match default {
        Json::Number(text) if is_floating && text.parse::<f64>().is_ok_and(f64::is_finite) => {
            let value: f64 = text.parse().unwrap_or_default();
            let mut number = String::new();
            write_java_double(&format!("{value:?}"), &mut number);
            Json::number(number)
        }
        other => sorted_value(other),
    }
}
