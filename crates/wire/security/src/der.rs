//! The few parts of ASN.1 that key stores and certificates are made of, in their distinguished encoding.

/// Bytes that are not what they should be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DerError;

const BOOLEAN: u8 = 0x01;
pub(crate) const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OBJECT_ID: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;
const CONSTRUCTED_OCTET_STRING: u8 = 0x24;

/// The tag `[number]` of a constructed value.
pub(crate) const fn context(number: u8) -> u8 {
    0xa0 | number
}

/// The tag `[number]` of a primitive value.
pub(crate) const fn primitive(number: u8) -> u8 {
    0x80 | number
}

/// One value with its tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Value<'a> {
    pub(crate) tag: u8,
    pub(crate) content: &'a [u8],
    /// Tag, length and content.
    pub(crate) whole: &'a [u8],
}

/// Reads values one after the other.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Reader { rest: bytes }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// The next value, whatever it is. The indefinite lengths of BER are refused.
    pub(crate) fn any(&mut self) -> Result<Value<'a>, DerError> {
        let (&tag, after) = self.rest.split_first().ok_or(DerError)?;
        let (&first, after) = after.split_first().ok_or(DerError)?;
        let (length, after) = match first {
            0..=0x7f => (usize::from(first), after),
            0x81..=0x84 => {
                let (length, after) = after.split_at_checked(usize::from(first & 0x7f)).ok_or(DerError)?;
                (length.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)), after)
            }
            _ => return Err(DerError),
        };
        let (content, rest) = after.split_at_checked(length).ok_or(DerError)?;
        let whole = &self.rest[..self.rest.len() - rest.len()];
        self.rest = rest;
        Ok(Value { tag, content, whole })
    }

    /// The next value, which must have this tag.
    pub(crate) fn value(&mut self, tag: u8) -> Result<Value<'a>, DerError> {
        self.optional(tag)?.ok_or(DerError)
    }

    /// The next value if it has this tag.
    pub(crate) fn optional(&mut self, tag: u8) -> Result<Option<Value<'a>>, DerError> {
        if self.rest.first() == Some(&tag) { self.any().map(Some) } else { Ok(None) }
    }

    /// The inside of the next value, which must have this tag.
    pub(crate) fn enter(&mut self, tag: u8) -> Result<Reader<'a>, DerError> {
        Ok(Reader::new(self.value(tag)?.content))
    }

    pub(crate) fn object_id(&mut self) -> Result<&'a [u8], DerError> {
        Ok(self.value(OBJECT_ID)?.content)
    }

    /// A number that is not negative.
    pub(crate) fn number(&mut self) -> Result<u32, DerError> {
        self.optional_number(INTEGER)?.ok_or(DerError)
    }

    /// A number that is not negative, if the next value has this tag.
    pub(crate) fn optional_number(&mut self, tag: u8) -> Result<Option<u32>, DerError> {
        let Some(Value { content: bytes, .. }) = self.optional(tag)? else { return Ok(None) };
        let digits = bytes.strip_prefix(&[0]).unwrap_or(bytes);
        if bytes.first().is_none_or(|first| *first > 0x7f) || digits.len() > 4 {
            return Err(DerError);
        }
        Ok(Some(digits.iter().fold(0, |sum, byte| sum << 8 | u32::from(*byte))))
    }

    /// A boolean that is false if it is left out.
    pub(crate) fn flag(&mut self) -> Result<bool, DerError> {
        match self.optional(BOOLEAN)?.map(|value| value.content) {
            None => Ok(false),
            Some([byte]) => Ok(*byte != 0),
            Some(_) => Err(DerError),
        }
    }

    /// A bit string of whole bytes.
    pub(crate) fn bits(&mut self) -> Result<&'a [u8], DerError> {
        self.value(BIT_STRING)?.content.strip_prefix(&[0]).ok_or(DerError)
    }

    /// The first eight bits of a bit string; bit 0 is the highest.
    pub(crate) fn first_bits(&mut self) -> Result<u8, DerError> {
        match self.value(BIT_STRING)?.content {
            [0] => Ok(0),
            [unused @ 0..8, only] => Ok(only & (0xff << unused)),
            [0..8, first, ..] => Ok(*first),
            _ => Err(DerError),
        }
    }

    /// Calls `read` until nothing is left.
    pub(crate) fn all<T>(mut self, mut read: impl FnMut(&mut Self) -> Result<T, DerError>) -> Result<Vec<T>, DerError> {
        std::iter::from_fn(|| (!self.is_empty()).then(|| read(&mut self))).collect()
    }

    /// An octet string, in one part or in several.
    pub(crate) fn octets(&mut self) -> Result<Vec<u8>, DerError> {
        let value = self.any()?;
        match value.tag {
            OCTET_STRING => Ok(value.content.to_vec()),
            CONSTRUCTED_OCTET_STRING => joined(value.content),
            _ => Err(DerError),
        }
    }
}

/// The octet strings that follow one another, as one.
pub(crate) fn joined(content: &[u8]) -> Result<Vec<u8>, DerError> {
    Ok(Reader::new(content).all(|parts| Ok(parts.value(OCTET_STRING)?.content))?.concat())
}

/// An object id with dots, such as `2.5.4.3`.
pub(crate) fn dotted(id: &[u8]) -> String {
    let number = |digits: &[u8]| digits.iter().fold(0, |sum, digit| sum << 7 | u128::from(digit & 0x7f));
    let mut numbers = id.split_inclusive(|byte| *byte < 0x80).map(number);
    let both = numbers.next().unwrap_or_default();
    let first = (both / 40).min(2);
    [first, both - 40 * first].into_iter().chain(numbers).map(|number| number.to_string()).collect::<Vec<_>>().join(".")
}

/// One value of content and tag.
#[cfg(test)]
pub(crate) fn wrap(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = vec![tag];
    match content.len() {
        short @ 0..=0x7f => bytes.push(short as u8),
        long => {
            let length = (long as u32).to_be_bytes();
            let digits = &length[length.iter().take_while(|byte| **byte == 0).count()..];
            bytes.push(0x80 | digits.len() as u8);
            bytes.extend_from_slice(digits);
        }
    }
    bytes.extend_from_slice(content);
    bytes
}

#[cfg(test)]
mod tests {
    #[test]
    fn what_is_wrapped_is_read_again() {
        for length in [0, 1, 127, 128, 255, 256, 70_000] {
            let content = vec![7; length];
            let wrapped = super::wrap(super::OCTET_STRING, &content);
            let mut reader = super::Reader::new(&wrapped);
            assert_eq!(reader.octets().unwrap(), content);
            assert!(reader.is_empty());
            assert!(super::Reader::new(&wrapped[..wrapped.len() - 1]).octets().is_err());
        }
    }

    #[test]
    fn lengths_that_lie_are_errors() {
        for bytes in
            [&[][..], &[4], &[4, 1], &[4, 0x80, 0, 0], &[4, 0x85, 0, 0, 0, 0, 1, 1], &[4, 0x84, 255, 255, 255, 255]]
        {
            assert!(super::Reader::new(bytes).any().is_err(), "{bytes:?}");
        }
        assert!(super::Reader::new(&[2, 1, 0x80]).number().is_err());
    }
}
