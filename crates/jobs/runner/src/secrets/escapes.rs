//! Undoes the escaping of a text. It is not known which kinds were applied and in which order, so all are tried.

use crate::limits::{ESCAPE_LAYERS_MAX, READINGS_MAX};

/// A text with some layers of escaping undone.
pub(super) struct Reading {
    pub(super) bytes: Vec<u8>,
    /// Where each byte begins in the original, and at last the original's length. The original itself has none.
    origins: Vec<usize>,
    layers: usize,
}

/// What an escape sequence stands for.
enum Unit {
    Byte(u8),
    Char(char),
}

/// Reads the sequence with which a text begins, and returns its length too.
type Decode = fn(&[u8]) -> Option<(Unit, usize)>;

/// The kinds of escaping, each with the bytes that can begin a sequence.
const KINDS: [(&[u8], Decode); 8] = [
    (b"\\", backslash),
    (b"\\", backslash_of_bytes),
    (b"%", percent),
    (b"%+", form),
    (b"&", entity),
    (b"\"", doubled),
    (b"'", doubled),
    (b"'", shell_quote),
];

/// The text itself and its distinct readings, those with fewer layers first.
pub(super) fn readings(text: &[u8]) -> Vec<Reading> {
    let mut all = vec![Reading { bytes: text.to_vec(), origins: Vec::new(), layers: 0 }];
    let mut next = 0;
    while next < all.len() && all[next].layers < ESCAPE_LAYERS_MAX && all.len() < READINGS_MAX {
        for (starts, decode) in KINDS {
            if let Some(reading) = all[next].decoded(starts, decode)
                && all.iter().all(|known| known.bytes != reading.bytes)
            {
                all.push(reading);
            }
        }
        next += 1;
    }
    all
}

impl Reading {
    pub(super) fn origin(&self, index: usize) -> usize {
        self.origins.get(index).copied().unwrap_or(index)
    }

    /// Returns none if the text has no sequence of this kind.
    fn decoded(&self, starts: &[u8], decode: Decode) -> Option<Reading> {
        let mut result = Reading { bytes: Vec::new(), origins: Vec::new(), layers: self.layers + 1 };
        let mut copied = 0;
        for at in memchr::memchr2_iter(*starts.first()?, *starts.last()?, &self.bytes) {
            if at >= copied
                && let Some((unit, length)) = decode(&self.bytes[at..])
            {
                result.copy(self, copied, at);
                match unit {
                    Unit::Byte(byte) => result.bytes.push(byte),
                    Unit::Char(c) => result.bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
                }
                result.origins.resize(result.bytes.len(), self.origin(at));
                copied = at + length;
            }
        }
        if copied == 0 {
            return None;
        }
        result.copy(self, copied, self.bytes.len());
        result.origins.push(self.origin(self.bytes.len()));
        Some(result)
    }

    fn copy(&mut self, source: &Reading, start: usize, end: usize) {
        self.bytes.extend_from_slice(&source.bytes[start..end]);
        match source.origins.get(start..end) {
            Some(origins) => self.origins.extend_from_slice(origins),
            None => self.origins.extend(start..end),
        }
    }
}

fn number(digits: &[u8], radix: u32) -> Option<u32> {
    digits
        .iter()
        .try_fold(0, |sum: u32, digit| sum.checked_mul(radix)?.checked_add(char::from(*digit).to_digit(radix)?))
}

/// The strings of JSON, Python, Rust, Java's properties and regular expressions.
fn backslash(text: &[u8]) -> Option<(Unit, usize)> {
    let hex = |start: usize, end: usize| number(text.get(start..end)?, 16);
    let (code, length) = match *text.get(1)? {
        b'x' => (hex(2, 4)?, 4),
        b'U' => (hex(2, 10)?, 10),
        b'u' if text.starts_with(b"\\u{") => {
            let end = text.iter().take(10).position(|byte| *byte == b'}')?;
            (hex(3, end)?, end + 1)
        }
        b'u' => match hex(2, 6)? {
            high @ 0xD800..0xDC00 => (0x1_0000 + ((high - 0xD800) << 10) + hex(8, 12)?.checked_sub(0xDC00)?, 12),
            code => (code, 6),
        },
        b'b' => (0x08, 2),
        b't' => (0x09, 2),
        b'n' => (0x0A, 2),
        b'f' => (0x0C, 2),
        b'r' => (0x0D, 2),
        other => return Some((Unit::Byte(other), 2)),
    };
    Some((Unit::Char(char::from_u32(code)?), length))
}

/// In Python's `bytes` and in the text of Protobuf a number is one byte of a character.
fn backslash_of_bytes(text: &[u8]) -> Option<(Unit, usize)> {
    let code = match text.get(1)? {
        b'x' => number(text.get(2..4)?, 16),
        b'0'..=b'3' => number(text.get(1..4)?, 8),
        _ => return backslash(text),
    };
    Some((Unit::Byte(u8::try_from(code?).ok()?), 4))
}

fn percent(text: &[u8]) -> Option<(Unit, usize)> {
    Some((Unit::Byte(u8::try_from(number(text.get(1..3)?, 16)?).ok()?), 3))
}

fn form(text: &[u8]) -> Option<(Unit, usize)> {
    if text.starts_with(b"+") { Some((Unit::Byte(b' '), 1)) } else { percent(text) }
}

/// XML and HTML.
fn entity(text: &[u8]) -> Option<(Unit, usize)> {
    let end = text.iter().take(10).position(|byte| *byte == b';')?;
    let c = match &text[1..end] {
        b"amp" => '&',
        b"lt" => '<',
        b"gt" => '>',
        b"quot" => '"',
        b"apos" => '\'',
        [b'#', b'x', digits @ ..] => char::from_u32(number(digits, 16)?)?,
        [b'#', digits @ ..] => char::from_u32(number(digits, 10)?)?,
        _ => return None,
    };
    Some((Unit::Char(c), end + 1))
}

/// The quotes of CSV, SQL and YAML.
fn doubled(text: &[u8]) -> Option<(Unit, usize)> {
    match text {
        [first, second, ..] if first == second => Some((Unit::Byte(*first), 2)),
        _ => None,
    }
}

fn shell_quote(text: &[u8]) -> Option<(Unit, usize)> {
    let found = ["'\"'\"'", "'\\''"].into_iter().find(|quote| text.starts_with(quote.as_bytes()))?;
    Some((Unit::Byte(b'\''), found.len()))
}
