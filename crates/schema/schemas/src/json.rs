//! A JSON value that preserves member order and the spelling of numbers, on which schema ids depend. It is serialized
//! as Jackson does it.

use std::fmt::Write as _;

use indexmap::IndexMap;

use crate::limits::{JSON_DEPTH_MAX, recurse};

mod parse;
#[cfg(test)]
mod tests;

/// A JSON value.
#[derive(Clone, Debug, PartialEq, Default)]
pub enum Json {
    #[default]
    Null,
    Bool(bool),
    /// A number as it was written.
    Number(Box<str>),
    /// An unescaped string.
    String(String),
    Array(Vec<Json>),
    /// An object. For a duplicate member name, the last value wins.
    Object(Members),
}

/// The members of an object, in order.
pub type Members = IndexMap<String, Json>;

/// A syntax error and its position.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason} at line {line}, column {column}")]
pub struct JsonError {
    pub reason: String,
    /// Counted from 1.
    pub line: usize,
    /// Counted from 1, in characters.
    pub column: usize,
}

impl Json {
    /// Parses a text that contains exactly one value.
    pub fn parse(text: &str) -> Result<Json, JsonError> {
        parse::Parser::new(text, JSON_DEPTH_MAX).document()
    }

    pub fn number(value: impl ToString) -> Json {
        Json::Number(value.to_string().into())
    }

    pub fn string(value: impl Into<String>) -> Json {
        Json::String(value.into())
    }

    /// A member of an object.
    pub fn get(&self, name: &str) -> Option<&Json> {
        self.as_object()?.get(name)
    }

    /// The members, if this is an object.
    pub fn as_object(&self) -> Option<&Members> {
        if let Json::Object(members) = self { Some(members) } else { None }
    }

    /// The elements, if this is an array.
    pub fn as_array(&self) -> Option<&[Json]> {
        if let Json::Array(elements) = self { Some(elements) } else { None }
    }

    /// The text, if this is a string.
    pub fn as_str(&self) -> Option<&str> {
        if let Json::String(text) = self { Some(text) } else { None }
    }

    /// The value, if this is a boolean.
    pub fn as_bool(&self) -> Option<bool> {
        if let Json::Bool(value) = self { Some(*value) } else { None }
    }

    /// The value, if this is an integer in the range of `T`.
    pub fn as_int<T: std::str::FromStr>(&self) -> Option<T> {
        if let Json::Number(text) = self { text.parse().ok() } else { None }
    }

    /// The value as a floating-point number.
    pub fn as_f64(&self) -> Option<f64> {
        if let Json::Number(text) = self { text.parse().ok() } else { None }
    }

    pub fn is_null(&self) -> bool {
        matches!(self, Json::Null)
    }

    /// The same value with the members of all objects sorted by name.
    pub(crate) fn sorted(self) -> Json {
        match self {
            Json::Object(members) => recurse(|| Json::Object(sorted_members(members))),
            Json::Array(elements) => recurse(|| Json::Array(elements.into_iter().map(Json::sorted).collect())),
            other => other,
        }
    }

    /// A finite number in the format of Java's `Double.toString`. `None` if `text` is not one.
    pub(crate) fn java_double(text: &str) -> Option<Json> {
        let value = text.parse::<f64>().ok().filter(|value| value.is_finite())?;
        let mut number = String::new();
        write_java_double(&format!("{value:?}"), &mut number);
        Some(Json::number(number))
    }

    /// Appends the value without white space.
    pub fn write(&self, out: &mut String) {
        self.write_with(out, &|number, out| out.push_str(number));
    }

    /// Like `write`, but formats numbers with `number`.
    pub fn write_with(&self, out: &mut String, number: &dyn Fn(&str, &mut String)) {
        match self {
            Json::Null => out.push_str("null"),
            Json::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Json::Number(text) => number(text, out),
            Json::String(text) => write_string(text, out),
            Json::Array(elements) => recurse(|| {
                out.push('[');
                for (index, element) in elements.iter().enumerate() {
                    if index > 0 {
                        out.push(',');
                    }
                    element.write_with(out, number);
                }
                out.push(']');
            }),
            Json::Object(members) => recurse(|| {
                out.push('{');
                for (index, (name, value)) in members.iter().enumerate() {
                    if index > 0 {
                        out.push(',');
                    }
                    write_string(name, out);
                    out.push(':');
                    value.write_with(out, number);
                }
                out.push('}');
            }),
        }
    }
}

impl std::fmt::Display for Json {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut text = String::new();
        self.write(&mut text);
        f.write_str(&text)
    }
}

/// Sorts members by name, recursively.
pub(crate) fn sorted_members(mut members: Members) -> Members {
    members.sort_keys();
    members.into_iter().map(|(name, value)| (name, value.sorted())).collect()
}

/// Appends a string in quotes, escaped as Jackson does.
pub fn write_string(text: &str, out: &mut String) {
    out.push('"');
    let mut written = 0;
    for (at, byte) in text.bytes().enumerate() {
        let escape = match byte {
            b'"' => "\\\"",
            b'\\' => "\\\\",
            b'\n' => "\\n",
            b'\r' => "\\r",
            b'\t' => "\\t",
            0x08 => "\\b",
            0x0C => "\\f",
            0..0x20 => "",
            _ => continue,
        };
        out.push_str(&text[written..at]);
        written = at + 1;
        if escape.is_empty() {
            let _ = write!(out, "\\u{byte:04X}");
        } else {
            out.push_str(escape);
        }
    }
    out.push_str(&text[written..]);
    out.push('"');
}

/// Appends a number as Jackson rewrites it: with a fraction or an exponent, in the format of Java's `Double.toString`.
pub(crate) fn write_java_double(text: &str, out: &mut String) {
    let is_integer = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-');
    let value = if is_integer { None } else { text.parse::<f64>().ok().filter(|value| value.is_finite()) };
    let Some(value) = value else {
        out.push_str(text);
        return;
    };

    let size = value.abs();
    if size == 0.0 || (1e-3..1e7).contains(&size) {
        let _ = write!(out, "{value:?}");
        return;
    }

    let scientific = format!("{value:e}");
    let (digits, exponent) = scientific.split_once('e').unwrap_or((&scientific, "0"));
    let point = if digits.contains('.') { "" } else { ".0" };
    let _ = write!(out, "{digits}{point}E{exponent}");
}

/// Builds a JSON object.
#[derive(Default)]
pub struct ObjectBuilder(Members);

impl ObjectBuilder {
    pub fn with(mut self, name: &str, value: Json) -> Self {
        self.0.insert(name.to_owned(), value);
        self
    }

    /// Adds a member unless its value is absent or empty, like Jackson's `JsonInclude.NON_EMPTY`.
    pub fn maybe(self, name: &str, value: Option<Json>) -> Self {
        match value {
            None | Some(Json::Null) => self,
            Some(Json::String(text)) if text.is_empty() => self,
            Some(Json::Array(elements)) if elements.is_empty() => self,
            Some(Json::Object(members)) if members.is_empty() => self,
            Some(value) => self.with(name, value),
        }
    }

    pub fn build(self) -> Json {
        Json::Object(self.0)
    }
}
