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
        let field = |name: &str| json[name].as_str().or_else(|| element(answer, name)).and_then(valid_text);
        let required = |name: &str| field(name).ok_or_else(|| invalid(name));

        let token = field("SessionToken").or_else(|| field("Token"));
        let credentials = Credentials::new(required("AccessKeyId")?, required("SecretAccessKey")?, token);
        let Some(expiration) = field("Expiration") else { return Ok(Self { credentials, lifetime: LIFETIME_DEFAULT }) };
        let end: DateTime<Utc> = expiration.parse().map_err(|_| invalid("Expiration"))?;
        Ok(Self::until(credentials, end, now))
    }

    /// Parses the answer of IAM Identity Center to GetRoleCredentials.
    pub(crate) fn parse_sso(answer: &str, now: DateTime<Utc>) -> Result<Self, String> {
        let json: Value = serde_json::from_str(answer).unwrap_or_default();
        let fields = &json["roleCredentials"];
        let required = |name: &str| fields[name].as_str().and_then(valid_text).ok_or_else(|| invalid(name));

        let token = required("sessionToken")?;
        let credentials = Credentials::new(required("accessKeyId")?, required("secretAccessKey")?, Some(token));
        let end = fields["expiration"].as_i64().and_then(DateTime::from_timestamp_millis);
        Ok(Self::until(credentials, end.ok_or_else(|| invalid("expiration"))?, now))
    }

    fn until(credentials: Credentials, end: DateTime<Utc>, now: DateTime<Utc>) -> Self {
        Self { credentials, lifetime: (end - now).to_std().unwrap_or_default() }
    }
}

/// The trimmed text, if a header can hold it.
fn valid_text(text: &str) -> Option<&str> {
    Some(text.trim()).filter(|text| !text.is_empty() && !text.contains(char::is_control))
}

fn invalid(field: &str) -> String {
    format!("the answer has no valid {field}")
}
