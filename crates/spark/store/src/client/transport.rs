//! Sends the HTTP requests of a client: retries them, and describes a failure in one sentence.
//!
//! `object_store` can retry too, but it does not repeat a PUT or POST on a connection that was reset, and it waits as
//! long for a wrong endpoint as for a store that is overloaded.

use std::error::Error;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use tokio::time::{Instant, sleep, timeout_at};

use super::failure;

/// How long a request is retried while the endpoint has never responded, and so is probably wrong.
const FIRST_CONTACT_RETRY_PERIOD: Duration = Duration::from_secs(3);
/// How long such an endpoint may be silent, unless the request is an upload of more than `SMALL_BODY_BYTES`.
const FIRST_CONTACT_TIMEOUT: Duration = Duration::from_secs(8);
const SMALL_BODY_BYTES: usize = 64 * 1024;
/// How long a request is retried after its first failure, once the endpoint has responded.
const RETRY_PERIOD: Duration = Duration::from_secs(60);
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// The hosts that give a cloud machine its credentials.
const METADATA_HOSTS: [&str; 3] = ["169.254.169.254", "169.254.170.2", "metadata.google.internal"];

/// Creates the transports of one bucket: one for the store, and one for each service that issues credentials.
#[derive(Debug, Clone)]
pub(crate) struct Connector {
    /// The bucket's URL.
    pub(crate) bucket: String,
    /// The settings that hold the credentials, for messages.
    pub(crate) credential_settings: &'static str,
    /// The setting that holds the endpoint, for messages.
    pub(crate) endpoint_setting: &'static str,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let http = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(Transport { http, names: self.clone(), has_responded: AtomicBool::new(false) }))
    }
}

#[derive(Debug)]
struct Transport {
    http: HttpClient,
    names: Connector,
    has_responded: AtomicBool,
}

enum Failure {
    /// Another attempt may succeed. Holds the cause.
    Transient(String),
    /// Holds the message for the user.
    Permanent(String),
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let started = Instant::now();
        let mut first_failure = None;
        let mut backoff = BACKOFF_MIN;

        let message = loop {
            let attempt = self.attempt(&request);
            let outcome = if self.has_responded() || request.body().content_length() > SMALL_BODY_BYTES {
                attempt.await
            } else {
                let outcome = timeout_at(started + FIRST_CONTACT_TIMEOUT, attempt).await;
                outcome.unwrap_or_else(|_| Err(Failure::Transient("no answer".to_owned())))
            };
            let cause = match outcome {
                Ok(response) => return Ok(response),
                Err(Failure::Permanent(message)) => break message,
                Err(Failure::Transient(cause)) => cause,
            };

            let failed = *first_failure.get_or_insert_with(Instant::now);
            let deadline =
                if self.has_responded() { failed + RETRY_PERIOD } else { started + FIRST_CONTACT_RETRY_PERIOD };
            if Instant::now() + backoff > deadline {
                break self.unreachable(&request, &cause);
            }

            tracing::debug!(bucket = self.names.bucket, method = %request.method(), cause, "retrying a request");
            sleep(with_jitter(backoff)).await;
            backoff = BACKOFF_MAX.min(backoff * 2);
        };

        // `object_store` does not retry an error of this kind.
        Err(HttpError::new(HttpErrorKind::Unknown, failure(message)))
    }
}

impl Transport {
    fn has_responded(&self) -> bool {
        self.has_responded.load(Ordering::Relaxed)
    }

    async fn attempt(&self, request: &HttpRequest) -> Result<HttpResponse, Failure> {
        let transient = |error: HttpError| Failure::Transient(root_cause(&error));
        let response = self.http.execute(request.clone()).await.map_err(transient)?;
        let status = response.status();
        if matches!(status.as_u16(), 408 | 429 | 500 | 502..) {
            return Err(Failure::Transient(format!("HTTP {status}")));
        }
        self.has_responded.store(true, Ordering::Relaxed);

        // `object_store` resumes a download that is cut. Every other body is read here, so that it is retried.
        let query = request.uri().query().unwrap_or_default();
        let is_listing = query.split('&').any(|parameter| ["list-type=2", "comp=list"].contains(&parameter));
        if status.is_success() && request.method() == "GET" && !is_listing {
            return Ok(response);
        }

        let (head, body) = response.into_parts();
        let body = body.bytes().await.map_err(transient)?;
        let response = HttpResponse::from_parts(head, body.clone().into());
        if status.is_success() {
            return Ok(response);
        }

        let body = String::from_utf8_lossy(&body);
        let code = element(&body, "Code").or_else(|| header(&response, "x-ms-error-code")).unwrap_or_default();
        let is_bucket_missing = is_listing || ["NoSuchBucket", "ContainerNotFound"].contains(&code);
        match status.as_u16() {
            // These are responses about one object, which the caller expects.
            304 | 409 | 412 => Ok(response),
            404 if !is_bucket_missing => Ok(response),
            400 if code == "RequestTimeout" => Err(Failure::Transient(code.to_owned())),
            _ => Err(Failure::Permanent(self.refused(request, &response, code, &body))),
        }
    }

    /// The body is not repeated: that of a wrong signature contains the request's headers, with the session token.
    fn refused(&self, request: &HttpRequest, response: &HttpResponse, code: &str, body: &str) -> String {
        let Connector { bucket, credential_settings, endpoint_setting } = &self.names;
        let (origin, status) = (origin(request), response.status());
        let status_text =
            if code.is_empty() { format!("HTTP {status}") } else { format!("HTTP {} {code}", status.as_u16()) };
        let region = element(body, "Region").or_else(|| header(response, "x-amz-bucket-region"));
        let is_wrong_region = status == 301 || code == "AuthorizationHeaderMalformed";

        match (status.as_u16(), region) {
            (_, Some(region)) if is_wrong_region => {
                format!("The bucket {bucket} is in the region {region}; set fs.s3a.endpoint.region to it.")
            }
            (404, _) => {
                format!("The bucket {bucket} does not exist at {origin}; check its name and {endpoint_setting}.")
            }
            (501, _) if request.headers().contains_key("if-none-match") => super::unconditional(bucket),
            _ if status == 401 || status == 403 || code.contains("Token") => {
                format!(
                    "Access to {bucket} at {origin} was denied ({status_text}); check {credential_settings}, and their permissions."
                )
            }
            _ => format!("{origin} refused a {} request for {bucket} ({status_text}).", request.method()),
        }
    }

    fn unreachable(&self, request: &HttpRequest, cause: &str) -> String {
        let Connector { bucket, credential_settings, endpoint_setting } = &self.names;
        let origin = origin(request);

        if request.uri().host().is_some_and(|host| METADATA_HOSTS.contains(&host)) {
            format!("No credentials for {bucket} are set, and this machine provides none; set {credential_settings}.")
        } else if self.has_responded() {
            format!(
                "A request for {bucket} at {origin} still failed after {} s of retries ({cause}).",
                RETRY_PERIOD.as_secs()
            )
        } else {
            format!("Cannot reach {bucket} at {origin} ({cause}); check {endpoint_setting}.")
        }
    }
}

/// The URL without its path and its query, which may hold a signature.
fn origin(request: &HttpRequest) -> String {
    let uri = request.uri();
    let port = uri.port().map(|port| format!(":{port}")).unwrap_or_default();
    format!("{}://{}{port}", uri.scheme_str().unwrap_or_default(), uri.host().unwrap_or_default())
}

fn header<'a>(response: &'a HttpResponse, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}

/// The text of the first XML element of this name, if it is one word.
fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (text, _) = xml.split_once(&format!("<{name}>"))?.1.split_once('<')?;
    (text.len() <= 64 && !text.contains(char::is_whitespace)).then_some(text)
}

fn root_cause(error: &(dyn Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

/// Between half of the delay and all of it, so that requests that failed together are not repeated together.
fn with_jitter(delay: Duration) -> Duration {
    let random = uuid::Uuid::new_v4().as_bytes()[0];
    delay.mul_f64(0.5 + f64::from(random) / 510.0)
}
