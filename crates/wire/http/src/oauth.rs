//! Tokens for OAUTHBEARER: from an OAuth server, from a file, or unsecured ones for tests.

mod assertion;
mod endpoint;

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use andiron_backoff::random_u32;
use andiron_security::jaas::LoginModule;
use andiron_security::property::{Property, class, given, number};
use andiron_security::secret::Secret;
use base64::Engine as _;
use base64::engine::general_purpose::{URL_SAFE, URL_SAFE_NO_PAD};
use futures::future::BoxFuture;
use serde_json::{Value, json};
use tokio::time::Instant;

use self::assertion::Assertion;
use self::endpoint::{Endpoint, Grant, SETTING};

/// For tokens that do not say how long they live.
const UNKNOWN_LIFETIME: Duration = Duration::from_secs(60);
/// A longer lifetime is cut to this, which every clock can add.
const LIFETIME_MAX: Duration = Duration::from_secs(365 * 86_400);
/// How long a login waits for a new token while the old one is valid.
const REFRESH_WAIT_MAX: Duration = Duration::from_secs(2);
/// The pause after a refresh that failed.
const REFRESH_PAUSE_MAX: Duration = Duration::from_secs(10);
const UNSECURED: &str = "unsecuredLogin";

/// Why there is no token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TokenError {
    /// The next attempt would fail too.
    Fatal(String),
    /// The next attempt may succeed.
    Retriable(String),
}

/// Where tokens come from.
#[derive(Debug)]
enum Source {
    Endpoint(Box<Endpoint>),
    File(String),
    Unsecured { claims: serde_json::Map<String, Value>, lifetime: f64 },
}

impl Source {
    fn read(module: &LoginModule, property: &mut Property<'_>) -> Result<Source, String> {
        let handlers = ["OAuthBearerLoginCallbackHandler", "OAuthBearerUnsecuredLoginCallbackHandler"];
        let handler = class(property, "sasl.login.callback.handler.class", &handlers)?;
        let retrievers =
            ["DefaultJwtRetriever", "ClientCredentialsJwtRetriever", "JwtBearerJwtRetriever", "FileJwtRetriever"];
        let retriever = class(property, "sasl.oauthbearer.jwt.retriever.class", &retrievers)?;
        class(property, "sasl.oauthbearer.jwt.validator.class", &["DefaultJwtValidator", "ClientJwtValidator"])?;

        let url = match (handler, given(property, SETTING)) {
            ("OAuthBearerUnsecuredLoginCallbackHandler", _) => return unsecured(module),
            ("", None) if retriever.is_empty() => return unsecured(module),
            (_, None) => return Err(format!("The OAuth configuration option {SETTING} value must be non-null")),
            (_, Some(url)) => url,
        };
        let grant = match (retriever, url.strip_prefix("file:")) {
            ("" | "DefaultJwtRetriever" | "FileJwtRetriever", Some(path)) => {
                return Ok(Source::File(format!("/{}", path.trim_start_matches('/'))));
            }
            ("FileJwtRetriever", None) | (_, Some(_)) => {
                return Err(format!(
                    "{retriever} (sasl.oauthbearer.jwt.retriever.class) cannot use the protocol of {SETTING}"
                ));
            }
            ("JwtBearerJwtRetriever", None) => Grant::JwtBearer(Assertion::read(property)?),
            (_, None) => Grant::client_credentials(module, property)?,
        };
        Ok(Source::Endpoint(Box::new(Endpoint::of_login(&url, grant, module, property)?)))
    }
}

/// `sasl.login.refresh.*`: when a token is replaced.
#[derive(Debug)]
struct Refresh {
    window_factor: f64,
    window_jitter: f64,
    min_period: Duration,
    buffer: Duration,
}

impl Refresh {
    fn read(property: &mut Property<'_>) -> Result<Refresh, String> {
        Ok(Refresh {
            window_factor: number(property, "sasl.login.refresh.window.factor", 0.8, 0.5..=1.0)?,
            window_jitter: number(property, "sasl.login.refresh.window.jitter", 0.05, 0.0..=0.25)?,
            min_period: Duration::from_secs(number(property, "sasl.login.refresh.min.period.seconds", 60, 0..=900)?),
            buffer: Duration::from_secs(number(property, "sasl.login.refresh.buffer.seconds", 300, 0..=3_600)?),
        })
    }

    /// The age at which a token is refreshed. The two margins apply only if its lifetime has room for both.
    fn age(&self, lifetime: Duration) -> Duration {
        let jitter = self.window_jitter * f64::from(random_u32()) / f64::from(u32::MAX);
        let age = lifetime.mul_f64(self.window_factor + jitter);
        if self.min_period + self.buffer > lifetime { age } else { age.clamp(self.min_period, lifetime - self.buffer) }
    }
}

#[derive(Debug)]
struct Token {
    value: Secret,
    refresh_at: Instant,
    expires_at: Instant,
}

/// A source of tokens, and the last one while it lives.
#[derive(Debug)]
pub struct Tokens {
    source: Source,
    refresh: Refresh,
    extensions: BTreeMap<String, String>,
    last: tokio::sync::Mutex<Option<Token>>,
}

impl Tokens {
    /// The tokens of a client with an id and a secret. `setting` names the address in errors, and `ssl` gives `ssl.*`.
    pub fn of_client(
        setting: &'static str,
        url: &str,
        (id, secret): (String, Secret),
        scope: Option<String>,
        ssl: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Tokens, String> {
        let endpoint = Endpoint::new(setting, url, Grant::ClientSecret { id, secret }, scope, ssl, &mut |_| None)?;
        let (source, refresh) = (Source::Endpoint(Box::new(endpoint)), Refresh::read(&mut |_| None)?);
        Ok(Tokens { source, refresh, extensions: BTreeMap::new(), last: tokio::sync::Mutex::new(None) })
    }

    /// `property` gives the client's properties.
    pub fn new(module: &LoginModule, property: &mut Property<'_>) -> Result<Tokens, String> {
        let (source, refresh) = (Source::read(module, property)?, Refresh::read(property)?);
        let prefix = if matches!(source, Source::Unsecured { .. }) { "unsecuredLoginExtension_" } else { "extension_" };
        let mut extensions = BTreeMap::new();
        for (name, value) in &module.options {
            let Some(name) = name.strip_prefix(prefix) else { continue };
            let printable = value.expose().bytes().all(|b| matches!(b, b' '..=b'~' | b'\t' | b'\r' | b'\n'));
            if name.is_empty() || name == "auth" || !name.bytes().all(|b| b.is_ascii_alphabetic()) || !printable {
                return Err(format!("Extension name {name} or its value is invalid (sasl.jaas.config)"));
            }
            extensions.insert(name.to_owned(), value.expose().to_owned());
        }
        Ok(Tokens { source, refresh, extensions, last: tokio::sync::Mutex::new(None) })
    }

    /// The first message of an exchange (RFC 7628).
    pub async fn first_message(&self) -> Result<Vec<u8>, TokenError> {
        let token = self.token().await?;
        let extensions: String = self.extensions.iter().map(|(name, value)| format!("\u{1}{name}={value}")).collect();
        Ok(Self::message(token.expose(), &extensions))
    }

    /// The client's first message of `OAUTHBEARER`. Each of the extensions begins with its separator.
    pub fn message(token: &str, extensions: &str) -> Vec<u8> {
        format!("n,,\u{1}auth=Bearer {token}{extensions}\u{1}\u{1}").into_bytes()
    }

    /// A valid token. While a refresh fails, the old token is used until it expires.
    pub fn token(&self) -> BoxFuture<'_, Result<Secret, TokenError>> {
        Box::pin(async move {
            let mut last = self.last.lock().await;
            let now = Instant::now();
            let Some(old) = last.as_mut().filter(|token| token.expires_at > now) else {
                return Ok(last.insert(self.fetch(true).await?).value.clone());
            };

            if old.refresh_at <= now {
                let share = (old.expires_at - now) / 4;
                let fetched = tokio::time::timeout(share.min(REFRESH_WAIT_MAX), self.fetch(false)).await;
                match fetched.unwrap_or_else(|_| Err(TokenError::Retriable("no response in time".to_owned()))) {
                    Ok(new) => *old = new,
                    Err(TokenError::Fatal(reason) | TokenError::Retriable(reason)) => {
                        tracing::warn!(reason, "OAuth token refresh failed; the old token is used until it expires");
                        old.refresh_at = Instant::now() + share.min(REFRESH_PAUSE_MAX);
                    }
                }
            }
            Ok(old.value.clone())
        })
    }

    async fn fetch(&self, retries: bool) -> Result<Token, TokenError> {
        let (token, lifetime) = match &self.source {
            Source::Endpoint(endpoint) => endpoint.token(retries).await?,
            Source::File(path) => {
                let text = andiron_text::read(path).map_err(|error| {
                    TokenError::Fatal(format!(
                        "the token {path} cannot be read: {error} (sasl.oauthbearer.token.endpoint.url)"
                    ))
                })?;
                (Secret::new(text.trim()), None)
            }
            Source::Unsecured { claims, lifetime } => (unsecured_token(claims, *lifetime), None),
        };
        if token.expose().is_empty() || !token.expose().bytes().all(|b| b.is_ascii_graphic()) {
            return Err(TokenError::Fatal("the OAuth token is empty or has characters that no token has".to_owned()));
        }

        let lifetime = lifetime.into_iter().chain(remaining(token.expose())).min();
        let (now, lifetime) = (Instant::now(), lifetime.unwrap_or(UNKNOWN_LIFETIME).min(LIFETIME_MAX));
        // The token must still be valid when it reaches the server.
        let margin = (lifetime / 50).min(Duration::from_secs(1));
        Ok(Token { value: token, refresh_at: now + self.refresh.age(lifetime), expires_at: now + lifetime - margin })
    }

    /// Drops the cached token, after a server has refused it.
    pub async fn forget(&self) {
        *self.last.lock().await = None;
    }
}

fn since_1970() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

/// How long a JSON Web Token still lives, by its claim `exp`.
fn remaining(token: &str) -> Option<Duration> {
    let claims = token.split('.').nth(1)?;
    let claims = URL_SAFE_NO_PAD.decode(claims).or_else(|_| URL_SAFE.decode(claims)).ok()?;
    let claims: Value = serde_json::from_slice(&claims).ok()?;
    Duration::try_from_secs_f64(claims.get("exp")?.as_f64()? - since_1970()).ok()
}

/// The options of Java's `OAuthBearerUnsecuredLoginCallbackHandler`.
fn unsecured(module: &LoginModule) -> Result<Source, String> {
    let mut claims = serde_json::Map::new();
    for (option, value) in &module.options {
        let Some((kind, claim)) = option.strip_prefix(UNSECURED).and_then(|name| name.split_once("Claim_")) else {
            continue;
        };
        if matches!(claim, "iat" | "exp") {
            return Err(format!("Cannot explicitly set the '{claim}' claim"));
        }
        let text = value.expose();
        let value = match kind {
            "String" => json!(text),
            "Number" => {
                json!(text.trim().parse::<f64>().map_err(|_| format!("{option} is no number (sasl.jaas.config)"))?)
            }
            // The first character is the delimiter.
            "List" => match text.chars().next() {
                Some(mark) => json!(text[mark.len_utf8()..].split(mark).collect::<Vec<_>>()),
                None => json!([]),
            },
            _ => continue,
        };
        claims.insert(claim.to_owned(), value);
    }
    let principal = module.option("unsecuredLoginPrincipalClaimName").unwrap_or("sub");
    if claims.get(principal).and_then(Value::as_str).is_none_or(|name| name.trim().is_empty()) {
        return Err(format!(
            "No principal name in JWT claim: {principal} (sasl.jaas.config: unsecuredLoginStringClaim_{principal})"
        ));
    }
    let lifetime = module.option("unsecuredLoginLifetimeSeconds").unwrap_or("3600");
    let lifetime: u32 =
        lifetime.parse().map_err(|_| "unsecuredLoginLifetimeSeconds is no number (sasl.jaas.config)")?;
    Ok(Source::Unsecured { claims, lifetime: f64::from(lifetime) })
}

/// Builds an unsigned JWT.
fn unsecured_token(claims: &serde_json::Map<String, Value>, lifetime: f64) -> Secret {
    let mut claims = claims.clone();
    let now = since_1970();
    claims.insert("iat".to_owned(), json!(now));
    claims.insert("exp".to_owned(), json!(now + lifetime));
    let encode = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
    Secret::new(&format!("{}.{}.", encode(&json!({"alg": "none"})), encode(&Value::Object(claims))))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(options: &str, properties: &[(&str, &str)]) -> Result<Tokens, String> {
        let text = format!("org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required {options};");
        let mut property = |name: &'static str| {
            properties.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        };
        Tokens::new(&LoginModule::parse(&text)?, &mut property)
    }

    #[tokio::test]
    async fn an_unsecured_token_has_the_claims_and_extensions_asked_for() {
        let options = "unsecuredLoginStringClaim_sub='me' unsecuredLoginListClaim_scope='|a|b' unsecuredLoginExtension_traceId='7'";
        let tokens = tokens(options, &[]).unwrap();
        let message = String::from_utf8(tokens.first_message().await.unwrap()).unwrap();
        let (head, end) = message.split_once(".\u{1}").unwrap();
        assert_eq!(end, "traceId=7\u{1}\u{1}");
        let token = head.strip_prefix("n,,\u{1}auth=Bearer ").unwrap();
        assert!(remaining(token).unwrap() > Duration::from_secs(3_590));
        let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1).unwrap()).unwrap();
        let claims: Value = serde_json::from_slice(&claims).unwrap();
        assert_eq!((&claims["sub"], &claims["scope"]), (&json!("me"), &json!(["a", "b"])));
        assert!(!format!("{tokens:?}").contains(token));
    }

    #[tokio::test]
    async fn a_token_may_lie_in_a_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "abc.def.ghi\n").unwrap();
        let url = format!("file://{}", file.path().display());
        let tokens = tokens("", &[("sasl.oauthbearer.token.endpoint.url", &url)]).unwrap();
        assert_eq!(tokens.first_message().await.unwrap(), b"n,,\x01auth=Bearer abc.def.ghi\x01\x01");
    }

    #[tokio::test(start_paused = true)]
    async fn the_old_token_is_used_until_it_expires_while_the_refresh_fails() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("token");
        let tokens = tokens("", &[(SETTING, &format!("file://{}", file.display()))]).unwrap();
        // Without a claim `exp` a token lives 60 s and is refreshed after 48 to 51.
        for (seconds, stored, expected) in [
            (0, Some("one"), Some("one")),
            (47, Some("two"), Some("one")),
            (5, None, Some("one")),
            (4, Some("two"), Some("two")),
            (58, None, Some("two")),
            (2, None, None),
        ] {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            let _ = stored.map_or_else(|| std::fs::remove_file(&file), |token| std::fs::write(&file, token));
            assert_eq!(tokens.token().await.ok().as_ref().map(Secret::expose), expected);
        }
    }

    #[test]
    fn a_refresh_keeps_its_distance_from_the_expiry() {
        let refresh = Refresh::read(&mut |name| name.ends_with("jitter").then(|| "0".to_owned())).unwrap();
        for (lifetime, age) in [(100, 80), (600, 300), (3_600, 2_880)] {
            assert_eq!(refresh.age(Duration::from_secs(lifetime)).as_secs_f64().round(), f64::from(age));
        }
    }

    #[test]
    fn options_that_make_no_token_are_named() {
        for (options, properties, words) in [
            ("", vec![], "No principal name in JWT claim: sub"),
            ("unsecuredLoginStringClaim_exp='1'", vec![], "Cannot explicitly set the 'exp' claim"),
            ("", vec![("sasl.login.callback.handler.class", "a.Mine")], "Class a.Mine could not be found."),
            ("", vec![("sasl.oauthbearer.token.endpoint.url", "http://localhost/t")], "clientId"),
            ("", vec![("sasl.oauthbearer.jwt.retriever.class", "a.Mine")], "jwt.retriever.class: Class a.Mine"),
            ("", vec![("sasl.oauthbearer.jwt.validator.class", "a.Mine")], "jwt.validator.class: Class a.Mine"),
            (
                "",
                vec![
                    (SETTING, "http://localhost/t"),
                    ("sasl.oauthbearer.jwt.retriever.class", "a.JwtBearerJwtRetriever"),
                ],
                "needs sasl.oauthbearer.assertion.private.key.file",
            ),
            (
                "clientId=a clientSecret=b",
                vec![("sasl.oauthbearer.token.endpoint.url", "gopher://x")],
                "sasl.oauthbearer.token.endpoint.url",
            ),
        ] {
            let error = tokens(options, &properties).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }
}
