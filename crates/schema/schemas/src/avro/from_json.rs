//! Converts JSON to Avro's binary encoding, for console input and field defaults.

use indexmap::IndexMap;

use super::{AvroSchema, Field, Kind, Primitive, TypeId};
use crate::json::{Json, Members};
use crate::limits::{VALUE_STEPS_MAX, recurse};
use crate::value::{Mismatch, check_size, read_float};
use crate::wire::{put_count, put_long};

/// Bytes of a string that count as one step.
const BYTES_PER_STEP: usize = 32;

/// Encodes values. All calls share a budget of [`VALUE_STEPS_MAX`] steps.
pub(super) struct Encoder<'a> {
    schema: &'a AvroSchema,
    out: Vec<u8>,
    steps_left: usize,
    /// Whether a limit was reached, after which no other branch of a union is tried.
    is_over_limit: bool,
    /// In a default, unions do not name their branch and records may have surplus members.
    in_default: bool,
}

/// Encodes a record. A union is `{"type": value}`, or a bare value of the first matching branch.
pub(crate) fn encode(schema: &AvroSchema, value: &Json) -> Result<Vec<u8>, Mismatch> {
    let mut encoder = Encoder::new(schema);
    encoder.value(schema.root, value, 0)?;
    Ok(encoder.out)
}

impl<'a> Encoder<'a> {
    pub(super) fn new(schema: &'a AvroSchema) -> Self {
        Self { schema, out: Vec::new(), steps_left: VALUE_STEPS_MAX, is_over_limit: false, in_default: false }
    }

    /// Encodes a default. `None` if it does not match the type.
    pub(super) fn default_of(&mut self, id: TypeId, default: &Json) -> Option<Vec<u8>> {
        self.is_over_limit = false;
        let fits = self.default(id, default, 0).is_ok();
        fits.then_some(std::mem::take(&mut self.out))
    }

    fn default(&mut self, id: TypeId, default: &Json, depth: usize) -> Result<(), Mismatch> {
        let before = std::mem::replace(&mut self.in_default, true);
        let result = self.value(id, default, depth);
        self.in_default = before;
        result
    }

    fn check_limits(&mut self, value: &Json, depth: usize) -> Result<(), String> {
        let bytes = match value {
            Json::String(text) => text.len(),
            Json::Number(digits) => digits.len(),
            Json::Object(members) => members.keys().map(String::len).sum(),
            _ => 0,
        };
        self.steps_left = self.steps_left.checked_sub(1 + bytes / BYTES_PER_STEP).ok_or("the record is too complex")?;
        check_size(depth, self.out.len())
    }

    fn value(&mut self, id: TypeId, value: &Json, depth: usize) -> Result<(), Mismatch> {
        self.check_limits(value, depth).inspect_err(|_| self.is_over_limit = true)?;
        recurse(|| match (self.schema.kind(id), value) {
            (Kind::Union(branches), _) => self.union(branches, value, depth + 1),
            (Kind::Record { fields, .. }, Json::Object(members)) => self.record(fields, members, depth + 1),
            (Kind::Array(items), Json::Array(elements)) => {
                put_count(elements.len(), &mut self.out);
                for (index, element) in elements.iter().enumerate() {
                    self.value(*items, element, depth + 1).map_err(|error| error.within(index))?;
                }
                self.out.extend((!elements.is_empty()).then_some(0));
                Ok(())
            }
            (Kind::Map(values), Json::Object(members)) => {
                put_count(members.len(), &mut self.out);
                for (key, member) in members {
                    put_bytes(key.as_bytes(), &mut self.out);
                    self.value(*values, member, depth + 1).map_err(|error| error.within(key))?;
                }
                self.out.extend((!members.is_empty()).then_some(0));
                Ok(())
            }
            (kind, _) => {
                put_scalar(kind, value, &mut self.out).ok_or_else(|| Mismatch::expected(self.describe(id), value))
            }
        })
    }

    fn record(&mut self, fields: &IndexMap<String, Field>, members: &Members, depth: usize) -> Result<(), Mismatch> {
        if let Some(name) = members.keys().find(|name| !self.in_default && !fields.contains_key(*name)) {
            return Err(Mismatch::from("the schema has no such field").within(name));
        }
        for (name, field) in fields {
            let result = match (members.get(name), &field.default) {
                (Some(member), _) => self.value(field.of, member, depth),
                (None, Some(default)) => self.default(field.of, default, depth),
                (None, None) => Err("the field is missing and has no default".into()),
            };
            result.map_err(|error| error.within(name))?;
        }
        Ok(())
    }

    fn union(&mut self, branches: &[TypeId], value: &Json, depth: usize) -> Result<(), Mismatch> {
        let only_member =
            value.as_object().filter(|members| members.len() == 1 && !self.in_default).and_then(Members::first);
        let named = only_member.and_then(|(name, inner)| {
            Some((branches.iter().position(|branch| self.schema.full_name(*branch) == *name)?, inner))
        });

        let (start, mut closest) = (self.out.len(), None);
        for (index, candidate) in named.into_iter().chain((0..branches.len()).map(|index| (index, value))) {
            put_count(index, &mut self.out);
            match self.value(branches[index], candidate, depth) {
                Err(error) if !self.is_over_limit => {
                    self.out.truncate(start);
                    if named.is_some() || error.depth() > 0 {
                        closest.get_or_insert(error);
                    }
                }
                result => return result,
            }
        }

        Err(closest.unwrap_or_else(|| {
            let names: Vec<String> = branches.iter().map(|branch| self.describe(*branch)).collect();
            Mismatch::expected(names.join(" or "), value)
        }))
    }

    fn describe(&self, id: TypeId) -> String {
        let name = self.schema.full_name(id);
        match self.schema.kind(id) {
            Kind::Enum { .. } => format!("a symbol of {name}"),
            Kind::Fixed { size, .. } => format!("a string of {size} bytes"),
            Kind::Record { .. } => format!("a record {name}"),
            _ => name,
        }
    }
}

fn put_scalar(kind: &Kind, value: &Json, out: &mut Vec<u8>) -> Option<()> {
    // JSON represents bytes as a Latin-1 string.
    let latin1 = || value.as_str()?.chars().map(|c| u8::try_from(c).ok()).collect::<Option<Vec<u8>>>();
    match kind {
        Kind::Primitive(Primitive::Null) if value.is_null() => {}
        Kind::Primitive(Primitive::Boolean) => out.push(u8::from(value.as_bool()?)),
        Kind::Primitive(Primitive::Int) => put_long(i64::from(value.as_int::<i32>()?), out),
        Kind::Primitive(Primitive::Long) => put_long(value.as_int()?, out),
        Kind::Primitive(Primitive::Float) => out.extend(read_float::<f32>(value)?.to_le_bytes()),
        Kind::Primitive(Primitive::Double) => out.extend(read_float::<f64>(value)?.to_le_bytes()),
        Kind::Primitive(Primitive::String) => put_bytes(value.as_str()?.as_bytes(), out),
        Kind::Primitive(Primitive::Bytes) => put_bytes(&latin1()?, out),
        Kind::Fixed { size, .. } => out.extend(latin1().filter(|bytes| usize::try_from(*size) == Ok(bytes.len()))?),
        Kind::Enum { symbols, .. } => put_count(symbols.get_index_of(value.as_str()?)?, out),
        _ => return None,
    }
    Some(())
}

fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_count(bytes.len(), out);
    out.extend_from_slice(bytes);
}
