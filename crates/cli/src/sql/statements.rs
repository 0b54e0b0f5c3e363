//! Splits a script at the semicolons that are outside of quotes and comments.

pub(super) struct Script<'a> {
    /// Without the comments before them.
    pub(super) statements: Vec<&'a str>,
    /// Whether the last statement has its semicolon.
    pub(super) is_complete: bool,
}

pub(super) fn split(text: &str) -> Script<'_> {
    let (bytes, mut statements) = (text.as_bytes(), Vec::new());
    let (mut at, mut start) = (0, None);
    while at < bytes.len() {
        let rest = &bytes[at..];
        if let Some(length) = blank_length(rest) {
            at += length;
        } else if rest[0] == b';' {
            statements.extend(start.take().map(|start| text[start..at].trim_end()));
            at += 1;
        } else {
            start.get_or_insert(at);
            at += token_length(rest).unwrap_or(rest.len());
        }
    }
    statements.extend(start.map(|start| text[start..].trim_end()));
    Script { statements, is_complete: start.is_none() }
}

/// The length of a leading space or complete comment. Comments nest.
fn blank_length(text: &[u8]) -> Option<usize> {
    match text {
        [b'-', b'-', ..] => Some(text.iter().take_while(|byte| **byte != b'\n').count()),
        [b'/', b'*', ..] => {
            let (mut at, mut depth) = (2, 1);
            while depth > 0 {
                (at, depth) = match text.get(at..at + 2)? {
                    b"/*" => (at + 2, depth + 1),
                    b"*/" => (at + 2, depth - 1),
                    _ => (at + 1, depth),
                };
            }
            Some(at)
        }
        _ => text.first()?.is_ascii_whitespace().then_some(1),
    }
}

/// None for a quote or a comment that is not closed.
fn token_length(text: &[u8]) -> Option<usize> {
    let (mut at, quote, has_escapes) = match *text {
        [b'/', b'*', ..] => return None,
        [b'r' | b'R', quote @ (b'\'' | b'"'), ..] => (2, quote, false),
        [quote @ (b'\'' | b'"' | b'`'), ..] => (1, quote, quote != b'`'),
        _ => return Some(text.iter().take_while(|byte| byte.is_ascii_alphanumeric()).count().max(1)),
    };
    while *text.get(at)? != quote {
        at += 1 + usize::from(has_escapes && text[at] == b'\\');
    }
    Some(at + 1)
}
