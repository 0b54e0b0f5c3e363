//! Shared helpers for converting records from and to JSON.

use std::fmt;
use std::str::FromStr;

use crate::json::{Json, write_java_double, write_string};
use crate::limits::{VALUE_BYTES_MAX, VALUE_DEPTH_MAX};

/// Maximum number of characters of a value that an error message quotes.
const QUOTED_MAX: usize = 60;

pub(crate) fn parse_json(text: &str) -> Result<Json, String> {
    Json::parse(text).map_err(|error| format!("invalid JSON: {error}"))
}

/// The reason and the path of a mismatch between a JSON value and its schema.
#[derive(Debug)]
pub(crate) struct Mismatch {
    /// Member names and indexes, the innermost first.
    path: Vec<String>,
    reason: String,
}

impl Mismatch {
    pub(crate) fn expected(what: impl fmt::Display, found: &Json) -> Mismatch {
        let found = match found {
            Json::Array(_) => "an array".to_owned(),
            Json::Object(_) => "an object".to_owned(),
            Json::String(text) => Json::String(text.chars().take(QUOTED_MAX).collect()).to_string(),
            scalar => scalar.to_string(),
        };
        format!("expected {what}, found {found}").into()
    }

    /// Prepends a member name or an index to the path.
    pub(crate) fn within(mut self, step: impl ToString) -> Mismatch {
        self.path.push(step.to_string());
        self
    }

    /// The length of the path.
    pub(crate) fn depth(&self) -> usize {
        self.path.len()
    }
}

impl From<String> for Mismatch {
    fn from(reason: String) -> Mismatch {
        Mismatch { path: Vec::new(), reason }
    }
}

impl From<&str> for Mismatch {
    fn from(reason: &str) -> Mismatch {
        reason.to_owned().into()
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.iter().rev().try_for_each(|step| write!(f, "/{step}"))?;
        write!(f, "{}{}", if self.path.is_empty() { "" } else { ": " }, self.reason)
    }
}

/// Refuses a record that is too deep, or whose output has grown too large.
pub(crate) fn check_size(depth: usize, bytes: usize) -> Result<(), String> {
    if depth > VALUE_DEPTH_MAX {
        return Err(format!("the record is nested more than {VALUE_DEPTH_MAX} levels deep"));
    }
    if bytes > VALUE_BYTES_MAX {
        return Err(format!("the record expands to more than {} MiB", VALUE_BYTES_MAX >> 20));
    }
    Ok(())
}

/// Appends a float or a double. NaN and the infinities are written as strings.
pub(crate) fn write_float(value: impl fmt::Debug, out: &mut String) {
    match format!("{value:?}").as_str() {
        "NaN" => out.push_str("\"NaN\""),
        "inf" => out.push_str("\"Infinity\""),
        "-inf" => out.push_str("\"-Infinity\""),
        digits => write_java_double(digits, out),
    }
}

/// The inverse of [`write_float`]. Returns `None` for a number that overflows the type.
pub(crate) fn read_float<T: FromStr + Copy + Into<f64>>(value: &Json) -> Option<T> {
    match value {
        Json::Number(digits) => digits.parse().ok().filter(|number: &T| (*number).into().is_finite()),
        Json::String(word) if matches!(word.as_str(), "NaN" | "Infinity" | "-Infinity") => word.parse().ok(),
        _ => None,
    }
}

/// Appends a comma, unless an object or an array has just begun.
pub(crate) fn write_comma(out: &mut String) {
    if !out.ends_with(['{', '[']) {
        out.push(',');
    }
}

/// Appends the name of an object's next member.
pub(crate) fn write_key(name: &str, out: &mut String) {
    write_comma(out);
    write_string(name, out);
    out.push(':');
}
