//! Signature Version 4, in headers or in the query. Not for S3, which has other rules for paths and is signed by its client.

use std::collections::BTreeMap;
use std::time::SystemTime;

use andiron_security::secret::Secret;
use chrono::{DateTime, Utc};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use ring::{digest, hmac};

use crate::Credentials;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Signs for one service at one time.
pub struct Signer<'a> {
    /// The key that signs.
    pub credentials: &'a Credentials,
    /// The region of the endpoint.
    pub region: &'a str,
    /// The service's signing name, such as `glue`.
    pub service: &'a str,
    /// The time of the request.
    pub time: SystemTime,
}

/// A request as it is sent.
pub struct Request<'a> {
    /// In capitals.
    pub method: &'a str,
    /// The header `Host`.
    pub host: &'a str,
    /// The path and the query.
    pub target: &'a str,
    /// The other headers that are to be signed.
    pub headers: &'a [(&'a str, &'a str)],
    /// The whole body.
    pub body: &'a [u8],
}

impl Signer<'_> {
    /// The headers that are to be added to the request. The last one is `authorization`.
    pub fn headers(&self, request: &Request<'_>) -> Vec<(String, Secret)> {
        let timestamp = self.timestamp();
        let mut added = vec![("x-amz-date", timestamp.as_str())];
        added.extend(self.credentials.token.as_deref().map(|token| ("x-amz-security-token", token)));

        let headers = [request.headers, &added].concat();
        let (names, signature) = self.sign(&Request { headers: &headers, ..*request });
        let credential = self.credential();
        let authorization =
            format!("{ALGORITHM} Credential={credential}, SignedHeaders={names}, Signature={signature}");
        added.push(("authorization", &authorization));
        added.into_iter().map(|(name, value)| (name.to_owned(), Secret::new(value))).collect()
    }

    /// The parameters of a signed `GET /` for an action.
    pub(crate) fn presigned(&self, host: &str, action: &str, lifetime_seconds: u32) -> Vec<(&'static str, String)> {
        let mut parameters = vec![
            ("Action", action.to_owned()),
            ("X-Amz-Algorithm", ALGORITHM.to_owned()),
            ("X-Amz-Credential", self.credential()),
            ("X-Amz-Date", self.timestamp()),
            ("X-Amz-Expires", lifetime_seconds.to_string()),
            ("X-Amz-SignedHeaders", "host".to_owned()),
        ];
        parameters.extend(self.credentials.token.clone().map(|token| ("X-Amz-Security-Token", token)));

        let target = format!("/?{}", query(&parameters));
        let (_, signature) = self.sign(&Request { method: "GET", host, target: &target, headers: &[], body: &[] });
        parameters.push(("X-Amz-Signature", signature));
        parameters
    }

    /// Returns the names of the signed headers, and the signature.
    fn sign(&self, request: &Request<'_>) -> (String, String) {
        let mut headers: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (name, value) in request.headers.iter().chain(&[("host", request.host)]) {
            let words: Vec<&str> = value.split_ascii_whitespace().collect();
            headers.entry(name.to_ascii_lowercase()).or_default().push(words.join(" "));
        }
        let lines: String = headers.iter().map(|(name, values)| format!("{name}:{}\n", values.join(","))).collect();
        let names = headers.into_keys().collect::<Vec<_>>().join(";");

        let (path, query) = request.target.split_once('?').unwrap_or((request.target, ""));
        let body = sha256_hex(request.body);
        let canonical =
            [request.method, &canonical_path(path), &canonical_query(query), &lines, &names, &body].join("\n");
        let scope = self.scope();
        let text = [ALGORITHM, &self.timestamp(), &scope.join("/"), &sha256_hex(canonical.as_bytes())].join("\n");

        let mut key = format!("AWS4{}", self.credentials.secret_key).into_bytes();
        for part in &scope {
            key = hmac_sha256(&key, part);
        }
        (names, hex(&hmac_sha256(&key, &text)))
    }

    fn timestamp(&self) -> String {
        DateTime::<Utc>::from(self.time).format("%Y%m%dT%H%M%SZ").to_string()
    }

    fn scope(&self) -> [String; 4] {
        let date = DateTime::<Utc>::from(self.time).format("%Y%m%d").to_string();
        [date.as_str(), self.region, self.service, "aws4_request"].map(str::to_owned)
    }

    fn credential(&self) -> String {
        format!("{}/{}", self.credentials.key_id, self.scope().join("/"))
    }
}

/// Resolves dots and empty segments, and encodes what is already encoded once more.
fn canonical_path(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop()),
            _ => segments.push(encoded(segment.as_bytes())),
        }
    }
    let end = if path.ends_with('/') && !segments.is_empty() { "/" } else { "" };
    format!("/{}{end}", segments.join("/"))
}

fn canonical_query(query: &str) -> String {
    let canonical = |text: &str| encoded(&percent_decode_str(&text.replace('+', " ")).collect::<Vec<u8>>());
    let mut pairs = Vec::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        pairs.push([canonical(name), canonical(value)]);
    }
    pairs.sort();
    pairs.iter().map(|pair| pair.join("=")).collect::<Vec<_>>().join("&")
}

pub(crate) fn query(parameters: &[(&str, String)]) -> String {
    let pairs = parameters.iter().map(|(name, value)| format!("{name}={}", encoded(value.as_bytes())));
    pairs.collect::<Vec<_>>().join("&")
}

fn encoded(bytes: &[u8]) -> String {
    percent_encode(bytes, ENCODED).to_string()
}

fn hmac_sha256(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

/// The value of the header `x-amz-content-sha256` for a body.
pub fn sha256_hex(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
