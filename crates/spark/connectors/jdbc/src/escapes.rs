//! Finds JDBC's escapes, such as `{d '2024-01-31'}` and `{fn ucase(name)}`, outside the quotes and comments of SQL.

use andiron_values::SparkError;

use crate::limits::ESCAPE_BYTES_MAX;
use crate::url::Protocol;

/// Replaces each escape, inner ones first. `replace` gets its keyword in lower case and the text after that; where it
/// returns none, the braces are left to the database. For PostgreSQL, `??` becomes `?`.
pub(crate) fn replace_all(
    sql: &str,
    protocol: Protocol,
    replace: impl Fn(&str, &str) -> Result<Option<String>, SparkError>,
) -> Result<String, SparkError> {
    let (mut out, mut starts, mut escape_bytes) = (String::with_capacity(sql.len()), Vec::new(), 0);
    for token in tokens(sql, protocol) {
        match token {
            "??" => out.push('?'),
            "{" => {
                starts.push(out.len());
                out.push('{');
            }
            "}" if let Some(start) = starts.pop() => {
                let content = out[start + 1..].trim_start();
                escape_bytes += content.len();
                if escape_bytes > ESCAPE_BYTES_MAX {
                    return Err(SparkError::illegal_argument(
                        "The JDBC escapes of the statement are nested too deeply.",
                    ));
                }
                let (keyword, body) = content.split_at(word_length(content));
                match replace(&keyword.to_ascii_lowercase(), body.trim_start())? {
                    Some(text) => {
                        // The braces may be all that separates the escape from the words around it.
                        let space = if out[..start].ends_with(char::is_alphanumeric) { " " } else { "" };
                        out.replace_range(start.., &format!("{space}{text} "));
                    }
                    None => out.push('}'),
                }
            }
            other => out.push_str(other),
        }
    }
    Ok(out)
}

/// The body of `{fn ...}`.
pub(crate) struct Call<'a> {
    /// In lower case.
    pub name: String,
    pub arguments: Vec<&'a str>,
    /// What follows the closing parenthesis.
    pub rest: &'a str,
}

impl<'a> Call<'a> {
    pub fn parse(body: &'a str, protocol: Protocol) -> Option<Self> {
        let (name, list) = body.split_once('(')?;
        let (mut arguments, mut depth, mut start, mut end) = (Vec::new(), 0, 0, 0);
        for token in tokens(list, protocol) {
            match (token, depth) {
                ("," | ")", 0) => {
                    arguments.extend(Some(&list[start..end]).filter(|argument| !argument.trim().is_empty()));
                    start = end + 1;
                    if token == ")" {
                        return Some(Self { name: name.trim().to_ascii_lowercase(), arguments, rest: &list[start..] });
                    }
                }
                ("(" | "[", _) => depth += 1,
                (")" | "]", _) => depth -= 1,
                _ => {}
            }
            end += token.len();
        }
        None
    }
}

/// Splits SQL into quoted texts, comments, words and single characters. What is not closed extends to the end.
pub(crate) fn tokens(mut sql: &str, protocol: Protocol) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let first = sql.chars().next()?;
        let special = match protocol {
            Protocol::Postgres => postgres_token_length(sql),
            Protocol::MySql => mysql_token_length(sql),
        };
        let (token, rest) = sql.split_at(special.unwrap_or_else(|| word_length(sql).max(first.len_utf8())));
        sql = rest;
        Some(token)
    })
}

fn postgres_token_length(sql: &str) -> Option<usize> {
    Some(match sql.as_bytes() {
        [b'e' | b'E', b'\'', ..] => 1 + quoted_length(&sql[1..], true),
        [b'\'' | b'"', ..] => quoted_length(sql, false),
        [b'-', b'-', ..] => length_through(sql, 2, "\n"),
        [b'/', b'*', ..] => nested_comment_length(sql),
        [b'?', b'?', ..] => 2,
        [b'$', next, ..] if !next.is_ascii_digit() => {
            let tag = &sql[..sql[..word_length(sql)][1..].find('$')? + 2];
            length_through(sql, tag.len(), tag)
        }
        _ => return None,
    })
}

fn mysql_token_length(sql: &str) -> Option<usize> {
    Some(match sql.as_bytes() {
        [b'\'' | b'"', ..] => quoted_length(sql, true),
        [b'`', ..] => quoted_length(sql, false),
        [b'#', ..] | [b'-', b'-', ..=b' ', ..] => length_through(sql, 1, "\n"),
        [b'/', b'*', ..] => length_through(sql, 2, "*/"),
        _ => return None,
    })
}

fn word_length(sql: &str) -> usize {
    sql.find(|c: char| c.is_ascii() && !c.is_ascii_alphanumeric() && !matches!(c, '_' | '$')).unwrap_or(sql.len())
}

fn length_through(sql: &str, start: usize, end: &str) -> usize {
    sql[start..].find(end).map_or(sql.len(), |at| start + at + end.len())
}

/// The first byte is the quote.
fn quoted_length(sql: &str, has_backslash_escapes: bool) -> usize {
    let (bytes, mut at) = (sql.as_bytes(), 1);
    while let Some(&byte) = bytes.get(at) {
        let is_quote = byte == bytes[0];
        if is_quote && bytes.get(at + 1) != Some(&byte) {
            return at + 1;
        }
        at += if is_quote || (byte == b'\\' && has_backslash_escapes) { 2 } else { 1 };
    }
    sql.len()
}

fn nested_comment_length(sql: &str) -> usize {
    let (mut depth, mut at) = (1, 2);
    while depth > 0 && at < sql.len() {
        (depth, at) = match sql.as_bytes()[at..] {
            [b'/', b'*', ..] => (depth + 1, at + 2),
            [b'*', b'/', ..] => (depth - 1, at + 2),
            _ => (depth, at + 1),
        };
    }
    at
}
