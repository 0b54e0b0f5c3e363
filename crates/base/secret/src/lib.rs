//! Passwords, keys and tokens, which no log message, error or plan may show.

use std::fmt;
use std::sync::Arc;

use ring::hmac;

/// What is shown in place of a secret, as by Java's `Password`.
pub const HIDDEN: &str = "[hidden]";

/// The environment variable from which the servers and clients of Spark Connect read their token.
pub const SPARK_CONNECT_TOKEN_VARIABLE: &str = "SPARK_CONNECT_AUTHENTICATE_TOKEN";

/// A string that is redacted when printed.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Secret(Arc<str>);

impl Secret {
    /// Hides a text.
    pub fn new(text: &str) -> Secret {
        Secret(text.into())
    }

    /// The text itself, to be sent only to the peer of an authentication.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Whether `other` is the secret. The time does not depend on where they differ.
    pub fn matches(&self, other: impl AsRef<[u8]>) -> bool {
        are_equal(self.0.as_bytes(), other.as_ref())
    }
}

/// Compares in constant time, which ring offers only for authentication codes.
pub fn are_equal(one: &[u8], other: &[u8]) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA256, &[]);
    hmac::verify(&key, one, hmac::sign(&key, other).as_ref()).is_ok()
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

/// Whether a client property holds a secret: the names that Java's clients define with the type `PASSWORD`, and those of
/// plug-ins that look like one.
pub fn is_secret(property: &str) -> bool {
    let name = property.to_ascii_lowercase();
    name.ends_with("sasl.jaas.config")
        || name.ends_with("ssl.keystore.key")
        || name.ends_with("ssl.keystore.certificate.chain")
        || name.ends_with("ssl.truststore.certificates")
        || name.ends_with("basic.auth.user.info")
        || name.ends_with(".token")
        || name.contains("request.header.")
        || ["password", "passphrase", "secret"].iter().any(|word| name.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_not_printed() {
        assert_eq!(
            format!("{:?} {:#?}", Secret::new("hunter2"), Some(Secret::new("hunter2"))),
            "[hidden] Some(\n    [hidden],\n)"
        );
    }

    #[test]
    fn names_of_secrets() {
        for name in [
            "ssl.key.password",
            "ssl.keystore.key",
            "sasl.jaas.config",
            "kafka.sasl.jaas.config",
            "sasl.oauthbearer.client.credentials.client.secret",
            "schema.registry.basic.auth.user.info",
            "fs.s3a.secret.key",
        ] {
            assert!(is_secret(name), "{name}");
        }
        for name in ["sasl.mechanism", "ssl.keystore.location", "sasl.oauthbearer.token.endpoint.url", "client.id"] {
            assert!(!is_secret(name), "{name}");
        }
    }
}
