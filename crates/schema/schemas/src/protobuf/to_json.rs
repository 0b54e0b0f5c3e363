//! From Protobuf's binary encoding to its JSON mapping.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use indexmap::IndexMap;

use super::data::{Field, Kind, Schema, camel_case};
use super::{DEPTH_MAX, time};
use crate::json::write_string;
use crate::limits::recurse;
use crate::value::{check_size, write_comma, write_float, write_key};
use crate::wire::{Cursor, WireValue, unzigzag};

/// How the JSON mapping writes a message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// An object with a member for each field.
    Object,
    /// The value of its only field: wrappers, `Struct` and `ListValue`.
    OnlyField,
    Timestamp,
    Duration,
    FieldMask,
    Value,
    Any,
}

impl Form {
    pub(super) fn of(schema: &Schema, id: usize) -> Form {
        let message = &schema.messages[id];
        match (message.name.strip_prefix("google.protobuf."), message.fields.len()) {
            (Some("Timestamp"), 2) => Form::Timestamp,
            (Some("Duration"), 2) => Form::Duration,
            (Some("Any"), 2) => Form::Any,
            (Some("FieldMask"), 1) => Form::FieldMask,
            (Some("Value"), 6) => Form::Value,
            (Some(name), 1) if name == "Struct" || name.ends_with("Value") => Form::OnlyField,
            _ => Form::Object,
        }
    }
}

/// The occurrences of one field in a message.
type Values<'a> = Vec<WireValue<'a>>;

struct Decoder<'a> {
    schema: &'a Schema,
    out: String,
}

/// Decodes a record, which starts with its message indexes, to JSON. Fields without presence are printed with their
/// defaults.
pub(crate) fn decode(schema: &Schema, record: &[u8]) -> Result<String, String> {
    let mut input = Cursor(record);
    let indexes = match input.count()? {
        0 => vec![0],
        count @ ..=DEPTH_MAX => (0..count).map(|_| input.count()).collect::<Result<_, _>>()?,
        _ => return Err("the record does not begin with message indexes".to_owned()),
    };

    let id = schema.message_at(&indexes).ok_or_else(|| format!("the schema has no message at {indexes:?}"))?;
    let mut decoder = Decoder { schema, out: String::new() };
    decoder.message(id, input.0, 0)?;
    Ok(decoder.out)
}

/// The default of a type, which also shows its wire type.
fn zero(kind: Kind) -> WireValue<'static> {
    match kind {
        Kind::Double | Kind::Fixed64 | Kind::Sfixed64 => WireValue::Fixed64(0),
        Kind::Float | Kind::Fixed32 | Kind::Sfixed32 => WireValue::Fixed32(0),
        Kind::String | Kind::Bytes | Kind::Message(_) => WireValue::Bytes(&[]),
        _ => WireValue::Varint(0),
    }
}

fn last_number(values: &[WireValue<'_>]) -> u64 {
    match values.last() {
        Some(WireValue::Varint(bits) | WireValue::Fixed64(bits)) => *bits,
        Some(WireValue::Fixed32(bits)) => u64::from(*bits),
        _ => 0,
    }
}

fn last_bytes<'a>(values: &[WireValue<'a>]) -> &'a [u8] {
    if let Some(WireValue::Bytes(bytes)) = values.last() { bytes } else { &[] }
}

/// Groups the values of a message by field. Unknown fields are dropped, and the last member of a `oneof` wins.
fn split<'a>(fields: &[Field], message: &'a [u8]) -> Result<Vec<Values<'a>>, String> {
    let (mut input, mut values) = (Cursor(message), vec![Values::new(); fields.len()]);
    while let Some((number, value)) = input.field()? {
        let Some(index) = fields.iter().position(|field| field.number == number) else { continue };
        let (field, expected) = (&fields[index], zero(fields[index].kind));
        match value {
            _ if std::mem::discriminant(&value) == std::mem::discriminant(&expected) => values[index].push(value),
            WireValue::Bytes(packed) if field.is_repeated => {
                let mut packed = Cursor(packed);
                while !packed.0.is_empty() {
                    values[index].push(match expected {
                        WireValue::Fixed64(_) => WireValue::Fixed64(u64::from_le_bytes(packed.array()?)),
                        WireValue::Fixed32(_) => WireValue::Fixed32(u32::from_le_bytes(packed.array()?)),
                        _ => WireValue::Varint(packed.varint()?),
                    });
                }
            }
            _ => return Err(format!("the field {} has the wrong wire type", field.name)),
        }

        if field.oneof.is_some() {
            let others = (0..fields.len()).filter(|other| *other != index && fields[*other].oneof == field.oneof);
            others.for_each(|other| values[other].clear());
        }
    }
    Ok(values)
}

impl Decoder<'_> {
    fn message(&mut self, id: usize, bytes: &[u8], depth: usize) -> Result<(), String> {
        check_size(depth, self.out.len())?;
        let fields = &self.schema.messages[id].fields;
        let values = split(fields, bytes)?;
        match Form::of(self.schema, id) {
            Form::Object => {
                self.out.push('{');
                self.members(fields, &values, depth)?;
                self.out.push('}');
            }
            Form::OnlyField => self.field(&fields[0], &values[0], depth)?,
            form @ (Form::Timestamp | Form::Duration) => {
                let format = if form == Form::Timestamp { time::format_timestamp } else { time::format_duration };
                let text = format(last_number(&values[0]).cast_signed(), last_number(&values[1]) as i32);
                write_string(&text.ok_or("a timestamp or duration is out of range")?, &mut self.out);
            }
            Form::FieldMask => {
                let paths = values[0].chunks(1).map(|path| camel_case(&String::from_utf8_lossy(last_bytes(path))));
                write_string(&paths.collect::<Vec<_>>().join(","), &mut self.out);
            }
            Form::Value => match values.iter().position(|values| !values.is_empty()) {
                None | Some(0) => self.out.push_str("null"),
                Some(index) => self.field(&fields[index], &values[index], depth)?,
            },
            Form::Any => self.any(&String::from_utf8_lossy(last_bytes(&values[0])), last_bytes(&values[1]), depth)?,
        }
        Ok(())
    }

    fn members(&mut self, fields: &[Field], values: &[Values<'_>], depth: usize) -> Result<(), String> {
        for (field, values) in fields.iter().zip(values) {
            if !values.is_empty() || field.is_repeated || !field.has_presence {
                write_key(&field.json_name, &mut self.out);
                self.field(field, values, depth)?;
            } else if field.is_required {
                return Err(format!("the required field {} is missing", field.name));
            }
        }
        Ok(())
    }

    /// A message of a type that the schema does not have is shown in Base64.
    fn any(&mut self, url: &str, bytes: &[u8], depth: usize) -> Result<(), String> {
        self.out.push_str("{\"@type\":");
        write_string(url, &mut self.out);
        match url.rsplit('/').next().and_then(|name| self.schema.message(name)) {
            Some(id) if Form::of(self.schema, id) == Form::Object => {
                let fields = &self.schema.messages[id].fields;
                self.members(fields, &split(fields, bytes)?, depth + 1)?;
            }
            other => {
                write_key("value", &mut self.out);
                self.single(other.map_or(Kind::Bytes, Kind::Message), &[WireValue::Bytes(bytes)], depth)?;
            }
        }
        self.out.push('}');
        Ok(())
    }

    fn field(&mut self, field: &Field, values: &[WireValue<'_>], depth: usize) -> Result<(), String> {
        match field.kind {
            kind if !field.is_repeated => self.single(kind, values, depth),
            Kind::Message(id) if self.schema.messages[id].is_map_entry => self.map(id, values, depth),
            kind => {
                self.out.push('[');
                for value in values.chunks(1) {
                    write_comma(&mut self.out);
                    self.single(kind, value, depth)?;
                }
                self.out.push(']');
                Ok(())
            }
        }
    }

    fn map(&mut self, entry: usize, entries: &[WireValue<'_>], depth: usize) -> Result<(), String> {
        let fields = &self.schema.messages[entry].fields;
        if matches!(fields[0].kind, Kind::Message(_)) {
            return Err("a map has messages as keys".to_owned());
        }

        // For duplicate keys, the last value wins.
        let mut by_key = IndexMap::new();
        for entry in entries.chunks(1) {
            let (mut parts, start) = (split(fields, last_bytes(entry))?, self.out.len());
            self.single(fields[0].kind, &parts[0], depth)?;
            by_key.insert(self.out.split_off(start), parts.swap_remove(1));
        }

        self.out.push('{');
        for (key, value) in by_key {
            write_comma(&mut self.out);
            let quote = if key.starts_with('"') { "" } else { "\"" };
            self.out.extend([quote, &key, quote, ":"]);
            self.single(fields[1].kind, &value, depth)?;
        }
        self.out.push('}');
        Ok(())
    }

    /// One value: the last occurrence, or for a message all of them merged.
    fn single(&mut self, kind: Kind, values: &[WireValue<'_>], depth: usize) -> Result<(), String> {
        check_size(depth, self.out.len())?;
        let (bits, out) = (last_number(values), &mut self.out);
        match kind {
            Kind::Double => write_float(f64::from_bits(bits), out),
            Kind::Float => write_float(f32::from_bits(bits as u32), out),
            Kind::Int32 | Kind::Sfixed32 => out.push_str(&(bits as i32).to_string()),
            Kind::Uint32 | Kind::Fixed32 => out.push_str(&(bits as u32).to_string()),
            Kind::Sint32 => out.push_str(&unzigzag(u64::from(bits as u32)).to_string()),
            Kind::Int64 | Kind::Sfixed64 => write_string(&bits.cast_signed().to_string(), out),
            Kind::Uint64 | Kind::Fixed64 => write_string(&bits.to_string(), out),
            Kind::Sint64 => write_string(&unzigzag(bits).to_string(), out),
            Kind::Bool => out.push_str(if bits == 0 { "false" } else { "true" }),
            Kind::String => write_string(&String::from_utf8_lossy(last_bytes(values)), out),
            Kind::Bytes => write_string(&BASE64.encode(last_bytes(values)), out),
            Kind::Enum(id) => match self.schema.enums[id].values.iter().find(|(_, number)| *number == bits as i32) {
                Some((name, _)) => write_string(name, out),
                None => out.push_str(&(bits as i32).to_string()),
            },
            Kind::Message(id) => {
                let merged = match values {
                    [] | [_] => Cow::Borrowed(last_bytes(values)),
                    pieces => pieces.chunks(1).flat_map(last_bytes).copied().collect(),
                };
                recurse(|| self.message(id, &merged, depth + 1))?;
            }
        }
        Ok(())
    }
}
