//! The reason that a store, or a service that issues credentials, gives for a failed request.

use std::fmt;

use hyper::{HeaderMap, StatusCode, Uri};
use serde_json::Value;

use crate::limits::{ERROR_CODE_BYTES_MAX, ERROR_MESSAGE_CHARS_MAX};

/// The codes that ask for fewer requests, whatever their status. So does every code with `Throttl`.
const THROTTLING_CODES: [&str; 8] = [
    "BandwidthLimitExceeded",
    "PriorRequestNotComplete",
    "ProvisionedThroughputExceededException",
    "RequestLimitExceeded",
    "ServerBusy",
    "SlowDown",
    "TooManyRequests",
    "TooManyRequestsException",
];

/// Other codes after which a request may succeed, whatever their status.
const TRANSIENT_CODES: [&str; 7] = [
    "IDPCommunicationError",
    "InternalError",
    "InvalidIdentityToken",
    "OperationAborted",
    "RequestTimeout",
    "RequestTimeoutException",
    "ServiceUnavailable",
];

/// How the names of headers, parameters and configuration keys with a secret end.
const SECRET_NAMES: [&str; 7] = ["_key", "assertion", "authorization", "identity-header", "secret", "sig", "token"];

/// What a response says about a failure.
pub struct Reason {
    /// The response's status.
    pub status: StatusCode,
    /// Empty if the response has none.
    pub code: String,
    /// The bucket's region.
    pub region: Option<String>,
    /// One sentence without secrets, or empty.
    message: String,
}

impl Reason {
    /// No other part of the body is kept: that of a wrong signature contains the request's headers.
    pub fn new(status: StatusCode, headers: &HeaderMap, body: &str, mut secrets: Vec<String>) -> Self {
        let json: Value = serde_json::from_str(body).unwrap_or_default();
        let field = |names: &[&str]| names.iter().find_map(|name| element(body, name).or_else(|| json[name].as_str()));
        let word = |names: &[&str], header: &str| {
            let text = field(names).or_else(|| headers.get(header)?.to_str().ok())?;
            (text.len() <= ERROR_CODE_BYTES_MAX && !text.contains(char::is_whitespace)).then(|| text.to_owned())
        };

        let message = field(&["Details", "Message", "message", "error_description"]).unwrap_or_default();
        let mut message = quick_xml::escape::unescape(message).unwrap_or(message.into()).into_owned();
        // One secret may be a part of another.
        secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        for secret in secrets.iter().filter(|secret| !secret.is_empty()) {
            message = message.replace(secret, "***");
        }

        Self {
            status,
            code: word(&["Code", "code", "error"], "x-ms-error-code").unwrap_or_default(),
            region: word(&["Region"], "x-amz-bucket-region"),
            message: first_sentence(&message),
        }
    }

    /// Whether the service asks for fewer requests.
    pub fn is_throttling(&self) -> bool {
        self.status == 429 || self.code.contains("Throttl") || THROTTLING_CODES.contains(&self.code.as_str())
    }

    /// Whether another attempt may succeed.
    pub fn is_transient(&self) -> bool {
        matches!(self.status.as_u16(), 408 | 500 | 502..) || TRANSIENT_CODES.contains(&self.code.as_str())
    }

    /// Whether a proxy says that it did not reach the store.
    pub fn is_of_gateway(&self) -> bool {
        matches!(self.status.as_u16(), 502 | 504) && self.code.is_empty()
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { status, code, message, .. } = self;
        if code.is_empty() {
            write!(formatter, "HTTP {status}")?;
        } else {
            write!(formatter, "HTTP {} {code}", status.as_u16())?;
        }
        if message.is_empty() || message == code { Ok(()) } else { write!(formatter, ": {message}") }
    }
}

/// Whether a header, parameter or configuration key of this name has a secret.
pub fn is_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    SECRET_NAMES.iter().any(|end| name.ends_with(end))
}

/// The secrets in the headers, the query and the form, as sent and decoded.
pub fn secrets_of(headers: &HeaderMap, uri: &Uri, body: &[u8]) -> Vec<String> {
    let headers = headers.iter().filter(|(name, _)| is_secret(name.as_str()));
    let mut secrets: Vec<_> =
        headers.filter_map(|(_, value)| value.to_str().ok()?.rsplit(' ').next()).map(str::to_owned).collect();

    let form = str::from_utf8(body).ok();
    for pair in uri.query().into_iter().chain(form).flat_map(|pairs| pairs.split('&')) {
        if let Some((_, value)) = pair.split_once('=').filter(|(name, _)| is_secret(name)) {
            secrets.push(value.to_owned());
            secrets.extend(form_urlencoded::parse(pair.as_bytes()).map(|(_, value)| value.trim().to_owned()));
        }
    }
    secrets
}

fn first_sentence(text: &str) -> String {
    let line = text.trim().split(char::is_control).next().unwrap_or_default();
    line.split(". ").next().unwrap_or_default().trim_end_matches('.').chars().take(ERROR_MESSAGE_CHARS_MAX).collect()
}

/// The text of the first XML element of this name.
pub fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{name}>"))?.1.split_once('<')?.0)
}

/// Whether the root of the document is an error. A completion or a copy can fail after its status 200 was sent.
pub fn is_error_document(xml: &str) -> bool {
    let root = xml.split('<').skip(1).find(|tag| !tag.starts_with(['?', '!']));
    root.is_some_and(|tag| tag.split(['>', ' ']).next() == Some("Error"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_is_one_sentence_without_secrets() {
        let request = hyper::Request::post("http://host/?sig=s%2F1&WebIdentityToken=s2")
            .header("authorization", "Bearer s3")
            .header("x-amz-security-token", "s&4")
            .body("client_id=i&client_secret=s+5")
            .unwrap();
        let mut secrets = secrets_of(request.headers(), request.uri(), request.body().as_bytes());
        secrets.push("s6".to_owned());

        for (body, expected) in [
            ("", "HTTP 400 Bad Request"),
            ("<Error><Code>A</Code><Message>A</Message><Headers>other</Headers></Error>", "HTTP 400 A"),
            ("<Code>A</Code><Message>Send &apos;x&apos;. Then wait.</Message>", "HTTP 400 A: Send 'x'"),
            ("<Code>A</Code><Message>Too large.\nRequestId:1</Message>", "HTTP 400 A: Too large"),
            ("<Code>A</Code><Message>Denied.</Message><Details>No role.</Details>", "HTTP 400 A: No role"),
            ("<Code>A</Code><Message>s%2F1,s/1,s2,s3,s&amp;4,s6</Message>", "HTTP 400 A: ***,***,***,***,***,***"),
            (r#"{"error": "invalid_client", "error_description": "not s 5"}"#, "HTTP 400 invalid_client: not ***"),
        ] {
            assert_eq!(
                Reason::new(StatusCode::BAD_REQUEST, &HeaderMap::new(), body, secrets.clone()).to_string(),
                expected
            );
        }
    }

    #[test]
    fn only_the_root_makes_a_document_an_error() {
        assert!(is_error_document("<?xml version=\"1.0\"?>\n \n<Error><Code>InternalError</Code></Error>"));
        assert!(!is_error_document("<DeleteResult><Error><Code>InternalError</Code></Error></DeleteResult>"));
        assert!(!is_error_document(""));
    }
}
