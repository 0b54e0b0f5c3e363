//! Finds the paths in Rust source, such as `crate::a::B`, without parsing it.

use std::iter::Peekable;

/// Returns the segments of every path outside comments and literals. A single identifier is a path too. `a::{b, c}`
/// gives two paths, and `a::b as c` gives `a`, `b`, `c`.
pub fn paths(text: &str) -> Vec<Vec<&str>> {
    let mut tokens = tokens(text).into_iter().peekable();
    let mut found = Vec::new();
    while tokens.peek().is_some() {
        read_path(&mut tokens, Vec::new(), &mut found);
    }
    found
}

/// Reads the rest of a path, or skips a token that is no identifier.
fn read_path<'a>(
    tokens: &mut Peekable<impl Iterator<Item = &'a str>>,
    mut path: Vec<&'a str>,
    found: &mut Vec<Vec<&'a str>>,
) {
    while let Some(token) = tokens.next() {
        if token == "{" && !path.is_empty() {
            while tokens.peek().is_some_and(|token| *token != "}") {
                read_path(tokens, path.clone(), found);
                tokens.next_if_eq(&",");
            }
            tokens.next();
            return;
        }
        if !token.starts_with(is_word) {
            break;
        }

        path.push(token);
        if tokens.next_if(|token| matches!(*token, "::" | "as")).is_none() {
            break;
        }
    }
    found.extend((!path.is_empty()).then_some(path));
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Splits source into words, `::`, literals and single characters. Drops white space and comments.
fn tokens(text: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let (token, after) = rest.split_at(token_len(rest).unwrap_or(rest.len()));
        if !token.starts_with("//") && !token.starts_with("/*") {
            tokens.push(token);
        }
        rest = after.trim_start();
    }
    tokens
}

/// The length in bytes of the first token; none if it reaches to the end.
fn token_len(text: &str) -> Option<usize> {
    let through = |from: usize, end: &str| Some(from + text.get(from..)?.find(end)? + end.len());

    if let Some(raw) = text.strip_prefix("br").or_else(|| text.strip_prefix('r')) {
        let (hashes, quoted) = raw.split_at(raw.find(|c| c != '#')?);
        if quoted.starts_with('"') {
            return through(text.len() - quoted.len() + 1, &format!("\"{hashes}"));
        }
    }
    match text.as_bytes() {
        [b'/', b'/', ..] => through(2, "\n"),
        [b'/', b'*', ..] => through(2, "*/"),
        [b':', b':', ..] => Some(2),
        [b'\'', b'\\', ..] => through(3, "'"),
        [b'\'', _, b'\'', ..] => Some(3),
        [b'"', content @ ..] => {
            let mut is_escaped = false;
            let is_end = |byte: &u8| {
                let is_end = *byte == b'"' && !is_escaped;
                is_escaped = *byte == b'\\' && !is_escaped;
                is_end
            };
            Some(content.iter().position(is_end)? + 2)
        }
        _ if text.starts_with(is_word) => text.find(|c| !is_word(c)),
        _ => text.chars().next().map(char::len_utf8),
    }
}
