//! Splits SQL text into tokens. Comments, among them hints, are dropped.

use std::borrow::Cow;

use super::Dialect;
use crate::PlanError;
use crate::limits::SQL_BYTES_MAX;

/// The symbols of several characters, the longest first. `>>` is two tokens, since it may close two types.
const SYMBOLS: [&str; 14] = ["<=>", "<=", ">=", "<>", "!=", "==", "!<", "!>", "<<", "||", "|>", "::", "->", "=>"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A keyword or a name.
    Word,
    /// A word that is not a keyword in this place.
    Name,
    /// A name in backticks.
    Quoted,
    String,
    /// With its exponent and suffix, and without a sign.
    Number,
    /// An operator, or any other character, such as a quote that is never closed.
    Symbol,
    End,
}

#[derive(Debug, Clone)]
pub(crate) struct Token<'a> {
    pub(crate) kind: Kind,
    /// Without quotes and escapes.
    pub(crate) text: Cow<'a, str>,
    /// Byte offsets in the text.
    pub(crate) start: usize,
    pub(crate) end: usize,
    /// For `(`, the distance in tokens to its `)`, or 0 without one. For `?`, the number of earlier ones.
    pub(crate) link: usize,
}

impl Token<'_> {
    /// Whether it is this keyword or symbol.
    pub(crate) fn is(&self, expected: &str) -> bool {
        matches!(self.kind, Kind::Word | Kind::Symbol) && self.text.eq_ignore_ascii_case(expected)
    }

    pub(crate) fn is_name(&self) -> bool {
        matches!(self.kind, Kind::Word | Kind::Name | Kind::Quoted)
    }

    /// Whether it is spelled like one of the words, even where it is taken for a name.
    pub(crate) fn is_spelled(&self, words: &[&str]) -> bool {
        matches!(self.kind, Kind::Word | Kind::Name) && words.iter().any(|word| self.text.eq_ignore_ascii_case(word))
    }
}

/// The tokens of the text. The last one is [`Kind::End`].
pub(crate) fn tokens(text: &str, dialect: Dialect) -> Result<Vec<Token<'_>>, PlanError> {
    if text.len() > SQL_BYTES_MAX {
        return Err(PlanError::unsupported(format!("SQL text of more than {SQL_BYTES_MAX} bytes")));
    }

    let (mut tokens, mut end, mut markers) = (Vec::new(), 0, 0);
    loop {
        let start = next_start(text, end)?;
        let (kind, length, value) = token(&text[start..], dialect);
        end = start + length;
        let mut token = Token { kind, text: value, start, end, link: 0 };
        if token.is("?") {
            (token.link, markers) = (markers, markers + 1);
        }
        tokens.push(token);
        if kind == Kind::End {
            return Ok(tokens);
        }
    }
}

/// Skips white space and comments.
fn next_start(text: &str, from: usize) -> Result<usize, PlanError> {
    let mut rest = &text[from..];
    loop {
        rest = rest.trim_start_matches(|c: char| c.is_whitespace() || c == '\u{feff}');
        if rest.starts_with("--") {
            // A backslash at the end of the line continues the comment.
            let is_end = |(at, end): &(usize, &str)| *end == "\r" || !rest[..*at].ends_with('\\');
            rest = rest.match_indices(['\n', '\r']).find(is_end).map_or("", |(at, _)| &rest[at..]);
        } else if rest.starts_with("/*") {
            let message = "Found an unclosed bracketed comment. Please, append */ at the end of the comment.";
            let unclosed =
                || PlanError::parse("UNCLOSED_BRACKETED_COMMENT", "42601", message, text, text.len() - rest.len());
            rest = &rest[comment_length(rest.as_bytes()).ok_or_else(unclosed)?..];
        } else {
            return Ok(text.len() - rest.len());
        }
    }
}

/// Comments nest, but a hint within one does not.
fn comment_length(bytes: &[u8]) -> Option<usize> {
    let (mut at, mut depth) = (0, 0_usize);
    while at < bytes.len() {
        match bytes[at..] {
            [b'/', b'*', b'+', ..] if depth > 0 => at += 1,
            [b'/', b'*', ..] => (at, depth) = (at + 2, depth + 1),
            [b'*', b'/', ..] if depth == 1 => return Some(at + 2),
            [b'*', b'/', ..] => (at, depth) = (at + 2, depth - 1),
            _ => at += 1,
        }
    }
    None
}

/// The kind, length and value of the token at the start of the text.
fn token(text: &str, dialect: Dialect) -> (Kind, usize, Cow<'_, str>) {
    let plain = |kind, length| (kind, length, Cow::Borrowed(&text[..length]));
    let Some(first) = text.chars().next() else { return plain(Kind::End, 0) };
    if let [b'r' | b'R', quote @ (b'\'' | b'"'), ..] = text.as_bytes()
        && let Some(length) = text[2..].find(char::from(*quote))
    {
        return (Kind::String, length + 3, Cow::Borrowed(&text[2..2 + length]));
    }

    if matches!(first, '\'' | '"' | '`') {
        let is_name = first == '`' || first == '"' && dialect.double_quoted_names;
        let Some(length) = quoted_length(text.as_bytes(), !is_name) else { return plain(Kind::Symbol, 1) };
        let (quote, content) = (&text[..1], &text[1..length - 1]);
        return if is_name {
            (Kind::Quoted, length, content.replace(&quote.repeat(2), quote).into())
        } else {
            (Kind::String, length, unescaped(content, first))
        };
    }

    // The longer reading counts: `1e3` and `7L` are numbers, `7d_avg` is a name.
    let word = text.find(|c| !is_word_part(c)).unwrap_or(text.len());
    match number_length(text) {
        Some(number) if number >= word => plain(Kind::Number, number),
        _ if word > 0 => plain(Kind::Word, word),
        _ => plain(
            Kind::Symbol,
            SYMBOLS.iter().find(|it| text.starts_with(**it)).map_or(first.len_utf8(), |it| it.len()),
        ),
    }
}

fn is_word_part(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// The length with both quotes. A doubled quote is part of the content.
fn quoted_length(bytes: &[u8], has_escapes: bool) -> Option<usize> {
    let (quote, mut at) = (bytes[0], 1);
    loop {
        match *bytes.get(at)? {
            b'\\' if has_escapes => at += 2,
            byte if byte != quote => at += 1,
            _ if bytes.get(at + 1) == Some(&quote) => at += 2,
            _ => return Some(at + 1),
        }
    }
}

fn number_length(text: &str) -> Option<usize> {
    let bytes = text.as_bytes();
    let digits_end = |from: usize| from + bytes[from..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    let integer = digits_end(0);
    let mut end = if bytes.get(integer) == Some(&b'.') { digits_end(integer + 1) } else { integer };
    if integer == 0 && end <= 1 {
        return None;
    }

    if let [b'e' | b'E', after @ ..] = &bytes[end..] {
        let digits = end + 1 + usize::from(matches!(after, [b'+' | b'-', ..]));
        end = Some(digits_end(digits)).filter(|exponent| *exponent > digits).unwrap_or(end);
    }
    end += match &bytes[end..] {
        [b'b' | b'B', b'd' | b'D', ..] => 2,
        [b'd' | b'D' | b'f' | b'F', ..] => 1,
        [b'l' | b'L' | b's' | b'S' | b'y' | b'Y', ..] if end == integer => 1,
        _ => 0,
    };
    // In `t.2024_sales`, the dot is not part of a number.
    if text[end..].starts_with(is_word_part) { Some(integer).filter(|length| *length > 0) } else { Some(end) }
}

fn unescaped(mut text: &str, quote: char) -> Cow<'_, str> {
    if !text.contains(['\\', quote]) {
        return Cow::Borrowed(text);
    }

    // Collect UTF-16 units, because two escapes can form a surrogate pair.
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    while let Some((before, rest)) = text.split_once(['\\', quote]) {
        units.extend(before.encode_utf16());
        let first = rest.chars().next().unwrap_or('\\');

        let number =
            |from: usize, to: usize, radix: u32| Some((u32::from_str_radix(rest.get(from..to)?, radix).ok()?, to));
        let (code, length) = match first {
            'u' => number(1, 5, 16),
            'U' => number(1, 9, 16),
            '0' => number(0, 3, 8).or(Some((0, 1))),
            '1' => number(0, 3, 8),
            'b' => Some((8, 1)),
            't' => Some((9, 1)),
            'n' => Some((10, 1)),
            'r' => Some((13, 1)),
            'Z' => Some((26, 1)),
            // These keep their backslash for LIKE.
            '%' | '_' => Some(('\\'.into(), 0)),
            _ => None,
        }
        .unwrap_or((first.into(), first.len_utf8()));

        match char::from_u32(code) {
            Some(c) => units.extend_from_slice(c.encode_utf16(&mut [0; 2])),
            None => units.push(code as u16),
        }
        text = rest.get(length..).unwrap_or("");
    }
    Cow::Owned(String::from_utf16_lossy(&units) + text)
}
