//! Asks an OAuth server for a token, by the client's id and secret (RFC 6749, section 4.4) or by an assertion (RFC
//! 7523).

use std::time::Duration;

use andiron_backoff::Backoff;
use andiron_security::jaas::LoginModule;
use andiron_security::property::{Property, flag, given, number};
use andiron_security::secret::Secret;
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{ACCEPT, AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, HOST};
use hyper::{Request, StatusCode, Uri};
use serde_json::Value;
use tokio::time::Instant;

use super::TokenError;
use super::assertion::{self, Assertion};
use crate::Credentials;
use crate::connection::{HttpClient, HttpFailure, Origin};
use crate::limits::TOKEN_RESPONSE_BYTES_MAX;

pub(super) const SETTING: &str = "sasl.oauthbearer.token.endpoint.url";
/// Java's connection has no time-outs if none are given. A server that says nothing must not stop the client for good.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// How the client proves its identity to the OAuth server.
#[derive(Debug)]
pub(super) enum Grant {
    ClientSecret { id: String, secret: Secret },
    ClientAssertion { id: Option<String>, assertion: Assertion },
    JwtBearer(Assertion),
}

impl Grant {
    /// The client credentials of Kafka's settings: an assertion if one is configured, else id and secret.
    pub(super) fn client_credentials(module: &LoginModule, property: &mut Property<'_>) -> Result<Grant, String> {
        let id = setting_or_option(property, "sasl.oauthbearer.client.credentials.client.id", module, "clientId");
        if [assertion::FILE, assertion::ISSUER].into_iter().any(|name| given(property, name).is_some()) {
            return Ok(Grant::ClientAssertion { id, assertion: Assertion::read(property)? });
        }

        let secret =
            setting_or_option(property, "sasl.oauthbearer.client.credentials.client.secret", module, "clientSecret");
        let missing = |option: &str| format!("the option {option} of the login module is missing (sasl.jaas.config)");
        let (mut id, mut secret) =
            (id.ok_or_else(|| missing("clientId"))?, secret.ok_or_else(|| missing("clientSecret"))?);
        if flag(property, "sasl.oauthbearer.header.urlencode")? {
            (id, secret) = (form_encoded(&id), form_encoded(&secret));
        }
        Ok(Grant::ClientSecret { id, secret: Secret::new(&secret) })
    }

    /// The form of a request, without the scope.
    fn form(&self) -> Result<String, String> {
        Ok(match self {
            Grant::ClientSecret { .. } => "grant_type=client_credentials".to_owned(),
            Grant::ClientAssertion { id, assertion } => format!(
                "grant_type=client_credentials&client_assertion_type={}&client_assertion={}{}",
                form_encoded("urn:ietf:params:oauth:client-assertion-type:jwt-bearer"),
                form_encoded(assertion.create()?.expose()),
                id.as_ref().map(|id| format!("&client_id={}", form_encoded(id))).unwrap_or_default()
            ),
            Grant::JwtBearer(assertion) => format!(
                "grant_type={}&assertion={}",
                form_encoded("urn:ietf:params:oauth:grant-type:jwt-bearer"),
                form_encoded(assertion.create()?.expose())
            ),
        })
    }
}

fn setting_or_option(
    property: &mut Property<'_>,
    name: &'static str,
    module: &LoginModule,
    option: &str,
) -> Option<String> {
    property(name).filter(|value| !value.is_empty()).or_else(|| module.option(option).map(str::to_owned))
}

/// An OAuth server and what it is asked with.
#[derive(Debug)]
pub(super) struct Endpoint {
    /// The setting that has the address, for messages.
    setting: &'static str,
    /// Path and query, which may contain credentials.
    target: Secret,
    origin: Origin,
    client: HttpClient,
    grant: Grant,
    scope: Option<String>,
    retry_backoff: Backoff,
    retry_for: Duration,
}

impl From<HttpFailure> for TokenError {
    fn from(failure: HttpFailure) -> Self {
        Self::Retriable(match failure {
            HttpFailure::Fatal(reason) => return Self::Fatal(reason),
            HttpFailure::Io(reason) => reason,
            HttpFailure::ConnectTimeout(_) => "no connection in time (sasl.login.connect.timeout.ms)".to_owned(),
            HttpFailure::ReadTimeout(_) => "no answer in time (sasl.login.read.timeout.ms)".to_owned(),
        })
    }
}

impl Endpoint {
    /// The endpoint of Kafka's settings. Its connection has `ssl.*` of its own, among the options of the login module.
    pub(super) fn of_login(
        url: &str,
        grant: Grant,
        module: &LoginModule,
        property: &mut Property<'_>,
    ) -> Result<Endpoint, String> {
        let scope = setting_or_option(property, "sasl.oauthbearer.scope", module, "scope");
        Endpoint::new(SETTING, url, grant, scope, &|name| module.option(name).map(str::to_owned), property)
    }

    /// `ssl` gives the settings `ssl.*`, and `property` the timeouts and pauses `sasl.login.*`.
    pub(super) fn new(
        setting: &'static str,
        url: &str,
        grant: Grant,
        scope: Option<String>,
        ssl: &dyn Fn(&str) -> Option<String>,
        property: &mut Property<'_>,
    ) -> Result<Endpoint, String> {
        // The address is not repeated: there may be a password in it.
        let invalid = || format!("Invalid value for configuration {setting}: not an address of http, https or file");
        let uri: Uri = url.parse().map_err(|_| invalid())?;
        let origin = Origin::of(&uri).ok_or_else(invalid)?;
        let mut client = HttpClient::new(&origin, TOKEN_RESPONSE_BYTES_MAX, ssl)?;

        let mut time = |name: &'static str, default: Duration| {
            number(property, name, default.as_millis() as u64, 0..=u64::MAX)
                .map(|ms| Duration::from_millis(ms.min(u32::MAX.into())))
        };
        let first = time("sasl.login.retry.backoff.ms", Duration::from_millis(100))?;
        let most = time("sasl.login.retry.backoff.max.ms", Duration::from_secs(10))?;
        client.connect_timeout = time("sasl.login.connect.timeout.ms", DEFAULT_TIMEOUT)?;
        client.read_timeout = time("sasl.login.read.timeout.ms", DEFAULT_TIMEOUT)?;

        Ok(Endpoint {
            target: Secret::new(uri.path_and_query().map_or("/", |target| target.as_str())),
            origin,
            client,
            setting,
            grant,
            scope: scope.filter(|scope| !scope.trim().is_empty()),
            retry_backoff: Backoff::new(first.as_millis() as i64, most.max(first).as_millis() as i64),
            retry_for: most,
        })
    }

    /// A token, and how long it lives if the server says so.
    pub(super) async fn token(&self, retries: bool) -> Result<(Secret, Option<Duration>), TokenError> {
        let deadline = Instant::now() + if retries { self.retry_for } else { Duration::ZERO };
        let mut failures = 0;
        loop {
            let reason = match self.request_token().await {
                Ok(token) => return Ok(token),
                Err(TokenError::Fatal(reason)) => return Err(TokenError::Fatal(self.failed(&reason))),
                Err(TokenError::Retriable(reason)) => reason,
            };
            failures += 1;
            let wait = self.retry_backoff.jittered(failures);
            if Instant::now() + wait >= deadline {
                return Err(TokenError::Retriable(self.failed(&reason)));
            }
            tokio::time::sleep(wait).await;
        }
    }

    fn failed(&self, reason: &str) -> String {
        format!("no OAuth token from {}:{}: {reason} ({})", self.origin.host, self.origin.port, self.setting)
    }

    async fn request_token(&self) -> Result<(Secret, Option<Duration>), TokenError> {
        let form = self.grant.form().map_err(TokenError::Fatal)?;
        let scope =
            self.scope.as_ref().map(|scope| format!("&scope={}", form_encoded(scope.trim()))).unwrap_or_default();

        let mut request = Request::post(self.target.expose())
            .header(HOST, &self.origin.authority)
            .header(ACCEPT, "application/json")
            .header(CACHE_CONTROL, "no-cache")
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        if let Grant::ClientSecret { id, secret } = &self.grant {
            let credentials = Credentials::Basic(Secret::new(&format!("{id}:{}", secret.expose())));
            request = request.header(AUTHORIZATION, credentials.header().expose());
        }
        let request = request
            .body(Full::new(Bytes::from(format!("{form}{scope}"))))
            .map_err(|error| TokenError::Fatal(error.to_string()))?;

        let response = self.client.send(&self.origin, request).await?;
        read(response.status, &response.body)
    }
}

/// Parses a response. Of its text only the fields that explain an error are repeated.
fn read(status: StatusCode, body: &[u8]) -> Result<(Secret, Option<Duration>), TokenError> {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    if status != StatusCode::OK && status != StatusCode::CREATED {
        let field = |names: [&str; 2]| names.iter().find_map(|name| body.get(*name)?.as_str()).unwrap_or_default();
        let (error, description) = (field(["error", "errorCode"]), field(["error_description", "errorSummary"]));
        let reason = format!("the server answers {status} {{{error} - {description}}}");
        let passes = status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED
            || matches!(status, StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS);
        return Err(if passes { TokenError::Retriable(reason) } else { TokenError::Fatal(reason) });
    }
    let token = |name: &str| body[name].as_str().filter(|token| !token.trim().is_empty());
    let Some(token) = token("access_token").or_else(|| token("id_token")) else {
        return Err(TokenError::Fatal(
            "The token endpoint response did not contain an access_token or id_token".to_owned(),
        ));
    };
    let lifetime = body["expires_in"].as_f64().or_else(|| body["expires_in"].as_str()?.parse().ok());
    Ok((Secret::new(token.trim()), lifetime.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok())))
}

/// As `URLEncoder` of Java.
fn form_encoded(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// A server that answers once, and what it was asked.
    async fn server(answer: &'static str) -> (String, tokio::task::JoinHandle<String>) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/token?x=1", listener.local_addr().unwrap());
        let asked = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !String::from_utf8_lossy(&request).ends_with("&scope=a+b%2F") {
                assert_ne!(stream.read_buf(&mut request).await.unwrap(), 0);
            }
            stream.write_all(answer.as_bytes()).await.unwrap();
            String::from_utf8(request).unwrap()
        });
        (url, asked)
    }

    fn endpoint(url: &str) -> Endpoint {
        let module = "x.OAuthBearerLoginModule required clientId=me clientSecret='hunter2' scope='a b/';";
        let module = LoginModule::parse(module).unwrap();
        let grant = Grant::client_credentials(&module, &mut |_| None).unwrap();
        Endpoint::of_login(url, grant, &module, &mut |_| None).unwrap()
    }

    #[test]
    fn id_and_secret_are_form_encoded_on_request() {
        let module = LoginModule::parse("a.B required clientId='m e' clientSecret='a+b%c';").unwrap();
        let mut property = |name: &'static str| name.ends_with("urlencode").then(|| "true".to_owned());
        let Ok(Grant::ClientSecret { id, secret }) = Grant::client_credentials(&module, &mut property) else {
            panic!()
        };
        assert_eq!((id.as_str(), secret.expose()), ("m+e", "a%2Bb%25c"));
    }

    #[tokio::test]
    async fn an_assertion_takes_the_place_of_the_secret() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "a.b.c\n").unwrap();
        let assertion = || Assertion::File(file.path().display().to_string());
        for (grant, form) in [
            (Grant::JwtBearer(assertion()), "grant-type%3Ajwt-bearer&assertion=a.b.c&scope"),
            (
                Grant::ClientAssertion { id: Some("me".to_owned()), assertion: assertion() },
                "&client_assertion=a.b.c&client_id=me&",
            ),
        ] {
            let (url, asked) = server("HTTP/1.1 200 OK\r\ncontent-length: 18\r\n\r\n{\"id_token\":\"abc\"}").await;
            let (token, _) = Endpoint { grant, ..endpoint(&url) }.token(true).await.unwrap();
            let asked = asked.await.unwrap();
            assert!(token.expose() == "abc" && asked.contains(form) && !asked.contains("authorization"), "{asked}");
        }
    }

    #[tokio::test]
    async fn a_token_is_asked_for_with_id_and_secret() {
        let body = "{\"access_token\":\"abc\",\"expires_in\":60}";
        let answer = "HTTP/1.1 200 OK\r\ncontent-length: 38\r\n\r\n{\"access_token\":\"abc\",\"expires_in\":60}";
        assert!(answer.ends_with(body) && body.len() == 38);
        let (url, asked) = server(answer).await;
        let (token, lifetime) = endpoint(&url).token(true).await.unwrap();
        assert_eq!((token.expose(), lifetime), ("abc", Some(Duration::from_secs(60))));
        let asked = asked.await.unwrap().to_ascii_lowercase();
        assert!(asked.starts_with("post /token?x=1 http/1.1\r\n"), "{asked}");
        let expected = format!("authorization: basic {}", STANDARD.encode("me:hunter2").to_ascii_lowercase());
        assert!(asked.contains(&expected), "{asked}");
    }

    #[tokio::test]
    async fn a_wrong_secret_is_final_and_not_repeated_in_the_error() {
        let answer = "HTTP/1.1 401 Unauthorized\r\ncontent-length: 26\r\n\r\n{\"error\":\"invalid_client\"}";
        let (url, _asked) = server(answer).await;
        let endpoint = endpoint(&url);
        let Err(TokenError::Fatal(reason)) = endpoint.token(true).await else { panic!("it must end at once") };
        assert!(reason.contains("401 Unauthorized {invalid_client - }") && reason.contains(SETTING), "{reason}");
        assert!(!format!("{reason}{endpoint:?}").contains("hunter2"));
    }
}
