//! Asks one source for new credentials: the protocols of STS, of containers and of EC2's metadata service.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::SystemTime;

use andiron_http::connection::{HttpClient, Origin};
use andiron_http::limits::RENEWAL_LEAD;
use andiron_http::reason::{Reason, secrets_of};
use andiron_security::secret::Secret;
use bytes::Bytes;
use chrono::Utc;
use http_body_util::Full;
use hyper::header::{CONTENT_LENGTH, HOST};
use hyper::{Method, Uri};
use tokio::time::{Instant, sleep};

use crate::issued::Issued;
use crate::limits::{
    ANSWER_BYTES_MAX, BACKOFF, FIRST_CONTACT_RETRY_PERIOD, LIFETIME_DEFAULT, METADATA_TIMEOUT, PROFILE_READ_INTERVAL,
    REQUEST_TIMEOUT, RETRY_PERIOD,
};
use crate::sigv4::{Request, Signer};
use crate::source::Sts;
use crate::{Credentials, Error, Provider, Role, Source, process};

const FORM: (&str, &str) = ("content-type", "application/x-www-form-urlencoded; charset=utf-8");

pub(crate) struct Issuer {
    source: Source,
    has_responded: AtomicBool,
}

impl Issuer {
    pub(crate) fn new(source: Source) -> Self {
        Self { source, has_responded: AtomicBool::new(false) }
    }

    pub(crate) async fn issue(&self) -> Result<Issued, Error> {
        let started = Instant::now();
        let mut failures = 0;
        loop {
            let message = match self.attempt().await {
                Err(Error::Unavailable(message)) => message,
                result => return result,
            };
            failures += 1;
            let pause = BACKOFF.jittered(failures);
            let has_responded = self.has_responded.load(Ordering::Relaxed);
            let period = if has_responded { RETRY_PERIOD } else { FIRST_CONTACT_RETRY_PERIOD };
            let is_machine = matches!(self.source, Source::Machine { .. });
            if started.elapsed() + pause <= period || failures == 1 && !is_machine {
                sleep(pause).await;
            } else if is_machine && !has_responded {
                let remedy = "set AWS_PROFILE, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
                return Err(Error::Invalid(format!(
                    "No credentials of AWS are set, and this machine provides none; {remedy}. A container on EC2 needs \
                     a hop limit of 2 for the metadata service. AWS_EC2_METADATA_DISABLED=true lets a list of providers \
                     go on."
                )));
            } else {
                return Err(Error::Unavailable(message));
            }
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
                return issued.map_err(|cause| Error::Refused(self.message("its credential_process", &cause)));
            }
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
                self.send(Method::GET, url, authorization.as_slice(), "").await?
            }
            Source::Machine { endpoint } => self.ask_machine(endpoint).await?,
        };
        let issued = Issued::parse(&answer, Utc::now());
        let mut issued = issued.map_err(|cause| Error::Refused(self.message("its service", &cause)))?;
        // During an outage, EC2 gives out expired credentials and the services accept them.
        if issued.lifetime.is_zero() && matches!(self.source, Source::Machine { .. }) {
            issued.lifetime = RENEWAL_LEAD;
        }
        Ok(issued)
    }

    async fn ask_sts(&self, sts: &Sts, form: String, caller: Option<&Credentials>) -> Result<String, Error> {
        let mut headers = vec![header(FORM.0, FORM.1)];
        if let Some(credentials) = caller {
            let (origin, target) = self.address(&sts.url)?;
            let signer = Signer { credentials, region: &sts.region, service: "sts", time: SystemTime::now() };
            let host = &origin.authority;
            let request = Request { method: "POST", host, target: &target, headers: &[FORM], body: form.as_bytes() };
            headers.extend(signer.headers(&request));
        }
        self.send(Method::POST, &sts.url, &headers, &form).await
    }

    /// Speaks only version 2 of the service, which has a token.
    async fn ask_machine(&self, endpoint: &str) -> Result<String, Error> {
        let lifetime = [header("x-aws-ec2-metadata-token-ttl-seconds", "600")];
        let token = self.send(Method::PUT, &format!("{endpoint}/latest/api/token"), &lifetime, "").await?;
        let token = [header("x-aws-ec2-metadata-token", token.trim())];

        let roles = format!("{endpoint}/latest/meta-data/iam/security-credentials/");
        let role = self.send(Method::GET, &roles, &token, "").await?;
        self.send(Method::GET, &format!("{roles}{}", role.trim()), &token, "").await
    }

    /// Returns the body of a successful response.
    async fn send(&self, method: Method, url: &str, headers: &[(String, Secret)], body: &str) -> Result<String, Error> {
        let (origin, target) = self.address(url)?;
        let place = format!("{}://{}", if origin.is_https { "https" } else { "http" }, origin.authority);
        let refused = |cause: String| Error::Refused(self.message(&place, &cause));
        let unavailable = |cause: String| Error::Unavailable(self.message(&place, &cause));

        let mut request = hyper::Request::builder().method(&method).uri(target).header(HOST, &origin.authority);
        if method != Method::GET {
            request = request.header(CONTENT_LENGTH, body.len());
        }
        for (name, value) in headers {
            request = request.header(name, value.expose());
        }
        let request = request.body(Full::new(Bytes::from(body.to_owned()))).map_err(|_| self.malformed())?;
        let secrets = secrets_of(request.headers(), request.uri(), body.as_bytes());

        let mut client = HttpClient::new(&origin, ANSWER_BYTES_MAX, |_| None).map_err(refused)?;
        client.connect_timeout =
            if matches!(self.source, Source::Machine { .. }) { METADATA_TIMEOUT } else { REQUEST_TIMEOUT };
        client.read_timeout = client.connect_timeout;
        client.uses_proxy = true;
        let response = match client.send(&origin, request).await {
            Ok(response) => response,
            Err(failure) if failure.is_retriable() => return Err(unavailable(failure.to_string())),
            Err(failure) => return Err(refused(failure.to_string())),
        };

        let answer = String::from_utf8_lossy(&response.body).into_owned();
        let reason = Reason::new(response.status, &response.headers, &answer, secrets);
        if !reason.is_of_gateway() {
            self.has_responded.store(true, Ordering::Relaxed);
        }
        if response.status.is_success() {
            Ok(answer)
        } else if reason.is_throttling() || reason.is_transient() {
            Err(unavailable(reason.to_string()))
        } else {
            Err(refused(reason.to_string()))
        }
    }

    /// The server of a URL, and its path with the query.
    fn address(&self, url: &str) -> Result<(Origin, String), Error> {
        let uri: Uri = url.parse().map_err(|_| self.malformed())?;
        let origin = Origin::of(&uri).ok_or_else(|| self.malformed())?;
        Ok((origin, uri.path_and_query().map_or_else(|| "/".to_owned(), ToString::to_string)))
    }

    fn malformed(&self) -> Error {
        Error::Invalid(format!("The address or token of the service for {} is malformed.", self.source))
    }

    fn message(&self, place: &str, cause: &str) -> String {
        format!("Cannot get the credentials of {} from {place} ({cause}).", self.source)
    }
}

fn header(name: &str, value: &str) -> (String, Secret) {
    (name.to_owned(), Secret::new(value))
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
