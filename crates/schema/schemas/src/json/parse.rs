//! A strict RFC 8259 parser.

use super::{Json, JsonError, Members};
use crate::limits::recurse;

pub(super) struct Parser<'a> {
    text: &'a str,
    offset: usize,
    depth_left: usize,
}

type Parsed<T> = Result<T, (usize, String)>;

impl<'a> Parser<'a> {
    pub(super) fn new(text: &'a str, depth_max: usize) -> Self {
        Parser { text, offset: 0, depth_left: depth_max }
    }

    pub(super) fn document(mut self) -> Result<Json, JsonError> {
        let parsed = self.value().and_then(|value| {
            self.skip_space();
            if self.offset == self.text.len() { Ok(value) } else { Err(self.unexpected("the end of the text")) }
        });
        parsed.map_err(|(offset, reason)| {
            let before = &self.text.as_bytes()[..offset.min(self.text.len())];
            let line_start = before.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
            let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
            let column = String::from_utf8_lossy(&before[line_start..]).chars().count() + 1;
            JsonError { reason, line, column }
        })
    }

    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.offset).copied()
    }

    fn skip_space(&mut self) {
        while matches!(self.peek(), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.offset += 1;
        }
    }

    fn unexpected(&self, expected: &str) -> (usize, String) {
        let found = match self.text.get(self.offset..).and_then(|rest| rest.chars().next()) {
            Some(found) => format!("unexpected character {found:?}"),
            None => "unexpected end of input".to_owned(),
        };
        (self.offset, format!("{found}, expected {expected}"))
    }

    fn value(&mut self) -> Parsed<Json> {
        self.skip_space();
        match self.peek() {
            Some(b'{') => self.nested(Self::object),
            Some(b'[') => self.nested(Self::array),
            Some(b'"') => self.string().map(Json::String),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ => {
                for (literal, value) in [("true", Json::Bool(true)), ("false", Json::Bool(false)), ("null", Json::Null)]
                {
                    let rest = &self.text.as_bytes()[self.offset..];
                    let ends = rest.get(literal.len()).is_none_or(|byte| !byte.is_ascii_alphanumeric());
                    if rest.starts_with(literal.as_bytes()) && ends {
                        self.offset += literal.len();
                        return Ok(value);
                    }
                }
                Err(self.unexpected("a value"))
            }
        }
    }

    fn nested(&mut self, inner: fn(&mut Self) -> Parsed<Json>) -> Parsed<Json> {
        if self.depth_left == 0 {
            return Err((self.offset, "nested too deeply".to_owned()));
        }
        self.depth_left -= 1;
        self.offset += 1;
        let parsed = recurse(|| inner(self));
        self.depth_left += 1;
        parsed
    }

    fn object(&mut self) -> Parsed<Json> {
        let mut members = Members::new();
        self.skip_space();
        if self.peek() == Some(b'}') {
            self.offset += 1;
            return Ok(Json::Object(members));
        }

        loop {
            self.skip_space();
            if self.peek() != Some(b'"') {
                return Err(self.unexpected("the name of a member in double quotes"));
            }
            let name = self.string()?;
            self.skip_space();
            if self.peek() != Some(b':') {
                return Err(self.unexpected("a colon"));
            }
            self.offset += 1;
            let value = self.value()?;
            members.insert(name, value);
            if self.take_separator(b'}')? {
                return Ok(Json::Object(members));
            }
        }
    }

    fn array(&mut self) -> Parsed<Json> {
        let mut elements = Vec::new();
        self.skip_space();
        if self.peek() == Some(b']') {
            self.offset += 1;
            return Ok(Json::Array(elements));
        }
        loop {
            elements.push(self.value()?);
            if self.take_separator(b']')? {
                return Ok(Json::Array(elements));
            }
        }
    }

    /// Consumes the comma or closing bracket after a member or element. Returns whether it was the bracket.
    fn take_separator(&mut self, end: u8) -> Parsed<bool> {
        self.skip_space();
        match self.peek() {
            Some(b',') => {
                self.offset += 1;
                Ok(false)
            }
            Some(byte) if byte == end => {
                self.offset += 1;
                Ok(true)
            }
            _ => Err(self.unexpected(&format!("a comma or {:?}", char::from(end)))),
        }
    }

    fn number(&mut self) -> Parsed<Json> {
        let start = self.offset;
        if self.peek() == Some(b'-') {
            self.offset += 1;
        }

        let leading_zero = self.peek() == Some(b'0');
        let digits = self.digits()?;
        if leading_zero && digits > 1 {
            return Err((start, "a number with a leading zero".to_owned()));
        }

        if self.peek() == Some(b'.') {
            self.offset += 1;
            self.digits()?;
        }
        if matches!(self.peek(), Some(b'e' | b'E')) {
            self.offset += 1;
            if matches!(self.peek(), Some(b'+' | b'-')) {
                self.offset += 1;
            }
            self.digits()?;
        }

        Ok(Json::Number(self.text[start..self.offset].into()))
    }

    fn digits(&mut self) -> Parsed<usize> {
        let start = self.offset;
        while matches!(self.peek(), Some(b'0'..=b'9')) {
            self.offset += 1;
        }
        if self.offset == start { Err(self.unexpected("a digit")) } else { Ok(self.offset - start) }
    }

    fn string(&mut self) -> Parsed<String> {
        self.offset += 1;
        let mut text = String::new();
        loop {
            let start = self.offset;
            while !matches!(self.peek(), None | Some(b'"' | b'\\' | 0..0x20)) {
                self.offset += 1;
            }
            text.push_str(&self.text[start..self.offset]);
            match self.peek() {
                Some(b'"') => {
                    self.offset += 1;
                    return Ok(text);
                }
                Some(b'\\') => text.push(self.escape()?),
                Some(_) => return Err((self.offset, "a control character in a string".to_owned())),
                None => return Err((self.offset, "unexpected end of input in a string".to_owned())),
            }
        }
    }

    fn escape(&mut self) -> Parsed<char> {
        let start = self.offset;
        let letter = self.text.as_bytes().get(self.offset + 1).copied();
        self.offset += 2;
        Ok(match letter {
            Some(byte @ (b'"' | b'\\' | b'/')) => char::from(byte),
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'u') => {
                let first = self.hex(start)?;
                if !(0xD800..0xDC00).contains(&first) {
                    return char::from_u32(first).ok_or_else(|| lone_surrogate(start));
                }
                if !self.text[self.offset..].starts_with("\\u") {
                    return Err(lone_surrogate(start));
                }
                self.offset += 2;
                let second = self.hex(start)?;
                if !(0xDC00..0xE000).contains(&second) {
                    return Err(lone_surrogate(start));
                }
                let code = 0x10000 + ((first - 0xD800) << 10) + (second - 0xDC00);
                return char::from_u32(code).ok_or_else(|| lone_surrogate(start));
            }
            _ => return Err((start, "an unknown escape in a string".to_owned())),
        })
    }

    fn hex(&mut self, start: usize) -> Parsed<u32> {
        let digits = self.text.as_bytes().get(self.offset..self.offset + 4);
        let digits = digits.filter(|digits| digits.iter().all(u8::is_ascii_hexdigit));
        let code = digits.and_then(|digits| u32::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok());
        self.offset += 4;
        code.ok_or_else(|| (start, "\\u without four hexadecimal digits".to_owned()))
    }
}

fn lone_surrogate(offset: usize) -> (usize, String) {
    (offset, "half of a surrogate pair in a string".to_owned())
}
