//! Says in one sentence why a request to a store has failed, and what the user can do about it.

use std::time::Duration;

use andiron_http::reason::Reason;
use andiron_values::SparkError;
use chrono::{DateTime, TimeDelta, Utc};
use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, DATE, IF_NONE_MATCH};
use object_store::client::HttpRequest;

use super::failure;
use super::transport::{Connector, Peer};
use crate::region::is_misdirected;

/// The hosts that give a cloud machine its credentials.
const METADATA_HOSTS: [&str; 2] = ["169.254.169.254", "metadata.google.internal"];

/// The codes by which S3, Cloud Storage and Azure reject the credentials themselves. So does every code with `Token`.
const CREDENTIAL_CODES: [&str; 5] = [
    "AuthenticationFailed",
    "InvalidAccessKeyId",
    "InvalidAuthenticationInfo",
    "InvalidSecurity",
    "SignatureDoesNotMatch",
];

/// S3's code for a signature whose time is too far from its own. Azure answers `AuthenticationFailed`, as for a wrong key.
const SKEWED_CODE: &str = "RequestTimeTooSkewed";
/// By how much the time of a signature may differ from the clock of S3 or Azure.
const SKEW_MAX: TimeDelta = TimeDelta::minutes(15);
/// The same for a token that this machine signs for Cloud Storage. It is used until five minutes before it expires.
const TOKEN_SKEW_MAX: TimeDelta = TimeDelta::minutes(5);

/// The parameter of an error that has its [`Cause`].
const CAUSE: &str = "cause";

/// What must change for a request to a store or a catalog to succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The service does not answer.
    Endpoint,
    /// The bucket does not exist.
    Bucket,
    /// The bucket is in another region, to which requests cannot follow it.
    Region,
    /// The clocks of this machine and of the store differ.
    Clock,
    /// There are no credentials, or the store does not accept them.
    Credentials,
    /// The credentials do not allow this request.
    Permission,
    /// The store does not honour conditional writes.
    Unconditional,
}

impl Cause {
    const ALL: [Self; 7] = [
        Self::Endpoint,
        Self::Bucket,
        Self::Region,
        Self::Clock,
        Self::Credentials,
        Self::Permission,
        Self::Unconditional,
    ];

    /// None for an error with any other cause.
    pub fn of(error: &SparkError) -> Option<Self> {
        let name = error.parameters().get(CAUSE)?;
        Self::ALL.into_iter().find(|cause| cause.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Endpoint => "endpoint",
            Self::Bucket => "bucket",
            Self::Region => "region",
            Self::Clock => "clock",
            Self::Credentials => "credentials",
            Self::Permission => "permission",
            Self::Unconditional => "conditional write",
        }
    }

    /// Gives an error this cause.
    pub fn mark(self, error: SparkError) -> SparkError {
        error.with(CAUSE, self.name())
    }

    pub(super) fn error(self, message: String) -> SparkError {
        self.mark(failure(message))
    }
}

/// Whether an object store has rejected a request for lack of a permission.
pub fn is_denied(error: &SparkError) -> bool {
    Cause::of(error) == Some(Cause::Permission)
}

pub(super) fn denied(resource: &str, details: &str) -> SparkError {
    Cause::Permission.error(format!("Access to {resource} was denied {details}."))
}

pub(super) fn unconditional(bucket: &str) -> SparkError {
    Cause::Unconditional.error(format!(
        "The store of {bucket} does not honour conditional writes (If-None-Match), so two writers could overwrite each \
         other's commits; upgrade it or the proxy before it, or keep Delta tables, checkpoints and file sinks on a store \
         that does."
    ))
}

/// How far the store's clock is ahead of this machine's, by the headers of a response that has just arrived.
pub(super) fn clock_skew(headers: &HeaderMap) -> Option<TimeDelta> {
    let date = headers.get(DATE)?.to_str().ok()?;
    let of_store = DateTime::parse_from_rfc2822(date).ok()?;
    Some(of_store.to_utc() - Utc::now())
}

/// Whether the clocks agree, and the request was only sent too long after it was signed, as by a machine that was suspended.
pub(super) fn is_signature_stale(reason: &Reason, skew: Option<TimeDelta>) -> bool {
    reason.code == SKEWED_CODE && skew.is_some_and(|skew| skew.abs() < SKEW_MAX / 2)
}

impl Connector {
    /// The error for a response of the store that no retry would change.
    pub(super) fn rejected(&self, request: &HttpRequest, reason: &Reason, skew: Option<TimeDelta>) -> SparkError {
        let Self { bucket, credential_settings, endpoint_setting, .. } = self;
        let origin = origin(request);
        let status = reason.status.as_u16();
        let code = reason.code.as_str();

        let is_too_skewed = has_signed_time(request) && skew.is_some_and(|skew| skew.abs() > SKEW_MAX);
        if code == SKEWED_CODE || (status == 403 && is_too_skewed) {
            return skewed(&origin, reason, skew);
        }
        if status == 401 && self.has_own_token(request) && skew.is_some_and(|skew| skew.abs() > TOKEN_SKEW_MAX) {
            return skewed(&origin, reason, skew);
        }
        if self.signer.region().is_some() && is_misdirected(reason) {
            return self.misdirected(&origin, reason);
        }
        if status == 401 || code.contains("Token") || CREDENTIAL_CODES.contains(&code) {
            let message = format!("Access to {bucket} at {origin} was denied ({reason}); check {credential_settings}.");
            return Cause::Credentials.error(message);
        }

        match status {
            403 => {
                let details = format!("({reason}); check {credential_settings}, and their permissions");
                denied(&format!("{bucket} at {origin}"), &details)
            }
            404 => Cause::Bucket.error(format!(
                "The bucket {bucket} does not exist at {origin}; check its name and {endpoint_setting}."
            )),
            501 if request.headers().contains_key(IF_NONE_MATCH) => unconditional(bucket),
            _ => failure(format!("{origin} refused a {} request for {bucket} ({reason}).", request.method())),
        }
    }

    /// Whether the request has a JSON Web Token from the key of a Google service account. Google's own tokens are opaque.
    fn has_own_token(&self, request: &HttpRequest) -> bool {
        let authorization = request.headers().get(AUTHORIZATION);
        self.bucket.starts_with("gs:") && authorization.is_some_and(|value| value.as_bytes().starts_with(b"Bearer eyJ"))
    }

    fn misdirected(&self, origin: &str, reason: &Reason) -> SparkError {
        let Self { bucket, endpoint_setting, .. } = self;
        let region = reason.region.as_ref().map_or("another region".to_owned(), |name| format!("the region {name}"));
        let is_followed = self.signer.region().is_some_and(|region| region.is_followed);

        let remedy = if is_followed {
            format!("which {origin} does not serve; check {endpoint_setting}")
        } else {
            "and cross-region access is off; set fs.s3a.endpoint.region to it, or client.region of an Iceberg catalog"
                .to_owned()
        };
        Cause::Region.error(format!("The bucket {bucket} is in {region}, {remedy}."))
    }

    /// The error for a service that has issued no credentials.
    pub(super) fn not_issued(&self, request: &HttpRequest, cause: &str) -> SparkError {
        let origin = origin(request);
        Cause::Credentials.error(format!("Cannot get the credentials for {} from {origin} ({cause}).", self.bucket))
    }

    /// The error for a peer that has never responded.
    pub(super) fn unreachable(&self, request: &HttpRequest, cause: &str) -> SparkError {
        let Self { bucket, credential_settings, endpoint_setting, .. } = self;
        if is_for_metadata(request) {
            return Cause::Credentials.error(format!(
                "No credentials for {bucket} are set, and this machine provides none; set {credential_settings}."
            ));
        }
        if matches!(self.peer, Peer::Issuer(_)) {
            return self.not_issued(request, cause);
        }
        let origin = origin(request);
        Cause::Endpoint.error(format!("Cannot reach {bucket} at {origin} ({cause}); check {endpoint_setting}."))
    }

    /// The error for a peer that has responded before, but not to the retries of this request.
    pub(super) fn exhausted(&self, request: &HttpRequest, cause: &str, retried: Duration) -> SparkError {
        if matches!(self.peer, Peer::Issuer(_)) {
            return self.not_issued(request, cause);
        }
        let origin = origin(request);
        let seconds = retried.as_secs();
        let bucket = &self.bucket;
        failure(format!("A request for {bucket} at {origin} still failed after {seconds} s of retries ({cause})."))
    }
}

fn skewed(origin: &str, reason: &Reason, skew: Option<TimeDelta>) -> SparkError {
    let difference = match skew {
        Some(skew) => {
            let minutes = (skew.abs() + TimeDelta::seconds(30)).num_minutes();
            let direction = if skew > TimeDelta::zero() { "behind" } else { "ahead of" };
            format!("is {minutes} minutes {direction}")
        }
        None => "differs from".to_owned(),
    };
    Cause::Clock.error(format!(
        "The clock of this machine {difference} the clock of {origin}, which therefore rejects its signatures ({reason}); \
         synchronise it, for example with NTP."
    ))
}

/// Whether the request has a signature that covers its time. A token has none.
fn has_signed_time(request: &HttpRequest) -> bool {
    let authorization = request.headers().get(AUTHORIZATION).map(|value| value.as_bytes()).unwrap_or_default();
    authorization.starts_with(b"AWS4-") || authorization.starts_with(b"SharedKey ")
}

/// The URL without its path and its query, which may hold a signature.
fn origin(request: &HttpRequest) -> String {
    let uri = request.uri();
    let port = uri.port().map(|port| format!(":{port}")).unwrap_or_default();
    format!("{}://{}{port}", uri.scheme_str().unwrap_or_default(), uri.host().unwrap_or_default())
}

pub(super) fn is_for_metadata(request: &HttpRequest) -> bool {
    request.uri().host().is_some_and(|host| METADATA_HOSTS.contains(&host))
}
