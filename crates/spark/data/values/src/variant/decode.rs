//! Reads the variant encoding. The bytes come from clients and files, so every offset is checked.

use super::{
    DECIMAL_PRECISIONS, VERSION, Variant, basic, check_depth, malformed, precision_of, primitive, variant_error,
};
use crate::SparkError;

/// A variant, or a part of one, in its binary form.
#[derive(Debug, Clone, Copy)]
pub struct Encoded<'a> {
    /// Begins with the value, and may go on after it.
    pub value: &'a [u8],
    pub metadata: &'a [u8],
}

/// A list of unsigned little-endian integers.
#[derive(Clone, Copy)]
struct Integers<'a> {
    bytes: &'a [u8],
    width: usize,
}

impl<'a> Integers<'a> {
    fn take(input: &mut &'a [u8], count: usize, width: u8) -> Result<Self, SparkError> {
        Ok(Self { bytes: take(input, count.saturating_mul(width.into()))?, width: width.into() })
    }

    fn get(self, index: usize) -> Result<usize, SparkError> {
        let bytes = self.bytes.chunks_exact(self.width).nth(index).ok_or_else(malformed)?;
        Ok(bytes.iter().rfold(0, |value, byte| value << 8 | usize::from(*byte)))
    }
}

fn take<'a>(input: &mut &'a [u8], length: usize) -> Result<&'a [u8], SparkError> {
    input.split_off(..length).ok_or_else(malformed)
}

fn take_array<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], SparkError> {
    take(input, N)?.try_into().map_err(|_| malformed())
}

fn take_signed(input: &mut &[u8], width: usize) -> Result<i128, SparkError> {
    let unused_bits = 128 - 8 * width;
    Ok(take(input, width)?.iter().rfold(0, |value, byte| value << 8 | i128::from(*byte)) << unused_bits >> unused_bits)
}

fn utf8(bytes: &[u8]) -> Result<&str, SparkError> {
    str::from_utf8(bytes).map_err(|_| malformed())
}

/// An object or an array.
struct Container<'a> {
    len: usize,
    /// The positions of an object's keys in the metadata.
    ids: Option<Integers<'a>>,
    offsets: Integers<'a>,
    values: Encoded<'a>,
}

impl<'a> Container<'a> {
    fn child(&self, index: usize) -> Result<Encoded<'a>, SparkError> {
        Ok(Encoded { value: self.values.value.get(self.offsets.get(index)?..).ok_or_else(malformed)?, ..self.values })
    }
}

impl<'a> Encoded<'a> {
    /// The value of a key, if this is an object that has it.
    pub fn field(self, key: &str) -> Result<Option<Self>, SparkError> {
        let Some(object @ Container { ids: Some(ids), .. }) = self.container()? else { return Ok(None) };
        // No binary search: writers disagree on the order of keys beyond U+FFFF.
        let key_of = self.keys()?;
        for index in 0..object.len {
            if key_of(ids.get(index)?)? == key.as_bytes() {
                return object.child(index).map(Some);
            }
        }
        Ok(None)
    }

    /// The element at an index, if this is an array that has it.
    pub fn element(self, index: usize) -> Result<Option<Self>, SparkError> {
        let array = self.container()?.filter(|array| array.ids.is_none() && index < array.len);
        array.map(|array| array.child(index)).transpose()
    }

    pub fn is_null(self) -> Result<bool, SparkError> {
        Ok(*self.value.first().ok_or_else(malformed)? == primitive::NULL)
    }

    pub fn decode(self) -> Result<Variant<'a>, SparkError> {
        if self.metadata.first().is_none_or(|header| header & 0x0f != VERSION) {
            return Err(malformed());
        }
        self.decode_part(0, &mut self.value.len())
    }

    /// `unread` counts the bytes down. Otherwise offsets that point to the same bytes could describe a huge value.
    fn decode_part(self, depth: usize, unread: &mut usize) -> Result<Variant<'a>, SparkError> {
        check_depth(depth)?;
        let mut read_up_to = |rest: &[u8]| {
            unread.checked_sub(self.value.len() - rest.len()).map(|left| *unread = left).ok_or_else(malformed)
        };
        let Some(container) = self.container()? else {
            let mut rest = self.value;
            let scalar = take_scalar(&mut rest)?;
            return read_up_to(rest).map(|()| scalar);
        };
        read_up_to(container.values.value)?;

        let mut values = Vec::with_capacity(container.len);
        for index in 0..container.len {
            values.push(container.child(index)?.decode_part(depth + 1, unread)?);
        }
        let Some(ids) = container.ids else { return Ok(Variant::Array(values)) };
        let key_of = self.keys()?;
        let field = |(index, value)| Ok((utf8(key_of(ids.get(index)?)?)?.into(), value));
        values.into_iter().enumerate().map(field).collect::<Result<_, _>>().map(Variant::Object)
    }

    fn container(self) -> Result<Option<Container<'a>>, SparkError> {
        let mut rest = self.value;
        let [header] = take_array(&mut rest)?;
        let (is_object, large_flag) = match header & 3 {
            basic::OBJECT => (true, 0x40),
            basic::ARRAY => (false, 0x10),
            _ => return Ok(None),
        };
        let len = Integers::take(&mut rest, 1, if header & large_flag == 0 { 1 } else { 4 })?.get(0)?;
        let ids = is_object.then(|| Integers::take(&mut rest, len, (header >> 4 & 3) + 1)).transpose()?;
        let offsets = Integers::take(&mut rest, len + 1, (header >> 2 & 3) + 1)?;
        Ok(Some(Container { len, ids, offsets, values: Self { value: rest, ..self } }))
    }

    /// Returns the function that looks up a key by its id.
    fn keys(self) -> Result<impl Fn(usize) -> Result<&'a [u8], SparkError>, SparkError> {
        let mut rest = self.metadata;
        let [header] = take_array(&mut rest)?;
        let width = (header >> 6) + 1;
        let count = Integers::take(&mut rest, 1, width)?.get(0)?;
        let offsets = Integers::take(&mut rest, count + 1, width)?;
        Ok(move |id| rest.get(offsets.get(id)?..offsets.get(id + 1)?).ok_or_else(malformed))
    }
}

fn take_scalar<'a>(input: &mut &'a [u8]) -> Result<Variant<'a>, SparkError> {
    let [header] = take_array(input)?;
    Ok(match header >> 2 {
        length if header & 3 == basic::SHORT_TEXT => Variant::Text(utf8(take(input, length.into())?)?.into()),
        primitive::NULL => Variant::Null,
        primitive::TRUE => Variant::Boolean(true),
        primitive::FALSE => Variant::Boolean(false),
        id @ primitive::INT8..=primitive::INT64 => {
            Variant::Long(take_signed(input, 1 << (id - primitive::INT8))? as i64)
        }
        primitive::FLOAT => Variant::Float(f32::from_le_bytes(take_array(input)?)),
        primitive::DOUBLE => Variant::Double(f64::from_le_bytes(take_array(input)?)),
        id @ primitive::DECIMAL4..=primitive::DECIMAL16 => {
            let size = usize::from(id - primitive::DECIMAL4);
            let (scale, unscaled) = (i8::from_le_bytes(take_array(input)?), take_signed(input, 4 << size)?);
            if precision_of(unscaled, scale) > DECIMAL_PRECISIONS[size] {
                return Err(malformed());
            }
            Variant::Decimal(unscaled, scale)
        }
        primitive::DATE => Variant::Date(i32::from_le_bytes(take_array(input)?)),
        primitive::TIMESTAMP => Variant::Timestamp(i64::from_le_bytes(take_array(input)?)),
        primitive::TIMESTAMP_NTZ => Variant::TimestampNtz(i64::from_le_bytes(take_array(input)?)),
        id @ (primitive::BINARY | primitive::TEXT) => {
            let length = Integers::take(input, 1, 4)?.get(0)?;
            let bytes = take(input, length)?;
            if id == primitive::TEXT { Variant::Text(utf8(bytes)?.into()) } else { Variant::Binary(bytes.into()) }
        }
        primitive::UUID => Variant::Uuid(take_array(input)?),
        id => {
            let message = format!("Unknown primitive type with id {id} was found in a variant value.");
            return Err(variant_error("UNKNOWN_PRIMITIVE_TYPE_IN_VARIANT", message).with("id", id.to_string()));
        }
    })
}
