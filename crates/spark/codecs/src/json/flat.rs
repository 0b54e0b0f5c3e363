//! The parser for the most common rows: objects of scalars without escapes, whose keys repeat from row to row. It compares
//! the text between two values with that of the previous row, and parses only the values. Other rows are left to the
//! general parsers.

use super::tape::Token;

/// The parser gives up on a batch when it has had so many more misses than rows that it parsed. A miss is a refused row
/// or a key that the previous row had elsewhere.
const MISSES_MAX: isize = 64;

/// Objects with more keys are refused.
const KEYS_MAX: usize = 4096;

/// An integer of so many digits fits into an `i64`.
const DIGITS_MAX: usize = 18;

/// The text before a value, such as `, "name": `, and the field of that key.
struct Key {
    text: Box<str>,
    field: Option<usize>,
}

pub(super) struct FlatParser<'a> {
    keys: Vec<Key>,
    values: Vec<Token<'a>>,
    misses: isize,
}

impl<'a> FlatParser<'a> {
    pub(super) fn new(fields: usize) -> Self {
        Self { keys: Vec::new(), values: vec![Token::Null; fields], misses: 0 }
    }

    /// The value of each field; null if the object lacks it.
    #[inline]
    pub(super) fn parse(&mut self, row: &'a [u8], field_of: impl Fn(&str) -> Option<usize>) -> Option<&[Token<'a>]> {
        if self.misses >= MISSES_MAX {
            return None;
        }
        let parsed = self.object(row, field_of);
        self.misses += if parsed.is_some() { -1 } else { 1 };
        parsed.map(|()| &self.values[..])
    }

    fn object(&mut self, row: &'a [u8], field_of: impl Fn(&str) -> Option<usize>) -> Option<()> {
        let row = row.trim_ascii_end();
        // Without an early exit the loop is vectorized.
        if row.iter().fold(false, |found, byte| found | (*byte < b' ') | (*byte == b'\\')) {
            return None;
        }
        let mut rest = std::str::from_utf8(row).ok()?.strip_suffix('}')?.trim_ascii_end();
        self.values.fill(Token::Null);

        for position in 0..KEYS_MAX {
            if self.keys.get(position).is_none_or(|key| !rest.starts_with(&*key.text)) {
                let (text, name) = key(rest, if position == 0 { '{' } else { ',' })?;
                let key = Key { text: text.into(), field: field_of(name) };
                match self.keys.get_mut(position) {
                    Some(known) => (*known, self.misses) = (key, self.misses + 1),
                    None => self.keys.push(key),
                }
            }

            let key = &self.keys[position];
            let (value, after) = scalar(&rest[key.text.len()..])?;
            if let Some(field) = key.field {
                self.values[field] = value;
            }
            if after.is_empty() {
                return Some(());
            }
            rest = after;
        }
        None
    }
}

/// The text up to the next value, and the key in it.
fn key(text: &str, separator: char) -> Option<(&str, &str)> {
    let quoted = text.trim_ascii_start().strip_prefix(separator)?.trim_ascii_start();
    let (name, rest) = quoted.strip_prefix('"')?.split_once('"')?;
    let value = rest.trim_ascii_start().strip_prefix(':')?.trim_ascii_start();
    Some((&text[..text.len() - value.len()], name))
}

/// The value at the start of a text, and the rest.
#[inline]
fn scalar(text: &str) -> Option<(Token<'_>, &str)> {
    match text.as_bytes() {
        [b'"', content @ ..] => {
            let end = 1 + memchr::memchr(b'"', content)?;
            Some((Token::Text(&text[1..end]), &text[end + 1..]))
        }
        [b'n', ..] => Some((Token::Null, text.strip_prefix("null")?)),
        [b't', ..] => Some((Token::Bool(true), text.strip_prefix("true")?)),
        [b'f', ..] => Some((Token::Bool(false), text.strip_prefix("false")?)),
        _ => number(text),
    }
}

/// Ends before an exponent, which is then no valid rest.
#[inline]
fn number(text: &str) -> Option<(Token<'_>, &str)> {
    let (bytes, is_negative) = (text.as_bytes(), text.starts_with('-'));
    let start = usize::from(is_negative);
    let (mut end, mut value) = (start, 0i64);
    while let Some(digit @ b'0'..=b'9') = bytes.get(end) {
        value = value.wrapping_mul(10).wrapping_add(i64::from(digit - b'0'));
        end += 1;
    }
    if !(1..=DIGITS_MAX).contains(&(end - start)) || (bytes[start] == b'0' && end > start + 1) {
        return None;
    }

    match &bytes[end..] {
        [b'.', b'0'..=b'9', more @ ..] => {
            let (number, rest) = text.split_at(end + 2 + more.iter().take_while(|byte| byte.is_ascii_digit()).count());
            Some((Token::Float(number.parse().ok()?), rest))
        }
        _ => Some((Token::Int(if is_negative { -value } else { value }), &text[end..])),
    }
}

#[cfg(test)]
mod tests {
    use andiron_values::seeded::{Random, seeds};

    use super::super::strict::StrictParser;
    use super::super::tape::{TapeNode as _, Token};
    use super::FlatParser;

    const FIELDS: [&str; 3] = ["a", "ab", "é"];
    const VALUES: &str = r#"0 -0 7 -12 007 1.5 -0.0 0.1000000000000000055 1. 1e3 999999999999999999 9223372036854775808
        null true false "" "x" "é},:" "a\"b" [1] {"a":2} NaN"#;

    /// An object, sometimes with one byte changed.
    fn random_row(random: &mut Random) -> Vec<u8> {
        let values: Vec<&str> = VALUES.split_whitespace().collect();
        let entries = (0..random.below(4)).map(|position| {
            let name = FIELDS.get(if random.one_in(4) { random.below(4) } else { position }).unwrap_or(&"other");
            let space = if random.one_in(8) { " " } else { "" };
            format!("{space}\"{name}\"{space}:{space}{}{space}", values[random.below(values.len())])
        });
        let mut row = format!("{{{}}}", entries.collect::<Vec<_>>().join(",")).into_bytes();
        if random.one_in(3) {
            let (at, bytes) = (random.below(row.len()), b"{}\",: .-0e\t\xff");
            row[at] = bytes[random.below(bytes.len())];
        }
        row
    }

    #[test]
    fn a_row_is_refused_or_has_the_values_of_the_strict_parser() {
        let field_of = |name: &str| FIELDS.iter().position(|field| *field == name);
        for seed in seeds(50) {
            let mut random = Random(seed);
            let rows: Vec<_> = (0..1000).map(|_| random_row(&mut random)).collect();
            let (mut flat, mut strict, mut parsed) = (FlatParser::new(FIELDS.len()), StrictParser::new(), 0);

            for row in &rows {
                flat.misses = 0;
                let Some(values) = flat.parse(row, field_of) else { continue };
                let expected = strict.parse(row, |tape| {
                    let value = |name| tape[1..].chunks(2).rfind(|entry| entry[0].token() == Token::Text(name));
                    format!("{:?}", FIELDS.map(|name| value(name).map_or(Token::Null, |entry| entry[1].token())))
                });
                assert_eq!(Some(format!("{values:?}")), expected, "{}", row.escape_ascii());
                parsed += 1;
            }
            assert!(parsed > 100, "only {parsed} rows were parsed");
        }
    }
}
