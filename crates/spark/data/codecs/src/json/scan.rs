//! Finds and checks the values in a text of strict JSON, without a tape. Each function takes the position of a value and
//! returns the position after it. `None` means that the text is left to the general parsers, not that it is malformed.

use super::tape::Token;

/// More deeply nested values are refused.
pub(super) const DEPTH_MAX: usize = 64;

/// An integer of so many digits fits into an `i64`.
const DIGITS_MAX: usize = 18;

/// A word with this byte in every place.
const fn repeated(byte: u8) -> u64 {
    u64::from_le_bytes([byte; 8])
}

/// The eight bytes from a position on, with zeros after the end.
#[inline(always)]
fn word(bytes: &[u8], at: usize) -> u64 {
    match (bytes.get(at..).and_then(<[u8]>::first_chunk), bytes.last_chunk()) {
        (Some(next), _) => u64::from_le_bytes(*next),
        (None, Some(last)) => u64::from_le_bytes(*last).unbounded_shr(8 * (at + 8 - bytes.len()) as u32),
        (None, None) => short_word(bytes, at),
    }
}

#[cold]
fn short_word(bytes: &[u8], at: usize) -> u64 {
    bytes.iter().skip(at).rfold(0, |high, byte| high << 8 | u64::from(*byte))
}

/// The place of the first byte whose highest bit is set; 8 if there is none.
#[inline(always)]
fn first_marked(word: u64) -> usize {
    (word & repeated(0x80)).trailing_zeros() as usize / 8
}

#[inline(always)]
pub(super) fn spaces(text: &str, mut at: usize) -> usize {
    while text.as_bytes().get(at).is_some_and(|byte| *byte <= b' ' && matches!(byte, b' ' | b'\t' | b'\n' | b'\r')) {
        at += 1;
    }
    at
}

/// Whether only whitespace follows.
#[inline]
pub(super) fn is_end(text: &str, at: usize) -> bool {
    spaces(text, at) == text.len()
}

/// The position of the next quote, backslash or control character, or the end.
#[inline(always)]
fn plain_end(bytes: &[u8], mut at: usize) -> usize {
    loop {
        let word = word(bytes, at);
        // A borrow can only mark bytes after the first one that is marked.
        let below = |word: u64, limit: u8| word.wrapping_sub(repeated(limit)) & !word;
        let plain =
            first_marked(below(word ^ repeated(b'"'), 1) | below(word ^ repeated(b'\\'), 1) | below(word, b' '));
        if plain < 8 {
            return at + plain;
        }
        at += 8;
        // Without an early exit the test is vectorized.
        let is_special = |found, byte: &u8| found | (*byte == b'"') | (*byte == b'\\') | (*byte < b' ');
        while let Some(chunk) = bytes[at..].first_chunk::<16>()
            && !chunk.iter().fold(false, is_special)
        {
            at += 16;
        }
    }
}

/// A string without escapes.
#[inline(always)]
fn plain_string(text: &str, at: usize) -> Option<(&str, usize)> {
    let end = plain_end(text.as_bytes(), at + 1);
    (*text.as_bytes().get(end)? == b'"').then_some((text.get(at + 1..end)?, end + 1))
}

/// Any string but one with half a surrogate pair, which the options decide on.
#[inline(always)]
fn string(text: &str, at: usize) -> Option<usize> {
    let end = plain_end(text.as_bytes(), at + 1);
    if *text.as_bytes().get(end)? == b'"' { Some(end + 1) } else { escaped_rest(text.as_bytes(), end) }
}

fn escaped_rest(bytes: &[u8], mut at: usize) -> Option<usize> {
    let unit = |at: usize| match bytes.get(at..at + 6)? {
        [b'\\', b'u', digits @ ..] => {
            digits.iter().try_fold(0, |high, it| Some(high << 4 | char::from(*it).to_digit(16)?))
        }
        _ => None,
    };
    loop {
        at += match bytes.get(at..)? {
            [b'"', ..] => return Some(at + 1),
            [b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', ..] => 2,
            _ => match unit(at)? {
                0xd800..0xdc00 if (0xdc00..0xe000).contains(&unit(at + 6)?) => 12,
                0xd800..0xe000 => return None,
                _ => 6,
            },
        };
        at = plain_end(bytes, at);
    }
}

/// The value of the digits at a position, which wraps, and their end.
#[inline(always)]
fn digits(bytes: &[u8], mut at: usize) -> (u64, usize) {
    const POWERS: [u64; 9] = [1, 10, 100, 1_000, 10_000, 100_000, 1_000_000, 10_000_000, 100_000_000];
    let mut value = 0u64;
    loop {
        let ones = word(bytes, at) ^ repeated(b'0');
        let count = first_marked(ones.wrapping_add(repeated(0x80 - 10)) | ones);
        // Each step joins neighbours: to numbers of two, four and eight digits.
        let ones = ones.unbounded_shl(64 - 8 * count as u32);
        let twos = (ones.wrapping_mul(10 << 8 | 1) >> 8) & 0x00ff_00ff_00ff_00ff;
        let fours = (twos.wrapping_mul(100 << 16 | 1) >> 16) & 0x0000_ffff_0000_ffff;
        value = value.wrapping_mul(POWERS[count]).wrapping_add(fours.wrapping_mul(10_000 << 32 | 1) >> 32);
        at += count;
        if count < 8 {
            return (value, at);
        }
    }
}

#[inline(always)]
fn number(text: &str, at: usize) -> Option<(Token<'_>, usize)> {
    let bytes = text.as_bytes();
    let is_negative = *bytes.get(at)? == b'-';
    let first = at + usize::from(is_negative);
    let (value, end) = digits(bytes, first);
    if end == first || ((bytes[first] == b'0') & (end > first + 1)) {
        return None;
    }
    if end - first > DIGITS_MAX || bytes.get(end).is_some_and(|byte| matches!(byte, b'.' | b'e' | b'E')) {
        let end = fraction_and_exponent(bytes, end)?;
        let number = text.get(at..end)?;
        return Some((number.parse().map_or(Token::Number(number), Token::Int), end));
    }
    let value = value.cast_signed();
    Some((Token::Int(if is_negative { -value } else { value }), end))
}

fn fraction_and_exponent(bytes: &[u8], mut at: usize) -> Option<usize> {
    let some_digits = |from: usize| Some(digits(bytes, from).1).filter(|end| *end > from);
    if bytes.get(at) == Some(&b'.') {
        at = some_digits(at + 1)?;
    }
    match bytes.get(at..)? {
        [b'e' | b'E', b'+' | b'-', ..] => some_digits(at + 2),
        [b'e' | b'E', ..] => some_digits(at + 1),
        _ => Some(at),
    }
}

/// A scalar without escapes, as the lenient parser has it. The caller checks what follows.
#[inline(always)]
pub(super) fn scalar(text: &str, at: usize) -> Option<(Token<'_>, usize)> {
    match text.as_bytes().get(at..)? {
        [b'"', ..] => plain_string(text, at).map(|(content, end)| (Token::Text(content), end)),
        [..=b'9', ..] => number(text, at),
        rest if rest.starts_with(b"null") => Some((Token::Null, at + 4)),
        rest if rest.starts_with(b"true") => Some((Token::Bool(true), at + 4)),
        rest if rest.starts_with(b"false") => Some((Token::Bool(false), at + 5)),
        _ => None,
    }
}

/// A key without escapes, and the position of its value.
#[inline(always)]
pub(super) fn key(text: &str, at: usize) -> Option<(&str, usize)> {
    let (name, end) = text.as_bytes().get(at).filter(|byte| **byte == b'"').and_then(|_| plain_string(text, at))?;
    let colon = spaces(text, end);
    (*text.as_bytes().get(colon)? == b':').then(|| (name, spaces(text, colon + 1)))
}

/// An object or an array. `value` gets the key, if there is one, and the position of each value in it, and returns its end.
#[inline(always)]
pub(super) fn container<'t>(
    text: &'t str,
    at: usize,
    mut value: impl FnMut(Option<&'t str>, usize) -> Option<usize>,
) -> Option<usize> {
    let bytes = text.as_bytes();
    let close = if *bytes.get(at)? == b'{' { b'}' } else { b']' };
    let mut at = spaces(text, at + 1);
    if *bytes.get(at)? == close {
        return Some(at + 1);
    }
    loop {
        let (name, start) = if close == b'}' { key(text, at).map(|(name, at)| (Some(name), at))? } else { (None, at) };
        at = spaces(text, value(name, start)?);
        match *bytes.get(at)? {
            b',' => at = spaces(text, at + 1),
            byte => return (byte == close).then_some(at + 1),
        }
    }
}

/// Any value that lies within `depth` containers.
#[inline(always)]
pub(super) fn skip(text: &str, at: usize, depth: usize) -> Option<usize> {
    match text.as_bytes().get(at)? {
        b'"' => string(text, at),
        b'{' | b'[' => skip_container(text, at, depth),
        _ => scalar(text, at).map(|(_, end)| end),
    }
}

fn skip_container(text: &str, at: usize, depth: usize) -> Option<usize> {
    if depth >= DEPTH_MAX { None } else { container(text, at, |_, at| skip(text, at, depth + 1)) }
}
