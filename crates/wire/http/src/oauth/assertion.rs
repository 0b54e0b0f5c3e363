//! `sasl.oauthbearer.assertion.*`: the signed JSON Web Token with which a client asks for an access token (RFC 7523).

use andiron_security::property::{Property, flag, given, number};
use andiron_security::secret::Secret;
use andiron_security::signer;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Map, Value, json};

use super::since_1970;

pub(super) const FILE: &str = "sasl.oauthbearer.assertion.file";
pub(super) const ISSUER: &str = "sasl.oauthbearer.assertion.claim.iss";
const ALGORITHM: &str = "sasl.oauthbearer.assertion.algorithm";
const KEY_FILE: &str = "sasl.oauthbearer.assertion.private.key.file";
const PASSPHRASE: &str = "sasl.oauthbearer.assertion.private.key.passphrase";
const TEMPLATE_FILE: &str = "sasl.oauthbearer.assertion.template.file";

/// The source of assertions. Its files are read for each one, so that they can be rotated.
#[derive(Debug)]
pub(super) enum Assertion {
    File(String),
    Signed(Box<Signed>),
}

#[derive(Debug)]
pub(super) struct Signed {
    algorithm: String,
    key_file: String,
    passphrase: Option<Secret>,
    template_file: Option<String>,
    claims: Map<String, Value>,
    expires_seconds: i64,
    not_before_seconds: i64,
    has_id: bool,
}

impl Assertion {
    pub(super) fn read(property: &mut Property<'_>) -> Result<Self, String> {
        if let Some(file) = given(property, FILE) {
            return Ok(Self::File(file));
        }

        let algorithm = given(property, ALGORITHM).map_or_else(|| "RS256".to_owned(), |name| name.to_ascii_uppercase());
        if algorithm != "RS256" && algorithm != "ES256" {
            return Err(format!(
                "Invalid value {algorithm} for configuration {ALGORITHM}: String must be one of (case insensitive): ES256, RS256"
            ));
        }
        let key_file = given(property, KEY_FILE).ok_or_else(|| format!("an assertion needs {KEY_FILE} or {FILE}"))?;
        let claims = [
            ("aud", "sasl.oauthbearer.assertion.claim.aud"),
            ("iss", ISSUER),
            ("sub", "sasl.oauthbearer.assertion.claim.sub"),
        ];
        let claims = claims
            .into_iter()
            .filter_map(|(claim, name)| Some((claim.to_owned(), json!(given(property, name)?))))
            .collect();
        Ok(Self::Signed(Box::new(Signed {
            algorithm,
            key_file,
            claims,
            passphrase: property(PASSPHRASE).map(|text| Secret::new(&text)),
            template_file: given(property, TEMPLATE_FILE),
            expires_seconds: number(property, "sasl.oauthbearer.assertion.claim.exp.seconds", 300, 0..=86_400)?,
            not_before_seconds: number(property, "sasl.oauthbearer.assertion.claim.nbf.seconds", 60, 0..=3_600)?,
            has_id: flag(property, "sasl.oauthbearer.assertion.claim.jti.include")?,
        })))
    }

    pub(super) fn create(&self) -> Result<Secret, String> {
        match self {
            Self::File(file) => Ok(Secret::new(read(file, FILE)?.trim())),
            Self::Signed(signed) => signed.create(),
        }
    }
}

fn read(file: &str, setting: &str) -> Result<String, String> {
    andiron_text::read(file).map_err(|error| format!("{file} cannot be read: {error} ({setting})"))
}

impl Signed {
    fn create(&self) -> Result<Secret, String> {
        let template: Value = match &self.template_file {
            Some(file) => serde_json::from_str(&read(file, TEMPLATE_FILE)?)
                .map_err(|error| format!("{file} is not JSON: {error} ({TEMPLATE_FILE})"))?,
            None => Value::Null,
        };
        let part = |name: &str| template[name].as_object().cloned().unwrap_or_default();
        let (mut header, mut payload) = (part("header"), part("payload"));

        header.extend([("alg".to_owned(), json!(self.algorithm)), ("typ".to_owned(), json!("JWT"))]);
        payload.extend(self.claims.clone());
        let now = since_1970() as i64;
        let times = [("iat", now), ("exp", now + self.expires_seconds), ("nbf", now - self.not_before_seconds)];
        payload.extend(times.map(|(claim, seconds)| (claim.to_owned(), json!(seconds))));
        if self.has_id {
            payload.insert("jti".to_owned(), json!(uuid::Uuid::new_v4().to_string()));
        }

        let message = [header, payload].map(|part| URL_SAFE_NO_PAD.encode(Value::Object(part).to_string())).join(".");
        let signature = signer::sign(
            &self.algorithm,
            &self.key_file,
            self.passphrase.as_ref(),
            KEY_FILE,
            PASSPHRASE,
            message.as_bytes(),
        )?;
        Ok(Secret::new(&format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(name: &str) -> String {
        format!("{}/../security/testdata/stores/{name}", env!("CARGO_MANIFEST_DIR"))
    }

    #[test]
    fn an_assertion_has_the_configured_claims_and_a_valid_signature() {
        let template = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(template.path(), r#"{"header": {"kid": "k1"}, "payload": {"iss": "old", "x": 1}}"#).unwrap();
        for (algorithm, key) in [("ES256", "client-aes.pem"), ("RS256", "rsa-ca.pem")] {
            let mut property = |name: &'static str| match name {
                ALGORITHM => Some(algorithm.to_owned()),
                KEY_FILE => Some(path(key)),
                PASSPHRASE => Some("keypass".to_owned()),
                TEMPLATE_FILE => Some(template.path().display().to_string()),
                ISSUER => Some("me".to_owned()),
                _ => None,
            };
            let assertion = Assertion::read(&mut property).unwrap().create().unwrap();

            let parts: Vec<_> =
                assertion.expose().split('.').map(|part| URL_SAFE_NO_PAD.decode(part).unwrap()).collect();
            let [header, payload] = [0, 1].map(|at| serde_json::from_slice::<Value>(&parts[at]).unwrap());
            assert_eq!(header, json!({"kid": "k1", "alg": algorithm, "typ": "JWT"}));
            assert_eq!((&payload["iss"], &payload["x"]), (&json!("me"), &json!(1)));
            assert_eq!(payload["exp"].as_i64().unwrap() - payload["nbf"].as_i64().unwrap(), 360);
            let (message, _) = assertion.expose().rsplit_once('.').unwrap();
            let expected =
                signer::sign(algorithm, &path(key), Some(&Secret::new("keypass")), "", "", message.as_bytes());
            let expected = expected.unwrap();
            // Only RSA signatures are deterministic.
            assert!(parts[2] == expected || algorithm == "ES256" && parts[2].len() == expected.len());
        }
    }
}
