//! Sends requests to Glue, a REST catalog or its OAuth server. A commit that may have arrived is never sent again.

use std::error::Error;
use std::time::Duration;

use andiron_security::secret::{HIDDEN, Secret};
use andiron_security::tls::{Tls, TlsSettings};
use andiron_store::Cause;
use andiron_values::{Exception, SparkError};
use reqwest::header::{ETAG, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER};
use reqwest::redirect::Policy;
use reqwest::{Client, Method, Request, Url};
use serde_json::Value;

use crate::Properties;
use crate::catalog::CommitError;
use crate::catalogs::aws::Signing;
use crate::catalogs::limits::{
    BACKOFF, CONNECT_TIMEOUT, IDLE_MAX, MESSAGE_CHARS_MAX, RETRIES_MAX, RETRY_AFTER_MAX, SILENCE_MAX, THROTTLED_BACKOFF,
};
use crate::catalogs::properties::given;
use crate::catalogs::property_table::{self, Scope};
use crate::limits::METADATA_BYTES_MAX;

/// Shorter values could be a part of any message.
const SECRET_BYTES_MIN: usize = 4;

/// The errors by which AWS limits the rate of requests. They can have the status 400.
const THROTTLED: [&str; 4] = ["ThrottlingException", "Throttling", "TooManyRequestsException", "RequestLimitExceeded"];
/// The errors by which AWS refuses credentials with the status 400.
const DENIED: [&str; 3] = ["AccessDeniedException", "ExpiredTokenException", "UnrecognizedClientException"];
/// The errors by which AWS and OAuth servers reject the credentials themselves.
const INVALID_CREDENTIALS: [&str; 5] = [
    "ExpiredTokenException",
    "InvalidSignatureException",
    "UnrecognizedClientException",
    "invalid_client",
    "unauthorized_client",
];
/// The errors of AWS that pass, and after which a change may have been made, whatever their status.
const PASSING_FAULTS: [&str; 4] = [
    "FederationSourceRetryableException",
    "InternalServiceException",
    "OperationTimeoutException",
    "RequestTimeoutException",
];
/// The other errors after which a change may have been made. Polaris before 1.8 gives the first the status 400, and Glue
/// gives the second for any failure of a catalog behind it, such as S3 Tables.
const UNKNOWN_OUTCOMES: [&str; 2] = ["CommitStateUnknownException", "FederationSourceException"];
/// How AWS begins the response to an operation that it does not have. The second comes with the status 200.
const UNKNOWN_OPERATIONS: [&str; 2] =
    ["<UnknownOperationException", r#"{"Output":{"__type":"com.amazon.coral.service#UnknownOperationException""#];

#[derive(Clone)]
pub(super) struct Http {
    /// The server's name in messages.
    server: &'static str,
    reads: Client,
    /// Reuses no connection: if the server had closed it, the outcome of the request would be unknown.
    changes: Client,
    retries_max: u32,
}

pub(super) struct Response {
    pub(super) status: u16,
    pub(super) tag: Option<String>,
    pub(super) body: Vec<u8>,
    /// Those of the request, which no message repeats.
    pub(super) secrets: Vec<Secret>,
    retry_after: Option<Duration>,
    /// The header in which AWS names an error.
    aws_error: Option<String>,
}

/// Why a request has no response.
pub(super) struct Failure {
    pub(super) error: SparkError,
    /// Whether the server may have received it.
    pub(super) was_sent: bool,
}

impl From<SparkError> for Failure {
    fn from(error: SparkError) -> Self {
        Self { error, was_sent: false }
    }
}

impl From<Failure> for SparkError {
    fn from(failure: Failure) -> Self {
        failure.error
    }
}

impl From<Failure> for CommitError {
    fn from(Failure { error, was_sent }: Failure) -> Self {
        if was_sent { Self::Unknown(error) } else { Self::Failed(error) }
    }
}

pub(super) fn failure(message: String) -> SparkError {
    SparkError::plain(Exception::Spark, message)
}

pub(super) fn number(properties: &Properties, key: &str) -> Result<Option<u32>, SparkError> {
    let invalid =
        |_| SparkError::illegal_argument(format!("The property `{key}` of an Iceberg catalog must be a number."));
    given(properties, key).map(|text| text.parse().map_err(invalid)).transpose()
}

/// The message does not repeat the text, which may hold a password.
pub(super) fn parse_url(text: &str, key: &str) -> Result<Url, SparkError> {
    let is_plain =
        |url: &Url| ["http", "https"].contains(&url.scheme()) && url.username().is_empty() && url.password().is_none();
    Url::parse(text.trim()).ok().filter(is_plain).ok_or_else(|| {
        let form = "http[s]://host[:port][/path]";
        SparkError::illegal_argument(format!("The property `{key}` of an Iceberg catalog must have the form {form}."))
    })
}

/// A value that is not printed. `key` names its property.
pub(super) fn header_value(text: &str, key: &str) -> Result<HeaderValue, SparkError> {
    let mut value = HeaderValue::try_from(text.trim()).map_err(|_| invalid_header(key))?;
    value.set_sensitive(true);
    Ok(value)
}

fn invalid_header(key: &str) -> SparkError {
    SparkError::illegal_argument(format!(
        "The property `{key}` of an Iceberg catalog does not fit into a header of HTTP."
    ))
}

/// Those of the properties `header.*`.
pub(super) fn headers(properties: &Properties) -> Result<HeaderMap, SparkError> {
    let given = properties.iter().filter_map(|(key, value)| Some((key, key.strip_prefix("header.")?, value)));
    given
        .map(|(key, name, value)| {
            Ok((HeaderName::try_from(name).map_err(|_| invalid_header(key))?, header_value(value, key)?))
        })
        .collect()
}

impl Http {
    pub(super) fn new(server: &'static str, properties: &Properties) -> Result<Self, SparkError> {
        property_table::check(properties, Scope::CatalogRequests)?;
        let time = |key, default| -> Result<Duration, SparkError> {
            Ok(number(properties, key)?.filter(|ms| *ms > 0).map_or(default, |ms| Duration::from_millis(ms.into())))
        };
        let connect_timeout = time("rest.client.connection-timeout-ms", CONNECT_TIMEOUT)?;
        let silence_max = time("rest.client.socket-timeout-ms", SILENCE_MAX)?;

        // A system without certificates can still use HTTP.
        let tls = TlsSettings::read(|_| None).and_then(|settings| Tls::new(&settings)).ok();
        let client = |idle_max| {
            let builder = Client::builder()
                .user_agent(concat!("andiron/", env!("CARGO_PKG_VERSION")))
                .http1_only()
                // Another host must not get the headers.
                .redirect(Policy::none())
                .connect_timeout(connect_timeout)
                .read_timeout(silence_max)
                .pool_idle_timeout(IDLE_MAX)
                .pool_max_idle_per_host(idle_max);
            let builder = match &tls {
                Some(tls) => builder.use_preconfigured_tls(rustls::ClientConfig::clone(&tls.client_config())),
                None => builder.tls_built_in_root_certs(false),
            };
            builder.build().map_err(SparkError::unexpected)
        };
        let retries_max = number(properties, "rest.client.max-retries")?.unwrap_or(RETRIES_MAX);
        Ok(Self { server, reads: client(1)?, changes: client(0)?, retries_max })
    }

    /// Retries a request that was not sent or was throttled, and after other passing faults one that `is_repeatable`.
    pub(super) async fn send(
        &self,
        (method, url): (&Method, &Url),
        headers: &HeaderMap,
        body: Option<&str>,
        signing: Option<&Signing>,
        is_repeatable: bool,
    ) -> Result<Response, Failure> {
        let mut retries = 0;
        loop {
            let mut request = Request::new(method.clone(), url.clone());
            *request.headers_mut() = headers.clone();
            *request.body_mut() = body.map(|body| body.to_owned().into());

            let secrets = match signing {
                Some(signing) => signing.sign(&mut request, body.unwrap_or_default()).await?,
                None => Vec::new(),
            };

            let outcome = exchange(self.server, if is_repeatable { &self.reads } else { &self.changes }, request).await;
            if let Some(signing) = signing
                && outcome.as_ref().is_ok_and(|response| response.status == 403 || response.is_among(&DENIED))
            {
                signing.on_refusal();
            }
            let is_throttled =
                signing.is_some() && outcome.as_ref().is_ok_and(|response| response.is_among(&THROTTLED));
            let is_retried = match &outcome {
                Ok(response) => {
                    let passes = matches!(response.status, 408 | 500 | 502..=504) || response.is_among(&PASSING_FAULTS);
                    response.status == 429 || is_throttled || is_repeatable && passes
                }
                Err(failure) => is_repeatable || !failure.was_sent,
            };
            if !is_retried || retries >= self.retries_max {
                return outcome.map(|response| Response { secrets, ..response });
            }
            retries += 1;
            let demanded = outcome.ok().and_then(|response| response.retry_after).unwrap_or_default();
            let backoff = if is_throttled { THROTTLED_BACKOFF } else { BACKOFF };
            tokio::time::sleep(backoff.jittered(retries).max(demanded.min(RETRY_AFTER_MAX))).await;
        }
    }
}

async fn exchange(server: &str, client: &Client, request: Request) -> Result<Response, Failure> {
    let origin = request.url().origin().ascii_serialization();
    let broken = |error: reqwest::Error| {
        let (was_sent, error) = (!error.is_connect(), error.without_url());
        let cause = std::iter::successors(Some(&error as &dyn Error), |&error| error.source()).last();
        let (start, cause) = (if was_sent { "No answer from" } else { "Cannot reach" }, cause.unwrap_or(&error));
        let error = Cause::Endpoint.mark(failure(format!("{start} {server} at {origin} ({cause}).")));
        Failure { error, was_sent }
    };

    let mut response = client.execute(request).await.map_err(broken)?;
    let header = |name| response.headers().get(name).and_then(|value| value.to_str().ok());
    let retry_after = header(RETRY_AFTER).and_then(|seconds| seconds.trim().parse().ok()).map(Duration::from_secs);
    let aws_error = header(HeaderName::from_static("x-amzn-errortype")).map(str::to_owned);
    let (status, tag, mut body) = (response.status().as_u16(), header(ETAG).map(str::to_owned), Vec::new());
    while let Some(chunk) = response.chunk().await.map_err(broken)? {
        body.extend_from_slice(&chunk);
        if body.len() > METADATA_BYTES_MAX {
            let error = failure(format!("A response of {server} at {origin} exceeds {METADATA_BYTES_MAX} bytes."));
            return Err(Failure { error, was_sent: true });
        }
    }
    Ok(Response { status, tag, body, secrets: Vec::new(), retry_after, aws_error })
}

impl Response {
    pub(super) fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Whether the response says that a change was not made.
    pub(super) fn is_refusal(&self) -> bool {
        // Proxies give 408 and 499 when they stop waiting.
        let is_client_error = (400..500).contains(&self.status) && !matches!(self.status, 408 | 499);
        is_client_error && !self.is_among(&PASSING_FAULTS) && !self.is_among(&UNKNOWN_OUTCOMES)
    }

    pub(super) fn is_unknown_operation(&self) -> bool {
        UNKNOWN_OPERATIONS.iter().any(|start| {
            let without_spaces = self.body.iter().copied().filter(|byte| !byte.is_ascii_whitespace());
            without_spaces.take(start.len()).eq(start.bytes())
        })
    }

    /// Whether the response is an error of one of these types.
    pub(super) fn is_among(&self, errors: &[&str]) -> bool {
        !self.is_success() && errors.contains(&self.error_type().as_str())
    }

    /// The error for this response, with its cause if that is in the user's set-up.
    pub(super) fn error(&self, message: String) -> SparkError {
        match self.cause() {
            Some(cause) => cause.mark(failure(message)),
            None => failure(message),
        }
    }

    fn cause(&self) -> Option<Cause> {
        // AWS tells these apart from a wrong key only in its message.
        let reason = self.reason();
        if reason.contains("Signature expired") || reason.contains("Signature not yet current") {
            return Some(Cause::Clock);
        }
        if reason.contains("Credential should be scoped to a valid region") {
            return Some(Cause::Region);
        }

        if matches!(self.status, 401 | 419) || self.is_among(&INVALID_CREDENTIALS) {
            return Some(Cause::Credentials);
        }
        (self.status == 403 || self.is_among(&DENIED)).then_some(Cause::Permission)
    }

    /// False for the error page of a proxy or of another service.
    pub(super) fn is_of_catalog(&self) -> bool {
        !self.error_type().is_empty()
    }

    /// Such as `NoSuchTableException`.
    pub(super) fn error_type(&self) -> String {
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        // AWS may put a namespace before the name, and a URL after it.
        let of_aws = || body["__type"].as_str().or(self.aws_error.as_deref())?.split(':').next()?.rsplit('#').next();
        body["error"]["type"].as_str().or(body["error"].as_str()).or_else(of_aws).unwrap_or_default().to_owned()
    }

    /// The status, and what a catalog or an OAuth server says about it. Other bodies are not repeated.
    pub(super) fn reason(&self) -> String {
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let message = [&body["error"]["message"], &body["error_description"], &body["message"], &body["Message"]]
            .into_iter()
            .find_map(Value::as_str);
        let parts = [format!("status {}", self.status), self.error_type(), message.unwrap_or_default().to_owned()];
        let text = parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": ");

        let secrets = self.secrets.iter().map(Secret::expose).filter(|secret| secret.len() >= SECRET_BYTES_MIN);
        let text = secrets.fold(text, |text, secret| text.replace(secret, HIDDEN));
        abridged(text)
    }
}

/// Leaves out the middle of a long message, because AWS names the broken constraint after the whole invalid value.
fn abridged(message: String) -> String {
    let length = message.chars().count();
    if length <= MESSAGE_CHARS_MAX {
        return message;
    }
    let start: String = message.chars().take(MESSAGE_CHARS_MAX / 2).collect();
    let end: String = message.chars().skip(length - MESSAGE_CHARS_MAX / 2).collect();
    format!("{start} ... {end}")
}

/// An endpoint that may be relative to the catalog's URI.
pub(super) fn resolved(uri: &str, endpoint: &str) -> String {
    if endpoint.contains("://") {
        return endpoint.to_owned();
    }
    format!("{}/{}", uri.trim().trim_end_matches('/'), endpoint.trim_start_matches('/'))
}
