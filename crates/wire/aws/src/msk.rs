//! The IAM login of Amazon MSK, with the JAAS options and messages of `aws-msk-iam-auth`.

use std::collections::BTreeMap;
use std::time::SystemTime;

use andiron_security::jaas::LoginModule;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use crate::regions::region_of_broker;
use crate::sigv4::{Signer, query};
use crate::{Credentials, Environment, Error, Provider, Region, Role, Source, USER_AGENT, missing};

/// The SASL mechanism.
pub const MECHANISM: &str = "AWS_MSK_IAM";
/// The class that makes `OAUTHBEARER` an IAM login.
pub const TOKEN_HANDLER: &str = "IAMOAuthBearerLoginCallbackHandler";
/// The client property by which the engine passes on a job's own variables, as a JSON object.
pub const JOB_VARIABLES: &str = "sasl.login.andiron.secret.variables";

const VERSION: &str = "2020_10_22";
const ACTION: &str = "kafka-cluster:Connect";
const SIGNATURE_LIFETIME_SECONDS: u32 = 900;

const KEY_OPTIONS: [&str; 3] = ["awsRoleAccessKeyId", "awsRoleSecretAccessKey", "awsRoleSessionToken"];
const OTHER_OPTIONS: [&str; 10] = [
    "awsAddDefaultProviders",
    "awsDebugCreds",
    "awsMaxBackOffTimeMs",
    "awsMaxRetries",
    "awsProfileName",
    "awsRoleArn",
    "awsRoleExternalId",
    "awsRoleSessionName",
    "awsShouldUseFips",
    "awsStsRegion",
];

/// The identity with which a client logs in. Each login has a new signature.
#[derive(Debug)]
pub struct Login {
    provider: Provider,
    /// For a broker whose name has none.
    region: Result<Region, Error>,
}

impl Login {
    /// `job_variables` is the value of [`JOB_VARIABLES`]. Sends no request.
    pub fn new(module: &LoginModule, job_variables: Option<&str>) -> Result<Self, Error> {
        let environment = environment(job_variables)?;
        Ok(Self { provider: Provider::of(&source(module, &environment)?), region: default_region(&environment) })
    }

    /// The only message of `AWS_MSK_IAM`, for the broker at `host`.
    pub async fn message(&self, host: &str) -> Result<String, Error> {
        let region = self.region(host).await?;
        let credentials = self.provider.credentials().await?;
        Ok(message(&signer(&credentials, &region), host).to_string())
    }

    /// The token of `OAUTHBEARER`, for the broker at `host`.
    pub async fn token(&self, host: &str) -> Result<String, Error> {
        let region = self.region(host).await?;
        let credentials = self.provider.credentials().await?;
        Ok(BASE64_URL_SAFE_NO_PAD.encode(token_url(&signer(&credentials, &region))))
    }

    /// The broker has refused a login.
    pub fn on_refusal(&self) {
        self.provider.on_refusal();
    }

    async fn region(&self, host: &str) -> Result<String, Error> {
        match region_of_broker(host) {
            Some(region) => Ok(region),
            None => self.region.clone()?.name().await,
        }
    }
}

fn default_region(environment: &Environment<'_>) -> Result<Region, Error> {
    let missing = "The name of the broker has no region of AWS; set AWS_REGION.";
    match environment.region()? {
        Some(name) => Ok(Region::Named(name)),
        None => Region::of_machine(environment, missing.to_owned()),
    }
}

fn environment(job_variables: Option<&str>) -> Result<Environment<'static>, Error> {
    let variables: BTreeMap<String, String> = serde_json::from_str(job_variables.unwrap_or("{}"))
        .map_err(|_| Error::Invalid(format!("{JOB_VARIABLES} is malformed.")))?;
    Ok(Environment::of_process().with_own(move |name| variables.get(name).cloned()))
}

/// The source that a new [`Login`] with this `sasl.jaas.config` would have. It changes with the files of profiles.
pub fn current_source(config: &str, job_variables: Option<&str>) -> Option<Source> {
    source(&LoginModule::parse(config).ok()?, &environment(job_variables).ok()?).ok()
}

/// Whether these values of `sasl.mechanism` and `sasl.login.callback.handler.class` ask for an IAM login.
pub fn is_chosen(mechanism: &str, login_handler: Option<&str>) -> bool {
    // IBM Event Streams has a class of the same name, and its brokers must not get a token of AWS.
    let package = login_handler.and_then(|class| class.trim().strip_suffix(TOKEN_HANDLER));
    match mechanism.trim() {
        "OAUTHBEARER" => package.is_some_and(|package| package.ends_with("msk.auth.iam.")),
        other => other == MECHANISM,
    }
}

/// Whether a setting is a `sasl.jaas.config` for an IAM login without keys, which may be stored.
pub fn is_keyless_login(key: &str, value: &str) -> bool {
    if !key.ends_with("sasl.jaas.config") {
        return false;
    }
    let Ok(module) = LoginModule::parse(value) else { return false };
    let is_of_iam = ["IAMLoginModule", "OAuthBearerLoginModule"].contains(&module.simple_name());
    is_of_iam && module.options.keys().all(|name| OTHER_OPTIONS.contains(&name.as_str()))
}

/// Checks the broker's answer to [`Login::message`].
pub fn check_answer(answer: &[u8]) -> Result<(), String> {
    let answer: Value = serde_json::from_slice(answer).unwrap_or_default();
    if answer["version"] == VERSION {
        Ok(())
    } else {
        Err(format!("the broker's answer to {MECHANISM} is not of the version {VERSION}"))
    }
}

fn signer<'a>(credentials: &'a Credentials, region: &'a str) -> Signer<'a> {
    Signer { credentials, region, service: "kafka-cluster", time: SystemTime::now() }
}

pub(crate) fn message(signer: &Signer<'_>, host: &str) -> Value {
    let mut message = json!({"version": VERSION, "host": host, "user-agent": USER_AGENT});
    for (name, value) in signer.presigned(host, ACTION, SIGNATURE_LIFETIME_SECONDS) {
        message[name.to_ascii_lowercase()] = value.into();
    }
    message
}

pub(crate) fn token_url(signer: &Signer<'_>) -> String {
    // The host is only signed, and never reached. AWS's signers use this domain in every partition.
    let host = format!("kafka.{}.amazonaws.com", signer.region);
    let mut parameters = signer.presigned(&host, ACTION, SIGNATURE_LIFETIME_SECONDS);
    parameters.push(("User-Agent", USER_AGENT.to_owned()));
    format!("https://{host}/?{}", query(&parameters))
}

/// Unlike the original, this does not go on to the default providers from a profile or role that fails.
pub(crate) fn source(module: &LoginModule, environment: &Environment<'_>) -> Result<Source, Error> {
    check_options(module)?;
    let option = |name: &str| module.option(name).map(str::to_owned);
    let keys = Credentials::of_parts(KEY_OPTIONS.map(option), "awsRoleAccessKeyId and awsRoleSecretAccessKey")?;
    let has_defaults = module.option("awsAddDefaultProviders").is_none_or(|value| value == "true");

    let arn = match (module.option("awsProfileName").filter(|name| !name.is_empty()), option("awsRoleArn")) {
        (None, Some(arn)) => arn,
        // The original takes the role only if the profile fails.
        (Some(_), Some(_)) => {
            let remedy = "remove one, or give the profile a role_arn";
            return Err(Error::Unsupported(format!("awsProfileName together with awsRoleArn ({remedy})")));
        }
        _ if keys.is_some() => return Err(missing("awsRoleArn beside awsRoleAccessKeyId")),
        (Some(profile), None) => return Source::of_profile(Some(profile), None, environment),
        (None, None) if has_defaults => return Source::default_chain(environment),
        (None, None) => return Err(missing("awsProfileName or awsRoleArn, or remove awsAddDefaultProviders")),
    };

    let caller = match keys {
        Some(keys) => Source::Keys(keys),
        None => Source::default_chain(environment)?,
    };
    let role = Role {
        arn,
        session_name: Some(module.option("awsRoleSessionName").unwrap_or("aws-msk-iam-auth").to_owned()),
        external_id: option("awsRoleExternalId"),
        sts_region: option("awsStsRegion"),
        ..Role::default()
    };
    caller.assuming(role, environment)
}

/// A misspelt option would select another identity.
fn check_options(module: &LoginModule) -> Result<(), Error> {
    for name in module.options.keys().map(String::as_str) {
        let is_known = KEY_OPTIONS.contains(&name) || OTHER_OPTIONS.contains(&name);
        if !is_known && name.to_ascii_lowercase().starts_with("aws") {
            return Err(Error::Unsupported(format!("the option {name} in sasl.jaas.config")));
        }
    }
    if module.option("awsShouldUseFips") == Some("true") {
        return Err(Error::Unsupported("awsShouldUseFips (give the endpoint in AWS_ENDPOINT_URL_STS)".to_owned()));
    }
    Ok(())
}
