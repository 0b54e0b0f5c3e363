//! Parses MongoDB's Extended JSON, for the option `convertJson`.

use std::sync::LazyLock;

use andiron_values::SparkError;
use bson::{Bson, DateTime};
use regex::{Captures, Regex};
use serde_json::Value as Json;

/// The keys of the types that are not converted.
const UNSUPPORTED: [&str; 11] = [
    "$binary",
    "$code",
    "$dbPointer",
    "$maxKey",
    "$minKey",
    "$regex",
    "$regularExpression",
    "$symbol",
    "$timestamp",
    "$undefined",
    "$uuid",
];

/// Returns none if the text is not JSON.
pub(super) fn parse(text: &str) -> Result<Option<Bson>, SparkError> {
    let json = serde_json::from_str(text).ok().or_else(|| serde_json::from_str(&with_double_quotes(text)?).ok());
    let mut unsupported = None;
    let value = json.and_then(|json| convert(json, &mut unsupported));
    unsupported.map_or(Ok(value), |key| Err(SparkError::unsupported(format!("{key} in a text for convertJson"))))
}

/// The shell's syntax has names without quotes, and texts in single quotes.
fn with_double_quotes(text: &str) -> Option<String> {
    const SYNTAX: &str = r#""(?:[^"\\]|\\.)*"|'([^'\\]*)'|([A-Za-z_$][A-Za-z0-9_$]*)\s*:"#;
    static TOKEN: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(SYNTAX).ok());
    let quoted = TOKEN.as_ref()?.replace_all(text, |token: &Captures<'_>| match (token.get(1), token.get(2)) {
        (Some(text), _) => Json::from(text.as_str()).to_string(),
        (_, Some(name)) => format!("\"{}\":", name.as_str()),
        _ => token[0].to_owned(),
    });
    Some(quoted.into_owned())
}

fn convert(json: Json, unsupported: &mut Option<String>) -> Option<Bson> {
    Some(match json {
        Json::Null => Bson::Null,
        Json::Bool(value) => value.into(),
        Json::String(text) => text.into(),
        Json::Number(number) => match number.as_i64() {
            Some(long) => i32::try_from(long).map_or(Bson::Int64(long), Bson::Int32),
            None => number.as_f64()?.into(),
        },
        Json::Array(items) => {
            Bson::Array(items.into_iter().map(|item| convert(item, unsupported)).collect::<Option<_>>()?)
        }
        Json::Object(fields) => match fields.iter().next().map(|(key, value)| (key.as_str(), value)) {
            Some(("$oid" | "$date" | "$numberInt" | "$numberLong" | "$numberDouble" | "$numberDecimal", _))
                if fields.len() > 1 =>
            {
                return None;
            }
            Some(("$oid", text)) => Bson::ObjectId(text.as_str()?.parse().ok()?),
            Some(("$numberInt", text)) => Bson::Int32(text.as_str()?.parse().ok()?),
            Some(("$numberLong", text)) => Bson::Int64(text.as_str()?.parse().ok()?),
            Some(("$numberDouble", text)) => Bson::Double(text.as_str()?.parse().ok()?),
            Some(("$numberDecimal", text)) => Bson::Decimal128(text.as_str()?.parse().ok()?),
            Some(("$date", Json::String(text))) => DateTime::parse_rfc3339_str(text).ok()?.into(),
            Some(("$date", ms)) => {
                DateTime::from_millis(ms.as_i64().or_else(|| ms["$numberLong"].as_str()?.parse().ok())?).into()
            }
            Some((key, _)) if UNSUPPORTED.contains(&key) => {
                *unsupported = Some(key.to_owned());
                return None;
            }
            _ => Bson::Document(
                fields
                    .into_iter()
                    .map(|(key, value)| Some((key, convert(value, unsupported)?)))
                    .collect::<Option<_>>()?,
            ),
        },
    })
}
