//! Distinguished names, compared and written as by Java's `X500Principal`.

use std::fmt;

use crate::der::{DerError, Reader, SEQUENCE, SET, Value, dotted};

const COMMON_NAME: &[u8] = &[0x55, 4, 3];
const EMAIL_ADDRESS: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 1];

/// The attributes that RFC 2253 has a keyword for.
const KEYWORDS: [(&[u8], &str); 9] = [
    (COMMON_NAME, "CN"),
    (&[0x55, 4, 6], "C"),
    (&[0x55, 4, 7], "L"),
    (&[0x55, 4, 8], "ST"),
    (&[0x55, 4, 9], "STREET"),
    (&[0x55, 4, 10], "O"),
    (&[0x55, 4, 11], "OU"),
    (&[9, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 100, 1, 1], "UID"),
    (&[9, 0x92, 0x26, 0x89, 0x93, 0xf2, 0x2c, 100, 1, 25], "DC"),
];

const UTF8_STRING: u8 = 0x0c;
const PRINTABLE_STRING: u8 = 0x13;
const TELETEX_STRING: u8 = 0x14;
const IA5_STRING: u8 = 0x16;
const GENERAL_STRING: u8 = 0x1b;
const UNIVERSAL_STRING: u8 = 0x1c;
const BMP_STRING: u8 = 0x1e;

#[derive(Debug, Clone)]
pub(crate) struct Name<'a> {
    pub(crate) der: &'a [u8],
    /// The relative names, the most general one first.
    parts: Vec<Vec<Attribute<'a>>>,
}

#[derive(Debug, Clone, Copy)]
struct Attribute<'a> {
    id: &'a [u8],
    value: Value<'a>,
}

impl<'a> Name<'a> {
    pub(super) fn read(reader: &mut Reader<'a>) -> Result<Self, DerError> {
        let attribute = |part: &mut Reader<'a>| {
            let mut attribute = part.enter(SEQUENCE)?;
            let read = Attribute { id: attribute.object_id()?, value: attribute.any()? };
            attribute.is_empty().then_some(read).ok_or(DerError)
        };
        let name = reader.value(SEQUENCE)?;
        Ok(Name { der: name.whole, parts: Reader::new(name.content).all(|parts| parts.enter(SET)?.all(attribute))? })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// The common name of the most specific part that has one.
    pub(crate) fn common_name(&self) -> Option<String> {
        self.parts.iter().rev().flatten().find(|attribute| attribute.id == COMMON_NAME)?.text()
    }

    pub(super) fn email_addresses(&self) -> impl Iterator<Item = String> {
        self.parts.iter().flatten().filter(|attribute| attribute.id == EMAIL_ADDRESS).filter_map(Attribute::text)
    }

    /// Whether the name begins with all parts of `base`.
    pub(super) fn is_within(&self, base: &Name<'_>) -> bool {
        let canonical = |part: &[Attribute<'_>]| {
            let mut attributes: Vec<_> = part.iter().map(Attribute::canonical).collect();
            attributes.sort();
            attributes
        };
        base.parts.len() <= self.parts.len()
            && self.parts.iter().zip(&base.parts).all(|(own, other)| canonical(own) == canonical(other))
    }
}

impl PartialEq for Name<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.der == other.der || self.parts.len() == other.parts.len() && self.is_within(other)
    }
}

/// As `X500Principal.getName()`.
impl fmt::Display for Name<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |part: &Vec<Attribute<'_>>| part.iter().map(Attribute::format).collect::<Vec<_>>().join("+");
        f.write_str(&self.parts.iter().rev().map(part).collect::<Vec<_>>().join(","))
    }
}

impl Attribute<'_> {
    fn keyword(&self) -> Option<&'static str> {
        KEYWORDS.iter().find(|(id, _)| *id == self.id).map(|(_, keyword)| *keyword)
    }

    /// `None` for bytes that are invalid in their encoding: two such names must not become one user.
    fn text(&self) -> Option<String> {
        let bytes = self.value.content;
        match (self.value.tag, bytes.as_chunks(), bytes.as_chunks()) {
            (UTF8_STRING, ..) => String::from_utf8(bytes.to_vec()).ok(),
            (PRINTABLE_STRING | TELETEX_STRING | IA5_STRING | GENERAL_STRING, ..) => {
                Some(bytes.iter().copied().map(char::from).collect())
            }
            (BMP_STRING, (units, []), _) => {
                char::decode_utf16(units.iter().copied().map(u16::from_be_bytes)).map(Result::ok).collect()
            }
            (UNIVERSAL_STRING, _, (units, [])) => {
                units.iter().map(|unit| char::from_u32(u32::from_be_bytes(*unit))).collect()
            }
            _ => None,
        }
    }

    fn format(&self) -> String {
        match (self.keyword(), self.text()) {
            (Some(keyword), Some(text)) if self.value.tag != UNIVERSAL_STRING => format!("{keyword}={}", escape(&text)),
            _ => self.format_as_hex(),
        }
    }

    fn format_as_hex(&self) -> String {
        let hex: String = self.value.whole.iter().map(|byte| format!("{byte:02x}")).collect();
        format!("{}=#{hex}", self.keyword().map_or_else(|| dotted(self.id), str::to_owned))
    }

    /// Case and runs of spaces do not count in the two usual kinds of string.
    fn canonical(&self) -> String {
        match (self.keyword(), self.text()) {
            (Some(keyword), Some(text)) if matches!(self.value.tag, UTF8_STRING | PRINTABLE_STRING) => {
                let words: Vec<_> = text.split(' ').filter(|word| !word.is_empty()).collect();
                format!("{keyword} {}", words.join(" ").to_uppercase().to_lowercase())
            }
            _ => self.format_as_hex(),
        }
    }
}

fn escape(text: &str) -> String {
    let blanks = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(blanks).len()..text.trim_end_matches(blanks).len();
    let mut escaped = String::new();
    for (at, c) in text.char_indices() {
        match c {
            '\0' => escaped.push_str("\\00"),
            c if ",=+<>#;\"\\".contains(c) || !inner.contains(&at) => escaped.extend(['\\', c]),
            c => escaped.push(c),
        }
    }
    escaped
}
