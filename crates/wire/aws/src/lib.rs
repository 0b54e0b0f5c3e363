//! The credentials of AWS and signatures with them, for S3, catalogs and the login at MSK.
//!
//! A [`Source`] is chosen from settings, variables and profiles, without any request. Its [`Provider`] then asks only
//! that source, so a failure never leads to another identity.
#![warn(missing_docs)]

mod environment;
mod issued;
mod limits;
mod machine;
pub mod msk;
mod process;
mod profiles;
mod provider;
mod regions;
mod service;
pub mod sigv4;
mod source;
mod sso;
#[cfg(test)]
mod tests;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::environment::{Environment, java_options, variables_of_java};
pub use self::machine::Region;
pub use self::provider::Provider;
pub use self::regions::{default_endpoint, region_of_host};
pub use self::source::{Role, Source, provider_name};

const USER_AGENT: &str = concat!("andiron/", env!("CARGO_PKG_VERSION"));

/// Why there are no credentials. No text has a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A setting, variable or profile is wrong or missing.
    #[error("{0}")]
    Invalid(String),
    /// Names what AWS's libraries can do and this one cannot.
    #[error("not supported: {0}")]
    Unsupported(String),
    /// The source has answered without credentials.
    #[error("{0}")]
    Refused(String),
    /// The source may answer later.
    #[error("{0}")]
    Unavailable(String),
}

/// An access key. Its serialised form has the secrets.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    /// The key's id.
    pub key_id: String,
    /// The secret access key.
    pub secret_key: String,
    /// The session token of a temporary key.
    pub token: Option<String>,
}

impl Credentials {
    /// Copies the parts.
    pub fn new(key_id: &str, secret_key: &str, token: Option<&str>) -> Self {
        Self { key_id: key_id.to_owned(), secret_key: secret_key.to_owned(), token: token.map(str::to_owned) }
    }

    /// From the id, the secret and the token, which `names` names. Half of a pair is an error, so that a misspelt
    /// setting does not select other credentials.
    pub fn of_parts(parts: [Option<String>; 3], names: &str) -> Result<Option<Self>, Error> {
        // No header can hold these.
        if parts.iter().flatten().any(|part| part.contains(char::is_control)) {
            return Err(Error::Invalid(format!("The credentials of AWS are malformed; check {names}.")));
        }
        match parts {
            [None, None, _] => Ok(None),
            [Some(key_id), Some(secret_key), token] => Ok(Some(Self { key_id, secret_key, token })),
            _ => Err(missing(&format!("both {names}"))),
        }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Credentials")
    }
}

fn missing(names: &str) -> Error {
    Error::Invalid(format!("The credentials of AWS are missing; set {names}."))
}
