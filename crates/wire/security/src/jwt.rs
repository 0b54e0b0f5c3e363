//! Validates the tokens of OAUTHBEARER: signed ones (RFC 7515, RFC 7519) by a key set (RFC 7517), or unsecured ones.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::RwLock;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;

/// The keys with which an identity provider signs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeySet(Vec<Value>);

impl KeySet {
    /// Reads a JWKS document. Keys for other purposes are left out.
    pub fn parse(json: &[u8]) -> Result<KeySet, String> {
        let document: Value =
            serde_json::from_slice(json).map_err(|error| format!("the key set is no JSON: {error}"))?;
        let keys = document["keys"].as_array().ok_or("the key set has no list \"keys\"")?;
        let verifies = |key: &&Value| {
            is_absent_or(&key["use"], "sig")
                && (key["key_ops"].is_null() || texts(&key["key_ops"]).any(|op| op == "verify"))
        };
        Ok(KeySet(keys.iter().filter(verifies).cloned().collect()))
    }
}

/// What the tokens of a listener must satisfy.
#[derive(Debug)]
pub struct Validator {
    /// The claim that names the user.
    pub subject_claim: String,
    pub clock_skew_ms: i64,
    pub trust: Trust,
}

/// Why a token is believed.
#[derive(Debug)]
pub enum Trust {
    /// It has a signature. With empty `audiences` it must name none; with `None` it may name any.
    Signed { keys: Arc<RwLock<KeySet>>, issuer: Option<String>, audiences: Option<Vec<String>> },
    /// Any client can name any user: Kafka's validator for tests.
    Unsecured { scope_claim: String, required_scopes: Vec<String> },
}

/// Why a token is refused. The texts contain nothing of the token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    #[error("the token {0}")]
    Invalid(&'static str),
    /// A newer key set may have the key.
    #[error("no key of the key set has signed the token")]
    UnknownKey,
    #[error("the token lacks one of the scopes {0}")]
    Scope(String),
}

impl Validator {
    /// The user of a token and its expiry. Times are milliseconds since 1970.
    pub fn validate(&self, token: &str, now: i64) -> Result<(String, i64), TokenError> {
        let Jws { header, claims, signed, signature } = Jws::parse(token).ok_or(TokenError::Invalid("is no JWT"))?;
        require(header["crit"].is_null(), "has critical headers")?;
        let time = |name: &str| match &claims[name] {
            Value::Null => Ok(None),
            time => time
                .as_f64()
                .map(|seconds| Some((seconds * 1e3) as i64))
                .ok_or(TokenError::Invalid("has an invalid time")),
        };
        let (issued, not_before) = (time("iat")?, time("nbf")?);
        let expiry = time("exp")?.ok_or(TokenError::Invalid("has no exp"))?;
        let (earliest, latest) = (now.saturating_sub(self.clock_skew_ms), now.saturating_add(self.clock_skew_ms));
        require(expiry > earliest, "has expired")?;
        require(not_before <= Some(latest), "is not valid yet")?;
        require(issued.max(not_before) <= Some(expiry), "expires before it is valid")?;
        let user = claims[&self.subject_claim].as_str().unwrap_or_default().trim_matches(|c| c <= ' ');
        require(!user.is_empty(), "names no user")?;

        match &self.trust {
            Trust::Signed { keys, issuer, audiences } => {
                require(issued >= Some(0), "has no iat")?;
                require(
                    issuer.as_ref().is_none_or(|issuer| claims["iss"] == **issuer),
                    "has another issuer (sasl.oauthbearer.expected.issuer)",
                )?;
                let is_for = |audiences: &Vec<String>| {
                    texts(&claims["aud"]).any(|named| audiences.iter().any(|own| own == named))
                        || (audiences.is_empty() && claims["aud"].is_null())
                };
                require(
                    audiences.as_ref().is_none_or(is_for),
                    "has another audience (sasl.oauthbearer.expected.audience)",
                )?;

                let algorithm = header["alg"].as_str().unwrap_or_default();
                let fits = |key: &&Value| {
                    (header["kid"].is_null() || key["kid"] == header["kid"]) && is_absent_or(&key["alg"], algorithm)
                };
                let keys = keys.read();
                keys.0
                    .iter()
                    .filter(fits)
                    .find_map(|key| verify(key, algorithm, signed, &signature))
                    .ok_or(TokenError::UnknownKey)?;
            }
            Trust::Unsecured { scope_claim, required_scopes } => {
                require(
                    header["alg"] == "none" && signature.is_empty(),
                    "is signed, and sasl.oauthbearer.jwks.endpoint.url is not set",
                )?;
                require(issued <= Some(latest), "is not valid yet")?;
                if !required_scopes
                    .iter()
                    .all(|required| texts(&claims[scope_claim]).any(|scope| scope.trim() == required))
                {
                    return Err(TokenError::Scope(format!("[{}]", required_scopes.join(", "))));
                }
            }
        }
        Ok((user.to_owned(), expiry))
    }
}

/// A token in the compact serialization.
struct Jws<'a> {
    header: Value,
    claims: Value,
    signed: &'a [u8],
    signature: Vec<u8>,
}

impl Jws<'_> {
    fn parse(token: &str) -> Option<Jws<'_>> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let json = |part| serde_json::from_slice(&decode(part)?).ok();
        Some(Jws {
            header: json(header)?,
            claims: json(claims)?,
            signed: signed.as_bytes(),
            signature: decode(signature)?,
        })
    }
}

/// The algorithm must fit the type of the key, so a token cannot choose a weaker one.
fn verify(key: &Value, algorithm: &str, message: &[u8], signature: &[u8]) -> Option<()> {
    let part = |name: &str| decode(key[name].as_str()?);
    let by_rsa = |parameters| {
        let number = |name| Some(part(name)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<u8>>());
        RsaPublicKeyComponents { n: number("n")?, e: number("e")? }.verify(parameters, message, signature).ok()
    };
    let by_curve = |algorithm: &'static dyn VerificationAlgorithm, point: Vec<u8>| {
        UnparsedPublicKey::new(algorithm, point).verify(message, signature).ok()
    };
    let point = || Some([vec![4], part("x")?, part("y")?].concat());

    match (key["kty"].as_str()?, key["crv"].as_str(), algorithm) {
        ("RSA", _, "RS256") => by_rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
        ("RSA", _, "RS384") => by_rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
        ("RSA", _, "RS512") => by_rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
        ("RSA", _, "PS256") => by_rsa(&signature::RSA_PSS_2048_8192_SHA256),
        ("RSA", _, "PS384") => by_rsa(&signature::RSA_PSS_2048_8192_SHA384),
        ("RSA", _, "PS512") => by_rsa(&signature::RSA_PSS_2048_8192_SHA512),
        ("EC", Some("P-256"), "ES256") => by_curve(&signature::ECDSA_P256_SHA256_FIXED, point()?),
        ("EC", Some("P-384"), "ES384") => by_curve(&signature::ECDSA_P384_SHA384_FIXED, point()?),
        ("OKP", Some("Ed25519"), "EdDSA") => by_curve(&signature::ED25519, part("x")?),
        _ => None,
    }
}

fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

fn require(condition: bool, otherwise: &'static str) -> Result<(), TokenError> {
    if condition { Ok(()) } else { Err(TokenError::Invalid(otherwise)) }
}

fn is_absent_or(value: &Value, expected: &str) -> bool {
    value.is_null() || value == expected
}

/// A text, or the texts of a list.
fn texts(value: &Value) -> impl Iterator<Item = &str> {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice).iter().filter_map(Value::as_str)
}
