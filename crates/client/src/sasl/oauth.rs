//! Tokens for OAUTHBEARER: from an OAuth server by client credentials, from a file, or unsecured ones for tests.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::{URL_SAFE, URL_SAFE_NO_PAD};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::SaslFailure;
use super::endpoint::Endpoint;
use super::jaas::LoginModule;
use crate::secret::Secret;

/// The part of a token's life after which another is asked for (`sasl.login.refresh.window.factor`).
const REFRESH_AFTER: f64 = 0.8;
/// For tokens that do not say how long they live.
const UNKNOWN_LIFETIME: Duration = Duration::from_secs(60);
const UNSECURED: &str = "unsecuredLogin";

/// Where tokens come from.
#[derive(Debug)]
enum Source {
    Endpoint(Box<Endpoint>),
    File(String),
    Unsecured { claims: serde_json::Map<String, Value>, lifetime: f64 },
}

/// A source of tokens, and the last one while it lives.
#[derive(Debug)]
pub(crate) struct Tokens {
    source: Source,
    extensions: BTreeMap<String, String>,
    last: tokio::sync::Mutex<Option<(Secret, Instant)>>,
}

impl Tokens {
    /// `property` gives the client's properties.
    pub(super) fn new(
        module: &LoginModule,
        property: &mut dyn FnMut(&'static str) -> Option<String>,
    ) -> Result<Tokens, String> {
        let class = property("sasl.login.callback.handler.class").unwrap_or_default();
        let url = property("sasl.oauthbearer.token.endpoint.url").filter(|url| !url.is_empty());
        let source = match (class.rsplit('.').next().unwrap_or_default(), url) {
            ("", Some(url)) | ("OAuthBearerLoginCallbackHandler", Some(url)) => match url.strip_prefix("file:") {
                Some(path) => Source::File(format!("/{}", path.trim_start_matches('/'))),
                None => Source::Endpoint(Box::new(Endpoint::new(&url, module, property)?)),
            },
            ("OAuthBearerLoginCallbackHandler", None) => {
                let name = "sasl.oauthbearer.token.endpoint.url";
                return Err(format!("The OAuth configuration option {name} value must be non-null"));
            }
            ("" | "OAuthBearerUnsecuredLoginCallbackHandler", _) => unsecured(module)?,
            _ => {
                return Err(format!(
                    "Invalid value {class} for configuration sasl.login.callback.handler.class: Class {class} could not be found."
                ));
            }
        };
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
        Ok(Tokens { source, extensions, last: tokio::sync::Mutex::new(None) })
    }

    /// The first message of an exchange (RFC 7628).
    pub(super) async fn first_message(&self) -> Result<Vec<u8>, SaslFailure> {
        let token = self.token().await?;
        let extensions: String = self.extensions.iter().map(|(name, value)| format!("\u{1}{name}={value}")).collect();
        Ok(format!("n,,\u{1}auth=Bearer {}{extensions}\u{1}\u{1}", token.expose()).into_bytes())
    }

    async fn token(&self) -> Result<Secret, SaslFailure> {
        let mut last = self.last.lock().await;
        if let Some((token, _)) = last.as_ref().filter(|(_, until)| *until > Instant::now()) {
            return Ok(token.clone());
        }
        let (token, lifetime) = match &self.source {
            Source::Endpoint(endpoint) => endpoint.token().await?,
            Source::File(path) => {
                let text = std::fs::read_to_string(path).map_err(|error| {
                    SaslFailure::Refused(format!(
                        "the token {path} cannot be read: {error} (sasl.oauthbearer.token.endpoint.url)"
                    ))
                })?;
                (Secret::new(text.trim()), None)
            }
            Source::Unsecured { claims, lifetime } => (unsecured_token(claims, *lifetime), None),
        };
        if token.expose().is_empty() || !token.expose().bytes().all(|b| b.is_ascii_graphic()) {
            return Err(SaslFailure::Refused(
                "the OAuth token is empty or has characters that no token has".to_owned(),
            ));
        }
        let lifetime = lifetime.or_else(|| remaining(token.expose())).unwrap_or(UNKNOWN_LIFETIME);
        *last = Some((token.clone(), Instant::now() + lifetime.mul_f64(REFRESH_AFTER)));
        Ok(token)
    }

    /// The broker did not take the last token: the next attempt brings another.
    pub(super) async fn forget(&self) {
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
            // The first character parts the others.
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
    #![allow(clippy::unwrap_used)]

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

    #[test]
    fn options_that_make_no_token_are_named() {
        for (options, properties, words) in [
            ("", vec![], "No principal name in JWT claim: sub"),
            ("unsecuredLoginStringClaim_exp='1'", vec![], "Cannot explicitly set the 'exp' claim"),
            ("", vec![("sasl.login.callback.handler.class", "a.Mine")], "Class a.Mine could not be found."),
            ("", vec![("sasl.oauthbearer.token.endpoint.url", "http://localhost/t")], "clientId"),
            ("", vec![("sasl.oauthbearer.token.endpoint.url", "gopher://x")], "sasl.oauthbearer.token.endpoint.url"),
        ] {
            let error = tokens(options, &properties).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }
}
