//! Varints, lengths and fields: the building blocks of Avro's and Protobuf's binary encodings.

use prost::encoding::{decode_varint, encode_varint};

/// Maximum nesting depth of skipped groups.
const GROUP_DEPTH_MAX: usize = 32;

/// The unread part of a record.
pub(crate) struct Cursor<'a>(pub(crate) &'a [u8]);

/// The value of a Protobuf field, by its wire type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WireValue<'a> {
    Varint(u64),
    Fixed64(u64),
    Bytes(&'a [u8]),
    Fixed32(u32),
}

impl<'a> Cursor<'a> {
    pub(crate) fn take(&mut self, count: usize) -> Result<&'a [u8], String> {
        let left = self.0.len();
        self.0.split_off(..count).ok_or_else(|| format!("the record is truncated: {count} bytes needed, {left} left"))
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], String> {
        let mut bytes = [0; N];
        bytes.copy_from_slice(self.take(N)?);
        Ok(bytes)
    }

    pub(crate) fn varint(&mut self) -> Result<u64, String> {
        decode_varint(&mut self.0).map_err(|_| "the record has a truncated or invalid number".to_owned())
    }

    pub(crate) fn long(&mut self) -> Result<i64, String> {
        self.varint().map(unzigzag)
    }

    /// A length or an index in zigzag encoding.
    pub(crate) fn count(&mut self) -> Result<usize, String> {
        usize::try_from(self.long()?).map_err(|_| "the record has a negative length or index".to_owned())
    }

    /// The next Protobuf field with its number. Groups are skipped.
    pub(crate) fn field(&mut self) -> Result<Option<(u32, WireValue<'a>)>, String> {
        let mut groups = 0;
        while groups > 0 || !self.0.is_empty() {
            let tag =
                u32::try_from(self.varint()?).ok().filter(|tag| *tag >= 8).ok_or("the record has an invalid tag")?;
            let value = match tag & 7 {
                0 => WireValue::Varint(self.varint()?),
                1 => WireValue::Fixed64(u64::from_le_bytes(self.array()?)),
                2 => {
                    let length = usize::try_from(self.varint()?).unwrap_or(usize::MAX);
                    WireValue::Bytes(self.take(length)?)
                }
                3 if groups < GROUP_DEPTH_MAX => {
                    groups += 1;
                    continue;
                }
                4 if groups > 0 => {
                    groups -= 1;
                    continue;
                }
                5 => WireValue::Fixed32(u32::from_le_bytes(self.array()?)),
                _ => return Err("the record has an invalid wire type".to_owned()),
            };
            if groups == 0 {
                return Ok(Some((tag >> 3, value)));
            }
        }
        Ok(None)
    }
}

impl WireValue<'_> {
    pub(crate) fn is_zero(self) -> bool {
        matches!(self, Self::Varint(0) | Self::Fixed64(0) | Self::Fixed32(0) | Self::Bytes([]))
    }

    /// Appends the value as a field.
    pub(crate) fn put_field(self, number: u32, out: &mut Vec<u8>) {
        let wire_type = match self {
            Self::Varint(_) => 0,
            Self::Fixed64(_) => 1,
            Self::Bytes(_) => 2,
            Self::Fixed32(_) => 5,
        };
        encode_varint(u64::from(number) << 3 | wire_type, out);
        self.put(out);
    }

    /// Appends the value without a tag.
    pub(crate) fn put(self, out: &mut Vec<u8>) {
        match self {
            Self::Varint(value) => encode_varint(value, out),
            Self::Fixed64(value) => out.extend(value.to_le_bytes()),
            Self::Fixed32(value) => out.extend(value.to_le_bytes()),
            Self::Bytes(bytes) => {
                encode_varint(bytes.len() as u64, out);
                out.extend_from_slice(bytes);
            }
        }
    }
}

pub(crate) fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

pub(crate) fn unzigzag(value: u64) -> i64 {
    (value >> 1).cast_signed() ^ -(value & 1).cast_signed()
}

pub(crate) fn put_long(value: i64, out: &mut Vec<u8>) {
    encode_varint(zigzag(value), out);
}

pub(crate) fn put_count(count: usize, out: &mut Vec<u8>) {
    encode_varint((count as u64) << 1, out);
}
