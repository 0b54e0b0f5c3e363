//! Writes the variant encoding, with the bytes that Spark writes for the same value.

use std::borrow::Cow;

use indexmap::IndexSet;

use super::{
    DECIMAL_PRECISIONS, VERSION, Variant, basic, check_depth, check_size, duplicate_key, key_order, precision_of,
    primitive,
};
use crate::SparkError;

const SHORT_TEXT_BYTES_MAX: usize = 63;

/// Replaces the contents of both buffers.
pub fn encode(variant: &Variant<'_>, value: &mut Vec<u8>, metadata: &mut Vec<u8>) -> Result<(), SparkError> {
    value.clear();
    let mut encoder = Encoder { out: value, keys: IndexSet::new() };
    encoder.write(variant, 0)?;

    let keys = encoder.keys;
    let key_bytes = keys.iter().map(|key| key.len()).sum::<usize>();
    check_size(key_bytes)?;
    let width = width_of(key_bytes.max(keys.len()));
    let ends = keys.iter().scan(0, |end, key| {
        *end += key.len();
        Some(*end)
    });
    metadata.clear();
    metadata.push(VERSION | (width - 1) << 6);
    write_integers(metadata, [keys.len(), 0].into_iter().chain(ends), width);
    metadata.extend(keys.iter().flat_map(|key| key.bytes()));
    Ok(())
}

/// The number of bytes of an unsigned integer.
fn width_of(value: usize) -> u8 {
    value.checked_ilog2().unwrap_or(0) as u8 / 8 + 1
}

fn write_integers(out: &mut Vec<u8>, values: impl IntoIterator<Item = usize>, width: u8) {
    for value in values {
        out.extend_from_slice(&value.to_le_bytes()[..width.into()]);
    }
}

struct Encoder<'a> {
    out: &'a mut Vec<u8>,
    /// In the order of their first use.
    keys: IndexSet<&'a str>,
}

impl<'a> Encoder<'a> {
    fn write(&mut self, variant: &'a Variant<'_>, depth: usize) -> Result<(), SparkError> {
        check_depth(depth)?;
        match variant {
            Variant::Null => self.primitive(primitive::NULL, &[]),
            Variant::Boolean(value) => self.primitive(if *value { primitive::TRUE } else { primitive::FALSE }, &[]),
            Variant::Long(value) => {
                let size = (0..3).find(|size| matches!(value >> ((8 << size) - 1), 0 | -1)).unwrap_or(3u8);
                self.primitive(primitive::INT8 + size, &value.to_le_bytes()[..1 << size]);
            }
            Variant::Float(value) => self.primitive(primitive::FLOAT, &value.to_le_bytes()),
            Variant::Double(value) => self.primitive(primitive::DOUBLE, &value.to_le_bytes()),
            Variant::Decimal(unscaled, scale) => {
                let precision = precision_of(*unscaled, *scale);
                let size = DECIMAL_PRECISIONS.iter().position(|most| precision <= *most);
                let size = size.ok_or_else(|| SparkError::unsupported("a negative scale in a variant"))?;
                self.primitive(primitive::DECIMAL4 + size as u8, &scale.to_le_bytes());
                self.out.extend_from_slice(&unscaled.to_le_bytes()[..4 << size]);
            }
            Variant::Date(days) => self.primitive(primitive::DATE, &days.to_le_bytes()),
            Variant::Timestamp(us) => self.primitive(primitive::TIMESTAMP, &us.to_le_bytes()),
            Variant::TimestampNtz(us) => self.primitive(primitive::TIMESTAMP_NTZ, &us.to_le_bytes()),
            Variant::Text(text) if text.len() <= SHORT_TEXT_BYTES_MAX => {
                self.out.push((text.len() as u8) << 2 | basic::SHORT_TEXT);
                self.out.extend_from_slice(text.as_bytes());
            }
            Variant::Text(text) => self.with_length(primitive::TEXT, text.as_bytes()),
            Variant::Binary(bytes) => self.with_length(primitive::BINARY, bytes),
            Variant::Uuid(bytes) => self.primitive(primitive::UUID, bytes),
            Variant::Array(elements) => {
                let (start, mut offsets) = (self.out.len(), Vec::with_capacity(elements.len()));
                for element in elements {
                    offsets.push(self.out.len() - start);
                    self.write(element, depth + 1)?;
                }
                self.insert_header(start, None, offsets);
            }
            Variant::Object(fields) => self.object(fields, depth)?,
        }
        check_size(self.out.len())
    }

    fn primitive(&mut self, id: u8, bytes: &[u8]) {
        self.out.push(id << 2 | basic::PRIMITIVE);
        self.out.extend_from_slice(bytes);
    }

    fn with_length(&mut self, id: u8, bytes: &[u8]) {
        self.primitive(id, &bytes.len().to_le_bytes()[..4]);
        self.out.extend_from_slice(bytes);
    }

    fn object(&mut self, fields: &'a [(Cow<'_, str>, Variant<'_>)], depth: usize) -> Result<(), SparkError> {
        let (start, mut entries) = (self.out.len(), Vec::with_capacity(fields.len()));
        for (key, value) in fields {
            entries.push((self.keys.insert_full(key).0, self.out.len() - start));
            self.write(value, depth + 1)?;
        }
        entries.sort_unstable_by(|a, b| key_order(self.keys[a.0], self.keys[b.0]));
        let (ids, offsets): (Vec<_>, Vec<_>) = entries.into_iter().unzip();
        if let Some(pair) = ids.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(duplicate_key(self.keys[pair[0]]));
        }
        self.insert_header(start, Some(ids), offsets);
        Ok(())
    }

    /// Puts the header of an object or array before its values, which begin at `start`.
    fn insert_header(&mut self, start: usize, ids: Option<Vec<usize>>, offsets: Vec<usize>) {
        let (value_bytes, is_large) = (self.out.len() - start, offsets.len() > u8::MAX.into());
        let offset_width = width_of(value_bytes);
        let id_width = width_of(ids.iter().flatten().copied().max().unwrap_or(0));
        let kind = match ids {
            Some(_) => u8::from(is_large) << 6 | (id_width - 1) << 4 | basic::OBJECT,
            None => u8::from(is_large) << 4 | basic::ARRAY,
        };
        self.out.push(kind | (offset_width - 1) << 2);
        write_integers(self.out, [offsets.len()], if is_large { 4 } else { 1 });
        write_integers(self.out, ids.into_iter().flatten(), id_width);
        write_integers(self.out, offsets.into_iter().chain([value_bytes]), offset_width);
        self.out[start..].rotate_left(value_bytes);
    }
}
