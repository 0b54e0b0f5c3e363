//! From Avro's binary encoding to its JSON encoding.

use super::{AvroSchema, Kind, Primitive, TypeId};
use crate::json::write_string;
use crate::limits::recurse;
use crate::value::{check_size, write_comma, write_float, write_key};
use crate::wire::Cursor;

/// Maximum number of zero-length values in a record, in addition to one per byte of the record.
const EMPTY_VALUES_MAX: usize = 1 << 16;

struct Decoder<'a> {
    schema: &'a AvroSchema,
    input: Cursor<'a>,
    out: String,
    empty_values_left: usize,
}

/// A record as JSON. As in Java, bytes after its end are ignored.
pub(crate) fn decode(schema: &AvroSchema, record: &[u8]) -> Result<String, String> {
    let empty_values_left = EMPTY_VALUES_MAX + record.len();
    let mut decoder = Decoder { schema, input: Cursor(record), out: String::new(), empty_values_left };
    decoder.value(schema.root, 0)?;
    Ok(decoder.out)
}

impl<'a> Decoder<'a> {
    fn value(&mut self, id: TypeId, depth: usize) -> Result<(), String> {
        check_size(depth, self.out.len())?;
        let before = self.input.0.len();
        recurse(|| self.of_kind(self.schema.kind(id), depth + 1))?;
        if self.input.0.len() == before {
            self.empty_values_left = self.empty_values_left.checked_sub(1).ok_or("too many values without data")?;
        }
        Ok(())
    }

    fn of_kind(&mut self, kind: &Kind, depth: usize) -> Result<(), String> {
        match kind {
            Kind::Undefined(name) => return Err(format!("the type {name} is not defined")),
            Kind::Primitive(primitive) => self.primitive(*primitive)?,
            Kind::Fixed { size, .. } => {
                write_latin1(self.input.take(usize::try_from(*size).unwrap_or_default())?, &mut self.out);
            }
            Kind::Enum { symbols, .. } => {
                let symbol = symbols.get_index(self.input.count()?).ok_or("an enum index is out of range")?;
                write_string(symbol, &mut self.out);
            }
            Kind::Array(items) => self.blocks(*items, false, depth)?,
            Kind::Map(values) => self.blocks(*values, true, depth)?,
            Kind::Union(branches) => {
                let branch = *branches.get(self.input.count()?).ok_or("a union index is out of range")?;
                if matches!(self.schema.kind(branch), Kind::Primitive(Primitive::Null)) {
                    return self.value(branch, depth);
                }
                self.out.push('{');
                write_key(&self.schema.full_name(branch), &mut self.out);
                self.value(branch, depth)?;
                self.out.push('}');
            }
            Kind::Record { fields, .. } => {
                self.out.push('{');
                for (name, field) in fields {
                    write_key(name, &mut self.out);
                    self.value(field.of, depth)?;
                }
                self.out.push('}');
            }
        }
        Ok(())
    }

    fn primitive(&mut self, primitive: Primitive) -> Result<(), String> {
        match primitive {
            Primitive::Null => self.out.push_str("null"),
            Primitive::Boolean => self.out.push_str(if self.input.array()? == [1] { "true" } else { "false" }),
            Primitive::Int => {
                let value = i32::try_from(self.input.long()?).map_err(|_| "an int is out of range")?;
                self.out.push_str(&value.to_string());
            }
            Primitive::Long => self.out.push_str(&self.input.long()?.to_string()),
            Primitive::Float => write_float(f32::from_le_bytes(self.input.array()?), &mut self.out),
            Primitive::Double => write_float(f64::from_le_bytes(self.input.array()?), &mut self.out),
            Primitive::Bytes => write_latin1(self.bytes()?, &mut self.out),
            Primitive::String => write_string(&String::from_utf8_lossy(self.bytes()?), &mut self.out),
        }
        Ok(())
    }

    fn bytes(&mut self) -> Result<&'a [u8], String> {
        let length = self.input.count()?;
        self.input.take(length)
    }

    /// An array or a map.
    fn blocks(&mut self, element: TypeId, is_map: bool, depth: usize) -> Result<(), String> {
        self.out.push(if is_map { '{' } else { '[' });
        loop {
            let count = self.input.long()?;
            if count == 0 {
                break;
            }
            if count < 0 {
                // The size of the block in bytes.
                self.input.long()?;
            }
            for _ in 0..count.unsigned_abs() {
                if is_map {
                    write_key(&String::from_utf8_lossy(self.bytes()?), &mut self.out);
                } else {
                    write_comma(&mut self.out);
                }
                self.value(element, depth)?;
            }
        }
        self.out.push(if is_map { '}' } else { ']' });
        Ok(())
    }
}

/// Appends bytes as a Latin-1 string.
fn write_latin1(bytes: &[u8], out: &mut String) {
    write_string(&bytes.iter().copied().map(char::from).collect::<String>(), out);
}
