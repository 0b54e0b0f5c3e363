//! How requests to a REST catalog are authenticated: by a password, a token, or OAuth's client credentials.

use andiron_security::secret::Secret;
use andiron_values::SparkError;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use reqwest::{Method, Url};
use serde_json::Value;
use tokio::sync::Mutex;
use tokio::time::{Duration, Instant};

use crate::Properties;
use crate::catalogs::aws::is_sigv4;
use crate::catalogs::http::{Http, header_value, parse_url, resolved};
use crate::catalogs::limits::TOKEN_LIFETIME;

const TYPE: &str = "rest.auth.type";
pub(super) const TOKEN: &str = "token";
const CREDENTIAL: &str = "credential";
const SERVER: &str = "oauth2-server-uri";
const PASSWORD: &str = "rest.auth.basic.password";

/// The properties that decide how a client logs in.
pub(super) const KEYS: [&str; 4] = [TYPE, TOKEN, CREDENTIAL, SERVER];

pub(super) enum Auth {
    /// The header `Authorization`, if there is one.
    Fixed(Option<HeaderValue>),
    Client(Box<OAuthClient>),
}

pub(super) struct OAuthClient {
    server: Url,
    form: Secret,
    secret: Secret,
    /// The header, and the time from which it is renewed.
    token: Mutex<Option<(HeaderValue, Instant)>>,
}

pub(super) fn bearer(token: &str) -> Result<HeaderValue, SparkError> {
    header_value(&format!("Bearer {}", token.trim()), TOKEN)
}

impl Auth {
    /// `uri` is that of the catalog.
    pub(super) fn new(properties: &Properties, uri: &str) -> Result<Self, SparkError> {
        let given = |key: &str| properties.get(key).map(String::as_str).filter(|value| !value.is_empty());
        // A signature comes in addition to another login.
        let key = if is_sigv4(properties) { "rest.auth.sigv4.delegate-auth-type" } else { TYPE };
        let kind = given(key).unwrap_or("oauth2");
        match kind.to_ascii_lowercase().as_str() {
            "oauth2" | "org.apache.iceberg.rest.auth.oauth2manager" => {}
            "none" => return Ok(Self::Fixed(None)),
            "basic" => {
                let (user, password) = given("rest.auth.basic.username").zip(given(PASSWORD)).ok_or_else(|| {
                    SparkError::illegal_argument(format!(
                        "`{TYPE}` basic needs rest.auth.basic.username and {PASSWORD}."
                    ))
                })?;
                let header = format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
                return Ok(Self::Fixed(Some(header_value(&header, PASSWORD)?)));
            }
            _ => return Err(SparkError::unsupported(format!("`{key}` {kind} of an Iceberg catalog"))),
        }

        let token = given(TOKEN).map(bearer).transpose()?;
        let Some(credential) = given(CREDENTIAL) else { return Ok(Self::Fixed(token)) };
        let (id, secret) = credential.split_once(':').map_or((None, credential), |(id, secret)| (Some(id), secret));
        let mut form = url::form_urlencoded::Serializer::new(String::new());
        form.append_pair("grant_type", "client_credentials")
            .extend_pairs(id.map(|id| ("client_id", id.trim())))
            .append_pair("client_secret", secret.trim())
            .append_pair("scope", given("scope").unwrap_or("catalog"))
            .extend_pairs(["audience", "resource"].into_iter().filter_map(|key| Some((key, given(key)?))));

        let server = resolved(uri, given(SERVER).unwrap_or("v1/oauth/tokens"));
        Ok(Self::Client(Box::new(OAuthClient {
            server: parse_url(&server, SERVER)?,
            form: Secret::new(&form.finish()),
            secret: Secret::new(secret.trim()),
            token: Mutex::new(token.map(|token| (token, Instant::now() + TOKEN_LIFETIME))),
        })))
    }

    /// The header `Authorization`. `headers` are sent with a request for a token.
    pub(super) async fn header(&self, http: &Http, headers: &HeaderMap) -> Result<Option<HeaderValue>, SparkError> {
        let client = match self {
            Self::Fixed(header) => return Ok(header.clone()),
            Self::Client(client) => client,
        };
        let mut token = client.token.lock().await;
        if token.as_ref().is_none_or(|(_, renewal)| *renewal <= Instant::now()) {
            *token = Some(client.fetch(http, headers.clone()).await?);
        }
        Ok(token.as_ref().map(|(header, _)| header.clone()))
    }

    /// Drops a token that the catalog has refused; false if no other can be had.
    pub(super) async fn forget(&self, refused: Option<&HeaderValue>) -> bool {
        let Self::Client(client) = self else { return false };
        client.token.lock().await.take_if(|(header, _)| Some(&*header) == refused);
        true
    }
}

impl OAuthClient {
    async fn fetch(&self, http: &Http, mut headers: HeaderMap) -> Result<(HeaderValue, Instant), SparkError> {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
        let asked = Instant::now();
        let mut response =
            http.send((&Method::POST, &self.server), &headers, Some(self.form.expose()), None, true).await?;
        response.secrets.push(self.secret.clone());

        let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        let Some(token) = body["access_token"].as_str().filter(|_| response.is_success()) else {
            let (origin, reason) = (self.server.origin().ascii_serialization(), response.reason());
            let message = format!("{origin} gives no token for the `{CREDENTIAL}` of an Iceberg catalog ({reason}).");
            return Err(response.error(message));
        };
        let seconds = body["expires_in"].as_u64().or_else(|| body["expires_in"].as_str()?.parse().ok());
        let lifetime = seconds.map_or(TOKEN_LIFETIME, Duration::from_secs).min(TOKEN_LIFETIME);
        Ok((bearer(token)?, asked + lifetime * 4 / 5))
    }
}
