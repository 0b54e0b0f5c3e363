//! Scans the plain markup that most records have: ASCII names, attributes in double quotes, and texts that need no
//! decoding. Any other record, and any malformed one, is left to the general parser.

use std::ops::Range;

use andiron_values::limits::XML_DEPTH_MAX;

/// An element with more attributes is not plain, since the check for duplicates compares all pairs.
const ATTRIBUTES_MAX: usize = 32;

/// A part of an element, with the places of its name and value.
pub(crate) enum Token {
    Start(Range<usize>),
    Attribute(Range<usize>, Range<usize>),
    Text(Range<usize>),
    End,
}

/// Visits the element that `bytes` begin with, and returns its length if all of it is there and plain.
#[inline]
pub(crate) fn scan(bytes: &[u8], mut visit: impl FnMut(Token)) -> Option<usize> {
    let until =
        |from: usize, ends: fn(u8) -> bool| Some(from..from + bytes.get(from..)?.iter().position(|b| ends(*b))?);
    let name = |from: usize| {
        let name = until(from, |b| !(b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.' | b':')))?;
        (!name.is_empty() && !matches!(bytes[from], b'0'..=b'9' | b'-' | b'.')).then_some(name)
    };
    let after = |at: usize, expected: &[u8]| bytes.get(at..)?.starts_with(expected).then_some(at + expected.len());

    // The names of the open elements and, within a start tag, of its attributes.
    let (mut names, mut at) = (Vec::<&[u8]>::new(), 0);
    loop {
        at = after(at, b"<")?;
        if let Some(from) = after(at, b"/") {
            at = after(after(from, names.pop()?)?, b">")?;
            visit(Token::End);
        } else {
            let element = name(at).filter(|_| names.len() < XML_DEPTH_MAX)?;
            at = element.end;
            names.push(&bytes[element.clone()]);
            visit(Token::Start(element));

            let depth = names.len();
            while let Some(key) = after(at, b" ").and_then(name) {
                let value = until(after(key.end, b"=\"")?, |b| b < b' ' || matches!(b, b'"' | b'<' | b'&'))?;
                if names.len() - depth == ATTRIBUTES_MAX || names[depth..].contains(&&bytes[key.clone()]) {
                    return None;
                }
                at = after(value.end, b"\"")?;
                names.push(&bytes[key.clone()]);
                visit(Token::Attribute(key, value));
            }
            names.truncate(depth);

            at = after(at, b" ").unwrap_or(at);
            if let Some(next) = after(at, b"/") {
                at = next;
                names.pop();
                visit(Token::End);
            }
            at = after(at, b">")?;
        }
        if names.is_empty() {
            return Some(at);
        }

        let text = until(at, |b| matches!(b, b'<' | b'&') || (b < b' ' && !matches!(b, b'\n' | b'\t')))?;
        at = text.end;
        if !text.is_empty() {
            visit(Token::Text(text));
        }
    }
}
