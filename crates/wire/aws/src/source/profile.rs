//! The source of credentials that a profile describes.

use super::{Role, Source};
use crate::limits::PROFILE_CHAIN_MAX;
use crate::profiles::{Profiles, invalid};
use crate::sso::SsoRole;
use crate::{Environment, Error};

impl Profiles {
    /// None if the profile is missing or says nothing about credentials. `depth` counts the profiles that lead to it.
    pub(crate) fn source(
        &self,
        profile: &str,
        environment: &Environment<'_>,
        depth: usize,
    ) -> Result<Option<Source>, Error> {
        let property = |name: &str| self.property(profile, name);
        let token_file = property("web_identity_token_file");
        let Some(arn) = property("role_arn") else {
            if token_file.is_some() {
                return Err(invalid(profile, "has web_identity_token_file but no role_arn"));
            }
            return self.without_role(profile, environment);
        };
        self.refuse(profile, "mfa_serial")?;

        let duration = property("duration_seconds").map(|text| text.parse()).transpose();
        let role = Role {
            arn,
            session_name: property("role_session_name"),
            external_id: property("external_id"),
            duration_seconds: duration.map_err(|_| invalid(profile, "has a duration_seconds that is no number"))?,
            policy: None,
            sts_region: property("region"),
            sts_endpoint: environment.endpoint("sts")?.or_else(|| self.endpoint(profile, "sts")),
        };
        match token_file {
            Some(token_file) => Source::with_token(token_file, role, environment).map(Some),
            None => self.caller(profile, environment, depth)?.assuming(role, environment).map(Some),
        }
    }

    /// The source of the credentials with which a profile's role is assumed.
    fn caller(&self, profile: &str, environment: &Environment<'_>, depth: usize) -> Result<Source, Error> {
        match (self.property(profile, "source_profile"), self.property(profile, "credential_source")) {
            (Some(other), None) if other == profile => {
                self.without_role(profile, environment)?.ok_or_else(|| self.lacking(profile))
            }
            (Some(_), None) if depth >= PROFILE_CHAIN_MAX => Err(invalid(profile, "is in a loop of source_profile")),
            (Some(other), None) => self.source(&other, environment, depth + 1)?.ok_or_else(|| self.lacking(&other)),
            (None, Some(kind)) => {
                let source = match kind.to_ascii_lowercase().as_str() {
                    "environment" => Source::of_variables(environment)?,
                    "ecscontainer" => Source::of_container(environment)?,
                    "ec2instancemetadata" => Source::of_machine(environment)?,
                    _ => return Err(invalid(profile, &format!("has the unknown credential_source {kind}"))),
                };
                source
                    .ok_or_else(|| invalid(profile, &format!("gets no credentials from its credential_source {kind}")))
            }
            _ => Err(invalid(profile, "has role_arn, and so needs either source_profile or credential_source")),
        }
    }

    fn without_role(&self, profile: &str, environment: &Environment<'_>) -> Result<Option<Source>, Error> {
        if let Some(command) = self.property(profile, "credential_process") {
            return Ok(Some(Source::Process { profile: profile.to_owned(), command }));
        }
        if let Some(role) = SsoRole::of(self, profile, environment)? {
            return Ok(Some(Source::Sso(Box::new(role))));
        }
        self.refuse(profile, "login_session")?;
        match self.keys(profile)? {
            Some(_) => Ok(Some(Source::Profile { files: self.files.clone(), name: profile.to_owned() })),
            None if self.names_identity(profile) => Err(self.lacking(profile)),
            None => Ok(None),
        }
    }

    /// Rejects a login that only the AWS CLI can do.
    fn refuse(&self, profile: &str, name: &str) -> Result<(), Error> {
        if self.property(profile, name).is_none() {
            return Ok(());
        }
        Err(Error::Unsupported(format!(
            "`{name}` in the AWS profile `{profile}` (use another profile with \
             `credential_process = aws configure export-credentials --profile {profile}`)"
        )))
    }
}
