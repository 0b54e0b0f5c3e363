//! Logins to the Iceberg catalog: a user's name and password, sent with each request or exchanged for a token as OAuth's client
//! credentials.
//!
//! A token is the name and the password, encrypted with a key that only this process has. So nothing is stored, and each request is
//! authenticated by the broker.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use hyper::header::AUTHORIZATION;
use hyper::{HeaderMap, Request, StatusCode};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SystemRandom, generate};
use serde_json::json;

use andiron_client::Secret;
use andiron_console::host::Credentials;
use andiron_console::{ApiError, Code, Console};
use andiron_iceberg_metadata::catalogs::service::Reply;

use crate::limits::ICEBERG_TOKEN_TIME_MAX;

/// Java's client renews a token with this grant. It needs the password too, so that a token alone cannot be prolonged.
const EXCHANGE: &str = "urn:ietf:params:oauth:grant-type:token-exchange";

/// The length of a token must not tell that of its password.
const PADDING_BYTES: usize = 128;

pub(super) struct Tokens {
    /// None if the system gives no random numbers.
    key: Option<LessSafeKey>,
    started: Instant,
}

impl Tokens {
    pub(super) fn new() -> Tokens {
        let key = random::<32>().and_then(|bytes| UnboundKey::new(&CHACHA20_POLY1305, &bytes).ok());
        Tokens { key: key.map(LessSafeKey::new), started: Instant::now() }
    }

    /// Those in the header `Authorization`.
    pub(super) fn credentials(&self, headers: &HeaderMap) -> Result<Option<Credentials>, ApiError> {
        let Some(token) = authorization(headers, "Bearer") else { return Ok(basic(headers)) };
        let invalid = || Code::LoginRequired.with("the token has expired, or is not of this node; log in again");
        self.open(token, self.started.elapsed().as_secs()).map(Some).ok_or_else(invalid)
    }

    /// The token endpoint of RFC 6749, section 4.4.
    pub(super) async fn log_in(
        &self,
        console: &Console,
        request: &Request<Vec<u8>>,
        peer: SocketAddr,
    ) -> Result<Reply, ApiError> {
        let form: HashMap<_, _> = form_urlencoded::parse(request.body()).collect();
        let field = |name: &str| form.get(name).map_or("", |value| value);
        if !["client_credentials", EXCHANGE].contains(&field("grant_type")) {
            return Ok(oauth_error(400, "unsupported_grant_type", "grant_type must be client_credentials"));
        }

        let in_form =
            || Credentials { user: field("client_id").to_owned(), password: Secret::new(field("client_secret")) };
        let credentials = basic(request.headers()).unwrap_or_else(in_form);
        match console.admit(request.headers(), Some(credentials.clone()), None, peer).await {
            Err(error) if error.status() == StatusCode::UNAUTHORIZED => {
                return Ok(oauth_error(401, "invalid_client", error.message()));
            }
            Err(error) if error.status() == StatusCode::FORBIDDEN => {
                return Ok(oauth_error(403, "unauthorized_client", error.message()));
            }
            admitted => drop(admitted?),
        }
        if console.needs_login() {
            tracing::info!(user = credentials.user, %peer, "Iceberg catalog login");
        }

        let token = self.seal(&credentials, (self.started.elapsed() + ICEBERG_TOKEN_TIME_MAX).as_secs());
        let body = json!({
            "access_token": token.ok_or_else(|| ApiError::unavailable("the system gives no random numbers"))?,
            "token_type": "bearer",
            "expires_in": ICEBERG_TOKEN_TIME_MAX.as_secs(),
            "issued_token_type": "urn:ietf:params:oauth:token-type:access_token",
        });
        Ok(Reply::json(200, &body))
    }

    /// Times are seconds since the start of the process.
    fn seal(&self, credentials: &Credentials, expiry: u64) -> Option<String> {
        let mut content = json!([expiry, credentials.user, credentials.password.expose()]).to_string().into_bytes();
        content.resize(content.len().next_multiple_of(PADDING_BYTES), b' ');

        let nonce = random::<NONCE_LEN>()?;
        self.key
            .as_ref()?
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut content)
            .ok()?;
        Some(URL_SAFE_NO_PAD.encode([&nonce[..], &content].concat()))
    }

    fn open(&self, token: &str, now: u64) -> Option<Credentials> {
        let mut bytes = URL_SAFE_NO_PAD.decode(token).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        let content =
            self.key.as_ref()?.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), sealed).ok()?;
        let (expiry, user, password): (u64, String, String) = serde_json::from_slice(content).ok()?;
        (now <= expiry).then(|| Credentials { user, password: Secret::new(&password) })
    }
}

fn random<const N: usize>() -> Option<[u8; N]>
where
    [u8; N]: ring::rand::RandomlyConstructable,
{
    generate(&SystemRandom::new()).ok().map(ring::rand::Random::expose)
}

pub(super) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

fn authorization<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<&'a str> {
    let (given, rest) = header(headers, AUTHORIZATION.as_str())?.split_once(' ')?;
    given.eq_ignore_ascii_case(scheme).then(|| rest.trim())
}

fn basic(headers: &HeaderMap) -> Option<Credentials> {
    let text = String::from_utf8(STANDARD.decode(authorization(headers, "Basic")?).ok()?).ok()?;
    let (user, password) = text.split_once(':')?;
    Some(Credentials { user: user.to_owned(), password: Secret::new(password) })
}

fn oauth_error(status: u16, code: &str, description: &str) -> Reply {
    Reply::json(status, &json!({"error": code, "error_description": description}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_valid_only_unchanged_on_its_node_until_it_expires() {
        let (tokens, alice) = (Tokens::new(), Credentials { user: "alice".to_owned(), password: Secret::new("a:\"b") });
        let token = tokens.seal(&alice, 10).unwrap();

        let opened = tokens.open(&token, 10).unwrap();
        assert_eq!((opened.user, opened.password), (alice.user, alice.password));
        assert!(tokens.open(&token, 11).is_none() && Tokens::new().open(&token, 0).is_none());
        assert!((0..token.len()).all(|length| tokens.open(&token[..length], 0).is_none()));
    }
}
