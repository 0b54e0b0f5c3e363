//! Requests to the nodes of `es.nodes`. Further nodes are not discovered, as with `es.nodes.wan.only`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use andiron_http::connection::{HttpClient, HttpFailure, Origin};
use andiron_values::{Options, SparkError};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderName, HeaderValue};
use hyper::{HeaderMap, Method, Request, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value as Json;

use super::failures;
use super::options::{duration, es, flag};
use crate::destination::{excerpt, failure};
use crate::limits::RESPONSE_BYTES_MAX;
use crate::settings::{Settings as _, invalid, with_port};

pub(super) struct Client {
    nodes: Vec<Arc<Node>>,
    headers: HeaderMap,
    /// How often a request is sent again to a node whose connection failed.
    retries: usize,
}

struct Node {
    origin: Origin,
    /// The start of each path, with a slash at both ends.
    prefix: String,
    http: HttpClient,
}

pub(super) struct Reply {
    pub(super) status: StatusCode,
    body: Bytes,
    node: String,
}

impl Node {
    fn new(address: &str, settings: &Options) -> Result<Self, SparkError> {
        if address.contains('@') {
            let message = "es.nodes takes no credentials; set es.net.http.auth.user and es.net.http.auth.pass";
            return Err(SparkError::illegal_argument(message));
        }
        let (scheme, rest) = address.split_once("://").unwrap_or(("http", address));
        let scheme = if flag(settings, es::SSL) { "https" } else { scheme };
        let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
        let uri = format!("{scheme}://{}", with_port(host, settings.count(es::PORT, 1)?));
        let origin = uri.parse().ok().filter(|uri: &hyper::Uri| uri.port().is_some()).and_then(|uri| Origin::of(&uri));
        let origin = origin.ok_or_else(|| invalid(es::NODES.key, &uri, "a host with an optional scheme and port"))?;

        let tls = |name: &str| {
            let name = name.replace("password", "pass");
            let value = settings.get(&format!("es.net.{name}"))?;
            let path = if name.ends_with("location") { value.strip_prefix("file://") } else { None };
            Some(path.unwrap_or(value).to_owned())
        };
        let mut http = HttpClient::new(&origin, RESPONSE_BYTES_MAX, tls).map_err(SparkError::illegal_argument)?;
        http.read_timeout = duration(settings, es::HTTP_TIMEOUT)?;
        http.connect_timeout = http.read_timeout;

        let path = settings.value(es::NODES_PATH_PREFIX).unwrap_or(path).trim_matches('/');
        Ok(Self { origin, prefix: if path.is_empty() { "/".to_owned() } else { format!("/{path}/") }, http })
    }

    /// Also notes whether the node has served it.
    async fn send(&self, request: Request<Full<Bytes>>) -> Result<Reply, HttpFailure> {
        let node = self.origin.authority.clone();
        let response = self.http.send(&self.origin, request).await;
        failures::note(&node, !response.as_ref().is_ok_and(|response| !is_busy(response.status.as_u16().into())));
        response.map(|response| Reply { status: response.status, body: response.body, node })
    }
}

impl Client {
    pub(super) fn new(settings: &Options) -> Result<Self, SparkError> {
        let nodes = settings.list(es::NODES);
        let nodes =
            nodes.iter().map(|address| Node::new(address, settings).map(Arc::new)).collect::<Result<Vec<_>, _>>()?;
        if nodes.is_empty() {
            return Err(invalid(es::NODES.key, "", "a list of hosts"));
        }
        let trusts_any = flag(settings, es::ALLOW_SELF_SIGNED) && !settings.has(es::SSL_TRUSTSTORE_LOCATION);
        if trusts_any && nodes.iter().any(|node| node.origin.is_https) {
            let error = SparkError::unsupported("the option `es.net.ssl.cert.allow.self.signed` for Elasticsearch");
            return Err(error.with_note("Name the certificate with es.net.ssl.truststore.location."));
        }

        let login = settings.value(es::HTTP_AUTH_USER).filter(|user| !user.is_empty()).map(|user| {
            let password = settings.value(es::HTTP_AUTH_PASS);
            format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")))
        });
        let given = settings.iter().filter_map(|(key, value)| Some((key.strip_prefix("es.net.http.header.")?, value)));
        let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        for (name, value) in login.as_deref().map(|login| (AUTHORIZATION.as_str(), login)).into_iter().chain(given) {
            let header = HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value).ok());
            let added = header.and_then(|(name, value)| headers.try_insert(name, value).ok());
            added.ok_or_else(|| {
                SparkError::illegal_argument(format!("es.net.http.header.{name} is no valid HTTP header"))
            })?;
        }
        Ok(Self { nodes, headers, retries: settings.count(es::HTTP_RETRIES, 0)? })
    }

    fn request(
        &self,
        node: &Node,
        method: &Method,
        path: &str,
        body: Bytes,
    ) -> Result<Request<Full<Bytes>>, SparkError> {
        let request = Request::builder().method(method).uri(format!("{}{path}", node.prefix));
        let mut request = request.header(HOST, &node.origin.authority).body(Full::new(body)).map_err(failure)?;
        request.headers_mut().extend(self.headers.clone());
        Ok(request)
    }

    /// The nodes in the order in which a partition asks them: its own first, and those that have failed last.
    fn nodes_of(&self, partition: usize) -> Result<Vec<&Node>, SparkError> {
        let mut nodes: Vec<_> = self.nodes.iter().collect();
        nodes.rotate_left(partition % self.nodes.len());
        nodes.sort_by_cached_key(|node| failures::last(&node.origin.authority));
        for node in nodes[1..].iter().filter(|node| failures::take_check(&node.origin.authority, Instant::now())) {
            let request = self.request(node, &Method::HEAD, "", Bytes::new())?;
            let node = Arc::clone(node);
            tokio::spawn(async move { drop(node.send(request).await) });
        }
        Ok(nodes.into_iter().map(Arc::as_ref).collect())
    }

    pub(super) async fn send(&self, method: Method, path: &str, body: impl Into<Bytes>) -> Result<Reply, SparkError> {
        self.send_for(0, method, path, body).await
    }

    /// If a node does not respond, the request goes to the next one.
    pub(super) async fn send_for(
        &self,
        partition: usize,
        method: Method,
        path: &str,
        body: impl Into<Bytes>,
    ) -> Result<Reply, SparkError> {
        let mut turns: VecDeque<_> = self.nodes_of(partition)?.into_iter().map(|node| (node, self.retries)).collect();
        let body = body.into();
        let mut reasons = Vec::new();
        while let Some((node, retries)) = turns.pop_front() {
            match node.send(self.request(node, &method, path, body.clone())?).await {
                Ok(reply) => return Ok(reply),
                Err(HttpFailure::Io(_)) if retries > 0 => turns.push_back((node, retries - 1)),
                Err(reason) => {
                    let reason = reason.to_string().replace("ssl.", "es.net.ssl.");
                    reasons.push(format!("{}: {reason}", node.origin.authority));
                }
            }
        }
        Err(failure(format!("Connection error - all Elasticsearch nodes failed; tried [{}]", reasons.join("; "))))
    }
}

/// Whether the server was too busy for a request or an entry, which can be sent again.
pub(super) fn is_busy(status: u64) -> bool {
    matches!(status, 429 | 503)
}

impl Reply {
    /// The body of a successful response.
    pub(super) fn json(&self) -> Result<Json, SparkError> {
        if !self.status.is_success() {
            return Err(self.error());
        }
        serde_json::from_slice(&self.body).map_err(|_| self.error())
    }

    pub(super) fn error(&self) -> SparkError {
        let reason = match serde_json::from_slice::<Json>(&self.body) {
            Ok(body) if body["error"].is_object() => reason(&body["error"]),
            _ => excerpt(&String::from_utf8_lossy(&self.body)).to_owned(),
        };
        failure(format!("Elasticsearch at {} returned {}: {reason}", self.node, self.status))
    }
}

/// The server's text of an error and its causes.
pub(super) fn reason(error: &Json) -> String {
    let text = |error: &Json, key: &str| excerpt(error[key].as_str().unwrap_or_default()).to_owned();
    let causes = std::iter::successors(Some(error), |error| error.get("caused_by"));
    crate::value::joined(causes.map(|error| format!("{}: {}", text(error, "type"), text(error, "reason"))), "; ")
}

/// Escapes a segment of a path, or a value of a query.
pub(super) fn escaped(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    utf8_percent_encode(text, RESERVED).to_string()
}
