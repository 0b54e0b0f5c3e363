//! Asks one source for new credentials, and has the protocols of STS and of containers.

use std::time::SystemTime;

use andiron_http::limits::RENEWAL_LEAD;
use chrono::Utc;
use hyper::Method;

use crate::issued::Issued;
use crate::limits::{LIFETIME_DEFAULT, PROFILE_READ_INTERVAL};
use crate::service::{Service, header};
use crate::sigv4::{Request, Signer};
use crate::source::Sts;
use crate::{Credentials, Error, Provider, Role, Source, machine, process};

const FORM: (&str, &str) = ("content-type", "application/x-www-form-urlencoded; charset=utf-8");

pub(crate) struct Issuer {
    source: Source,
    service: Service,
}

impl Issuer {
    pub(crate) fn new(source: Source) -> Self {
        let is_machine = matches!(source, Source::Machine { .. });
        let service = Service::new(format!("the credentials of {source}"), is_machine);
        Self { source, service }
    }

    pub(crate) async fn issue(&self) -> Result<Issued, Error> {
        let result = self.service.retry(|| self.attempt()).await;
        if !matches!(self.source, Source::Machine { .. }) {
            return result;
        }
        // The machine is the last source in the default order, so the user may have meant another.
        let remedy = "set AWS_PROFILE, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
        match result {
            Err(Error::Unavailable(_)) if !self.service.has_responded() => Err(Error::Invalid(format!(
                "No credentials of AWS are set, and this machine provides none; {remedy}. A container on EC2 needs \
                 a hop limit of 2 for the metadata service. AWS_EC2_METADATA_DISABLED=true lets a list of providers \
                 go on."
            ))),
            Err(Error::Refused(message)) => {
                Err(Error::Refused(format!("{message} Give the machine a role that trusts EC2, or {remedy}.")))
            }
            result => result,
        }
    }

    async fn attempt(&self) -> Result<Issued, Error> {
        let answer = match &self.source {
            Source::Keys(keys) => return Ok(Issued { credentials: keys.clone(), lifetime: LIFETIME_DEFAULT }),
            Source::Profile { files, name } => {
                let profiles = files.read()?;
                let credentials = profiles.keys(name)?.ok_or_else(|| profiles.lacking(name))?;
                return Ok(Issued { credentials, lifetime: RENEWAL_LEAD + PROFILE_READ_INTERVAL });
            }
            Source::Process { command, .. } => {
                let issued = process::run(command).await;
                return issued.map_err(|cause| Error::Refused(self.service.message("its credential_process", &cause)));
            }
            Source::Sso(role) => return role.issue(&self.service).await,
            Source::AssumedRole { caller, role, sts } => {
                let caller = Provider::of(caller);
                let credentials = caller.credentials().await?;
                let form = form("AssumeRole", role, ("ExternalId", role.external_id.as_deref()));
                self.ask_sts(sts, form, Some(&credentials)).await.inspect_err(|_| caller.on_refusal())?
            }
            Source::WebIdentity { token_file, role, sts } => {
                let token = read_token(token_file, "the token of the web identity").await?;
                let form = form("AssumeRoleWithWebIdentity", role, ("WebIdentityToken", Some(&token)));
                self.ask_sts(sts, form, None).await?
            }
            Source::Container { url, token_file, token, .. } => {
                let token = match token_file {
                    Some(file) => Some(read_token(file, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE").await?),
                    None => token.clone(),
                };
                let authorization = token.map(|token| header("authorization", &token));
                self.service.send(Method::GET, url, authorization.as_slice(), "").await?
            }
            Source::Machine { endpoint } => machine::credentials(&self.service, endpoint).await?,
        };
        let issued = Issued::parse(&answer, Utc::now());
        let mut issued = issued.map_err(|cause| Error::Refused(self.service.message("its service", &cause)))?;
        // During an outage, EC2 gives out expired credentials and the services accept them.
        if issued.lifetime.is_zero() && matches!(self.source, Source::Machine { .. }) {
            issued.lifetime = RENEWAL_LEAD;
        }
        Ok(issued)
    }

    async fn ask_sts(&self, sts: &Sts, form: String, caller: Option<&Credentials>) -> Result<String, Error> {
        let mut headers = vec![header(FORM.0, FORM.1)];
        if let Some(credentials) = caller {
            let (origin, target) = self.service.address(&sts.url)?;
            let signer = Signer { credentials, region: &sts.region, service: "sts", time: SystemTime::now() };
            let host = &origin.authority;
            let request = Request { method: "POST", host, target: &target, headers: &[FORM], body: form.as_bytes() };
            headers.extend(signer.headers(&request));
        }
        self.service.send(Method::POST, &sts.url, &headers, &form).await
    }
}

/// The body of a request to STS. `proof` is the parameter that only this action has.
fn form(action: &str, role: &Role, proof: (&str, Option<&str>)) -> String {
    let duration = role.duration_seconds.map(|seconds| seconds.to_string());
    let parameters = [
        ("Action", Some(action)),
        ("Version", Some("2011-06-15")),
        ("RoleArn", Some(role.arn.as_str())),
        ("RoleSessionName", Some(role.session_name.as_deref().unwrap_or("andiron"))),
        ("DurationSeconds", duration.as_deref()),
        ("Policy", role.policy.as_deref()),
        proof,
    ];
    let given = parameters.into_iter().filter_map(|(name, value)| Some((name, value?)));
    form_urlencoded::Serializer::new(String::new()).extend_pairs(given).finish()
}

/// A token is read for each request, because it is rotated.
async fn read_token(file: &str, what: &str) -> Result<String, Error> {
    match tokio::fs::read_to_string(file).await {
        Ok(token) => Ok(token.trim().to_owned()),
        Err(error) => Err(Error::Invalid(format!("Cannot read {what}, {file} ({error})."))),
    }
}
