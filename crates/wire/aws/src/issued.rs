//! Reads the credentials that a service or a process has issued.

use std::time::Duration;

use andiron_http::reason::element;
use chrono::{DateTime, Utc};
use serde_json::Value;

use crate::Credentials;
use crate::limits::LIFETIME_DEFAULT;

pub(crate) struct Issued {
    pub(crate) credentials: Credentials,
    pub(crate) lifetime: Duration,
}

impl Issued {
    /// Parses the XML of STS, or the JSON of the other sources. The error quotes nothing of it.
    pub(crate) fn parse(answer: &str, now: DateTime<Utc>) -> Result<Self, String> {
        let json: Value = serde_json::from_str(answer).unwrap_or_default();
        let field = |name: &str| {
            let text = json[name].as_str().or_else(|| element(answer, name))?.trim();
            Some(text).filter(|text| !text.is_empty() && !text.contains(char::is_control))
        };
        let invalid = |name: &str| format!("the answer has no valid {name}");
        let required = |name: &str| field(name).ok_or_else(|| invalid(name));

        let token = field("SessionToken").or_else(|| field("Token"));
        let credentials = Credentials::new(required("AccessKeyId")?, required("SecretAccessKey")?, token);
        let Some(expiration) = field("Expiration") else { return Ok(Self { credentials, lifetime: LIFETIME_DEFAULT }) };
        let end: DateTime<Utc> = expiration.parse().map_err(|_| invalid("Expiration"))?;
        Ok(Self { credentials, lifetime: (end - now).to_std().unwrap_or_default() })
    }
}
