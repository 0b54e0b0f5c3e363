//! Responses, and the forms in which users' data stays intact in them.

use std::borrow::Cow;

use bytes::Bytes;
use hyper::header::{CONTENT_DISPOSITION, HeaderValue};
use serde::{Deserialize, Serialize, Serializer};

use crate::ApiError;

pub type Reply = hyper::Response<Bytes>;
pub(crate) type Outcome = Result<Reply, ApiError>;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// A 64-bit integer. It is written as a string, because JavaScript would round a number.
#[derive(Clone, Copy, Debug)]
pub struct Exact(pub i64);

impl Serialize for Exact {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum FileFormat {
    #[default]
    Json,
    Csv,
}

pub(crate) fn new(content_type: &'static str, body: impl Into<Bytes>) -> Reply {
    let mut reply = Reply::new(body.into());
    for (name, value) in [
        ("content-type", content_type),
        ("content-security-policy", POLICY),
        ("cache-control", "no-store"),
        ("referrer-policy", "same-origin"),
    ] {
        reply.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    reply
}

pub(crate) fn json(body: impl Serialize) -> Outcome {
    Ok(new("application/json", serde_json::to_vec(&body).map_err(ApiError::unavailable)?))
}

/// Responds with a JSON object. Unlike `json!` it builds no tree of values, which takes long for thousands of rows.
macro_rules! object {
    ($($name:literal: $value:expr),* $(,)?) => {{
        use serde::ser::{SerializeMap as _, Serializer as _};
        let mut serializer = serde_json::Serializer::new(Vec::new());
        let mut map = serializer.serialize_map(None).map_err($crate::ApiError::unavailable)?;
        $(map.serialize_entry($name, &$value).map_err($crate::ApiError::unavailable)?;)*
        map.end().map_err($crate::ApiError::unavailable)?;
        Ok($crate::reply::new("application/json", serializer.into_inner()))
    }};
}
pub(crate) use object;

/// Makes a browser save the response.
pub(crate) fn attachment(mut reply: Reply, file: &str, is_truncated: bool) -> Outcome {
    let disposition = format!("attachment; filename={file:?}").parse().map_err(ApiError::invalid)?;
    reply.headers_mut().insert(CONTENT_DISPOSITION, disposition);
    if is_truncated {
        reply.headers_mut().insert("andiron-truncated", HeaderValue::from_static("true"));
    }
    Ok(reply)
}

/// CSV in which null is an empty cell without quotes.
pub(crate) fn csv<'a>(
    header: impl IntoIterator<Item = &'a str>,
    rows: impl IntoIterator<Item = Vec<Option<String>>>,
) -> Reply {
    let mut text = header.into_iter().map(cell).collect::<Vec<_>>().join(",") + "\r\n";
    for row in rows {
        let cells: Vec<_> = row.iter().map(|value| value.as_deref().map(cell).unwrap_or_default()).collect();
        text.extend([&cells.join(","), "\r\n"]);
    }
    new("text/csv; charset=utf-8", text)
}

fn cell(text: &str) -> String {
    format!("\"{}\"", without_formula(text).replace('"', "\"\""))
}

/// Puts an apostrophe before what a spreadsheet would run as a formula.
pub fn without_formula(text: &str) -> Cow<'_, str> {
    let is_formula = text.starts_with(['\t', '\r', '\n'])
        || text.trim_start().starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
    if is_formula && !text.parse().is_ok_and(f64::is_finite) { format!("'{text}").into() } else { text.into() }
}
