//! From Protobuf's JSON mapping to its binary encoding.

use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;

use super::data::{Field, Kind, Schema};
use super::time;
use super::to_json::Form;
use crate::json::{Json, Members};
use crate::limits::recurse;
use crate::value::{Mismatch, check_size, read_float};
use crate::wire::{WireValue, zigzag};

/// Writes the fields of one message.
struct Encoder<'a> {
    schema: &'a Schema,
    depth: usize,
    out: Vec<u8>,
}

/// Encodes a record: the message indexes, then the data. The default message is the first of the file.
pub(crate) fn encode(schema: &Schema, message: Option<&str>, value: &Json) -> Result<Vec<u8>, Mismatch> {
    let id = message.map_or_else(|| schema.message_at(&[0]), |name| schema.message(name));
    let Some((id, indexes)) = id.and_then(|id| Some((id, schema.indexes_of(id)?))) else {
        return Err(format!("the schema has no message {}", message.unwrap_or("at all")).into());
    };
    let mut encoder = Encoder { schema, depth: 0, out: indexes };
    encoder.message(id, value)?;
    Ok(encoder.out)
}

impl Encoder<'_> {
    /// Writes a nested message as the field `number`.
    fn nested(&mut self, number: u32, fill: impl FnOnce(&mut Self) -> Result<(), Mismatch>) -> Result<(), Mismatch> {
        let mut inner = Encoder { schema: self.schema, depth: self.depth + 1, out: Vec::new() };
        check_size(inner.depth, self.out.len())?;
        recurse(|| fill(&mut inner))?;
        WireValue::Bytes(&inner.out).put_field(number, &mut self.out);
        Ok(())
    }

    fn message(&mut self, id: usize, value: &Json) -> Result<(), Mismatch> {
        let fields = &self.schema.messages[id].fields;
        let text = value.as_str().unwrap_or_default();
        let time = match (Form::of(self.schema, id), value) {
            (Form::Object, Json::Object(members)) => return self.members(fields, members.iter()),
            (Form::Any, Json::Object(members)) => return self.any(fields, members),
            (Form::OnlyField, _) => return self.field(&fields[0], value),
            (Form::Value, Json::Null) => return self.field(&fields[0], &Json::number(0)),
            (Form::Value, Json::Number(_)) => return self.field(&fields[1], value),
            (Form::Value, Json::String(_)) => return self.field(&fields[2], value),
            (Form::Value, Json::Bool(_)) => return self.field(&fields[3], value),
            (Form::Value, Json::Object(_)) => return self.field(&fields[4], value),
            (Form::Value, Json::Array(_)) => return self.field(&fields[5], value),
            (Form::FieldMask, Json::String(_)) => {
                let paths = text.split(',').filter(|path| !path.is_empty()).map(snake_case).map(Json::String);
                return self.field(&fields[0], &Json::Array(paths.collect()));
            }
            (Form::Timestamp, _) => time::parse_timestamp(text).ok_or("a timestamp like \"2024-01-31T12:00:00Z\""),
            (Form::Duration, _) => time::parse_duration(text).ok_or("a duration like \"1.5s\""),
            _ => return Err(Mismatch::expected(format_args!("a message {}", self.schema.name(id)), value)),
        };

        let (seconds, nanos) = time.map_err(|what| Mismatch::expected(what, value))?;
        self.field(&fields[0], &Json::number(seconds))?;
        self.field(&fields[1], &Json::number(nanos))
    }

    fn members<'j>(
        &mut self,
        fields: &[Field],
        members: impl Iterator<Item = (&'j String, &'j Json)>,
    ) -> Result<(), Mismatch> {
        let mut set: Vec<(&Field, &str, &Json)> = Vec::new();
        for (name, value) in members {
            let field = fields.iter().find(|field| field.json_name == *name || field.name == *name);
            let field = field.ok_or_else(|| Mismatch::from("the schema has no such field").within(name))?;
            let holds_null = matches!(field.kind, Kind::Message(id) if Form::of(self.schema, id) == Form::Value);
            if value.is_null() && (field.is_repeated || !holds_null) {
                continue;
            }
            let excludes =
                |other: &Field| other.number == field.number || (field.oneof.is_some() && other.oneof == field.oneof);
            if let Some((_, other, _)) = set.iter().find(|(other, ..)| excludes(other)) {
                return Err(format!("only one of {other} and {name} may be set").into());
            }
            set.push((field, name, value));
        }

        let is_unset = |field: &Field| set.iter().all(|(other, ..)| other.number != field.number);
        if let Some(field) = fields.iter().find(|field| field.is_required && is_unset(field)) {
            return Err(Mismatch::from("the required field is missing").within(&field.name));
        }

        // Equal Kafka keys must have equal bytes, regardless of the order of their JSON members.
        set.sort_by_key(|(field, ..)| field.number);
        set.into_iter()
            .try_for_each(|(field, name, value)| self.field(field, value).map_err(|error| error.within(name)))
    }

    fn any(&mut self, fields: &[Field], members: &Members) -> Result<(), Mismatch> {
        let Some(url) = members.get("@type") else {
            return if members.is_empty() { Ok(()) } else { Err("the member @type is missing".into()) };
        };
        self.field(&fields[0], url)?;
        let schema = self.schema;
        match (url.as_str().and_then(|url| schema.message(url.rsplit('/').next()?)), members.get("value")) {
            (Some(id), _) if Form::of(schema, id) == Form::Object => self.nested(fields[1].number, |inner| {
                inner.members(&schema.messages[id].fields, members.iter().filter(|(name, _)| *name != "@type"))
            }),
            (Some(id), value) => self.nested(fields[1].number, |inner| inner.message(id, value.unwrap_or(&Json::Null))),
            (None, Some(value)) if members.len() == 2 => self.field(&fields[1], value),
            (None, _) => Err(format!("the schema has no type {url}").into()),
        }
    }

    fn field(&mut self, field: &Field, value: &Json) -> Result<(), Mismatch> {
        if !field.is_repeated {
            return self.single(field, value, field.has_presence);
        }
        if let Kind::Message(id) = field.kind
            && self.schema.messages[id].is_map_entry
        {
            return self.map(field.number, &self.schema.messages[id].fields, value);
        }

        let mut packed = Vec::new();
        for (index, element) in
            value.as_array().ok_or_else(|| Mismatch::expected("an array", value))?.iter().enumerate()
        {
            let result = if field.is_packed {
                self.number(field.kind, element).map(|number| number.put(&mut packed))
            } else {
                self.single(field, element, true)
            };
            result.map_err(|error| error.within(index))?;
        }
        if !packed.is_empty() {
            WireValue::Bytes(&packed).put_field(field.number, &mut self.out);
        }
        Ok(())
    }

    fn map(&mut self, number: u32, entry: &[Field], value: &Json) -> Result<(), Mismatch> {
        for (name, member) in value.as_object().ok_or_else(|| Mismatch::expected("an object", value))? {
            let key = match name.parse() {
                Ok(flag) if entry[0].kind == Kind::Bool => Json::Bool(flag),
                _ => Json::string(name),
            };
            let result = self.nested(number, |inner| {
                inner.single(&entry[0], &key, true)?;
                inner.single(&entry[1], member, true)
            });
            result.map_err(|error| error.within(name))?;
        }
        Ok(())
    }

    fn single(&mut self, field: &Field, value: &Json, keeps_default: bool) -> Result<(), Mismatch> {
        let bytes;
        let encoded = match field.kind {
            Kind::Message(id) => return self.nested(field.number, |inner| inner.message(id, value)),
            Kind::String => {
                WireValue::Bytes(value.as_str().ok_or_else(|| Mismatch::expected("string", value))?.as_bytes())
            }
            Kind::Bytes => {
                bytes = value.as_str().and_then(from_base64).ok_or_else(|| Mismatch::expected("Base64", value))?;
                WireValue::Bytes(&bytes)
            }
            kind => self.number(kind, value)?,
        };
        if keeps_default || !encoded.is_zero() {
            encoded.put_field(field.number, &mut self.out);
        }
        Ok(())
    }

    fn number(&self, kind: Kind, value: &Json) -> Result<WireValue<'static>, Mismatch> {
        use WireValue::{Fixed32, Fixed64, Varint};
        let signed = |number: i32| Varint(i64::from(number).cast_unsigned());
        let encoded = match kind {
            Kind::Double => float::<f64>(value).map(f64::to_bits).map(Fixed64),
            Kind::Float => float::<f32>(value).map(f32::to_bits).map(Fixed32),
            Kind::Int32 => integer(value).map(signed),
            Kind::Int64 => integer(value).map(i64::cast_unsigned).map(Varint),
            Kind::Uint32 => integer::<u32>(value).map(u64::from).map(Varint),
            Kind::Uint64 => integer(value).map(Varint),
            Kind::Sint32 => integer::<i32>(value).map(i64::from).map(zigzag).map(Varint),
            Kind::Sint64 => integer(value).map(zigzag).map(Varint),
            Kind::Fixed32 => integer(value).map(Fixed32),
            Kind::Fixed64 => integer(value).map(Fixed64),
            Kind::Sfixed32 => integer(value).map(i32::cast_unsigned).map(Fixed32),
            Kind::Sfixed64 => integer(value).map(i64::cast_unsigned).map(Fixed64),
            Kind::Bool => value.as_bool().map(u64::from).map(Varint),
            Kind::Enum(id) => {
                let of = &self.schema.enums[id];
                let by_name = of.values.iter().find(|(name, _)| value.as_str() == Some(name));
                let number = by_name.map(|(_, number)| *number).or_else(|| integer(value));
                return number
                    .map(signed)
                    .ok_or_else(|| Mismatch::expected(format_args!("a value of {}", of.name), value));
            }
            Kind::String | Kind::Bytes | Kind::Message(_) => None,
        };
        encoded.ok_or_else(|| Mismatch::expected(format!("{kind:?}").to_lowercase(), value))
    }
}

/// An integer as a number or a string; `1e3` and `5.0` are integers too.
fn integer<T: FromStr>(value: &Json) -> Option<T> {
    let exact = || value.as_f64().filter(|number| number.abs() < 9e15)?.to_string().parse().ok();
    value.as_int().or_else(|| value.as_str()?.parse().ok()).or_else(exact)
}

fn float<T: FromStr + Copy + Into<f64>>(value: &Json) -> Option<T> {
    read_float(value).or_else(|| read_float(&Json::number(value.as_str()?)))
}

/// Either alphabet, with or without padding.
fn from_base64(text: &str) -> Option<Vec<u8>> {
    STANDARD_NO_PAD.decode(text.trim_end_matches('=').replace('-', "+").replace('_', "/")).ok()
}

fn snake_case(name: &str) -> String {
    name.chars()
        .flat_map(|c| c.is_ascii_uppercase().then_some('_').into_iter().chain([c.to_ascii_lowercase()]))
        .collect()
}
