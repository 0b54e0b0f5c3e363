//! Sends a request to the servers of a registry, with failover and retries.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use andiron_backoff::{Backoff, random_u32};
use andiron_http::HttpServer;
use andiron_http::connection::{HttpFailure, Response, TIMEOUT};
use andiron_security::secret::Secret;
use hyper::{Method, StatusCode};
use serde_json::Value;

use super::RegistryError;
use super::authentication::Authentication;

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// The servers of one registry.
#[derive(Debug)]
pub(super) struct Servers {
    all: Vec<HttpServer>,
    /// The index of the server that responded last.
    current: AtomicUsize,
    authentication: Authentication,
    retries_max: u32,
    backoff: Backoff,
}

/// A property that is a whole number and not negative.
pub(super) fn number(property: &dyn Fn(&str) -> Option<String>, name: &str, default: u32) -> Result<u32, String> {
    let Some(text) = property(name).filter(|text| !text.trim().is_empty()) else { return Ok(default) };
    text.trim()
        .parse()
        .map_err(|_| format!("Invalid value {text} for configuration {name}: Not a number of at least 0"))
}

impl Servers {
    pub(super) fn new(urls: &str, property: &dyn Fn(&str) -> Option<String>) -> Result<Self, String> {
        if property("proxy.host").is_some_and(|host| !host.trim().is_empty()) {
            return Err("proxy.host is not supported: the schema registry is reached without a proxy".to_owned());
        }
        let authentication = Authentication::read(urls, property)?;
        // As in Java, 0 is no timeout.
        let timeout = |name| {
            let ms = number(property, name, TIMEOUT.as_millis() as u32)?;
            Ok::<_, String>(Duration::from_millis(u64::from(if ms == 0 { u32::MAX } else { ms })))
        };
        let (connect, read) = (timeout("http.connect.timeout.ms")?, timeout("http.read.timeout.ms")?);

        let mut all = Vec::new();
        for url in urls.split(',').map(str::trim).filter(|url| !url.is_empty()) {
            if !url.contains("://") {
                return Err("the address of a schema registry begins with http:// or https://".to_owned());
            }
            all.push(HttpServer::new(url, MEDIA_TYPE, None, property)?.with_timeouts(connect, read).with_keep_alive());
        }
        if all.is_empty() {
            return Err("the address of the schema registry is empty".to_owned());
        }

        let is_random = property("url.randomize").is_some_and(|flag| flag.trim().eq_ignore_ascii_case("true"));
        let wait_max_ms = number(property, "retries.max.wait.ms", 20_000)?;
        let wait_ms = number(property, "retries.wait.ms", 1_000)?;
        Ok(Self {
            current: AtomicUsize::new(if is_random { random_u32() as usize % all.len() } else { 0 }),
            all,
            authentication,
            retries_max: number(property, "max.retries", 3)?,
            backoff: Backoff::new(wait_ms.into(), wait_max_ms.into()),
        })
    }

    /// Makes the next request start at the next server.
    pub(super) fn rotate(&self) {
        self.current.store((self.current.load(Ordering::Relaxed) + 1) % self.all.len(), Ordering::Relaxed);
    }

    /// Every server is tried before the first pause, so a server that hangs costs one timeout, not one for each retry.
    pub(super) async fn request(
        &self,
        method: &Method,
        path: &str,
        body: Option<&str>,
        headers: &[(String, Secret)],
    ) -> Result<Value, RegistryError> {
        let mut retries = 0;
        loop {
            let (first, mut failures) = (self.current.load(Ordering::Relaxed), Vec::new());
            for index in (first..self.all.len()).chain(0..first) {
                let server = &self.all[index];
                match self.send(server, method, path, body, headers).await? {
                    Ok(response) if response.status.as_u16() < 500 && !is_retriable(response.status) => {
                        self.current.store(index, Ordering::Relaxed);
                        return self.parse(server.authority(), &response);
                    }
                    failure => failures.push((server.authority(), failure)),
                }
            }

            let may_pass = failures.iter().any(|(_, failure)| match failure {
                Ok(response) => is_retriable(response.status),
                Err(failure) => failure.is_retriable(),
            });
            if !may_pass || retries == self.retries_max {
                return match failures.as_slice() {
                    [(place, Ok(response))] => self.parse(place, response),
                    _ => Err(RegistryError::Unreachable(describe(&failures))),
                };
            }

            retries += 1;
            let requested = failures.iter().filter_map(|(_, failure)| failure.as_ref().ok()?.retry_after()).min();
            let wait = self.backoff.jittered(retries).max(requested.unwrap_or_default()).min(self.backoff.max());
            tracing::debug!(failures = describe(&failures), ?wait, "request to the schema registry failed; retrying");
            tokio::time::sleep(wait).await;
        }
    }

    /// Sends to one server, and again with a new token if it refuses the old one. The outer error is that of the
    /// token's issuer.
    async fn send(
        &self,
        server: &HttpServer,
        method: &Method,
        path: &str,
        body: Option<&str>,
        headers: &[(String, Secret)],
    ) -> Result<Result<Response, HttpFailure>, RegistryError> {
        let once = || async {
            let credentials = self.authentication.credentials().await.map_err(RegistryError::Unreachable)?;
            let authorization = credentials.map(|credentials| ("authorization".to_owned(), credentials.header()));
            let headers: Vec<_> =
                authorization.into_iter().chain(self.authentication.headers.iter().chain(headers).cloned()).collect();
            Ok(server.request(method, path, body, &headers).await)
        };
        match once().await? {
            Ok(response) if response.status == 401 && self.authentication.renew().await => once().await,
            outcome => Ok(outcome),
        }
    }

    fn parse(&self, place: &str, response: &Response) -> Result<Value, RegistryError> {
        let (status, json) = (response.status.as_u16(), serde_json::from_slice::<Value>(&response.body));
        if status < 300 {
            return json.map_err(|_| RegistryError::Response(format!("{place} does not return JSON")));
        }

        let json = json.unwrap_or_default();
        let mut message =
            json["message"].as_str().map_or_else(|| format!("{place} returns HTTP status {status}"), str::to_owned);
        if status == 401 {
            message.push_str("; check ");
            message.push_str(self.authentication.settings);
        }
        Err(RegistryError::Refused { status, code: json["error_code"].as_i64().unwrap_or(i64::from(status)), message })
    }
}

fn is_retriable(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500 | 502..=504)
}

fn describe(failures: &[(&str, Result<Response, HttpFailure>)]) -> String {
    let one = |(place, failure): &(&str, Result<Response, HttpFailure>)| match failure {
        Ok(response) => format!("{place}: HTTP status {}", response.status.as_u16()),
        Err(failure) => format!("{place}: {failure}"),
    };
    failures.iter().map(one).collect::<Vec<_>>().join("; ")
}
