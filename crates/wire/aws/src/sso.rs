//! Profiles of IAM Identity Center, formerly AWS SSO.
//!
//! `aws sso login` leaves an access token in `~/.aws/sso/cache`, and the portal exchanges it for the credentials of a
//! role. The rules are from botocore's `SSOProvider` and `SSOTokenProvider`.

mod token;

use std::path::PathBuf;

use chrono::Utc;
use hyper::{Method, StatusCode};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::token::CachedToken;
use crate::issued::Issued;
use crate::limits::SSO_REFRESH_LEAD;
use crate::profiles::{Profiles, invalid};
use crate::service::{Service, header};
use crate::sigv4::{hex, query};
use crate::{Environment, Error, default_endpoint};

/// Locked while a token is read and refreshed. Profiles share a token, and a refresh replaces the refresh token.
static REFRESHING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// A role that IAM Identity Center has assigned to the user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SsoRole {
    pub(crate) profile: String,
    account_id: String,
    role_name: String,
    token_file: PathBuf,
    portal_url: String,
    /// Where the token is refreshed. The token of a profile without `sso_session` cannot be.
    oidc_url: Option<String>,
}

impl SsoRole {
    /// None if the profile names neither an account nor a role. Does not read the token.
    pub(crate) fn of(profiles: &Profiles, profile: &str, environment: &Environment<'_>) -> Result<Option<Self>, Error> {
        if ["sso_account_id", "sso_role_name"].iter().all(|name| profiles.property(profile, name).is_none()) {
            return Ok(None);
        }
        let required = |name: &str| {
            let missing = || invalid(profile, &format!("uses IAM Identity Center, but has no {name}"));
            profiles.sso_property(profile, name)?.ok_or_else(missing)
        };
        let start_url = required("sso_start_url")?;
        let region = required("sso_region")?;
        let session = profiles.property(profile, "sso_session");

        let cache = environment.path("~/.aws/sso/cache");
        let cache = cache.ok_or_else(|| invalid(profile, "uses IAM Identity Center, which needs the variable HOME"))?;
        let cache_key = digest(&SHA1_FOR_LEGACY_USE_ONLY, session.as_ref().unwrap_or(&start_url).as_bytes());

        let url = |service: &str, host_prefix: &str| -> Result<String, Error> {
            match environment.endpoint(service)?.or_else(|| profiles.endpoint(profile, service)) {
                Some(url) => Ok(url.trim_end_matches('/').to_owned()),
                None => default_endpoint(host_prefix, &region),
            }
        };
        Ok(Some(Self {
            profile: profile.to_owned(),
            account_id: required("sso_account_id")?,
            role_name: required("sso_role_name")?,
            token_file: cache.join(format!("{}.json", hex(cache_key.as_ref()))),
            portal_url: url("sso", "portal.sso")?,
            oidc_url: if session.is_some() { Some(url("sso_oidc", "oidc")?) } else { None },
        }))
    }

    /// Calls GetRoleCredentials.
    pub(crate) async fn issue(&self, service: &Service) -> Result<Issued, Error> {
        let token = self.valid_token(service).await?;
        let bearer = [header("x-amz-sso_bearer_token", token.access_token())];
        let parameters = [("role_name", self.role_name.clone()), ("account_id", self.account_id.clone())];
        let url = format!("{}/federation/credentials?{}", self.portal_url, query(&parameters));

        let response = service.exchange(Method::GET, &url, &bearer, "").await?;
        let answer = response.body.map_err(|error| match response.status {
            StatusCode::UNAUTHORIZED => self.needs_login(&error.to_string()),
            StatusCode::FORBIDDEN => Error::Refused(format!(
                "{error} Check that the role {} of the account {} is assigned to you.",
                self.role_name, self.account_id
            )),
            _ => error,
        })?;
        Issued::parse_sso(&answer, Utc::now()).map_err(|cause| Error::Refused(service.message("its service", &cause)))
    }

    /// The token is read each time, so that a new login reaches a running query.
    async fn valid_token(&self, service: &Service) -> Result<CachedToken, Error> {
        let _only_caller = REFRESHING.lock().await;
        let token = self.read_token()?;
        let is_due = token.remaining(Utc::now()) < SSO_REFRESH_LEAD;

        let mut failure = None;
        if is_due
            && let Some(url) = &self.oidc_url
            && let Some(request) = token.refresh_request(Utc::now())
        {
            match self.refresh(service, url, &request, token).await {
                Ok(refreshed) => return Ok(refreshed),
                Err(error) => failure = Some(error),
            }
        }

        // The old token may still be valid, or another program may have refreshed it meanwhile.
        let token = self.read_token()?;
        if !token.remaining(Utc::now()).is_zero() {
            return Ok(token);
        }
        match failure {
            Some(error @ Error::Unavailable(_)) => Err(error),
            Some(error) => Err(self.needs_login(&error.to_string())),
            None => Err(self.needs_login(&format!("The login of the AWS profile `{}` has expired.", self.profile))),
        }
    }

    /// Calls CreateToken, and stores the new token for AWS's own tools too.
    async fn refresh(
        &self,
        service: &Service,
        oidc_url: &str,
        request: &Value,
        mut token: CachedToken,
    ) -> Result<CachedToken, Error> {
        let content_type = [header("content-type", "application/json")];
        let answer =
            service.send(Method::POST, &format!("{oidc_url}/token"), &content_type, &request.to_string()).await?;
        token.update(&answer, Utc::now()).map_err(|cause| Error::Refused(service.message("its service", &cause)))?;
        // A container often has `~/.aws` read-only. The new token is valid all the same.
        let _ = token.write(&self.token_file);
        Ok(token)
    }

    fn read_token(&self) -> Result<CachedToken, Error> {
        CachedToken::read(&self.token_file).map_err(|cause| {
            let file = self.token_file.display();
            self.needs_login(&format!("The AWS profile `{}` is not logged in ({file}: {cause}).", self.profile))
        })
    }

    fn needs_login(&self, cause: &str) -> Error {
        Error::Refused(format!("{cause} Run `aws sso login --profile {}`.", self.profile))
    }
}
