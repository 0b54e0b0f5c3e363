//! Sends the HTTP requests of a client: retries them, and follows a bucket to its region.
//!
//! `object_store` can retry too, but it does not repeat a PUT or POST on a connection that was reset, and it waits as
//! long for a wrong endpoint as for a store that is overloaded.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use andiron_http::reason::{Reason, is_error_document, secrets_of};
use andiron_security::secret::Secret;
use andiron_values::SparkError;
use async_trait::async_trait;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http_body_util::BodyExt;
use md5::{Digest as _, Md5};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use reqwest::header::{AUTHORIZATION, CONTENT_LENGTH, HeaderValue};
use tokio::time::{Instant, sleep};

use super::credentials::Expiry;
use super::diagnosis::{clock_skew, is_for_metadata, is_signature_stale};
use super::http::{Http, root_cause};
use super::pace::Pace;
use super::{failure, generic, remote_error};
use crate::aliases::http::{Signer, is_listing};
use crate::limits::{
    BACKOFF, FIRST_CONTACT_RETRY_PERIOD, FIRST_CONTACT_TIMEOUT, RETRIES_MIN, RETRY_PERIOD, SILENCE_MAX,
    SMALL_BODY_BYTES, THROTTLING_RETRY_PERIOD, UPLOAD_SILENCE_MAX,
};
use crate::region::{BucketRegion, is_misdirected};

tokio::task_local! {
    /// Shortens the periods of retries for the requests of one task.
    static RETRY_PERIOD_MAX: Duration;
}

/// Runs requests whose failures are retried for at most this long, for a user who waits for the cause.
pub async fn with_retry_period<T>(period: Duration, requests: impl Future<Output = T>) -> T {
    RETRY_PERIOD_MAX.scope(period, requests).await
}

/// Creates the transports of one bucket, to its store or to the service that issues its credentials.
#[derive(Debug, Clone)]
pub(crate) struct Connector {
    /// The bucket's URL.
    pub(crate) bucket: String,
    /// The settings that hold the credentials, for messages.
    pub(crate) credential_settings: &'static str,
    /// The setting that holds the endpoint, for messages.
    pub(crate) endpoint_setting: &'static str,
    /// The secrets among the settings, which no message repeats.
    pub(crate) secrets: Vec<Secret>,
    pub(crate) peer: Peer,
    pub(crate) signer: Signer,
    /// The provider of temporary keys for S3, which is told of refusals.
    pub(crate) aws: Option<andiron_aws::Provider>,
}

#[derive(Debug, Clone)]
pub(crate) enum Peer {
    /// `takes_checksum`: uploads get the header `Content-MD5`.
    Store {
        takes_checksum: bool,
    },
    Issuer(Expiry),
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        let http = Http::new().map_err(|error| generic(failure(root_cause(&error))))?;
        Ok(HttpClient::new(Transport {
            http,
            names: self.clone(),
            has_responded: AtomicBool::new(false),
            pace: Pace::default(),
        }))
    }
}

#[derive(Debug)]
struct Transport {
    http: Http,
    names: Connector,
    has_responded: AtomicBool,
    pace: Pace,
}

enum Failure {
    /// Another attempt may succeed. Holds the cause.
    Transient(String),
    /// The store asks for fewer requests. Holds the cause.
    Throttled(String),
    /// No byte was sent or received for too long. Holds the cause.
    Silent(String),
    /// The bucket is in another region.
    Misdirected {
        /// None if the response does not name it.
        region: Option<String>,
        /// The message for the user, if the request cannot follow.
        error: SparkError,
    },
    /// Holds the message for the user.
    Permanent(SparkError),
}

impl From<HttpError> for Failure {
    fn from(error: HttpError) -> Self {
        let cause = root_cause(&error);
        if error.kind() == HttpErrorKind::Timeout { Self::Silent(cause) } else { Self::Transient(cause) }
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if let Err(error) = self.prepare(&mut request).await {
            return Err(HttpError::new(HttpErrorKind::Unknown, remote_error(error)));
        }
        let started = Instant::now();
        let mut first_failure = None;
        let mut retries = 0;
        let mut may_follow = true;

        let error = loop {
            let scheduled = self.pace.wait().await;
            let (cause, period, retries_min) = match self.attempt(&request, started).await {
                Ok(response) => {
                    self.pace.on_success();
                    return Ok(response);
                }
                Err(Failure::Permanent(error)) => break error,
                Err(Failure::Misdirected { region, error }) => {
                    if !std::mem::take(&mut may_follow) || !self.follow(region).await {
                        break error;
                    }
                    match self.names.signer.sign(&mut request).await {
                        Ok(()) => continue,
                        Err(error) => break remote_error(error),
                    }
                }
                Err(Failure::Transient(cause)) => {
                    // A store in another region may close the connection instead of reading a large body.
                    if !self.has_responded() && request.body().content_length() > SMALL_BODY_BYTES && retries == 0 {
                        self.follow(None).await;
                    }
                    (cause, RETRY_PERIOD, RETRIES_MIN)
                }
                Err(Failure::Throttled(cause)) => {
                    self.pace.on_throttled(scheduled);
                    (cause, THROTTLING_RETRY_PERIOD, RETRIES_MIN)
                }
                Err(Failure::Silent(cause)) => (cause, RETRY_PERIOD, 0),
            };

            let period = RETRY_PERIOD_MAX.try_with(|max| period.min(*max)).unwrap_or(period);
            let failed = *first_failure.get_or_insert_with(Instant::now);
            let deadline = if self.has_responded() { failed + period } else { started + FIRST_CONTACT_RETRY_PERIOD };
            let backoff = BACKOFF.after(retries + 1);
            if Instant::now() + backoff > deadline && retries >= retries_min {
                break if self.has_responded() {
                    self.names.exhausted(&request, &cause, failed.elapsed())
                } else {
                    self.names.unreachable(&request, &cause)
                };
            }

            tracing::debug!(bucket = self.names.bucket, method = %request.method(), cause, "retrying a request");
            sleep(with_jitter(backoff)).await;
            retries += 1;
            // Temporary keys may have expired meanwhile.
            if let Err(error) = self.names.signer.sign(&mut request).await {
                break remote_error(error);
            }
        };

        // `object_store` does not retry an error of this kind.
        Err(HttpError::new(HttpErrorKind::Unknown, error))
    }
}

impl Transport {
    fn has_responded(&self) -> bool {
        self.has_responded.load(Ordering::Relaxed)
    }

    async fn prepare(&self, request: &mut HttpRequest) -> object_store::Result<()> {
        // The client of Cloud Storage sends an empty token with an anonymous write.
        if request.headers().get(AUTHORIZATION).is_some_and(|value| value == "Bearer ") {
            request.headers_mut().remove(AUTHORIZATION);
        }

        // `object_store` knows only the region of the settings.
        let mut needs_signature = self.names.signer.region().is_some_and(BucketRegion::has_moved);

        // AWS's clients send this with a copy, and some stores demand it (apache/opendal#7884). No signature covers it.
        let is_copy = request.headers().keys().any(|name| name.as_str().ends_with("-copy-source"));
        if is_copy {
            request.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
        }

        // A bucket with a default retention demands a checksum, and all stores know this one.
        if matches!(self.names.peer, Peer::Store { takes_checksum: true }) && request.method() == "PUT" && !is_copy {
            let (mut body, mut digest) = (request.body().clone(), Md5::new());
            while let Some(Ok(frame)) = body.frame().await {
                digest.update(frame.into_data().unwrap_or_default());
            }
            if let Ok(checksum) = HeaderValue::try_from(BASE64_STANDARD.encode(digest.finalize())) {
                request.headers_mut().insert("content-md5", checksum);
            }
            // Amazon S3 answers 403 if the signature does not cover this header.
            needs_signature = true;
        }

        if needs_signature {
            self.names.signer.sign(request).await?;
        }
        Ok(())
    }

    /// Sends later requests to the region that a response has named, or else to the one that HeadBucket names.
    /// False if there is none, or the settings forbid it.
    async fn follow(&self, named: Option<String>) -> bool {
        let Some(bucket) = self.names.signer.region().filter(|bucket| bucket.is_followed) else { return false };
        let region = match named {
            Some(region) => Some(region),
            None => self.ask_for_region(bucket).await,
        };
        region.is_some_and(|region| bucket.follow(&region))
    }

    /// S3 names the region in its response to HeadBucket, also if it denies the request, so that needs no signature.
    async fn ask_for_region(&self, bucket: &BucketRegion) -> Option<String> {
        let request = hyper::Request::head(bucket.url.as_str()).body(HttpRequestBody::empty()).ok()?;
        let response = self.http.send(&request, FIRST_CONTACT_TIMEOUT).await.ok()?;
        Reason::new(response.status(), response.headers(), "", Vec::new()).region
    }

    /// How long the peer may be silent before its response begins.
    fn silence_max(&self, request: &HttpRequest, started: Instant) -> Duration {
        if request.body().content_length() > SMALL_BODY_BYTES {
            UPLOAD_SILENCE_MAX
        } else if self.has_responded() {
            SILENCE_MAX
        } else if is_for_metadata(request) {
            FIRST_CONTACT_RETRY_PERIOD.saturating_sub(started.elapsed())
        } else {
            FIRST_CONTACT_TIMEOUT.saturating_sub(started.elapsed())
        }
    }

    async fn attempt(&self, request: &HttpRequest, started: Instant) -> Result<HttpResponse, Failure> {
        let response = self.http.send(request, self.silence_max(request, started)).await?;
        let status = response.status();
        if status.is_success() {
            self.has_responded.store(true, Ordering::Relaxed);
        }

        // `object_store` resumes a download that is cut. Every other body is read here, so that it is retried.
        let query = request.uri().query().unwrap_or_default();
        let is_listing = is_listing(request);
        let is_store = matches!(self.names.peer, Peer::Store { .. });
        if status.is_success() && is_store && request.method() == "GET" && !is_listing {
            return Ok(response);
        }

        let (head, body) = response.into_parts();
        let body = body.bytes().await?;
        let mut response = HttpResponse::from_parts(head, body.clone().into());
        let body = String::from_utf8_lossy(&body);
        if status.is_success() && !is_error_document(&body) {
            if let Peer::Issuer(expiry) = &self.names.peer {
                expiry.read(&body);
            } else if request.method() == "POST" && query.contains("uploadId=") {
                // `object_store` takes a completion with these words for a failure, also if they are in the key.
                let equivalent = body.replace("InternalError", "&#73;nternalError").replace("SlowDown", "&#83;lowDown");
                *response.body_mut() = equivalent.into();
            }
            return Ok(response);
        }

        let form = request.body().as_bytes().cloned().unwrap_or_default();
        let mut secrets = secrets_of(request.headers(), request.uri(), &form);
        secrets.extend(self.names.secrets.iter().map(|secret| secret.expose().to_owned()));
        let reason = Reason::new(status, response.headers(), &body, secrets);
        if !reason.is_of_gateway() {
            self.has_responded.store(true, Ordering::Relaxed);
        }
        let skew = clock_skew(response.headers());
        if self.names.signer.region().is_some() && is_misdirected(&reason) {
            let error = self.names.rejected(request, &reason, skew);
            return Err(Failure::Misdirected { region: reason.region, error });
        }
        if let Some(provider) = &self.names.aws
            && matches!(status.as_u16(), 400 | 403)
        {
            provider.on_refusal();
        }
        // The response to HEAD has no body, and so no code.
        let is_head = request.method() == "HEAD";
        let is_bucket_missing = is_listing || ["NoSuchBucket", "ContainerNotFound"].contains(&reason.code.as_str());
        match status.as_u16() {
            _ if reason.is_throttling() || (is_head && status == 503) => Err(Failure::Throttled(reason.to_string())),
            _ if reason.is_transient() || is_signature_stale(&reason, skew) => {
                Err(Failure::Transient(reason.to_string()))
            }
            _ if !is_store => Err(Failure::Permanent(self.names.not_issued(request, &reason.to_string()))),
            // These are responses about one object, which the caller expects.
            304 | 409 | 412 => Ok(response),
            400 if is_head => Ok(response),
            404 if !is_bucket_missing => Ok(response),
            _ => Err(Failure::Permanent(self.names.rejected(request, &reason, skew))),
        }
    }
}

/// Between half of the delay and all of it, so that requests that failed together are not repeated together.
fn with_jitter(delay: Duration) -> Duration {
    let random = uuid::Uuid::new_v4().as_bytes()[0];
    delay.mul_f64(0.5 + f64::from(random) / 510.0)
}
