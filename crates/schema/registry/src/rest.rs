//! The REST API of Confluent's registry, without the HTTP transport. A request is served from the state or turned into
//! a change.

mod path;
mod read;
#[cfg(test)]
mod tests;
mod write;

use andiron_schemas::json::{Json, ObjectBuilder};

use crate::error::RegistryError;
use crate::limits::BODY_BYTES_MAX;
use crate::request::{Change, Reply};
use crate::state::State;

use path::{Endpoint, Query};

/// A received HTTP request.
#[derive(Clone, Copy, Debug, Default)]
pub struct HttpRequest<'a> {
    pub method: &'a str,
    /// Still percent-encoded.
    pub path: &'a str,
    /// The query string, without the question mark.
    pub query: &'a str,
    /// The header `Accept`.
    pub accept: Option<&'a str>,
    /// The header `Content-Type`.
    pub content_type: Option<&'a str>,
    /// The body, which may be truncated after the size limit.
    pub body: &'a [u8],
}

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpAnswer {
    pub status: u16,
    /// The media type of the body.
    pub content_type: &'static str,
    /// Empty for 204.
    pub body: String,
}

/// The result of routing a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Next {
    /// Send this response.
    Answer(HttpAnswer),
    /// Submit the change to the state machine. [`Media::answer`] converts its result to the response.
    Change(Change, Media),
}

/// The negotiated media type of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Media(&'static str);

/// The supported media types, in order of preference.
const MEDIA_TYPES: [&str; 3] =
    ["application/vnd.schemaregistry.v1+json", "application/vnd.schemaregistry+json", "application/json"];
/// The media type of an untyped body, which is also parsed as JSON.
const UNTYPED: &str = "application/octet-stream";

/// The result of a handler.
enum Outcome {
    Json(Json),
    Text(String),
    Change(Change),
}

type HandlerResult = Result<Outcome, RegistryError>;

/// The data that handlers read.
#[derive(Clone, Copy)]
struct View<'a> {
    state: &'a State,
    cluster_id: &'a str,
}

/// Routes a request to its handler.
pub fn route(request: &HttpRequest<'_>, state: &State, cluster_id: &str) -> Next {
    let media = match Media::accepted(request.accept) {
        Ok(media) => media,
        Err(error) => return Next::Answer(Media::default().answer(Err(error))),
    };
    match handle(request, View { state, cluster_id }) {
        Ok(Outcome::Change(change)) => Next::Change(change, media),
        Ok(Outcome::Json(json)) => Next::Answer(media.body(200, json.to_string())),
        Ok(Outcome::Text(text)) => Next::Answer(media.body(200, text)),
        Err(error) => Next::Answer(media.answer(Err(error))),
    }
}

fn handle(request: &HttpRequest<'_>, view: View<'_>) -> HandlerResult {
    let query = Query::parse(request.query);
    let (endpoint, query) = path::find(request.path, query, view.state).ok_or(RegistryError::NotFound)?;
    let method = if request.method == "HEAD" { "GET" } else { request.method };
    if !endpoint.methods().contains(&method) {
        return Err(RegistryError::MethodNotAllowed);
    }

    match method {
        "GET" => read::get(&endpoint, &query, view),
        "DELETE" => write::delete(&endpoint, &query),
        _ => {
            let body = body(request, &endpoint)?;
            if method == "PUT" {
                write::put(&endpoint, &query, &body)
            } else {
                write::post(&endpoint, &query, &body, view)
            }
        }
    }
}

fn body(request: &HttpRequest<'_>, endpoint: &Endpoint) -> Result<Json, RegistryError> {
    if let Some(content_type) = request.content_type {
        let content_type = content_type.split(';').next().unwrap_or_default().trim();
        if !MEDIA_TYPES.iter().chain([&UNTYPED]).any(|known| known.eq_ignore_ascii_case(content_type)) {
            return Err(RegistryError::UnsupportedMediaType);
        }
    }
    if request.body.len() > BODY_BYTES_MAX {
        return Err(RegistryError::SchemaTooLarge);
    }

    if request.body.is_empty() && matches!(endpoint, Endpoint::Root) {
        return Ok(Json::Null);
    }
    let text = std::str::from_utf8(request.body);
    let text = text.map_err(|_| RegistryError::BadRequest("the body is not UTF-8".to_owned()))?;
    Json::parse(text).map_err(|error| RegistryError::BadRequest(error.to_string()))
}

impl Default for Media {
    fn default() -> Self {
        Media(MEDIA_TYPES[0])
    }
}

impl Media {
    /// Selects the media type with the highest weight in the `Accept` header.
    fn accepted(accept: Option<&str>) -> Result<Media, RegistryError> {
        let Some(accept) = accept.filter(|accept| !accept.trim().is_empty()) else { return Ok(Media::default()) };
        let ranges: Vec<(&str, f32)> = accept
            .split(',')
            .map(|range| {
                let mut parts = range.split(';').map(str::trim);
                let name = parts.next().unwrap_or_default();
                let weight = parts.find_map(|part| part.strip_prefix("q=")).and_then(|weight| weight.parse().ok());
                (name, weight.unwrap_or(1.0))
            })
            .collect();
        let weight = |media: &str| {
            let matching = ranges.iter().filter(|(range, _)| {
                range.eq_ignore_ascii_case(media) || matches!(*range, "*/*" | "*" | "application/*")
            });
            matching.map(|(_, weight)| *weight).fold(0.0, f32::max)
        };

        let mut best = (0.0, None);
        for media in MEDIA_TYPES {
            if weight(media) > best.0 {
                best = (weight(media), Some(Media(media)));
            }
        }
        best.1.ok_or(RegistryError::NotAcceptable)
    }

    /// A response of this media type.
    pub fn body(self, status: u16, body: String) -> HttpAnswer {
        HttpAnswer { status, content_type: self.0, body }
    }

    /// The response for the result of a change.
    pub fn answer(self, result: Result<Reply, RegistryError>) -> HttpAnswer {
        match result {
            Ok(reply) => match reply.json() {
                Some(json) => self.body(200, json.to_string()),
                None => self.body(204, String::new()),
            },
            Err(error) => {
                let json = ObjectBuilder::default()
                    .with("error_code", Json::number(error.code()))
                    .with("message", Json::string(error.to_string()));
                self.body(error.status(), json.build().to_string())
            }
        }
    }
}
