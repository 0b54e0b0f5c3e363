//! Credentials that a service issues for a limited time.
//!
//! `object_store` has the protocols of most services, but it discards credentials minutes before they expire. It is not
//! used for the two services from which it would go on to a source that the user did not name.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use andiron_security::secret::Secret;
use async_trait::async_trait;
use chrono::{DateTime, Utc};
use object_store::aws::AwsCredential;
use object_store::client::{HttpClient, HttpRequestBody};
use object_store::gcp::GcpCredential;
use object_store::{CredentialProvider, Error, Result};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::time::{Instant, timeout};

use super::reason::element;
use super::{failure, generic};
use crate::limits::{CREDENTIALS_LIFETIME_DEFAULT, RENEWAL_INTERVAL, RENEWAL_LEAD, RENEWAL_WAIT};

pub(crate) type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;

/// When the credentials that were issued last expire. `object_store` does not tell, so the transport reads it from the
/// service's response.
#[derive(Debug, Clone, Default)]
pub(crate) struct Expiry(Arc<Mutex<Option<Instant>>>);

impl Expiry {
    pub(super) fn read(&self, body: &str) {
        if let Some(lifetime) = lifetime(body, Utc::now()) {
            *self.0.lock() = Instant::now().checked_add(lifetime);
        }
    }
}

/// None for a response without credentials.
fn lifetime(body: &str, now: DateTime<Utc>) -> Option<Duration> {
    let json: Value = serde_json::from_str(body).unwrap_or_default();
    let number = |name: &str| json[name].as_i64().or_else(|| json[name].as_str()?.parse().ok());
    let date = json["Expiration"].as_str().or_else(|| element(body, "Expiration"));

    let end = (date.and_then(|date| date.parse::<DateTime<Utc>>().ok()))
        .or_else(|| DateTime::from_timestamp(number("expires_on")?, 0));
    (end.map(|end| (end - now).to_std().unwrap_or_default()))
        .or_else(|| Some(Duration::from_secs(number("expires_in")?.try_into().ok()?)))
        .or_else(|| json.get("AccessKeyId").map(|_| CREDENTIALS_LIFETIME_DEFAULT))
}

/// Renews credentials before they expire, and goes on with the old ones while that fails.
pub(crate) struct Renewing<T>(Arc<Renewal<T>>);

struct Renewal<T> {
    source: Provider<T>,
    expiry: Expiry,
    /// The credentials and their expiry. None if no service issues them.
    held: Mutex<Option<(Arc<T>, Instant)>>,
    /// The earliest time of the next renewal. Locked while the source is asked.
    next: Arc<tokio::sync::Mutex<Instant>>,
}

impl<T: Send + Sync + 'static> Renewing<T> {
    pub(crate) fn provider(source: Provider<T>, expiry: Expiry) -> Provider<T> {
        let next = Arc::new(tokio::sync::Mutex::new(Instant::now()));
        Arc::new(Self(Arc::new(Renewal { source, expiry, held: Mutex::new(None), next })))
    }
}

impl<T> Renewal<T> {
    fn valid_for(&self, time: Duration) -> Option<Arc<T>> {
        self.held.lock().clone().filter(|(_, expiry)| Instant::now() + time < *expiry).map(|(held, _)| held)
    }

    async fn fetch(&self) -> Result<Arc<T>> {
        let credentials = self.source.get_credential().await?;
        *self.held.lock() = self.expiry.0.lock().map(|expiry| (Arc::clone(&credentials), expiry));
        Ok(credentials)
    }
}

#[async_trait]
impl<T: Send + Sync + 'static> CredentialProvider for Renewing<T> {
    type Credential = T;

    async fn get_credential(&self) -> Result<Arc<T>> {
        if let Some(credentials) = self.0.valid_for(RENEWAL_LEAD) {
            return Ok(credentials);
        }

        if self.0.valid_for(Duration::ZERO).is_some()
            && let Ok(mut next) = Arc::clone(&self.0.next).try_lock_owned()
            && *next <= Instant::now()
        {
            let renewal = Arc::clone(&self.0);
            let task = tokio::spawn(async move {
                if let Err(error) = renewal.fetch().await {
                    let error = super::remote_error(error);
                    tracing::warn!(%error, "cannot renew credentials; the old ones are used until they expire");
                }
                *next = Instant::now() + RENEWAL_INTERVAL;
            });
            // A renewal that takes longer goes on beside the requests.
            let _ = timeout(RENEWAL_WAIT, task).await;
        }
        if let Some(credentials) = self.0.valid_for(Duration::ZERO) {
            return Ok(credentials);
        }

        let _only_caller = self.0.next.lock().await;
        match self.0.valid_for(Duration::ZERO) {
            Some(credentials) => Ok(credentials),
            None => self.0.fetch().await,
        }
    }
}

impl<T> fmt::Debug for Renewing<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Renewing")
    }
}

/// The endpoint that gives a task of ECS or a pod of EKS its role.
#[derive(Debug)]
pub(crate) struct Container {
    pub(crate) http: HttpClient,
    pub(crate) url: Secret,
    /// Read for each request, because the token in it is rotated. It comes before `token`.
    pub(crate) token_file: Option<String>,
    pub(crate) token: Option<Secret>,
}

#[async_trait]
impl CredentialProvider for Container {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> Result<Arc<AwsCredential>> {
        let token = match &self.token_file {
            Some(file) => Some(tokio::fs::read_to_string(file).await.map_err(|error| {
                generic(failure(format!("Cannot read AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE, {file} ({error}).")))
            })?),
            None => self.token.as_ref().map(|token| token.expose().to_owned()),
        };

        let header = token.as_deref().map(|token| ("authorization", token.trim()));
        let issued = Issued::get(&self.http, self.url.expose(), header, "AWS_CONTAINER_CREDENTIALS_*").await?;
        Ok(Arc::new(AwsCredential {
            key_id: issued.text("AccessKeyId")?,
            secret_key: issued.text("SecretAccessKey")?,
            token: issued.text("Token").ok(),
        }))
    }
}

/// The metadata service of Google's machines.
#[derive(Debug)]
pub(crate) struct ComputeEngine {
    pub(crate) http: HttpClient,
    pub(crate) host: String,
    /// Asked if `host` fails.
    pub(crate) address: Option<String>,
}

#[async_trait]
impl CredentialProvider for ComputeEngine {
    type Credential = GcpCredential;

    async fn get_credential(&self) -> Result<Arc<GcpCredential>> {
        let url = |host: &str| format!("http://{host}/computeMetadata/v1/instance/service-accounts/default/token");
        let (header, setting) = (Some(("metadata-flavor", "Google")), "GCE_METADATA_HOST");

        let mut issued = Issued::get(&self.http, &url(&self.host), header, setting).await;
        if let (Err(_), Some(address)) = (&issued, &self.address) {
            issued = Issued::get(&self.http, &url(address), header, setting).await;
        }
        Ok(Arc::new(GcpCredential { bearer: issued?.text("access_token")? }))
    }
}

/// The response of a service.
struct Issued {
    json: Value,
    /// What names the service, for messages.
    setting: &'static str,
}

impl Issued {
    async fn get(http: &HttpClient, url: &str, header: Option<(&str, &str)>, setting: &'static str) -> Result<Self> {
        let request = header.into_iter().fold(hyper::Request::get(url), |get, (name, value)| get.header(name, value));
        let request = request
            .body(HttpRequestBody::empty())
            .map_err(|_| generic(failure(format!("The address or token of the service in {setting} is malformed."))))?;

        let body = async { http.execute(request).await?.into_body().bytes().await };
        let body = body.await.map_err(|error| Error::Generic { store: "credentials", source: error.into() })?;
        Ok(Self { json: serde_json::from_slice(&body).unwrap_or_default(), setting })
    }

    /// `object_store` panics on a header with a control character.
    fn text(&self, name: &str) -> Result<String> {
        let text = self.json[name].as_str().filter(|text| !text.contains(char::is_control));
        let missing = || format!("The response of the service in {} has no valid {name}.", self.setting);
        text.map(str::to_owned).ok_or_else(|| generic(failure(missing())))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use tokio::time::advance;

    use super::*;

    #[test]
    fn the_lifetime_is_read_from_the_response_of_each_service() {
        let now = DateTime::from_timestamp(60, 0).unwrap();
        for (body, seconds) in [
            (r#"{"AccessKeyId": "a", "Expiration": "1970-01-01T00:05:00Z"}"#, Some(240)),
            (r#"{"AccessKeyId": "a", "Expiration": "1970-01-01T00:00:00Z"}"#, Some(0)),
            (r#"{"AccessKeyId": "a"}"#, Some(3600)),
            ("<Credentials><Expiration>1970-01-01T00:05:00.000Z</Expiration></Credentials>", Some(240)),
            (r#"{"access_token": "a", "expires_in": 7}"#, Some(7)),
            (r#"{"access_token": "a", "expires_in": "3599", "expires_on": "300"}"#, Some(240)),
            ("the-name-of-a-role", None),
        ] {
            assert_eq!(lifetime(body, now), seconds.map(Duration::from_secs), "{body}");
        }
    }

    /// Gives its answers in turn, where none is a refusal, and then hangs.
    #[derive(Debug)]
    struct Service(Mutex<VecDeque<Option<&'static str>>>, Expiry);

    #[async_trait]
    impl CredentialProvider for Service {
        type Credential = &'static str;

        async fn get_credential(&self) -> Result<Arc<&'static str>> {
            let Some(answer) = self.0.lock().pop_front() else { return std::future::pending().await };
            let credentials = answer.ok_or_else(|| generic(failure("refused".to_owned())))?;
            self.1.read(r#"{"expires_in": 3600}"#);
            Ok(Arc::new(credentials))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn credentials_are_used_until_they_are_renewed_or_expire() {
        let expiry = Expiry::default();
        let answers = [Some("first"), None, Some("second"), None, Some("third")];
        let provider = Renewing::provider(Arc::new(Service(Mutex::new(answers.into()), expiry.clone())), expiry);

        for (seconds, expected) in [
            (0, Some("first")),
            (3000, Some("first")),
            // The renewal is refused, and is not repeated at once.
            (400, Some("first")),
            (0, Some("first")),
            (100, Some("second")),
            (3600, None),
            (0, Some("third")),
            // The service hangs.
            (3400, Some("third")),
            (190, Some("third")),
        ] {
            advance(Duration::from_secs(seconds)).await;
            let started = Instant::now();
            assert_eq!(provider.get_credential().await.ok().as_deref().copied(), expected, "after {seconds} s");
            assert!(started.elapsed() < 2 * RENEWAL_WAIT);
        }
    }
}
