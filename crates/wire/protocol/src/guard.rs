//! Bounds every length of a request, or of another node's response, before `kafka-protocol` decodes it.
//!
//! Its array decoders reserve memory for as many elements as the message claims, so a frame of ten bytes could demand
//! gigabytes and end the process. Only the layout tells an array's length from other numbers. So [`check`] walks the
//! message by a table of its fields, allocates nothing, and refuses a length that exceeds the remaining bytes or a
//! limit. A message that passes has as many elements as it claims, so its decoded size is proportional to the frame,
//! which `socket.request.max.bytes` bounds.

mod layouts;
mod responses;

use crate::limits::{REQUEST_ELEMENTS_MAX, REQUEST_TAGGED_FIELDS_MAX, STRING_BYTES_MAX};
use crate::messages::ApiKey;

/// Why a message was not decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GuardError {
    /// A length points beyond the end of the frame.
    #[error("a length of {length} with {remaining} bytes left")]
    BeyondEnd {
        /// The claimed length.
        length: u64,
        /// The remaining bytes.
        remaining: usize,
    },
    /// A length below -1.
    #[error("a negative length: {0}")]
    Negative(i64),
    /// A string longer than [`STRING_BYTES_MAX`].
    #[error("a string of more than {STRING_BYTES_MAX} bytes")]
    StringTooLong,
    /// A variable-length integer of more than five bytes.
    #[error("an unsigned varint longer than five bytes")]
    Varint,
    /// More array elements in one request than [`REQUEST_ELEMENTS_MAX`].
    #[error("more than {REQUEST_ELEMENTS_MAX} array elements in one message")]
    TooManyElements,
    /// More tagged fields than [`REQUEST_TAGGED_FIELDS_MAX`] in a request, or [`REQUEST_ELEMENTS_MAX`] in a response.
    #[error("too many tagged fields in one message")]
    TooManyTaggedFields,
    /// A tagged field that this version knows does not have the size it claims.
    #[error("tagged field {tag} does not have the size it claims")]
    TaggedFieldSize {
        /// Its tag.
        tag: u32,
    },
    /// No message of this API is known here.
    #[error("no layout for {0:?}")]
    Unknown(ApiKey),
}

#[derive(Debug)]
struct Layout {
    flexible_from: i16,
    fields: &'static [Field],
}

#[derive(Debug)]
struct Field {
    from: i16,
    to: i16,
    tag: Option<u32>,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    /// A field of a fixed size.
    Fixed(usize),
    /// A nullable string: two bytes of length, or a varint.
    Text,
    /// Nullable bytes: four bytes of length, or a varint.
    Bytes,
    /// A nullable array: four bytes of count, or a varint.
    Array(&'static Kind),
    Struct(&'static [Field]),
    /// A nullable struct, after a byte that says whether it is present.
    Optional(&'static [Field]),
}

const fn field(from: i16, kind: Kind) -> Field {
    until(from, i16::MAX, kind)
}

const fn until(from: i16, to: i16, kind: Kind) -> Field {
    Field { from, to, tag: None, kind }
}

const fn tagged(from: i16, tag: u32, kind: Kind) -> Field {
    Field { from, to: i16::MAX, tag: Some(tag), kind }
}

/// Validates the lengths in the body of a request, and returns the request's size.
pub fn check(key: ApiKey, version: i16, body: &[u8]) -> Result<usize, GuardError> {
    let layout = layouts::layout(key).ok_or(GuardError::Unknown(key))?;
    layout.walk(version, body, REQUEST_TAGGED_FIELDS_MAX)
}

/// As [`check`], for the response of another node.
pub fn check_response(key: ApiKey, version: i16, body: &[u8]) -> Result<usize, GuardError> {
    // Each partition of a Fetch response can have tagged fields.
    responses::layout(key).ok_or(GuardError::Unknown(key))?.walk(version, body, REQUEST_ELEMENTS_MAX)
}

impl Layout {
    fn walk(&self, version: i16, body: &[u8], tagged_fields_max: usize) -> Result<usize, GuardError> {
        let flexible = version >= self.flexible_from;
        let mut walk = Walk { rest: body, version, flexible, elements: 0, tagged_fields: 0, tagged_fields_max };
        walk.fields(self.fields)?;
        Ok(body.len() - walk.rest.len())
    }
}

struct Walk<'a> {
    rest: &'a [u8],
    version: i16,
    flexible: bool,
    elements: usize,
    tagged_fields: usize,
    tagged_fields_max: usize,
}

impl Walk<'_> {
    fn fields(&mut self, fields: &'static [Field]) -> Result<(), GuardError> {
        for field in fields {
            if field.tag.is_none() && self.has(field) {
                self.kind(&field.kind)?;
            }
        }
        if self.flexible { self.tagged(fields) } else { Ok(()) }
    }

    fn has(&self, field: &Field) -> bool {
        (field.from..=field.to).contains(&self.version)
    }

    fn kind(&mut self, kind: &'static Kind) -> Result<(), GuardError> {
        match kind {
            Kind::Fixed(size) => self.skip(*size as u64),
            Kind::Text => {
                let length = self.length(2)?.unwrap_or(0);
                self.skip(length)?;
                if length > STRING_BYTES_MAX { Err(GuardError::StringTooLong) } else { Ok(()) }
            }
            Kind::Bytes => {
                let length = self.length(4)?;
                self.skip(length.unwrap_or(0))
            }
            Kind::Array(element) => self.array(element),
            Kind::Struct(fields) => self.fields(fields),
            Kind::Optional(fields) => match self.take(1)?.first() {
                Some(1) => self.fields(fields),
                _ => Ok(()),
            },
        }
    }

    fn array(&mut self, element: &'static Kind) -> Result<(), GuardError> {
        let Some(count) = self.length(4)? else {
            return Ok(());
        };
        // Every element takes at least one byte, so the count cannot exceed the remaining bytes.
        if count > self.rest.len() as u64 {
            return Err(GuardError::BeyondEnd { length: count, remaining: self.rest.len() });
        }
        self.elements = self.elements.saturating_add(count as usize);
        if self.elements > REQUEST_ELEMENTS_MAX {
            return Err(GuardError::TooManyElements);
        }
        for _ in 0..count {
            self.kind(element)?;
        }
        Ok(())
    }

    fn tagged(&mut self, fields: &'static [Field]) -> Result<(), GuardError> {
        let count = self.varint()?;
        self.tagged_fields = self.tagged_fields.saturating_add(count as usize);
        if self.tagged_fields > self.tagged_fields_max {
            return Err(GuardError::TooManyTaggedFields);
        }
        for _ in 0..count {
            let tag = self.varint()?;
            let size = u64::from(self.varint()?);
            let before = self.rest.len();
            // kafka-protocol decodes a known tagged field by its type and ignores its size. The two must agree, or it
            // would decode other bytes than were validated.
            match fields.iter().find(|f| f.tag == Some(tag) && self.has(f)) {
                Some(known) => {
                    self.kind(&known.kind)?;
                    if (before - self.rest.len()) as u64 != size {
                        return Err(GuardError::TaggedFieldSize { tag });
                    }
                }
                None => self.skip(size)?,
            }
        }
        Ok(())
    }

    /// Reads a length of `width` bytes, or in flexible versions a varint of the length plus one. `None` is null.
    fn length(&mut self, width: usize) -> Result<Option<u64>, GuardError> {
        if self.flexible {
            return Ok(u64::from(self.varint()?).checked_sub(1));
        }
        let bytes = self.take(width)?;
        let length = match *bytes {
            [a, b] => i64::from(i16::from_be_bytes([a, b])),
            [a, b, c, d] => i64::from(i32::from_be_bytes([a, b, c, d])),
            _ => -2,
        };
        match length {
            -1 => Ok(None),
            length => u64::try_from(length).map(Some).map_err(|_| GuardError::Negative(length)),
        }
    }

    fn varint(&mut self) -> Result<u32, GuardError> {
        let mut value = 0u32;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.take(1)?.first().copied().unwrap_or(0);
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(GuardError::Varint)
    }

    fn skip(&mut self, length: u64) -> Result<(), GuardError> {
        let remaining = self.rest.len();
        if length > remaining as u64 {
            return Err(GuardError::BeyondEnd { length, remaining });
        }
        self.take(length as usize).map(|_| ())
    }

    fn take(&mut self, length: usize) -> Result<&[u8], GuardError> {
        match self.rest.split_at_checked(length) {
            Some((taken, rest)) => {
                self.rest = rest;
                Ok(taken)
            }
            None => Err(GuardError::BeyondEnd { length: length as u64, remaining: self.rest.len() }),
        }
    }
}

#[cfg(test)]
mod tests;
