//! A file in `~/.aws/sso/cache`, which the AWS CLI and the SDKs also read and write.

use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;

use chrono::{DateTime, SecondsFormat, TimeDelta, Utc};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

/// All fields of the file, so that a refresh loses none. No error quotes them.
pub(super) struct CachedToken(Value);

impl CachedToken {
    pub(super) fn read(file: &Path) -> io::Result<Self> {
        let token = Self(serde_json::from_slice(&std::fs::read(file)?).unwrap_or_default());
        if token.access_token().is_empty() || token.time("expiresAt").is_none() {
            return Err(io::Error::other("it has no valid accessToken and expiresAt"));
        }
        Ok(token)
    }

    /// Replaces the file atomically, with one that only its owner can read.
    pub(super) fn write(&self, file: &Path) -> io::Result<()> {
        let folder = file.parent().ok_or(io::ErrorKind::NotFound)?;
        let mut temporary = NamedTempFile::new_in(folder)?;
        temporary.write_all(self.0.to_string().as_bytes())?;
        temporary.persist(file)?;
        Ok(())
    }

    pub(super) fn access_token(&self) -> &str {
        self.0["accessToken"].as_str().unwrap_or_default()
    }

    /// Zero once the token has expired.
    pub(super) fn remaining(&self, now: DateTime<Utc>) -> Duration {
        let end = self.time("expiresAt").unwrap_or(now);
        (end - now).to_std().unwrap_or_default()
    }

    /// The body of CreateToken; none if there is no refresh token, or if the registration of the client has expired.
    pub(super) fn refresh_request(&self, now: DateTime<Utc>) -> Option<Value> {
        if self.time("registrationExpiresAt")? <= now {
            return None;
        }
        let mut request = json!({"grantType": "refresh_token"});
        for name in ["clientId", "clientSecret", "refreshToken"] {
            request[name] = self.0[name].as_str()?.into();
        }
        Some(request)
    }

    /// Takes the new tokens from the answer to CreateToken.
    pub(super) fn update(&mut self, answer: &str, now: DateTime<Utc>) -> Result<(), String> {
        let answer: Value = serde_json::from_str(answer).unwrap_or_default();
        let access_token = answer["accessToken"].as_str().ok_or("the answer has no valid accessToken")?;
        let lifetime = answer["expiresIn"].as_i64().and_then(TimeDelta::try_seconds);
        let end = lifetime.and_then(|lifetime| now.checked_add_signed(lifetime));
        let end = end.ok_or("the answer has no valid expiresIn")?;

        self.0["accessToken"] = access_token.into();
        self.0["expiresAt"] = end.to_rfc3339_opts(SecondsFormat::Secs, true).into();
        if let Some(refresh_token) = answer["refreshToken"].as_str() {
            self.0["refreshToken"] = refresh_token.into();
        }
        Ok(())
    }

    fn time(&self, name: &str) -> Option<DateTime<Utc>> {
        self.0[name].as_str()?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Some releases of the AWS CLI write `UTC`: issue 22176 of hashicorp/terraform-provider-aws.
    #[test]
    fn the_expiry_is_read_in_each_form_that_the_cli_writes() {
        for end in ["1970-01-01T00:10:00Z", "1970-01-01T00:10:00UTC", "1970-01-01T01:10:00.000+01:00"] {
            let token = CachedToken(json!({"expiresAt": end}));
            assert_eq!(token.remaining(DateTime::UNIX_EPOCH), Duration::from_secs(600), "{end}");
        }
    }

    #[test]
    fn a_refresh_needs_a_current_registration() {
        let token = CachedToken(json!({"clientId": "i", "clientSecret": "s", "refreshToken": "r",
            "registrationExpiresAt": "1970-01-01T00:10:00Z"}));
        assert!(token.refresh_request(DateTime::UNIX_EPOCH).is_some());
        assert!(token.refresh_request(DateTime::UNIX_EPOCH + TimeDelta::minutes(10)).is_none());
    }
}
