//! Sends requests to a service that issues credentials, and retries them.

use std::sync::atomic::{AtomicBool, Ordering};

use andiron_http::connection::{HttpClient, Origin};
use andiron_http::reason::{Reason, is_secret, secrets_of};
use andiron_security::secret::Secret;
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_LENGTH, HOST, USER_AGENT};
use hyper::{Method, StatusCode, Uri};
use serde_json::{Map, Value, json};
use tokio::time::{Instant, sleep};

use crate::Error;
use crate::limits::{
    ANSWER_BYTES_MAX, BACKOFF, FIRST_CONTACT_RETRY_PERIOD, METADATA_TIMEOUT, REQUEST_TIMEOUT, RETRY_PERIOD,
};

pub(crate) type Header = (String, Secret);

pub(crate) fn header(name: &str, value: &str) -> Header {
    (name.to_owned(), Secret::new(value))
}

pub(crate) struct Service {
    /// What the requests are for. Completes "Cannot get".
    subject: String,
    /// Whether it is the metadata service of EC2, which most machines do not have.
    is_of_machine: bool,
    has_responded: AtomicBool,
}

pub(crate) struct Response {
    pub(crate) status: StatusCode,
    /// The body of a success, or the error that the response stands for.
    pub(crate) body: Result<String, Error>,
}

impl Service {
    pub(crate) fn new(subject: String, is_of_machine: bool) -> Self {
        Self { subject, is_of_machine, has_responded: AtomicBool::new(false) }
    }

    pub(crate) fn has_responded(&self) -> bool {
        self.has_responded.load(Ordering::Relaxed)
    }

    /// Repeats an attempt for a while, as long as it fails with [`Error::Unavailable`].
    pub(crate) async fn retry<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let started = Instant::now();
        let mut failures = 0;
        loop {
            let message = match attempt().await {
                Err(Error::Unavailable(message)) => message,
                result => return result,
            };
            failures += 1;
            let pause = BACKOFF.jittered(failures);
            let period = if self.has_responded() { RETRY_PERIOD } else { FIRST_CONTACT_RETRY_PERIOD };
            let gets_second_attempt = failures == 1 && !self.is_of_machine;
            if started.elapsed() + pause > period && !gets_second_attempt {
                return Err(Error::Unavailable(message));
            }
            sleep(pause).await;
        }
    }

    /// Returns the body of a successful response.
    pub(crate) async fn send(
        &self,
        method: Method,
        url: &str,
        headers: &[Header],
        body: &str,
    ) -> Result<String, Error> {
        self.exchange(method, url, headers, body).await?.body
    }

    /// Fails only if there is no response.
    pub(crate) async fn exchange(
        &self,
        method: Method,
        url: &str,
        headers: &[Header],
        body: &str,
    ) -> Result<Response, Error> {
        let (origin, target) = self.address(url)?;
        let place = format!("{}://{}", if origin.is_https { "https" } else { "http" }, origin.authority);
        let refused = |cause: String| Error::Refused(self.message(&place, &cause));
        let unavailable = |cause: String| Error::Unavailable(self.message(&place, &cause));

        let mut request = hyper::Request::builder().method(&method).uri(target);
        request = request.header(HOST, &origin.authority).header(USER_AGENT, crate::USER_AGENT);
        if method != Method::GET {
            request = request.header(CONTENT_LENGTH, body.len());
        }
        for (name, value) in headers {
            request = request.header(name, value.expose());
        }
        let request = request.body(Full::new(Bytes::from(body.to_owned()))).map_err(|_| self.malformed())?;
        let mut secrets = secrets_of(request.headers(), request.uri(), body.as_bytes());
        secrets.extend(secrets_in_json(body));

        let mut client = HttpClient::new(&origin, ANSWER_BYTES_MAX, |_| None).map_err(refused)?;
        client.connect_timeout = if self.is_of_machine { METADATA_TIMEOUT } else { REQUEST_TIMEOUT };
        client.read_timeout = client.connect_timeout;
        client.uses_proxy = true;
        let response = match client.send(&origin, request).await {
            Ok(response) => response,
            Err(failure) if failure.is_retriable() => return Err(unavailable(failure.to_string())),
            Err(failure) => return Err(refused(failure.to_string())),
        };

        let status = response.status;
        let answer = String::from_utf8_lossy(&response.body).into_owned();
        let reason = Reason::new(status, &response.headers, &as_document(&answer), secrets);
        if !reason.is_of_gateway() {
            self.has_responded.store(true, Ordering::Relaxed);
        }
        // EC2 reports a role that it cannot assume with the status 200, and with a code other than `Success`.
        let has_error_code =
            self.is_of_machine && !reason.code.is_empty() && !reason.code.eq_ignore_ascii_case("Success");
        let body = if status.is_success() && !has_error_code {
            Ok(answer)
        } else if reason.is_throttling() || reason.is_transient() {
            Err(unavailable(reason.to_string()))
        } else {
            Err(refused(reason.to_string()))
        };
        Ok(Response { status, body })
    }

    /// The server of a URL, and its path with the query.
    pub(crate) fn address(&self, url: &str) -> Result<(Origin, String), Error> {
        let uri: Uri = url.parse().map_err(|_| self.malformed())?;
        let origin = Origin::of(&uri).ok_or_else(|| self.malformed())?;
        Ok((origin, uri.path_and_query().map_or_else(|| "/".to_owned(), ToString::to_string)))
    }

    fn malformed(&self) -> Error {
        Error::Invalid(format!("The address or token of the service for {} is malformed.", self.subject))
    }

    pub(crate) fn message(&self, place: &str, cause: &str) -> String {
        format!("Cannot get {} from {place} ({cause}).", self.subject)
    }
}

fn secrets_in_json(body: &str) -> Vec<String> {
    let fields: Map<String, Value> = serde_json::from_str(body).unwrap_or_default();
    let secret_fields = fields.iter().filter(|(name, _)| is_secret(name));
    secret_fields.filter_map(|(_, value)| value.as_str()).map(str::to_owned).collect()
}

/// [`Reason`] reads JSON and XML, but the agent of EKS Pod Identity gives its errors as plain text.
fn as_document(answer: &str) -> String {
    let is_document = answer.trim_start().starts_with(['{', '<']);
    if is_document { answer.to_owned() } else { json!({"message": answer}).to_string() }
}
